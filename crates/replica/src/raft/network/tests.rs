//! What a link takes from Raft while its stream opens.

use std::sync::atomic::AtomicUsize;

use halley_env::{InlineSpawn, MemoryDisk};
use halley_store::{Wal, WalConfig};
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage as _},
    vote::RaftLeaderId as _,
};

use super::*;
use crate::{
    Peers,
    raft::{Entry, LeaderId, LogId},
};

const GROUP: GroupId = GroupId(3);
/// Index of the log's last entry.
const LAST: u64 = 9;

/// Peers whose machines are gone: nothing comes from them, not even an error.
#[derive(Debug)]
struct Silent;

impl Peers for Silent {
    fn ask(&self, _: &str, _: Bytes, _: Duration) -> BoxFuture<'_, Result<Bytes, PeerError>> {
        Box::pin(std::future::pending())
    }

    fn open(
        &self,
        _: &str,
        _: Lane,
        up: stream::BoxStream<'static, Bytes>,
    ) -> BoxFuture<'_, Result<crate::Stream, PeerError>> {
        Box::pin(async move {
            let _unread = up;
            std::future::pending().await
        })
    }
}

fn entry(index: u64) -> Entry {
    Entry {
        log_id: LogId::new(LeaderId::new(1, 1), index),
        payload: EntryPayload::Blank,
    }
}

/// A link to a silent peer, of a log whose entries through `forgotten` are only on the disk.
async fn link(forgotten: u64) -> Link {
    let config = WalConfig {
        directory: "/log".into(),
        segment_bytes: 1024 * 1024,
        cache_bytes: 1024 * 1024,
    };
    let wal = Wal::open(MemoryDisk::new(), &InlineSpawn, config, Box::new(|_| ()));
    let wal = wal.expect("a new log opens");
    let mut log = GroupLog::new(wal.clone(), GROUP);
    let appended = log.append((0..=LAST).map(entry), IOFlushed::noop()).await;
    appended.expect("entries in order");
    // Only what is written is forgotten, and the vote is written behind the entries. `InlineSpawn` ends that step before this goes on.
    let saved = log.save_vote(&Vote::new_committed(1, 1)).await;
    saved.expect("a vote");
    wal.forget(GROUP, forgotten);
    let [me, peer] = [1, 2].map(|id| NodeId::new(id).expect("an id"));
    let asker = Asker::new(Arc::new(Silent), me, Process(1));
    asker.set_address(peer, "peer");
    let (more, lagging) = (Arc::default(), Lagging::new(wal, GROUP));
    let (env, timing) = (Env::system(), Timing::default());
    let mut links = Links::new(asker, GROUP, more, lagging, log, &env, timing);
    links.new_client(peer.get(), &EmptyNode {}).await
}

/// How many requests of one entry each, from `first` on, a `link` asks for until it gives up opening their stream.
async fn requests_begun(link: &mut Link, first: u64) -> usize {
    let begun = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&begun);
    let requests = stream::iter(first..=LAST).map(move |index| {
        counted.fetch_add(1, Ordering::Relaxed);
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(entry(index - 1).log_id),
            entries: vec![entry(index)],
            leader_commit: None,
        }
    });
    let opened = link.stream_append(requests, RPCOption::new(limits::ASK_MIN));
    assert!(opened.await.is_err(), "the peer is silent");
    begun.load(Ordering::Relaxed)
}

/// Raft's core waits for a read that was begun, and nobody would go on with it before the stream is open.
#[tokio::test(start_paused = true)]
async fn no_read_of_the_disk_is_begun_while_a_stream_opens() {
    let mut link = link(5).await;
    assert_eq!(requests_begun(&mut link, 1).await, 1);
    assert_eq!(requests_begun(&mut link, 4).await, 1);
    // The second request is taken from memory.
    assert_eq!(requests_begun(&mut link, 5).await, 2);
}
