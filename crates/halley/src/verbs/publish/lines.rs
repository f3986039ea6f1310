//! `halley publish --lines` and `--events`: an event for every line or saved event of standard input, in order, many on their
//! way at a time.
//!
//! Invariant: of every one that was read it is told whether it is stored, whatever ends the command.

use std::{collections::VecDeque, time::Duration};

use halley_client::{ClientError, PublishStream, Receipt};
use halley_env::{Clock as _, SystemClock};
use halley_wire::Code;
use tokio::sync::mpsc;

use super::{
    super::{Nodes, printer::Printer},
    advise, result,
    source::{Broken, Item, Read, Source, is_a_file},
};
use crate::{cli, cli::Output, exit::Failure, signals::Signals};

/// How long a line waits for its answer, for instance while nodes start again: as long as the cluster knows for certain whether
/// it has stored it.
const PATIENCE: Duration = Duration::from_secs(9 * 60);
/// How long an answer may take before people are told what is waited for.
const MOMENT: Duration = Duration::from_secs(1);
/// How much later they are told again.
const REMIND_AFTER: Duration = Duration::from_secs(9);
/// Lines without an answer, or whose result is not printed yet; then no more are read.
const ON_THEIR_WAY_MAX: usize = 512;

/// Publishes all of `source`.
///
/// # Errors
/// [`Failure`] that names the first one that is not stored, and what became of those after it.
pub(super) async fn run(
    given: &cli::Publish,
    source: &Source,
    form: Output,
) -> Result<(), Failure> {
    let nodes = Nodes::new(&given.server, PATIENCE, form)?;
    let mut signals = Signals::listen()
        .map_err(|error| Failure::Internal(format!("signals cannot be received: {error}")))?;
    let mut items = source.read();
    let mut way = Way::new(nodes.client.import_stream(), source, form);
    let mut printer = Printer::new(ON_THEIR_WAY_MAX);
    let mut input = Some(&mut items);
    let mut ended = Ended::default();
    let (mut is_read, mut is_told) = (true, false);
    let clock = SystemClock::new();
    while input.is_some() || !way.unanswered.is_empty() {
        let unprinted = way.unanswered.len() + 1;
        let room = unprinted <= ON_THEIR_WAY_MAX;
        let slow = way.slow_in();
        tokio::select! {
            answer = way.answer() => {
                if !way.take(answer) {
                    input = None;
                }
                if way.is_given_up() {
                    way.abandon().await;
                }
                way.results.drain(..).for_each(|line| printer.print(line));
            }
            () = printer.closed(), if is_read => {
                // Who stops reading the results still wants the events published.
                is_read = false;
                way.unwritten = printer.failure().await;
                if way.unwritten.is_some() {
                    input = None;
                }
            }
            read = next(input.as_deref_mut().filter(|_| room), printer.room(unprinted)) => match read {
                Read::Item(item) => way.send(*item).await.map_err(|error| nodes.failed(error))?,
                Read::Broken(broken) => {
                    ended.broken = Some(broken);
                    input = None;
                }
                Read::End(empty) => {
                    ended.empty = empty;
                    input = None;
                }
            },
            _signal = signals.next() => {
                is_told = true;
                if input.take().is_none() {
                    break;
                }
                ended.by_signal = true;
            }
            () = clock.sleep(slow) => way.say_what_it_waits_for(&nodes),
        }
    }
    let told = async {
        if !is_told {
            signals.next().await;
        }
    };
    let unwritten = printer.finish(told).await.err();
    way.unwritten = way.unwritten.or(unwritten);
    way.end(given, &nodes, ended).await
}

/// The next one, once there is `room` for its result. Cancel-safe.
async fn next(items: Option<&mut mpsc::Receiver<Read>>, room: impl Future<Output = ()>) -> Read {
    let Some(items) = items else {
        return std::future::pending().await;
    };
    room.await;
    items.recv().await.unwrap_or(Read::End(0))
}

/// Why no more lines are read.
#[derive(Default)]
struct Ended {
    broken: Option<Broken>,
    empty: u64,
    by_signal: bool,
}

/// An event without an answer.
struct Sent {
    number: u64,
    place: String,
    receipt: Receipt,
}

/// The first that was refused, or left without an answer.
struct Refused {
    place: String,
    why: ClientError,
}

/// The lines on their way, and what has become of the others.
struct Way<'a> {
    /// There until nothing more is to be sent.
    stream: Option<PublishStream>,
    source: &'a Source,
    form: Output,
    clock: SystemClock,
    unanswered: VecDeque<Sent>,
    /// When an answer last came, or the first line was sent after none was waited for.
    heard: Duration,
    last: u64,
    refused: Option<Refused>,
    /// Those that are not known to be stored, for no reason of their own: they have to come again.
    missing: Vec<u64>,
    /// After the first that was refused.
    stored_later: Vec<u64>,
    refused_later: Vec<u64>,
    unknown_later: Vec<u64>,
    /// Lines to print of what is stored.
    results: Vec<String>,
    /// Why they cannot be printed.
    unwritten: Option<Failure>,
}

