//! Copies the few entries of quiet groups to the end of the log, so that its old files can go.
//!
//! The log writes nothing else while it copies, and such entries lie far apart in files that have left the page cache. So they
//! are read here first, which brings them back there.
//!
//! Invariant: one group is copied at a time, and none whose entries cannot be read.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, atomic::Ordering},
};

use halley_env::{Task, is_out_of_descriptors};
use halley_store::GroupId;
use tokio::sync::oneshot;

use super::held;
use crate::{group::Ground, limits, raft::machine::away};

/// Entries of one reading, which also holds what other groups have written between them.
const READ_AT_ONCE: u16 = 256;

/// The copies of one node. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct Copying {
    task: Option<Task>,
    unreadable: Arc<Mutex<BTreeSet<GroupId>>>,
}

impl Copying {
    pub(super) fn is_under_way(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Whether only snapshots can take the place of the old entries of `group`.
    pub(super) fn is_unreadable(&self, group: GroupId) -> bool {
        held(&self.unreadable).contains(&group)
    }

    /// `group` keeps no old files any more.
    pub(super) fn forget(&self, group: GroupId) {
        held(&self.unreadable).remove(&group);
    }

    /// Copies the entries of `groups`, while no others are under way. At the brim, the caller has made sure that they fit.
    pub(super) fn begin(&mut self, groups: Vec<GroupId>, ground: &Ground) {
        if groups.is_empty() {
            return;
        }
        let spawn = &ground.env.spawn;
        let (ground, unreadable) = (ground.clone(), Arc::clone(&self.unreadable));
        let fits_at_the_brim = ground.brim.load(Ordering::Acquire);
        let copying = async move {
            for group in groups {
                if let Err(error) = copy(group, &ground, fits_at_the_brim).await {
                    tracing::error!(
                        %error,
                        group = group.0,
                        "an old entry of the log cannot be read: a snapshot takes its place; check the disk"
                    );
                    held(&unreadable).insert(group);
                }
            }
        };
        self.task = Some(spawn.spawn("log-copying", Box::pin(copying)));
    }
}

/// Completes once the copy is on the disk, or is left for later.
///
/// # Errors
/// An entry cannot be read.
async fn copy(group: GroupId, ground: &Ground, fits_at_the_brim: bool) -> io::Result<()> {
    let wal = ground.wal.clone();
    let most = usize::try_from(limits::COPY_FORWARD_BYTES_MAX).expect("a few MiB");
    let reading = move || {
        let state = wal.state(group);
        let mut starts = (state.first..state.next).step_by(READ_AT_ONCE.into());
        starts.try_for_each(|at| {
            wal.read(group, at..at + u64::from(READ_AT_ONCE), most)
                .map(drop)
        })
    };
    match away(ground.env.spawn.as_ref(), reading).await {
        Err(error) if is_out_of_descriptors(&error) => return Ok(()),
        read => read?,
    }
    if fits_at_the_brim || !ground.brim.load(Ordering::Acquire) {
        let (done, copied) = oneshot::channel();
        let tell = Box::new(move |result| drop(done.send(result)));
        ground.wal.copy_forward_then(group, tell);
        // A log that fails ends the node.
        let _written_or_not = copied.await;
    }
    Ok(())
}
