//! A command on its way to its shard: which stamp, which bytes, until when.
//!
//! Invariant: it is encoded once, so that whatever the log sends again has the same bytes.

use std::time::Duration;

use bytes::Bytes;
use halley_shard::{Command, Refusal, Reply, ShardId, Stamp, codec};

use super::Publisher;
use crate::{Cluster, LogError};

/// A command and the way to its shard.
pub(super) struct Submission {
    pub(super) cluster: Cluster,
    pub(super) shard: ShardId,
    /// On the publisher's monotonic clock.
    pub(super) ends: Duration,
}

impl Publisher {
    /// Submits a command of this node's own under a fresh stamp.
    pub(super) async fn submit_minted(
        &self,
        submission: &Submission,
        command: impl FnOnce(Stamp) -> Command,
    ) -> Result<Reply, LogError> {
        let encode = |stamp| codec::encode_command(&command(stamp));
        self.submit_encoded(submission, encode).await
    }

    /// The same of one in bytes.
    pub(super) async fn submit_encoded(
        &self,
        submission: &Submission,
        encode: impl FnOnce(Stamp) -> Bytes,
    ) -> Result<Reply, LogError> {
        let stamp = self.minter.mint(submission.shard, self.env.rng.as_ref());
        match self.submit(submission, encode(stamp)).await {
            // Remembered too short for this late repetition: it may have been stored long ago.
            Ok(Reply::Refused(Refusal::StaleKey { .. })) => Err(LogError::UnknownOutcome),
            reply => reply,
        }
    }

    /// Has the log take `command`.
    pub(super) async fn submit(
        &self,
        submission: &Submission,
        command: Bytes,
    ) -> Result<Reply, LogError> {
        let mut replies = self.submit_all(submission, vec![command]).await;
        replies.pop().expect("a result for each command")
    }

    /// Has the log take `commands`, which sends them again until the submission ends.
    pub(super) async fn submit_all(
        &self,
        submission: &Submission,
        commands: Vec<Bytes>,
    ) -> Vec<Result<Reply, LogError>> {
        let left = submission.ends.saturating_sub(self.env.clock.monotonic());
        let submitting = self
            .log
            .submit_all(submission.shard, commands, left, &self.env);
        let mut replies = submitting.await;
        if self.log.cluster() != Some(submission.cluster) {
            // The channel's shard and the reply's revision would be another history's.
            for reply in replies.iter_mut().filter(|reply| reply.is_ok()) {
                *reply = Err(LogError::UnknownOutcome);
            }
        }
        replies
    }
}
