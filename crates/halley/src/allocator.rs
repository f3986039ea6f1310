//! The allocator of this program.
//!
//! Each page belongs to a thread or to none. A page of none is free with its last block; one of a thread stays until that thread
//! looks at it, which an idle thread never does by itself. So [`configure`] limits how many pages each thread takes back by freeing in
//! them, and [`give_back`] has one thread of each runtime look at those that it has.
//!
//! Invariant: pages that became free go back to the system, also where a node has nothing to do any more.

use std::{ffi::c_long, sync::Arc, time::Duration};

use halley_env::Clock;
use mimalloc::sys;

/// A publish makes some dozens of small allocations, freed by other threads than made them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How often a thread for browsers gives memory back.
pub(crate) const OFTEN: Duration = Duration::from_secs(2);
/// How often one of replication or gRPC does. Seldom, since publishes wait meanwhile: 50 ms for some hundred megabytes.
/// It is no multiple of [`OFTEN`], so that a thread for browsers has mostly done that work.
pub(crate) const SELDOM: Duration = Duration::from_secs(11);
/// A thread that has more pages than this for a size of blocks takes none back.
const PAGES_TAKEN_BACK_MAX: c_long = 2;
/// Larger blocks come straight from the system, in KiB. sled's tables of zeros are such: they then need no clearing, and take no memory.
const REUSED_KIB_MAX: c_long = 2 * 1024;

/// Sets it up; before any other thread is started.
pub(crate) fn configure() {
    mimalloc::option_set(sys::mi_option_page_max_reclaim, PAGES_TAKEN_BACK_MAX);
    mimalloc::option_set(sys::mi_option_arena_max_object_size, REUSED_KIB_MAX);
}

/// Has the thread that runs this, mostly the same one, give memory back for as long as it is polled. By itself the allocator does
/// that only when it is busy: after a rush a node would keep what it needed then.
pub(crate) async fn give_back(clock: Arc<dyn Clock>, every: Duration) {
    loop {
        clock.sleep(every).await;
        collect();
    }
}

/// Lets go of this thread's empty pages, also of those that it would keep for later, and hands all free pages to the system.
fn collect() {
    mimalloc::collect(true);
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
        hint::black_box,
        ptr,
        sync::{Mutex, MutexGuard, PoisonError, mpsc},
        thread,
    };

    use bytes::Bytes;
    use halley_load::{Moment, Process};
    use halley_shard::{
        ChannelName, Command, Content, Lookup, Origin, ProducerId, Publication, Settings, Shard,
        Stamp, Time, codec,
    };

    use super::*;

    /// What each test frees is well above this, so that other tests beside it do not matter.
    const GOES_BACK: u64 = 150_000_000;

    /// These tests watch the memory of the whole process.
    fn alone() -> MutexGuard<'static, ()> {
        static ALONE: Mutex<()> = Mutex::new(());
        let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        configure();
        alone
    }

    fn resident() -> u64 {
        let pid = std::process::id();
        Process { pid }.memory().expect("runs").resident
    }

    fn wait_until_back(rush: u64) {
        let mut looks = 0;
        while resident() > rush - GOES_BACK {
            assert!(looks < 600, "{} of {rush} bytes are left", resident());
            let soon = Moment::now().after(Duration::from_millis(50));
            soon.wait().expect("time passes");
            collect();
            looks += 1;
        }
    }

    #[test]
    fn what_was_freed_goes_back() {
        let _alone = alone();
        let all: Vec<Box<[u8; 1_000]>> = (0..300_000).map(|_| Box::new([1; 1_000])).collect();
        let rush = resident();
        drop(black_box(all));
        wait_until_back(rush);
    }

    /// As when events expire while a snapshot holds some of them.
    #[test]
    fn it_goes_back_where_its_thread_frees_a_part_and_another_the_rest() {
        let _alone = alone();
        let mut all: Vec<Vec<u8>> = (0..20_000).map(|_| vec![1; 15_000]).collect();
        let rush = resident();
        for some in all.iter_mut().step_by(3) {
            drop(black_box(std::mem::take(some)));
        }
        // This thread does not look at its pages meanwhile.
        let other = thread::spawn(move || {
            drop(all);
            wait_until_back(rush);
        });
        other.join().expect("it has gone back");
    }

    #[test]
    fn large_blocks_of_zeros_keep_no_pages_that_were_used_before() {
        const MIB: usize = 1024 * 1024;
        let _alone = alone();
        let used: Vec<_> = (0..250).map(|_| vec![1_u8; MIB]).collect();
        let rush = resident();
        drop(black_box(used));
        let zeros: Vec<_> = (0..100).map(|_| vec![0_u8; 2 * MIB + 1]).collect();
        wait_until_back(rush);
        drop(black_box(zeros));
    }

    #[test]
    fn threads_let_go_of_their_pages_that_another_has_emptied() {
        let _alone = alone();
        // Less than a page of 512 KiB for each size, so that the pages stay with their thread.
        let fill = |kib: usize| (0..440 / kib).map(move |_| vec![1_u8; kib * 1024]);
        let sizes = [12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80];
        let start = |_| {
            let (made, blocks) = mpsc::channel::<Vec<_>>();
            let (ask, asked) = mpsc::channel();
            let thread = thread::spawn(move || {
                let all = sizes.into_iter().flat_map(fill).collect();
                made.send(all).expect("is waited for");
                asked.iter().for_each(|()| collect());
            });
            (blocks.recv().expect("is made"), (ask, thread))
        };
        let (blocks, threads): (Vec<_>, Vec<_>) = (0..50).map(start).unzip();
        let rush = resident();
        drop(blocks);
        for (ask, _) in &threads {
            ask.send(()).expect("it runs");
        }
        wait_until_back(rush);
        for (ask, thread) in threads {
            drop(ask);
            thread.join().expect("ends");
        }
    }

    #[test]
    fn the_channels_of_a_snapshot_do_not_keep_the_pages_of_their_events() {
        const PAGE_BYTES: usize = 64 * 1024;
        let _alone = alone();
        let name = |it| ChannelName::parse(&format!("/{it}")).expect("a name");
        let names: Vec<_> = (0..100).map(name).collect();
        let mut shard = Shard::new(Settings::default());
        // Each channel's events fill a page.
        for sequence in 1..=700 {
            let publication = |channel: &ChannelName| Publication {
                channel: channel.clone(),
                content: Content::default(),
                key: None,
            };
            let publish = Command::Publish {
                stamp: Stamp {
                    producer: ProducerId([1; 16]),
                    sequence,
                    previous: None,
                    origin: Origin::Node,
                },
                publications: names.iter().map(publication).collect(),
            };
            let _applied = shard.apply(Time::new(1), publish);
        }
        let snapshot = |shard| codec::encode_snapshot(shard).collect::<Vec<_>>().concat();
        let written = Bytes::from(snapshot(&shard));
        let restored = codec::decode_snapshot(&written).expect("a snapshot");
        assert!(written == snapshot(&restored));
        let page = |name| {
            let Lookup::Window(window) = restored.windows().lookup(name) else {
                panic!("no channel {name}");
            };
            assert_eq!(window.events().len(), 700);
            ptr::from_ref(window).addr() / PAGE_BYTES
        };
        let pages: BTreeSet<_> = names.iter().map(page).collect();
        assert!(pages.len() <= 25, "{} pages", pages.len());
    }
}
