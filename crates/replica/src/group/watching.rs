//! The task beside a group's Raft: it notes who leads, asks for a leader's heartbeats, and ends the node if Raft has ended.
//!
//! Invariant: all groups of a node send their heartbeats at the same moments. By Raft's own timers an idle node would wake for each.

use std::{
    error::Error as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use openraft::{AnyError, ServerState, async_runtime::WatchReceiver as _, errors::Fatal};

use super::{Ground, OwnRaft, leadership::Leadership};
use crate::{
    identity::NodeId,
    raft::{Runtime, Types},
};

/// Runs until Raft's core has ended.
pub(super) async fn watch(
    raft: OwnRaft,
    name: String,
    leadership: Arc<Leadership>,
    closing: Arc<AtomicBool>,
    ground: Ground,
) {
    let mut metrics = raft.server_metrics();
    let clock = &ground.env.clock;
    let heartbeats = async {
        loop {
            clock.next(ground.timing.heartbeat).await;
            let _ended = raft.trigger().heartbeat().await;
        }
    };
    let mut heartbeats = Box::pin(Runtime::within(ground.env.rng.next_u64(), heartbeats));
    let (mut noted, mut leads_others) = (None, false);
    loop {
        {
            // They also change with each append at a follower.
            let seen = metrics.borrow_and_update();
            let members = &seen.membership_config;
            let news = Some((
                seen.vote,
                seen.state,
                seen.current_leader,
                *members.log_id(),
            ));
            if noted != news {
                noted = news;
                let members = members.membership();
                let is_alone = members.nodes().all(|(id, _)| *id == ground.me.get());
                leads_others = seen.state == ServerState::Leader && !is_alone;
                leadership.heard().voters = members.voter_ids().filter_map(NodeId::new).collect();
                let follows = seen.state != ServerState::Candidate;
                let leader = seen
                    .current_leader
                    .filter(|_| follows)
                    .and_then(NodeId::new);
                leadership.note_vote(seen.vote, leader, clock.monotonic());
            }
        }
        let changed = tokio::select! {
            biased;
            changed = metrics.changed() => changed,
            never = &mut heartbeats, if leads_others => never,
        };
        if changed.is_err() {
            let vote = metrics.borrow_watched().vote;
            leadership.note_vote(vote, None, clock.monotonic());
            break;
        }
    }
    if !closing.load(Ordering::Acquire) {
        // A core that panicked leaves no cause here.
        let cause = raft.metrics().borrow_watched().running_state.clone().err();
        let cause = cause.map_or(String::new(), |cause| format!(": {}", cause_of(&cause)));
        (ground.fatal)(format!("the Raft core of {name} has ended{cause}"));
    }
}

/// What the disk has said, without the places in the log and the names of types that Raft puts before it. Raft has logged those.
fn cause_of(fatal: &Fatal<Types>) -> String {
    match fatal.source().and_then(|it| it.downcast_ref::<AnyError>()) {
        Some(said) => said.clone().with_type(None::<&str>).to_string(),
        None => fatal.to_string(),
    }
}