impl<'a> Way<'a> {
    fn new(stream: PublishStream, source: &'a Source, form: Output) -> Self {
        Self {
            stream: Some(stream),
            source,
            form,
            clock: SystemClock::new(),
            unanswered: VecDeque::new(),
            heard: Duration::ZERO,
            last: 0,
            refused: None,
            missing: Vec::new(),
            stored_later: Vec::new(),
            refused_later: Vec::new(),
            unknown_later: Vec::new(),
            results: Vec::new(),
            unwritten: None,
        }
    }

    async fn send(&mut self, item: Item) -> Result<(), ClientError> {
        if self.unanswered.is_empty() {
            self.heard = self.clock.monotonic();
        }
        let Some(stream) = &self.stream else {
            return Ok(());
        };
        let Item {
            number,
            place,
            event,
        } = item;
        let receipt = stream.send(event).await?;
        self.last = number;
        self.unanswered.push_back(Sent {
            number,
            place,
            receipt,
        });
        Ok(())
    }

    /// That of the oldest line. Cancel-safe.
    async fn answer(&mut self) -> Result<halley_client::Published, ClientError> {
        match self.unanswered.front_mut() {
            Some(sent) => (&mut sent.receipt).await,
            None => std::future::pending().await,
        }
    }

    /// Whether lines may go on being read.
    fn take(&mut self, answer: Result<halley_client::Published, ClientError>) -> bool {
        self.heard = self.clock.monotonic();
        let Some(Sent { number, place, .. }) = self.unanswered.pop_front() else {
            return true;
        };
        match answer {
            Ok(published) => {
                if self.refused.is_some() {
                    self.stored_later.push(number);
                }
                self.results.push(result(&published, self.form));
            }
            Err(why) => self.refuse(number, place, why),
        }
        self.refused.is_none() && self.unwritten.is_none()
    }

    fn refuse(&mut self, number: u64, place: String, why: ClientError) {
        if !is_of_its_own(&why) {
            self.missing.push(number);
        }
        match why {
            why if self.refused.is_none() => self.refused = Some(Refused { place, why }),
            why if why.code() == Code::UnknownOutcome.as_str() => self.unknown_later.push(number),
            _ => self.refused_later.push(number),
        }
    }

    /// Whether a line was left without an answer.
    fn is_given_up(&self) -> bool {
        let first = self.refused.as_ref();
        // A refusal that would pass is what is known of the last attempt.
        first.is_some_and(|first| first.why.is_retryable())
    }

    /// Sends nothing more: what follows a line that may be missing would stand in its place.
    async fn abandon(&mut self) {
        self.stream = None;
        let first = self.refused.as_ref().map(|first| &first.why);
        // Lines are of one channel, which takes none before the first.
        let is_unsent = matches!(first, Some(ClientError::Unreachable { .. }))
            && matches!(self.source, Source::Lines { .. });
        while !self.unanswered.is_empty() {
            let answer = tokio::select! {
                biased;
                answer = self.answer() => answer,
                () = std::future::ready(()) => {
                    let detail = String::new();
                    Err(match is_unsent {
                        true => ClientError::Unreachable { detail },
                        false => ClientError::NoAnswer { detail },
                    })
                }
            };
            self.take(answer);
        }
    }

    /// Until the oldest line has waited for more than a moment.
    fn slow_in(&self) -> Duration {
        (self.heard + MOMENT).saturating_sub(self.clock.monotonic())
    }

    fn say_what_it_waits_for(&mut self, nodes: &Nodes<'_>) {
        if let Some(Sent { place, .. }) = self.unanswered.front() {
            nodes.say(&format!("{place}: {}", nodes.waits()));
        }
        self.heard = self.clock.monotonic() + REMIND_AFTER;
    }

