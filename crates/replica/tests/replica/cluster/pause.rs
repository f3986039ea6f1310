//! A disk that pauses within a snapshot, while all else goes on.
//!
//! Work that may pause has a thread of its own. The runtime stands still whenever that thread runs, so a seed still decides everything.

use std::{
    cell::RefCell,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
};

use halley_env::{BoxFuture, Disk, DiskFile, DiskLock, MemoryDisk, Space};
use tokio::{runtime::Handle, sync::Notify};

/// Bytes of its own snapshot that a replica has written when it pauses.
const WRITTEN_AT_PAUSE: u64 = 3 * 1024 * 1024;

/// Where a replica pauses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Within {
    /// Its own snapshots, after 3 MiB.
    Writing,
    /// A leader's snapshot that has come whole, before it is read.
    Installing,
}

/// Where a thread is to pause, and whom it tells. It goes on when the sender that it has handed over is dropped.
type Request = (Within, mpsc::Sender<mpsc::Sender<()>>);

thread_local! {
    static REQUEST: RefCell<Option<Request>> = const { RefCell::new(None) };
}

/// Pauses this thread if it was asked to `here`.
fn pass(here: Within) {
    let request = REQUEST.with_borrow_mut(|request| request.take_if(|(within, _)| *within == here));
    if let Some((_, tell)) = request {
        let (go_on, paused) = mpsc::channel();
        tell.send(go_on).expect("the runtime waits");
        let _dropped = paused.recv();
    }
}

/// Whether and where one place pauses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pause {
    state: Arc<Mutex<State>>,
    go_on: Arc<Notify>,
    unhurried_syncs: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct State {
    within: Option<Within>,
    paused: usize,
}

impl Pause {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics holding it")
    }

    /// Snapshots that begin from now on pause there.
    pub(crate) fn set(&self, within: Within) {
        self.state().within = Some(within);
    }

    /// All go on, and no others pause.
    pub(crate) fn end(&self) {
        *self.state() = State::default();
        self.go_on.notify_waiters();
    }

    pub(super) fn is(&self, within: Within) -> bool {
        self.state().within == Some(within)
    }

    /// How many snapshots are paused.
    pub(crate) fn count(&self) -> usize {
        self.state().paused
    }

    /// How often a snapshot has left the disk to others.
    pub(crate) fn unhurried_syncs(&self) -> u64 {
        self.unhurried_syncs.load(Ordering::Relaxed)
    }

    /// Does `work`, which pauses if it gets to `within`.
    pub(super) fn run(
        &self,
        within: Within,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        let pause = self.clone();
        let done = tokio::spawn(async move {
            let ((tell, told), runtime) = (mpsc::channel(), Handle::current());
            let thread = thread::spawn(move || {
                let _paused_time = runtime.enter();
                REQUEST.set(Some((within, tell)));
                work();
            });
            if let Ok(_until_dropped) = told.recv()
                && pause.is(within)
            {
                pause.state().paused += 1;
                pause.go_on.notified().await;
            }
            thread.join().expect("it does not panic");
        });
        Box::pin(async move { done.await.expect("it does not panic") })
    }
}

/// A disk whose snapshots can pause.
#[derive(Debug)]
pub(super) struct PausingDisk(pub(super) Arc<MemoryDisk>, pub(super) Pause);

impl Disk for PausingDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.0.open(path)?;
        let is_new = path.extension().is_some_and(|it| it == "tmp");
        Ok(match is_new && path.starts_with("/data/node/snapshots") {
            true => Arc::new(PausingFile(file, self.1.clone())),
            false => file,
        })
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open_existing(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.0.list(directory)
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        self.0.create_dir(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.0.sync_dir(directory)
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        self.0.space(directory)
    }

    fn files(&self, directory: &Path) -> io::Result<Option<Space>> {
        Disk::files(&*self.0, directory)
    }

    fn may_have_quota(&self, directory: &Path) -> bool {
        self.0.may_have_quota(directory)
    }

    fn try_room(&self, path: &Path, bytes: u64) -> io::Result<()> {
        self.0.try_room(path, bytes)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock(path)
    }
}

#[derive(Debug)]
struct PausingFile(Arc<dyn DiskFile>, Pause);

impl DiskFile for PausingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        pass(Within::Installing);
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)?;
        if offset + bytes.len() as u64 >= WRITTEN_AT_PAUSE {
            pass(Within::Writing);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_unhurried(&self) -> io::Result<()> {
        self.1.unhurried_syncs.fetch_add(1, Ordering::Relaxed);
        self.0.sync_unhurried()
    }

    fn uncache(&self) {
        self.0.uncache();
    }

    fn free_in_steps(&self) -> io::Result<()> {
        self.0.free_in_steps()
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }
}
