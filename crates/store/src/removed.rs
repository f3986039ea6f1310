//! The space of a removed segment or snapshot. Many disks do nothing else while they are told of space that is free again, so it
//! is freed in steps, between which the log syncs.
//!
//! Invariant: a file stays whole for as long as another part of this process shares its handle. Who has opened a closed segment
//! for itself may find it cut short, and then looks where its entries are by now (`wal/reading.rs`).

use std::sync::Arc;

use halley_env::DiskFile;

/// Closes a `file` whose removal is durable. One that is still being read is freed at once, when its reader closes it.
pub(crate) fn close(mut file: Arc<dyn DiskFile>) {
    if let Some(file) = Arc::get_mut(&mut file)
        && let Err(error) = file.free_in_steps()
    {
        // Nothing in it is needed, and not every file system can shorten a removed file.
        tracing::debug!(%error, "a removed file is freed at once");
    }
}
