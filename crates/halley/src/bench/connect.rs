//! `halley bench connect`: readers that come all at once, for new events or with a cursor for those that they missed.

use std::{io, sync::Arc, time::Duration};

use halley_client::{Publish, Published};
use halley_load::{Lane, Moment, Progress, Report, closed};
use serde::Serialize;
use tokio::runtime::Handle;

use super::{
    crowd::{self, Pace, Plan, own},
    figures::{self, Node, Nodes, Times, count, per_second, rate, seconds},
    outcome::{self, Wrong},
    place::{self, Place},
    watch,
};
use crate::{
    cli::{self, Output},
    exit::Failure,
};

/// What is measured, as `--output json` prints it.
#[derive(Debug, Serialize)]
struct Measured {
    bench: &'static str,
    transport: &'static str,
    readers: u32,
    missed: u32,
    /// Until every reader was there and had what it missed.
    seconds: f64,
    connections: u64,
    connections_per_second: f64,
    deliveries: u64,
    #[serde(flatten)]
    wrong: Wrong,
    /// From connecting until the stream was open.
    connection_ms: Times,
    nodes: Vec<Node>,
}

/// Runs it.
///
/// # Errors
/// [`Failure`]; `Refused` when a delivery was lost, doubled or out of order.
pub(super) async fn run(given: cli::BenchConnect, form: Output) -> Result<(), Failure> {
    if given.missed > 0 && !given.transport.has_cursors() {
        return Err(Failure::Usage(
            "--missed: clients of Bayeux have no cursor to come back with".into(),
        ));
    }
    let place = place::find(&given.load, form).await?;
    let plan = Plan {
        transport: given.transport,
        readers: given.readers,
        channels: place::channels(&given.load, 1),
        pace: Pace::Window(1),
        time: Duration::from_secs(given.load.seconds.into()),
        bytes: given.load.bytes,
    };
    let before = match given.missed {
        0 => None,
        _ => Some(first(&place, &plan.channels[0]).await?),
    };
    let progress = Arc::new(Progress::default());
    let (there, watched, asked) = (place.clone(), Arc::clone(&progress), plan.clone());
    let measured = watch::run(&progress, move || {
        let lanes = miss(given.missed, before.as_ref(), &asked, &there)?;
        let missed = (before.as_ref().map(|before| &*before.cursor), &lanes[..]);
        let storm = storm(&given, &asked, missed, &there, &watched, form);
        storm.map_err(|error| outcome::failed(&error))
    });
    let measured = measured.await;
    place.clear(plan.channels).await;
    let measured = measured?;
    outcome::print(&measured, || measured.text(), measured.wrong, form)?;
    match measured.connections < measured.readers.into() {
        true => {
            let missing = crowd::missing(measured.connections, measured.readers);
            Err(outcome::failed(&io::Error::other(missing)))
        }
        false => Ok(()),
    }
}

/// Publishes an event before those that are missed.
async fn first(place: &Place, channel: &str) -> Result<Published, Failure> {
    let published = place.client.publish(Publish::json(channel, "{}")).await;
    published.map_err(|error| Failure::Refused {
        code: error.code().to_owned(),
        detail: error.detail().to_owned(),
    })
}

/// Publishes what readers are to have `missed` who have the event `before`; gives who has done that.
fn miss(
    missed: u32,
    before: Option<&Published>,
    plan: &Plan,
    place: &Place,
) -> Result<[Lane; 1], Failure> {
    let channels = own(0, 1, &plan.channels);
    let lane = Lane::by_grpc(place.client.clone(), channels, plan.bytes as usize);
    let mut lanes = [lane];
    let Some(before) = before else {
        return Ok(lanes);
    };
    let published = closed(&mut lanes, missed, Duration::ZERO, |_| Ok(()));
    published.map_err(|error| outcome::failed(&error))?;
    // A token may have no right to ask.
    match Handle::current().block_on(place.client.channel(&plan.channels[0])) {
        Ok(kept) if kept.first_offset > before.offset + 1 => Err(Failure::Usage(format!(
            "--missed {missed}: a channel of this cluster keeps {} events of {} bytes",
            kept.events, plan.bytes
        ))),
        _ => Ok(lanes),
    }
}

fn storm(
    given: &cli::BenchConnect,
    plan: &Plan,
    (since, lanes): (Option<&str>, &[Lane]),
    place: &Place,
    progress: &Arc<Progress>,
    form: Output,
) -> io::Result<Measured> {
    let nodes = Nodes::watch(&place.http);
    let mut line = watch::Line::new(form);
    let begin = Moment::now();
    let (readers, mut report) = crowd::gather(plan, since, place, progress, &mut line)?;
    let (lost, last) = match report.openings.count() < plan.readers.into() {
        true => (0, Moment::now()),
        false => crowd::complete(&readers, readers.expected(lanes), &mut report)?,
    };
    Ok(Measured::of(
        given,
        &report,
        lost,
        last.since(begin),
        nodes.cost(),
    ))
}

impl Measured {
    fn of(
        given: &cli::BenchConnect,
        report: &Report,
        lost: u64,
        time: Duration,
        nodes: Vec<Node>,
    ) -> Self {
        let connections = report.openings.count();
        Self {
            bench: "connect",
            transport: given.transport.word(),
            readers: given.readers,
            missed: given.missed,
            seconds: seconds(time),
            connections,
            connections_per_second: per_second(connections, time),
            deliveries: report.deliveries,
            wrong: Wrong::of(report, lost),
            connection_ms: Times::of(&report.openings),
            nodes,
        }
    }

    fn text(&self) -> String {
        let title = format!(
            "{} readers by {}",
            count(self.readers.into()),
            self.transport
        );
        let mut rows = vec![vec![
            "connected".into(),
            count(self.connections),
            rate(self.connections_per_second),
        ]];
        if self.missed > 0 {
            rows.push(vec![
                "delivered".into(),
                count(self.deliveries),
                String::new(),
            ]);
            rows.extend(self.wrong.rows(3));
        }
        let times = vec![self.connection_ms.row("until it was open")];
        figures::tables(&[
            (&[&*title, "", ""], rows),
            (&Times::head("from when a stream was asked for"), times),
            (&Node::HEAD, self.nodes.iter().map(Node::row).collect()),
        ])
    }
}
