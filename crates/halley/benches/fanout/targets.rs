//! What CometD's clients may cost at most: with `--targets` a row fails that misses any of it.

use std::io;

use halley_load::Spread;

use crate::options::Options;

/// Bytes of a session at a replica: its record, and its connection with the request that waits.
const SESSION_BYTES: f64 = 2_048.0;
/// Bytes of a long poll that waits, without that record: what an edge takes for it.
const POLL_BYTES: f64 = 1_536.0;
/// Of one core in percent, for 1,000 users with a message a second.
const SHARE_BELOW: f64 = 2.0;
/// Of CometD's processor time a delivery.
const COST_OF_COMETD: f64 = 1.0 / 3.0;
/// Times CometD's deliveries a second, to 10,000 readers.
const RATE_OF_COMETD: f64 = 4.0;

/// The figures of one kind of clients: each by server, Halley first, and by round.
pub(crate) struct Measured {
    pub(crate) bytes: Vec<Vec<f64>>,
    pub(crate) cost: Vec<Vec<f64>>,
    pub(crate) rate: Vec<Vec<f64>>,
    pub(crate) share: Vec<Vec<f64>>,
}

impl Measured {
    /// Which of Halley's own figures miss their targets.
    pub(crate) fn missed(&self) -> Vec<String> {
        let ours = |sides: &[Vec<f64>]| Spread::of(sides[0].iter().copied()).median;
        let (bytes, share) = (ours(&self.bytes), ours(&self.share));
        let mut missed = Vec::new();
        if bytes > SESSION_BYTES {
            missed.push(format!("{bytes:.0} B a session, above {SESSION_BYTES}"));
        }
        if share >= SHARE_BELOW {
            missed.push(format!("{share:.2} % of a core, not below {SHARE_BELOW}"));
        }
        missed
    }

    /// The same of long polls, which take `edge_bytes` at an edge; CometD is the second server.
    pub(crate) fn missed_by_polls(&self, edge_bytes: f64) -> Vec<String> {
        let mut missed = self.missed();
        if edge_bytes > POLL_BYTES {
            missed.push(format!("{edge_bytes:.0} B a poll, above {POLL_BYTES}"));
        }
        if self.cost.len() < 2 {
            missed.push("nothing was compared with CometD".to_owned());
            return missed;
        }
        let ratio = |sides: &[Vec<f64>]| Spread::of_ratios(&sides[0], &sides[1]).median;
        let (cost, rate) = (ratio(&self.cost), ratio(&self.rate));
        if cost > COST_OF_COMETD {
            missed.push(format!(
                "{cost:.2} of CometD's time, above {COST_OF_COMETD:.2}"
            ));
        }
        if rate < RATE_OF_COMETD {
            missed.push(format!(
                "{rate:.2} times CometD's deliveries, below {RATE_OF_COMETD}"
            ));
        }
        missed
    }
}

/// Fails with all that was `missed`, where targets count.
pub(crate) fn judge(options: &Options, missed: &[String]) -> io::Result<()> {
    match options.targets && !missed.is_empty() {
        true => Err(io::Error::other(missed.join("; "))),
        false => Ok(()),
    }
}
