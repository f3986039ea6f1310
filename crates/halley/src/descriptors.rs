//! What becomes of the descriptors that this process may have: the node's own work first, the rest for those who come.
//!
//! Invariant: all shares together are never more than there are.

use halley_http::HttpConfig;
use halley_ops::OpsServer;
use tracing::{info, warn};

use crate::settings::Settings;

/// Files, pipes and connections to other nodes that any node has.
const OF_ANY_NODE: usize = 64;
/// For each shard: its snapshots, old segments that are being read, and a part of the log's open ones.
const OF_A_SHARD: usize = 32;
/// What is opened on the disk finds a descriptor of these, whatever the others are used for.
const KEPT_BACK: usize = 16;
/// The least connections of other nodes, where there is room for them.
const PEERS_MIN: usize = 64;
/// The least connections that are told why they are refused, where there is room for them.
const REFUSALS_MIN: usize = 64;

/// How many descriptors each part of a node may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// All that there are.
    pub(crate) all: usize,
    /// The log, snapshots, and connections to other nodes.
    pub(crate) own: usize,
    /// Connections of other nodes.
    pub(crate) peer: usize,
    /// Connections of the platform.
    pub(crate) ops: usize,
    /// Connections of back ends.
    pub(crate) grpc: usize,
    /// Connections of browsers: those that are served.
    pub(crate) http: usize,
    /// And those beyond that are told why they are not.
    pub(crate) refusals: usize,
}

impl Shares {
    /// Divides `all` descriptors in a node with this many shards on its disk, whose http listener should serve `wanted`
    /// connections.
    pub(crate) fn of(all: usize, shards: usize, wanted: usize) -> Self {
        let own = (OF_ANY_NODE + OF_A_SHARD * shards).min(all / 3);
        let peer = (all / 64).max(PEERS_MIN).min(all / 8);
        let ops = (all / 32).min(OpsServer::CONNECTIONS_MAX);
        let rest = all - own - peer - ops;
        let grpc = rest / 8;
        let browsers = rest - grpc;
        let http = wanted.min(browsers - REFUSALS_MIN.min(browsers / 8));
        Self {
            all,
            own,
            peer,
            ops,
            grpc,
            http,
            refusals: HttpConfig::REFUSALS_MAX.min(browsers - http),
        }
    }

    /// Asks for as many descriptors as this process can have and divides them; says so in the log.
    pub(crate) fn take(settings: &Settings) -> Self {
        let all = halley_env::raise_descriptors_max();
        let shares = Self::among(all, settings);
        info!(
            descriptors = shares.all,
            own = shares.own,
            peer = shares.peer,
            ops = shares.ops,
            grpc = shares.grpc,
            http = shares.http,
            "open files and connections that this node may have"
        );
        shares.warn(settings);
        halley_env::keep_descriptors_back(KEPT_BACK.min(shares.own / 4));
        shares
    }

    /// The same division for settings that have changed since.
    pub(crate) fn again(settings: &Settings) -> Self {
        let shares = Self::among(halley_env::descriptors_max(), settings);
        shares.warn(settings);
        shares
    }

    fn among(all: Option<u64>, settings: &Settings) -> Self {
        let all = all.and_then(|all| usize::try_from(all).ok());
        // A cluster that began with an earlier release has two where the settings say nothing.
        let shards = settings.replica.as_ref();
        let shards = shards.map(|_| settings.shards.get().max(2));
        Self::of(
            all.unwrap_or(usize::MAX),
            shards.map_or(0, usize::from),
            settings.http_connections_max,
        )
    }

    fn warn(&self, settings: &Settings) {
        let wanted = settings.http_connections_max;
        if self.http < wanted {
            warn!(
                "`http.connections_max` is {wanted}, and {} are served: this process may have {} files and connections open \
                 (ulimit -n)",
                self.http, self.all
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(shares: Shares) -> usize {
        let Shares {
            own,
            peer,
            ops,
            grpc,
            http,
            refusals,
            ..
        } = shares;
        own + peer + ops + grpc + http + refusals
    }

    #[test]
    fn shares_are_never_more_than_there_are() {
        for all in (0..5_000).chain([16_384, 20_000, 65_536, 1 << 20, usize::MAX]) {
            for shards in [0, 2, 16] {
                for wanted in [1, 100, HttpConfig::CONNECTIONS_MAX, 1_000_000] {
                    let shares = Shares::of(all, shards, wanted);
                    assert!(sum(shares) <= all, "{shares:?}");
                    assert!(shares.http <= wanted);
                }
            }
        }
    }

    #[test]
    fn the_usual_limit_of_a_container_leaves_most_to_browsers() {
        let shares = Shares::of(1_024, 2, HttpConfig::CONNECTIONS_MAX);
        let expected = Shares {
            all: 1_024,
            own: 128,
            peer: 64,
            ops: 32,
            grpc: 100,
            http: 636,
            refusals: 64,
        };
        assert_eq!(shares, expected);
    }

    #[test]
    fn where_there_are_enough_the_setting_holds() {
        for all in [20_000, 65_536, 1 << 20] {
            let shares = Shares::of(all, 2, HttpConfig::CONNECTIONS_MAX);
            assert_eq!(shares.http, HttpConfig::CONNECTIONS_MAX, "{all}");
            assert!(shares.refusals > 500 && shares.grpc > 2_000);
        }
    }
}
