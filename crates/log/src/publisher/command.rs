//! Commands that publish nothing.

use std::time::Duration;

use halley_shard::{Command, Reply, SessionChange, SessionId, ShardId, Stamp, codec};

use super::{Publisher, Submission};
use crate::LogError;

impl Publisher {
    /// Has a command without a stamp ordered and applied, again and again where its outcome is unknown: one that does no
    /// harm when it is applied twice.
    ///
    /// # Errors
    /// [`LogError`]
    pub async fn command(
        &self,
        shard: ShardId,
        command: &Command,
        deadline: Duration,
    ) -> Result<Reply, LogError> {
        let submission = self.toward(shard, deadline).await?;
        self.submit(&submission, codec::encode_command(command))
            .await
    }

    /// Has a command ordered and applied, once.
    ///
    /// # Errors
    /// [`LogError`]
    pub async fn command_once(
        &self,
        shard: ShardId,
        command: impl FnOnce(Stamp) -> Command,
        deadline: Duration,
    ) -> Result<Reply, LogError> {
        let submission = self.toward(shard, deadline).await?;
        self.submit_minted(&submission, command).await
    }

    /// The same of [`Command::Sessions`], whose `changes` stay with whoever asks.
    ///
    /// # Errors
    /// [`LogError`]
    pub async fn change_sessions(
        &self,
        shard: ShardId,
        changes: &[(SessionId, SessionChange)],
        deadline: Duration,
    ) -> Result<Reply, LogError> {
        let changes = changes.iter().collect();
        self.change_listed_sessions(shard, &changes, deadline).await
    }

    /// The same of changes that are encoded already.
    ///
    /// # Errors
    /// [`LogError`]
    pub async fn change_listed_sessions(
        &self,
        shard: ShardId,
        changes: &codec::ChangeList,
        deadline: Duration,
    ) -> Result<Reply, LogError> {
        let submission = self.toward(shard, deadline).await?;
        let encode = |stamp| changes.command(&stamp);
        self.submit_encoded(&submission, encode).await
    }

    async fn toward(&self, shard: ShardId, deadline: Duration) -> Result<Submission, LogError> {
        let (cluster, ends) = self.begin(deadline).await?;
        Ok(Submission {
            cluster,
            shard,
            ends,
        })
    }
}
