//! `halley bench …`: load, and what came of it.

mod paper;

use clap::{ArgAction, Args, Subcommand, ValueEnum, value_parser};

use halley_shard::ChannelName;

use super::Server;
use crate::settings::switch;
pub(crate) use paper::{BenchPaper, Way};

const EXAMPLES: &str = "\
Try it, each in a terminal of its own:
  halley dev
  halley bench subscribe --readers 1000

Ctrl-C ends a bench with what was measured so far. Exit code 1 means that something was refused, lost, doubled or out of \
order.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, subcommand_required = true, arg_required_else_help = true)]
pub(crate) struct Bench {
    #[command(subcommand)]
    pub(crate) command: BenchCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Many readers, each of which must get every event once and in order
    Subscribe(BenchSubscribe),
    /// Publish as fast as the cluster stores, or at a rate
    Publish(BenchPublish),
    /// Many readers that come at once, for new events or for those that they missed
    Connect(BenchConnect),
    /// How long an event takes to a few readers, by each transport
    Latency(BenchLatency),
    /// Repeat an experiment of 2007 with push and pull, on nodes of its own, with charts
    Paper(BenchPaper),
}

const SUBSCRIBE_EXAMPLES: &str = "\
Examples:
  halley bench subscribe --readers 1000 --rate 10
  halley bench subscribe --readers 5000 --channels 100 --transport ws --seconds 30
  halley bench subscribe --readers 1000 --window 16 --output json

--rate publishes at fixed moments, and times count from those moments: a cluster that cannot keep up shows it. \
--window publishes as fast as readers follow.";

#[derive(Debug, Args)]
#[command(after_help = SUBSCRIBE_EXAMPLES)]
pub(crate) struct BenchSubscribe {
    /// Readers, all together, 1 to 1000000
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub(crate) readers: u32,
    /// Channels that readers are divided among, 1 to 10000
    #[arg(long, default_value_t = 1, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) channels: u32,
    /// Events published a second, in all channels together, 0.1 to 100000
    #[arg(long, default_value_t = 10.0, value_name = "EVENTS", value_parser = rate)]
    pub(crate) rate: f64,
    /// Instead of a rate: keep so many events on their way, 1 to 1024
    #[arg(long, value_name = "EVENTS", conflicts_with = "rate", value_parser = value_parser!(u32).range(1..=1_024))]
    pub(crate) window: Option<u32>,
    /// By what readers are served
    #[arg(long, default_value = "sse", ignore_case = true)]
    pub(crate) transport: Transport,
    #[command(flatten)]
    pub(crate) load: BenchLoad,
}

const PUBLISH_EXAMPLES: &str = "\
Examples:
  halley bench publish --connections 16 --in-flight 64
  halley bench publish --by http --connections 64
  halley bench publish --connections 16 --rate 1000

It counts what a majority of the replicas has on its disks. By HTTP/1.1 a node answers the requests of a connection one \
after the other, so that more in flight mostly wait.";

#[derive(Debug, Args)]
#[command(after_help = PUBLISH_EXAMPLES)]
pub(crate) struct BenchPublish {
    /// How events are published
    #[arg(long, default_value = "grpc", ignore_case = true)]
    pub(crate) by: By,
    /// Connections that publish at once, 1 to 512
    #[arg(long, default_value_t = 16, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=512))]
    pub(crate) connections: u32,
    /// Events that each connection keeps on their way, 1 to 512
    #[arg(long, default_value_t = 1, value_name = "EVENTS", value_parser = value_parser!(u32).range(1..=512))]
    pub(crate) in_flight: u32,
    /// Instead: events a second from all connections together, 0.1 to 100000; by HTTP an event waits for its connection to be free
    #[arg(long, value_name = "EVENTS", conflicts_with = "in_flight", value_parser = rate)]
    pub(crate) rate: Option<f64>,
    /// Channels that are published to in turn, 1 to 10000
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) channels: u32,
    #[command(flatten)]
    pub(crate) load: BenchLoad,
}

const CONNECT_EXAMPLES: &str = "\
Examples:
  halley bench connect --readers 5000
  halley bench connect --readers 5000 --missed 20

With --missed each reader comes with a cursor, as after a failure, and must get what was published since. It ends when \
every reader has everything, or when nothing has come for ten seconds; --seconds does not count.";

