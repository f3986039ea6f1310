//! Commands on their way to an upstream: the one place on an edge where they are sent again.
//!
//! Invariant: commands share a route for as long as every attempt came to the same for all of them; one that was answered is
//! not sent again.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, future::join_all};
use halley_env::BoxFuture;
use halley_shard::{Reply, ShardId, codec};

use super::{Patience, UpstreamError, link::Link};
use crate::{
    Cluster, LogError, limits,
    route::{Action, Outcome, Route, Target},
};

/// One for each command, in their order.
type Results = Vec<Result<Reply, LogError>>;

/// Has an upstream take `commands` as one packet, trying until `deadline`.
pub(super) async fn forward(
    link: &Link,
    shard: ShardId,
    commands: &[Bytes],
    deadline: Duration,
) -> Results {
    let begun = link.env().clock.monotonic();
    let cluster = link.formed_within(deadline).await;
    let Some(cluster) = cluster.filter(|cluster| shard.get() < cluster.shards.get()) else {
        return vec![Err(LogError::NoLeader { shard }); commands.len()];
    };
    let first = Target(link.preferred());
    let route = Route::new(shard, link.upstreams(), first, begun, deadline);
    let forwarding = Forwarding {
        link,
        cluster,
        shard,
        ends: begun.saturating_add(deadline),
    };
    forwarding.along(route, commands).await
}

#[derive(Clone, Copy)]
struct Forwarding<'a> {
    link: &'a Link,
    cluster: Cluster,
    shard: ShardId,
    ends: Duration,
}

impl<'a> Forwarding<'a> {
    /// Does with `commands` what their `route` says.
    async fn along(self, mut route: Route, commands: &'a [Bytes]) -> Results {
        let env = self.link.env();
        let mut charge = self.link.leaderless.charge();
        let of_all = loop {
            if self.link.cluster() != Some(self.cluster) {
                // What was asked of another history is not asked of this one.
                break route.give_up();
            }
            match route.action(env.clock.monotonic()) {
                Action::Try { target, patience } => {
                    let mut outcomes = self.attempt(commands, target, patience).await;
                    if outcomes.iter().all(Result::is_ok) {
                        let replies = outcomes.into_iter().flatten();
                        return replies.map(|reply| route.result_of(reply)).collect();
                    }
                    if outcomes.iter().any(|outcome| *outcome != outcomes[0]) {
                        drop(charge);
                        return self.apart(&route, commands, &outcomes).await;
                    }
                    if let Some(Err(outcome)) = outcomes.pop() {
                        route.outcome(outcome, env.clock.monotonic(), env.rng.as_ref());
                    }
                }
                Action::SleepUntil(_) if self.link.is_lost() && !route.may_be_stored() => {
                    break Err(LogError::NoMajority { shard: self.shard });
                }
                Action::SleepUntil(until) => {
                    if let Err(error) = charge.admit(&route, commands) {
                        break Err(error);
                    }
                    let left = until.saturating_sub(env.clock.monotonic());
                    env.clock.sleep(left).await;
                }
                Action::Done(result) => break result,
            }
        };
        vec![of_all; commands.len()]
    }

    /// Goes on after an attempt with different `outcomes`: neighbours that have the same one stay together.
    fn apart(
        self,
        route: &Route,
        mut commands: &'a [Bytes],
        outcomes: &[Result<Reply, Outcome>],
    ) -> BoxFuture<'a, Results> {
        let env = self.link.env();
        let each = outcomes.chunk_by(PartialEq::eq).map(|same| {
            let together;
            (together, commands) = commands.split_at(same.len());
            let (outcome, mut route) = (same[0].clone(), route.clone());
            async move {
                match outcome {
                    Ok(reply) => vec![route.result_of(reply); together.len()],
                    Err(outcome) => {
                        route.outcome(outcome, env.clock.monotonic(), env.rng.as_ref());
                        self.along(route, together).await
                    }
                }
            }
        });
        Box::pin(join_all(each).map(|results| results.into_iter().flatten().collect()))
    }

    /// One attempt at one upstream: each command's reply, or what its route is told.
    async fn attempt(
        self,
        commands: &[Bytes],
        Target(index): Target,
        attempt: Duration,
    ) -> Vec<Result<Reply, Outcome>> {
        let (upstream, call) = (self.link.upstream(index), self.link.call(index));
        let clock = self.link.env().clock.as_ref();
        let queued = self.ends.saturating_sub(clock.monotonic());
        // Other commands, those of sessions above all, have nobody who could slow down.
        let unsent = match commands.first().is_some_and(|it| codec::is_publish(it)) {
            true => limits::UNSENT_MAX.min(queued),
            false => queued,
        };
        let patience = Patience {
            attempt,
            queued,
            unsent,
        };
        let answers = upstream
            .submit_all(self.cluster, self.shard, commands.to_vec(), patience, clock)
            .await;
        if answers.iter().any(Result::is_ok) {
            self.link.note_heard(index);
        }
        let failed = |error| {
            self.link.failed_within(call, &error, attempt);
            match error {
                UpstreamError::Unreachable(_) | UpstreamError::OtherCluster => Outcome::NotReached,
                UpstreamError::NoAnswer(_) => Outcome::NoAnswer,
                UpstreamError::Log(error) => Outcome::Failed(error),
            }
        };
        let replies = answers.into_iter().map(|answer| {
            let reply = codec::decode_reply(&answer?);
            reply.map_err(|error| UpstreamError::NoAnswer(error.to_string()))
        });
        replies.map(|reply| reply.map_err(failed)).collect()
    }
}

#[cfg(test)]
mod tests;
