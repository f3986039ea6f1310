//! `halley bench publish`: as many publishes as the cluster stores, or so many a second.
//!
//! Invariant: everything that was sent is acknowledged when it ends.

use std::{io, sync::Arc, time::Duration};

use halley_load::{Lane, Moment, Progress, Published, full, open};
use serde::Serialize;

use super::{
    crowd::{OVERTIME, own},
    figures::{self, Node, Nodes, Times, count, per_second, rate, seconds},
    outcome::{self, Wrong},
    place::{self, Place},
    watch,
};
use crate::{
    cli::{self, By, Output},
    exit::Failure,
};

/// With more publishers each one's own client would take more files than there may be, and save nothing.
const OWN_THREADS_MAX: u32 = 64;

/// What is measured, as `--output json` prints it.
#[derive(Debug, Serialize)]
struct Measured {
    bench: &'static str,
    by: &'static str,
    connections: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<f64>,
    channels: u32,
    seconds: f64,
    publishes: u64,
    publishes_per_second: f64,
    /// From the moment at which an event was due to its acknowledgement.
    acknowledgement_ms: Times,
    nodes: Vec<Node>,
}

/// Runs it.
///
/// # Errors
/// [`Failure`]
pub(super) async fn run(given: cli::BenchPublish, form: Output) -> Result<(), Failure> {
    let place = place::find(&given.load, form).await?;
    let channels = place::channels(&given.load, given.channels);
    let progress = Arc::new(Progress::default());
    let lanes = lanes(&given, &place, &channels, &progress)?;
    let (http, watched) = (place.http.clone(), Arc::clone(&progress));
    let measured = watch::run(&progress, move || {
        let nodes = Nodes::watch(&http);
        let begin = Moment::now();
        let published = publish(&given, lanes, &watched, &mut watch::Line::new(form));
        let published = published.map_err(|error| outcome::failed(&error))?;
        let mut time = begin.elapsed();
        // The last event of a rate is due before its time is over.
        if given.rate.is_some() && !watched.is_over() {
            time = time.max(Duration::from_secs(given.load.seconds.into()));
        }
        Ok(Measured::of(&given, &published, time, nodes.cost()))
    });
    let measured = measured.await;
    place.clear(channels).await;
    let measured = measured?;
    outcome::print(&measured, || measured.text(), Wrong::default(), form)
}

fn publish(
    given: &cli::BenchPublish,
    mut lanes: Vec<Lane>,
    progress: &Progress,
    line: &mut watch::Line,
) -> io::Result<Published> {
    let time = Duration::from_secs(given.load.seconds.into());
    let begin = Moment::now();
    line.until(
        progress,
        || match given.rate {
            Some(rate) => open(&mut lanes, rate, time),
            None => full(&mut lanes, given.in_flight as usize, time),
        },
        || {
            if begin.elapsed() > time + OVERTIME {
                progress.end();
            }
            let published = count(progress.published());
            let time = begin.elapsed().as_secs_f64();
            Ok(format!("{time:.0} s: {published} published"))
        },
    )
}

/// A lane a connection, each with another node first.
fn lanes(
    given: &cli::BenchPublish,
    place: &Place,
    channels: &[String],
    progress: &Arc<Progress>,
) -> Result<Vec<Lane>, Failure> {
    let lane = |number: u32| {
        let mut own = own(number, given.connections, channels);
        let bytes = given.load.bytes as usize;
        let lane = match given.by {
            By::Grpc if given.rate.is_some() || given.connections > OWN_THREADS_MAX => {
                Lane::by_grpc(place.client(number as usize)?, own, bytes)
            }
            By::Grpc => Lane::by_own_grpc(|| place.client(number as usize), own, bytes)?,
            By::Http => {
                for channel in &mut own {
                    channel.path.insert_str(0, "/v1/publish");
                }
                let node = place.http[number as usize % place.http.len()];
                let lane = Lane::new(node, own, bytes).known_by(place.access.clone());
                lane.map_err(|error| Failure::Usage(error.to_string()))?
            }
        };
        Ok(lane.watched(progress))
    };
    (0..given.connections).map(lane).collect()
}

impl Measured {
    fn of(
        given: &cli::BenchPublish,
        published: &Published,
        time: Duration,
        nodes: Vec<Node>,
    ) -> Self {
        Self {
            bench: "publish",
            by: match given.by {
                By::Grpc => "grpc",
                By::Http => "http",
            },
            connections: given.connections,
            in_flight: given.rate.is_none().then_some(given.in_flight),
            rate: given.rate,
            channels: given.channels,
            seconds: seconds(time),
            publishes: published.messages,
            publishes_per_second: per_second(published.messages, time),
            acknowledgement_ms: Times::of(&published.acknowledgements),
            nodes,
        }
    }

    fn text(&self) -> String {
        let pace = match (self.in_flight, self.rate) {
            (Some(in_flight), _) => format!("{in_flight} in flight each"),
            (None, asked) => format!("{} events/s", asked.unwrap_or_default()),
        };
        let title = format!("{} connections by {}, {pace}", self.connections, self.by);
        let row = vec![
            "published".into(),
            count(self.publishes),
            rate(self.publishes_per_second),
        ];
        let times = vec![self.acknowledgement_ms.row("until it was stored")];
        figures::tables(&[
            (&[&*title, "", ""], vec![row]),
            (&Times::head("from when an event was due"), times),
            (&Node::HEAD, self.nodes.iter().map(Node::row).collect()),
        ])
    }
}