#[derive(Debug, Args)]
#[command(after_help = CONNECT_EXAMPLES)]
pub(crate) struct BenchConnect {
    /// Readers, all together, 1 to 1000000
    #[arg(long, default_value_t = 1_000, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub(crate) readers: u32,
    /// Events that each reader has missed, 0 to 500
    #[arg(long, default_value_t = 0, value_name = "EVENTS", value_parser = value_parser!(u32).range(0..=500))]
    pub(crate) missed: u32,
    /// By what readers are served
    #[arg(long, default_value = "sse", ignore_case = true)]
    pub(crate) transport: Transport,
    #[command(flatten)]
    pub(crate) load: BenchLoad,
}

const LATENCY_EXAMPLES: &str = "\
Examples:
  halley bench latency
  halley bench latency --transport sse,ws --rate 100 --seconds 30";

#[derive(Debug, Args)]
#[command(after_help = LATENCY_EXAMPLES)]
pub(crate) struct BenchLatency {
    /// Readers at a time, 1 to 1000
    #[arg(long, default_value_t = 10, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000))]
    pub(crate) readers: u32,
    /// Events published a second, 0.1 to 100000
    #[arg(long, default_value_t = 50.0, value_name = "EVENTS", value_parser = rate)]
    pub(crate) rate: f64,
    /// Transports that share the time
    #[arg(
        long,
        default_value = "sse,ws,stream,poll,bayeux",
        value_delimiter = ',',
        ignore_case = true
    )]
    pub(crate) transport: Vec<Transport>,
    #[command(flatten)]
    pub(crate) load: BenchLoad,
}

/// What all benches are told.
#[derive(Debug, Args)]
pub(crate) struct BenchLoad {
    /// How long to load, 1 to 3600
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = value_parser!(u32).range(1..=3_600))]
    pub(crate) seconds: u32,
    /// Bytes of an event's data, 64 to 65536
    #[arg(long, default_value_t = 128, value_name = "BYTES", value_parser = value_parser!(u32).range(64..=65_536))]
    pub(crate) bytes: u32,
    /// What the names of its channels begin with
    #[arg(long, default_value = "/bench", value_name = "CHANNEL", value_parser = below)]
    pub(crate) below: String,
    /// http listeners to load, `https://` before them for TLS [default: those of all nodes that the cluster names]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(crate) http: Vec<String>,
    /// Load other machines without asking
    #[arg(
        long,
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true",
        hide_default_value = true,
        value_parser = switch
    )]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) server: Server,
}

/// By what readers are served. Values without a text of their own keep every help short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Transport {
    Sse,
    Ws,
    Stream,
    Poll,
    Bayeux,
    BayeuxNoAck,
    BayeuxWs,
    BayeuxWsNoAck,
}

/// How events are published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    Grpc,
    Http,
}

/// A channel whose name stands in paths as it is.
fn below(text: &str) -> Result<String, String> {
    let name = text.trim_end_matches('/');
    if name.is_empty() {
        return Err("a channel is needed, such as /bench".into());
    }
    ChannelName::parse(name).map_err(|error| error.to_string())?;
    match name
        .chars()
        .find(|c| !c.is_ascii_alphanumeric() && !"/-_.~".contains(*c))
    {
        Some(other) => Err(format!(
            "{other:?}: letters, digits and -_.~ are possible here"
        )),
        None => Ok(name.to_owned()),
    }
}

fn rate(text: &str) -> Result<f64, String> {
    match text.trim().parse::<f64>() {
        Ok(rate) if (0.1..=100_000.0).contains(&rate) => Ok(rate),
        _ => Err("0.1 to 100000 events a second are possible".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_of_a_bench_stand_in_paths() {
        assert_eq!(below("/bench/"), Ok("/bench".into()));
        assert_eq!(below("/teams/a-1"), Ok("/teams/a-1".into()));
        assert!(below("/").is_err_and(|why| why.contains("/bench")));
        for text in ["bench", "", "/a b", "/a?b", "/a//b", "/$sys"] {
            assert!(below(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_rate_is_positive_and_bounded() {
        assert_eq!((rate("0.1"), rate(" 1000 ")), (Ok(0.1), Ok(1_000.0)));
        for text in ["0", "-1", "NaN", "inf", "100001", "fast"] {
            assert!(rate(text).is_err(), "{text}");
        }
    }
}
