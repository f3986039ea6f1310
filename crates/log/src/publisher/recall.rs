//! Asks shards which numbers of a client's stream they have answered before.
//!
//! Invariant: asking stores nothing. The question is an empty publish that names itself as the one before it: a shard of any
//! release repeats the answer that it has for this number, or refuses it.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use halley_shard::{
    ChannelName, Content, Origin, ProducerId, Publication, Refusal, Reply, Stamp, codec,
};

use super::{PublishResult, Publisher, Submission, add_results};

/// Questions that go to a shard together, once the first had an answer.
const QUESTIONS_MAX: usize = 128;

impl Publisher {
    /// The results that shards remember of `numbers`, which rise and are each given with their channel. A number is left out
    /// if it is new, or if its shard does not answer within `deadline`. No quota is used. `sending` is that of
    /// [`super::Admission::of_sending`].
    pub async fn recall(
        &self,
        producer: ProducerId,
        sending: u64,
        numbers: Vec<(u64, ChannelName)>,
        deadline: Duration,
    ) -> BTreeMap<u64, PublishResult> {
        let Ok((cluster, ends)) = self.begin(deadline).await else {
            return BTreeMap::new();
        };
        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        for (sequence, channel) in numbers {
            let shard = cluster.shards.shard_of(channel.hash64());
            let question = question(producer, sending, sequence, channel);
            by_shard
                .entry(shard)
                .or_default()
                .push((sequence, question));
        }
        let asked = by_shard.into_iter().map(|(shard, questions)| {
            let submission = Submission {
                cluster,
                shard,
                ends,
            };
            self.recall_at(submission, questions)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Asks up to the first number that is new: a shard has none behind that.
    async fn recall_at(
        &self,
        submission: Submission,
        questions: Vec<(u64, Bytes)>,
    ) -> Vec<(u64, PublishResult)> {
        let mut results = Vec::new();
        let (first, others) = questions.split_at(1);
        'asking: for part in [first].into_iter().chain(others.chunks(QUESTIONS_MAX)) {
            let commands = part.iter().map(|(_, question)| question.clone()).collect();
            for reply in self.submit_all(&submission, commands).await {
                let Ok(Reply::Published(_) | Reply::Refused(Refusal::StaleKey { .. })) = reply
                else {
                    break 'asking;
                };
                add_results(reply, 1, &submission, &mut results);
            }
        }
        let numbers = questions.into_iter().map(|(sequence, _)| sequence);
        numbers.zip(results).collect()
    }

    /// Counts a publish that is answered with what [`Publisher::recall`] has found.
    pub fn count_recalled(&self, result: &PublishResult) {
        self.count(result);
    }
}

fn question(producer: ProducerId, sending: u64, sequence: u64, channel: ChannelName) -> Bytes {
    let stamp = Stamp {
        producer,
        sequence,
        previous: Some(sequence),
        origin: Origin::Client {
            submission: sending,
        },
    };
    let empty = Publication {
        channel,
        content: Content {
            content_type: "text/plain".into(),
            ..Content::default()
        },
        key: None,
    };
    codec::encode_publishes(&[(None, stamp, &empty)]).remove(0)
}
