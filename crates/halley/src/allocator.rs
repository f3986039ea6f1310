//! The allocator of this program.
//!
//! Each page belongs to a thread or to none. A page of none is free with its last block; one of a thread stays until that thread
//! allocates enough to look at it, which an idle thread never does. So `.cargo/config.toml` limits how many pages of a size each thread
//! takes back by freeing in them, and [`collect_here`] has one thread of each runtime look at those that it has.
//!
//! Invariant: pages that became free go back to the system, also where a node has nothing to do any more.

use std::{hint::black_box, sync::Arc, time::Duration};

use halley_env::Clock;

/// A publish makes some dozens of small allocations, freed by other threads than made them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How often it is made to look for what it can give back. It leaves a second to what is free to be used again.
const EVERY: Duration = Duration::from_secs(2);
/// Bytes that it keeps for nobody; with them goes whatever else is due. They are not written to, and cost next to nothing.
const LARGE: usize = 1024 * 1024;
/// How often a thread is made to look at its own pages.
pub(crate) const COLLECT_EVERY: Duration = Duration::from_secs(10);
/// A thread looks once in this many allocations of more than 1 KiB (mimalloc's `generic_collect`). The call that asks for it outright is `unsafe`.
const COLLECTS_AFTER: usize = 10_000;

/// Has memory given back for as long as it is asked to. By itself the allocator does that only when it frees more: after a rush a
/// node would keep what it needed then.
pub(crate) async fn give_back(clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(EVERY).await;
        look();
    }
}

/// Makes the allocator look for what it can give back.
fn look() {
    drop(black_box(Vec::<u8>::with_capacity(LARGE)));
}

/// Has the thread that runs this, mostly the same one, let go of its pages in which others have freed everything.
pub(crate) async fn collect_here(clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(COLLECT_EVERY).await;
        collect();
    }
}

/// The same for this thread, once.
fn collect() {
    for _ in 0..COLLECTS_AFTER {
        drop(black_box(Vec::<u8>::with_capacity(2 * 1024)));
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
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
        ALONE.lock().unwrap_or_else(PoisonError::into_inner)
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
            look();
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
        let mut all: Vec<Vec<u8>> = (0..5_000).map(|_| vec![1; 60_000]).collect();
        let rush = resident();
        for some in all.iter_mut().step_by(3) {
            drop(black_box(std::mem::take(some)));
        }
        thread::spawn(move || drop(all)).join().expect("frees");
        wait_until_back(rush);
    }

    #[test]
    fn threads_let_go_of_their_pages_that_another_has_emptied() {
        let _alone = alone();
        // Less than a page of 4 MiB for each size, so that the pages stay with their thread.
        let fill = |kib: usize| (0..3_000 / kib).map(move |_| vec![1_u8; kib * 1024]);
        let sizes = [96, 112, 128, 160, 192, 224, 256, 320, 384, 448];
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
        let (blocks, threads): (Vec<_>, Vec<_>) = (0..10).map(start).unzip();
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
