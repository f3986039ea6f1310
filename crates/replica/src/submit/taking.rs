//! The leader's end of a stream of commands: what came in one message for one shard is a packet.
//!
//! Invariant: commands are taken in their order, and each is answered under its own id.

use bytes::Bytes;
use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream, FuturesUnordered},
};
use halley_log::LogError;
use halley_shard::codec;
use tokio::sync::oneshot;

use crate::{
    Stream,
    group::Unanswered,
    limits,
    packer::Outcome,
    packet::Packet,
    question::{Fate, Outcomes, Submission, Submissions, Submitted},
    raft::message,
};

/// What a leader does with one packet: refused at once, or its outcome to come.
pub(crate) type Taken = Result<oneshot::Receiver<Outcome>, Outcome>;

/// Hands what comes `up` to `take`, and answers each command as soon as it can.
pub(crate) fn submit_lane(
    up: Stream,
    take: impl Fn(u16, Packet) -> Taken + Send + 'static,
) -> BoxStream<'static, Bytes> {
    let state = (up, take, FuturesUnordered::new(), true);
    let answers = stream::unfold(state, async |(mut up, take, mut flying, mut open)| {
        let mut outcomes = Vec::new();
        while outcomes.is_empty() {
            tokio::select! {
                biased;
                Some(first) = flying.next(), if !flying.is_empty() => {
                    outcomes = first;
                    // An entry's packets have their outcomes together.
                    while outcomes.len() < limits::PACK_PUBLISHES_MAX
                        && let Some(Some(next)) = flying.next().now_or_never()
                    {
                        outcomes.extend(next);
                    }
                }
                message = up.next(), if open => {
                    let submissions = message
                        .and_then(Result::ok)
                        .and_then(|bytes| message::decode::<Submissions>("submissions", bytes).ok());
                    let Some(Submissions { submissions }) = submissions else {
                        open = false;
                        continue;
                    };
                    for (ids, taken) in take_all(submissions, &take) {
                        match taken {
                            Err(refused) => outcomes.extend(told(&ids, &refused)),
                            Ok(outcome) => flying.push(submitted(ids, outcome)),
                        }
                    }
                }
                else => return None,
            }
        }
        let answer = message::encode(&Outcomes { outcomes });
        Some((answer, (up, take, flying, open)))
    });
    answers.boxed()
}

/// What became of each packet of a message, with the ids of its commands.
fn take_all(
    mut submissions: Vec<Submission>,
    take: &impl Fn(u16, Packet) -> Taken,
) -> Vec<(Vec<u64>, Taken)> {
    let mut taken = Vec::new();
    for of_group in submissions.chunk_by_mut(|one, next| one.group == next.group) {
        let group = u16::try_from(of_group[0].group).unwrap_or(u16::MAX);
        let commands = (of_group.iter_mut()).map(|one| std::mem::take(&mut one.command));
        let packets = Packet::cut(commands.collect());
        let mut ids = of_group.iter().map(|one| one.id);
        for packet in packets {
            let ids = ids.by_ref().take(packet.commands.len());
            match take(group, packet.clone()) {
                // The others may be another publisher's.
                Err(Outcome::Failed(LogError::Unreadable(_))) => {
                    let alone = |command: &Bytes| take(group, Packet::of(command.clone()));
                    let each = ids.zip(packet.commands.iter());
                    taken.extend(each.map(|(id, command)| (vec![id], alone(command))));
                }
                whole => taken.push((ids.collect(), whole)),
            }
        }
    }
    taken
}

async fn submitted(ids: Vec<u64>, outcome: oneshot::Receiver<Outcome>) -> Vec<Submitted> {
    let unknown = Outcome::Unanswered(Unanswered::Unknown);
    told(&ids, &outcome.await.unwrap_or(unknown))
}

/// What each command of a packet is answered.
fn told(ids: &[u64], outcome: &Outcome) -> Vec<Submitted> {
    let to = |(id, fate): (&u64, Fate)| Submitted {
        id: *id,
        fate: Some(fate),
    };
    let of_all = match outcome {
        Outcome::Replies(replies) => {
            let fates = codec::encode_replies(replies).into_iter().map(Fate::Reply);
            return ids.iter().zip(fates).map(to).collect();
        }
        Outcome::Failed(error) => Fate::Failed(error.encode()),
        Outcome::Unanswered(Unanswered::Elsewhere(leader)) => {
            Fate::Elsewhere(leader.map_or(0, |leader| leader.get()))
        }
        Outcome::Unanswered(Unanswered::Unknown) => Fate::Unknown(()),
        Outcome::NotSent => Fate::Elsewhere(0),
    };
    ids.iter().zip(std::iter::repeat(of_all)).map(to).collect()
}
