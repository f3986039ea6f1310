//! What CometD's clients may cost at most: with `--targets` a row fails that misses any of it.

use std::io;

use halley_load::Spread;

/// Bytes of a session whose long poll waits.
pub(crate) const POLL_BYTES: f64 = 1_536.0;
/// Bytes of one with a WebSocket.
pub(crate) const SOCKET_BYTES: f64 = 2_048.0;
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
    /// Fails unless Halley's own figures are within their targets, with `bytes_max` for a session.
    pub(crate) fn check(&self, bytes_max: f64) -> io::Result<()> {
        let ours = |sides: &[Vec<f64>]| Spread::of(sides[0].iter().copied()).median;
        let (bytes, share) = (ours(&self.bytes), ours(&self.share));
        holds(
            bytes <= bytes_max,
            format!("{bytes:.0} B a session; at most {bytes_max}"),
        )?;
        holds(
            share < SHARE_BELOW,
            format!("{share:.2} % of a core; below {SHARE_BELOW}"),
        )
    }

    /// The same of those beside CometD's, which is the second server.
    pub(crate) fn check_beside_cometd(&self) -> io::Result<()> {
        holds(self.cost.len() > 1, "CometD is not installed".to_owned())?;
        let ratio = |sides: &[Vec<f64>]| Spread::of_ratios(&sides[0], &sides[1]).median;
        let (cost, rate) = (ratio(&self.cost), ratio(&self.rate));
        holds(
            cost <= COST_OF_COMETD,
            format!("{cost:.2} of CometD's time a delivery; at most {COST_OF_COMETD:.2}"),
        )?;
        holds(
            rate >= RATE_OF_COMETD,
            format!("{rate:.2} times CometD's deliveries; at least {RATE_OF_COMETD}"),
        )
    }
}

fn holds(is_so: bool, otherwise: String) -> io::Result<()> {
    is_so
        .then_some(())
        .ok_or_else(|| io::Error::other(otherwise))
}