    /// Says what became of all lines.
    async fn end(
        mut self,
        given: &cli::Publish,
        nodes: &Nodes<'_>,
        ended: Ended,
    ) -> Result<(), Failure> {
        if let Some(told) = self.left_unanswered(ended.broken.as_ref()) {
            return Err(Failure::Unreachable(told));
        }
        let rest = self.rest(
            ended
                .broken
                .as_ref()
                .and_then(|broken| broken.go_on.clone()),
        );
        let failure = match (self.refused.take(), self.unwritten.take()) {
            (Some(Refused { place, why }), _) => {
                let failure = nodes.failed(why);
                let failure = match self.source {
                    Source::Lines { .. } => advise(given, failure),
                    Source::Events { .. } => make_room(failure),
                };
                Some(failure.reworded(|detail| format!("{place}: {detail}{}", self.later())))
            }
            (None, Some(unwritten)) => Some(unwritten),
            (None, None) => ended.broken.map(|broken| Failure::Usage(broken.why)),
        };
        if let Some(stream) = self.stream.take() {
            stream.finish().await;
        }
        if let Some(failure) = failure {
            return Err(failure.reworded(|detail| format!("{detail}; {rest}")));
        }
        if ended.by_signal {
            let told = format!("ended; {rest}");
            if is_a_file() {
                return Err(Failure::Interrupted(told));
            }
            nodes.say(&told);
        }
        if ended.empty > 0 {
            let lines = if ended.empty == 1 { "line" } else { "lines" };
            nodes.say(&format!("{} empty {lines} left out", ended.empty));
        }
        Ok(())
    }

    /// What to say if some are not waited for any longer, with what was refused before them or is `broken` behind them.
    fn left_unanswered(&self, broken: Option<&Broken>) -> Option<String> {
        let first = self.unanswered.front()?.number;
        let (unit, last) = (self.source.unit(), self.last);
        let refused = self.refused.as_ref();
        let refused =
            refused.map(|Refused { place, why }| format!("{place}: {why}{}", self.later()));
        let unanswered = format!(
            "ended before {unit}s {first} to {last} were answered: they may be published or not"
        );
        let mut go_on = self
            .source
            .go_on_in_doubt(*self.missing.first().unwrap_or(&first));
        if !self.missing.is_empty() && matches!(self.source, Source::Lines { .. }) {
            let missing = ranges(&self.missing);
            go_on.push_str(&format!(
                "; that leaves out those of {missing} that stand before it"
            ));
        }
        let broken = broken.map(|broken| broken.why.clone());
        let parts = [refused, Some(unanswered), Some(go_on), broken];
        Some(parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }

    /// What was not sent, and where to go on: `behind` what could not be read, if nothing before it is missing.
    fn rest(&self, behind: Option<String>) -> String {
        let (source, last) = (self.source, self.last);
        if last == 0 {
            let behind = behind.map(|go_on| format!("; {go_on}"));
            return format!("nothing was published{}", behind.unwrap_or_default());
        }
        let first = self.refused.as_ref().map(|refused| &refused.why);
        // What is known of the last attempt may not be so of those before.
        let is_sure = first.is_none_or(|why| {
            matches!(why, ClientError::Unreachable { .. }) || !why.is_retryable()
        });
        let behind = behind.unwrap_or_else(|| source.go_on_with(last + 1));
        let go_on = match self.missing.first() {
            None => behind,
            Some(first) if self.stored_later.last() > Some(first) => {
                source.go_on_around(*first, &ranges(&self.missing), &behind)
            }
            Some(first) if is_sure && self.unknown_later.is_empty() => source.go_on_with(*first),
            Some(first) => source.go_on_in_doubt(*first),
        };
        let unit = source.unit();
        format!("nothing after {unit} {last} was published; {go_on}")
    }

    /// What became of the lines that were on their way when one was refused.
    fn later(&self) -> String {
        let each = [
            (&self.stored_later, "already published"),
            (&self.refused_later, "not published either"),
            (&self.unknown_later, "published or not"),
        ];
        let each = each.into_iter().filter(|(lines, _)| !lines.is_empty());
        each.map(|(lines, became)| format!("; after it, {became}: {}", ranges(lines)))
            .collect()
    }
}

/// Whether an event is refused for what it is, and would be again.
fn is_of_its_own(why: &ClientError) -> bool {
    let codes = [
        Code::BodyInvalid,
        Code::ChannelInvalid,
        Code::KeyConflict,
        Code::ParameterInvalid,
        Code::PayloadTooLarge,
    ];
    let is_refused = matches!(why, ClientError::Refused { .. });
    is_refused && codes.iter().any(|code| code.as_str() == why.code())
}

/// Names what helps where a shard remembers too many keys to take another one: each saved event has one.
fn make_room(mut failure: Failure) -> Failure {
    if let Failure::Refused { detail, .. } | Failure::Unreachable(detail) = &mut failure
        && detail.contains("idempotency keys")
    {
        let whose = match detail.contains("one client") {
            true => "client",
            false => "shard",
        };
        detail.push_str(&format!(
            "; `halley cluster set retention.{whose}_key_bytes_max BYTES` makes room"
        ));
    }
    failure
}

/// Rising numbers, those in a row as `4 to 7`.
fn ranges(numbers: &[u64]) -> String {
    let in_a_row = numbers.chunk_by(|before, after| before + 1 == *after);
    let ranges = in_a_row.map(|row| match row {
        [first, _, .., last] => format!("{first} to {last}"),
        _ => row
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", "),
    });
    ranges.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use halley_client::Publish;

