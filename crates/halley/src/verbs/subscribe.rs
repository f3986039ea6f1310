//! `halley subscribe CHANNEL…`: events as lines, until interrupted.

use std::{collections::VecDeque, time::Duration};

use halley_client::{Connection, Delivery, Gap, Since, Subscription};
use halley_env::{Clock as _, SystemClock};
use halley_wire::Code;

use super::{
    Nodes, PATIENCE,
    form::{self, Envelope, GapLine},
    printer::Printer,
};
use crate::{cli, cli::Output, exit::Failure, output, signals::Signals};

/// Lines that wait for their reader.
const WAITING_MAX: usize = 64;
/// How long a new cluster that is gone again is left alone.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Prints events until the count, a signal, or the reader of the lines is gone.
///
/// # Errors
/// [`Failure`]
pub(crate) async fn run(given: cli::Subscribe, form: Output) -> Result<(), Failure> {
    let mut signals = Signals::listen()
        .map_err(|error| Failure::Internal(format!("signals cannot be received: {error}")))?;
    let printer = Printer::new(WAITING_MAX);
    let mut is_told = false;
    let outcome = tokio::select! {
        outcome = print(&given, form, &printer) => outcome,
        _signal = signals.next() => {
            is_told = true;
            Ok(())
        }
    };
    let told = async {
        if !is_told {
            signals.next().await;
        }
    };
    let written = printer.finish(told).await;
    outcome.and(written)
}

async fn print(given: &cli::Subscribe, form: Output, printer: &Printer) -> Result<(), Failure> {
    let nodes = Nodes::new(&given.server, PATIENCE, form)?;
    let since = Since::from(given.since.as_str());
    let mut reader = Reader {
        subscription: subscribe(&nodes, given, since, form),
        gaps: VecDeque::new(),
        nodes: &nodes,
        given,
        form,
    };
    nodes.ask(reader.subscription.opened()).await?;
    let mut left = given.count.unwrap_or(u64::MAX);
    while left > 0 {
        let delivery = tokio::select! {
            biased;
            () = printer.closed() => break,
            delivery = reader.next() => delivery?,
        };
        let line = match (&delivery, form) {
            (Delivery::Event(event), Output::Text) => form::event_text(event),
            (Delivery::Event(event), Output::Json) => form::json(&Envelope::of(event)),
            (Delivery::Gap(gap), Output::Text) => form::gap_text(gap),
            (Delivery::Gap(gap), Output::Json) => form::json(&GapLine::of(gap)),
        };
        printer.room(1).await;
        printer.print(line);
        left -= u64::from(matches!(delivery, Delivery::Event(_)));
    }
    Ok(())
}

/// A subscription that has been open, and goes on with whichever cluster is there.
struct Reader<'a> {
    subscription: Subscription,
    /// What is to be told before anything else.
    gaps: VecDeque<Gap>,
    nodes: &'a Nodes<'a>,
    given: &'a cli::Subscribe,
    form: Output,
}

impl Reader<'_> {
    async fn next(&mut self) -> Result<Delivery, Failure> {
        loop {
            if let Some(gap) = self.gaps.pop_front() {
                return Ok(Delivery::Gap(gap));
            }
            match self.subscription.next().await {
                Ok(delivery) => return Ok(delivery),
                // Nobody typed this cursor: another cluster has taken the place of the one that gave it.
                Err(error) if error.code() == Code::CursorForeign.as_str() => {
                    self.begin_anew().await?;
                }
                Err(error) => return Err(self.nodes.failed(error)),
            }
        }
    }

    /// Subscribes from the oldest retained event on, behind a gap for each channel and pattern.
    async fn begin_anew(&mut self) -> Result<(), Failure> {
        let (nodes, given, form) = (self.nodes, self.given, self.form);
        let begun = async {
            loop {
                let mut subscription = subscribe(nodes, given, Since::Earliest, form);
                let opened = subscription.opened().await.map(str::to_owned);
                match opened {
                    Ok(cursor) => return Ok((subscription, cursor)),
                    Err(error) if error.is_retryable() => {
                        SystemClock::new().sleep(AGAIN_AFTER).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        let (subscription, cursor) = nodes.ask(begun).await?;
        // Whoever goes on from between two gaps must not miss the others.
        let old = self.subscription.cursor().unwrap_or(&cursor);
        let gaps = given.channels.iter().map(|name| foreign(name, old));
        self.gaps.extend(gaps);
        if let Some(last) = self.gaps.back_mut() {
            last.cursor = cursor;
        }
        self.subscription = subscription;
        Ok(())
    }
}

fn subscribe(
    nodes: &Nodes<'_>,
    given: &cli::Subscribe,
    since: Since,
    form: Output,
) -> Subscription {
    let mut subscription = nodes.client.subscribe(given.channels.clone(), since);
    if form == Output::Text {
        subscription.on_connection(|connection| output::error_line(&told(&connection)));
        subscription.on_obstacle(|endpoint, why| {
            output::error_line(&format!(
                "halley: still trying; {endpoint}: {}",
                why.detail()
            ));
        });
    }
    subscription
}

/// The gap of a channel or pattern whose cursor was of another cluster, as nodes tell it where they do not refuse.
fn foreign(name: &str, cursor: &str) -> Gap {
    let is_pattern = name.contains('*');
    Gap {
        channel: (!is_pattern).then(|| name.to_owned()),
        pattern: is_pattern.then(|| name.to_owned()),
        next: None,
        reason: "foreign_cursor".to_owned(),
        cursor: cursor.to_owned(),
    }
}

/// What people are told of a connection.
fn told(connection: &Connection) -> String {
    match connection {
        Connection::Open { endpoint, address } => {
            let address = address.map(|address| address.to_string());
            let address = address.filter(|address| !endpoint.ends_with(address.as_str()));
            let address = address.map_or_else(String::new, |address| format!(" ({address})"));
            format!("halley: connected to {endpoint}{address}")
        }
        Connection::Lost { endpoint, .. } => {
            format!("halley: lost {endpoint}; trying to go on where it stopped")
        }
    }
}
