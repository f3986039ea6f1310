//! A group's ends of the streams that leaders open: entries, and snapshots.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use openraft::raft::AppendEntriesRequest;

use super::Group;
use crate::{
    Stream, limits,
    question::LaneHead,
    raft::{
        SnapshotMeta, Types, Vote, arriving,
        machine::{away, described},
        message::{self, AppendForm, AppendedForm, VoteForm},
    },
    room::Booking,
};

impl Group {
    /// Takes a leader's entries and says what became of each message, in order.
    pub(crate) fn append_lane(
        self: Arc<Self>,
        head: &LaneHead,
        up: Stream,
    ) -> BoxStream<'static, Bytes> {
        let (brim, clock) = (Arc::clone(&self.ground.brim), Arc::clone(self.clock()));
        let leadership = Arc::clone(&self.leadership);
        let group = Arc::clone(&self);
        let requests = up.scan((), move |(), message| {
            let room = !brim.load(Ordering::Acquire);
            let request = message.ok().filter(|_| room).and_then(|bytes| {
                let length = bytes.len() as u64;
                let form: AppendForm = message::decode("append", bytes).ok()?;
                let request = AppendEntriesRequest::<Types>::from(form);
                leadership.note_append(request.vote, clock.monotonic());
                (request.entries.is_empty() || group.take_room(length)).then_some(request)
            });
            std::future::ready(request)
        });
        let only_news = head.only_news;
        let (unwritten, clock) = (Arc::clone(&self.unwritten), Arc::clone(self.clock()));
        let requests = arriving::for_raft(requests, only_news, unwritten, clock);
        let process = self.ground.asker.process();
        let machine = Arc::clone(&self.machine);
        let opening = async move {
            let raft = self.raft.clone();
            self.within(async move { raft.stream_append(requests).boxed() })
                .await
        };
        let answers = stream::once(opening).flatten();
        let answers = answers.scan(None, move |said: &mut Option<AppendedForm>, answer| {
            let message = answer.ok().map(|answer| {
                let form = AppendedForm::from(answer).by(process, machine.is_read());
                // Mostly of a message that only told what is committed.
                let is_news = !only_news || form.is_news_after(said.as_ref());
                let form = said.insert(form);
                is_news.then(|| message::encode(form))
            });
            std::future::ready(message)
        });
        answers.filter_map(std::future::ready).boxed()
    }

    /// Takes room for an append of so many `bytes`, if there is any.
    fn take_room(&self, bytes: u64) -> bool {
        let fits = self.ground.intake.take(bytes);
        let refused = if fits { 0 } else { bytes };
        self.refused_bytes.store(refused, Ordering::Relaxed);
        fits
    }

    /// Whether the disk has no room for what this group's leader sends.
    pub(crate) fn refuses_entries(&self) -> bool {
        self.ground.brim.load(Ordering::Acquire)
            || self.refused_bytes.load(Ordering::Relaxed) > self.ground.intake.left()
    }

    /// Takes a snapshot, and answers with this node's vote once it is installed.
    pub(crate) fn snapshot_lane(
        self: Arc<Self>,
        head: LaneHead,
        up: Stream,
        booking: Booking,
    ) -> BoxStream<'static, Bytes> {
        let taking = async move {
            match self.take_snapshot(head, up, booking).await {
                Ok(vote) => Some(message::encode(&VoteForm::from(vote))),
                Err(error) => {
                    tracing::warn!(group = %self.name, %error, "a snapshot was not taken");
                    None
                }
            }
        };
        stream::once(taking).filter_map(std::future::ready).boxed()
    }

    /// Whether the disk is at the brim, and still so once the ballast has gone.
    async fn stays_at_the_brim(&self) -> bool {
        let is_at_the_brim = || self.ground.brim.load(Ordering::Acquire);
        if !is_at_the_brim() {
            return false;
        }
        self.clock().sleep(limits::BRIM_AWAITED).await;
        is_at_the_brim()
    }

    async fn take_snapshot(
        &self,
        head: LaneHead,
        mut up: Stream,
        mut booking: Booking,
    ) -> Result<Vote, String> {
        let (Some(vote), Some(form)) = (head.vote, head.snapshot) else {
            return Err("a snapshot without a vote or a head".into());
        };
        let told = head.snapshot_bytes.unwrap_or(0);
        let mut arriving = self.snapshot_room.note_arriving(told);
        let spawn = Arc::clone(&self.ground.env.spawn);
        let meta: SnapshotMeta = form.clone().into();
        let index = meta.last_log_id.map_or(0, |last| last.index);
        let (snapshots, id) = (self.ground.snapshots.clone(), self.id);
        let creating = move || snapshots.create(id, index, message::encode(&form));
        let mut writer = away(spawn.as_ref(), creating)
            .await
            .map_err(|error| error.to_string())?;
        loop {
            let piece = up.next().await.ok_or("the stream ended early")?;
            let piece = piece.map_err(|error| error.to_string())?;
            // What room is left is the log's.
            if self.stays_at_the_brim().await {
                return Err("the disk is full".into());
            }
            let received = arriving.note_received(piece.len() as u64);
            // A longer snapshot takes room that others have booked. Neither it nor a shorter one can be read, which ends who installs it.
            if let Some(told) = head.snapshot_bytes
                && (received > told || (piece.is_empty() && received < told))
            {
                return Err(format!(
                    "{received} bytes have come, not the {told} that were told"
                ));
            }
            if piece.is_empty() {
                break;
            }
            if piece.len() > 2 * limits::SNAPSHOT_CHUNK_BYTES {
                return Err(format!("a piece of {} bytes", piece.len()));
            }
            booking.note_written(piece.len() as u64);
            let writing = move || writer.write(&piece).map(|()| writer);
            writer = away(spawn.as_ref(), writing)
                .await
                .map_err(|error| error.to_string())?;
        }
        let file = away(spawn.as_ref(), move || writer.finish_beside())
            .await
            .map_err(|error| error.to_string())?;
        // It counts once it is installed, and is gone with this if Raft does not want it.
        let mut snapshot = described(file).map_err(|error| error.to_string())?;
        snapshot.snapshot.arriving = Some(arriving);
        let raft = self.raft.clone();
        let installing = async move { raft.install_full_snapshot(vote.into(), snapshot).await };
        let answer = self.within(installing).await;
        Ok(answer.map_err(|error| error.to_string())?.vote)
    }
}