    use super::*;

    #[tokio::test]
    async fn nothing_is_sent_behind_a_line_that_has_no_answer() {
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let config = halley_client::ClientConfig {
            deadline: Duration::from_millis(300),
            attempt: Duration::from_millis(50),
            ..halley_client::ClientConfig::default()
        };
        let address = nobody.local_addr().expect("bound").to_string();
        let env = halley_env::Env::system();
        let client = halley_client::Client::with_config([address], config, env);
        let client = client.expect("an address");
        let source = Source::Events {
            channel: None,
            skip: 0,
        };
        let mut way = Way::new(client.publish_stream(), &source, Output::Json);
        for number in 1..=3 {
            let sent = way.send(Item {
                number,
                place: number.to_string(),
                event: Publish::json("/a", "1"),
            });
            let sent = sent.await;
            sent.expect("there is room");
            // The last ones still have time when the first is given up.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let answer = way.answer().await;
        assert!(!way.take(answer) && way.is_given_up());
        // What a signal at this moment would be answered with.
        let told = way.left_unanswered(None).expect("two have no answer");
        assert!(
            told.starts_with("1: ") && told.contains("events 2 to 3"),
            "{told}"
        );
        assert!(told.contains("--skip 0"), "{told}");
        way.abandon().await;
        assert!(way.stream.is_none() && way.unanswered.is_empty());
        assert_eq!(way.later(), "; after it, published or not: 2, 3");
        let of_node = ClientError::Refused {
            code: "unknown_outcome".to_owned(),
            detail: String::new(),
            retry: None,
        };
        way.refuse(4, String::new(), of_node);
        assert_eq!(way.later(), "; after it, published or not: 2 to 4");
    }

    #[tokio::test]
    async fn whoever_goes_on_as_told_leaves_nothing_out() {
        let config = halley_client::ClientConfig::default();
        let env = halley_env::Env::system();
        let client = halley_client::Client::with_config(["127.0.0.1:1"], config, env);
        let client = client.expect("an address");
        let source = Source::Events {
            channel: None,
            skip: 0,
        };
        let refused = |code: Code| ClientError::Refused {
            code: code.as_str().to_owned(),
            detail: String::new(),
            retry: None,
        };
        let (bad, late) = (refused(Code::BodyInvalid), refused(Code::Unauthenticated));
        let unknown = ClientError::NoAnswer {
            detail: String::new(),
        };
        for (first, later, before) in [
            (&bad, &bad, 9),
            (&late, &late, 2),
            (&bad, &late, 3),
            (&bad, &unknown, 3),
        ] {
            let mut way = Way::new(client.publish_stream(), &source, Output::Json);
            way.last = 9;
            for (number, why) in [(3, first), (4, later)] {
                way.refuse(number, number.to_string(), why.clone());
            }
            let told = way.rest(None);
            let go_on = format!("--skip {before}");
            assert!(told.contains(&go_on), "{first}, {later}: {told}");
            assert_eq!(told.contains("a minute"), *later == unknown, "{told}");
        }
    }

    #[tokio::test]
    async fn lines_behind_a_missing_one_that_are_stored_are_not_sent_again() {
        let config = halley_client::ClientConfig::default();
        let env = halley_env::Env::system();
        let client = halley_client::Client::with_config(["127.0.0.1:1"], config, env);
        let client = client.expect("an address");
        let source = Source::Lines {
            event: Publish::json("/a", "1"),
            skips_blank: false,
        };
        let mut way = Way::new(client.publish_stream(), &source, Output::Json);
        way.last = 9;
        for number in [3, 5, 6] {
            let why = ClientError::Refused {
                code: Code::Forbidden.as_str().to_owned(),
                detail: String::new(),
                retry: None,
            };
            way.refuse(number, number.to_string(), why);
        }
        assert!(way.rest(None).contains("go on with line 3 "));
        way.stored_later.push(9);
        let told = way.rest(None);
        for said in ["missing of lines 3, 5, 6", "go on with line 10 "] {
            assert!(told.contains(said), "{told}");
        }
    }

    #[test]
    fn the_limit_of_keys_is_named_by_its_setting() {
        for (whose, setting) in [
            (" from one client address", "retention.client_key_bytes_max"),
            ("", "retention.shard_key_bytes_max"),
        ] {
            let told = make_room(Failure::Refused {
                code: "overloaded".to_owned(),
                detail: format!("bytes of idempotency keys{whose}: 9 of 8 in use"),
            });
            assert!(told.to_string().contains(setting), "{told}");
        }
    }

    #[test]
    fn numbers_in_a_row_are_told_together() {
        assert_eq!(ranges(&[3, 4, 5, 7, 9, 10]), "3 to 5, 7, 9, 10");
    }
}
