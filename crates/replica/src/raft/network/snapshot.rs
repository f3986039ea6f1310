//! Sends a snapshot to a follower, on a stream of its own.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use halley_env::Spawn;
use halley_store::{GroupId, SnapshotFile};

use super::Link;
use crate::{
    PeerError, limits,
    peers::Lane,
    raft::{
        SnapshotMeta, Vote,
        machine::away,
        message::{self, VoteForm},
    },
};

impl Link {
    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        meta: &SnapshotMeta,
        file: SnapshotFile,
    ) -> Result<Vote, PeerError> {
        let mut head = self.head();
        head.vote = Some(vote.into());
        head.snapshot = Some(meta.into());
        head.snapshot_bytes = Some(file.length);
        let first = stream::iter([message::encode(&head)]);
        let taken = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&taken);
        let pieces = pieces(self.group, file, Arc::clone(&self.spawn));
        let pieces = pieces.inspect(move |_| _ = counted.fetch_add(1, Ordering::Relaxed));
        let mut down = self
            .open(Lane::Snapshot, first.chain(pieces).boxed())
            .await?;
        // A large one takes its time, as long as it gets on.
        let answer = loop {
            let before = taken.load(Ordering::Relaxed);
            tokio::select! {
                biased;
                answer = down.next() => break answer,
                () = self.clock.sleep(limits::SNAPSHOT_WITHIN) => {}
            }
            if taken.load(Ordering::Relaxed) == before {
                break None;
            }
        };
        let answer = answer
            .unwrap_or_else(|| Err(PeerError::NoAnswer("the snapshot was not taken".into())))?;
        let vote: VoteForm = message::decode("answer to a snapshot", answer)
            .map_err(|error| PeerError::NoAnswer(error.to_string()))?;
        Ok(vote.into())
    }
}

/// A snapshot's content piece by piece, an empty one at its end: who receives it can tell it from a link that broke.
fn pieces(
    group: GroupId,
    file: SnapshotFile,
    spawn: Arc<dyn Spawn>,
) -> impl Stream<Item = Bytes> + Send {
    stream::unfold(Some((file, spawn, 0_u64)), move |state| async move {
        let (file, spawn, at) = state?;
        let reading = file.clone();
        let read = away(spawn.as_ref(), move || {
            reading.read(at, limits::SNAPSHOT_CHUNK_BYTES)
        })
        .await;
        if let Err(error) = &read {
            let (group, index) = (group.0, file.index);
            tracing::error!(%error, group, index, "a snapshot cannot be read");
        }
        // A file that cannot be read ends the stream without its end: the peer refuses it.
        let piece: Bytes = read.ok()?;
        let next = at + u64::try_from(piece.len()).expect("a length fits");
        let rest = (!piece.is_empty()).then_some((file, spawn, next));
        Some((piece, rest))
    })
}
