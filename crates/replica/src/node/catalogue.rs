//! When a node opens its catalogue: before its log, or behind it where room is short.
//!
//! sled allocates some 20 MB of zeros for histograms. They take no memory, unless the allocator has to clear pages for them that
//! were used before, as they are by reading the log. But opening the log frees its spare segment.
//!
//! Invariant: the catalogue is kept in memory only if it could not be opened behind the log.

use std::path::Path;

use halley_store::{Catalogue, Rebuilt};

/// What `open_log` gives, and the catalogue in `directory`, which is made anew when it is damaged.
///
/// # Errors
/// That of `open_log`.
pub(super) fn open_beside_log<T, E>(
    directory: &Path,
    has_room: bool,
    open_log: impl FnOnce() -> Result<T, E>,
) -> Result<(T, Catalogue), E> {
    let early = has_room.then(|| Catalogue::open(directory));
    // A quota does not show in the room that is left.
    let early = early.filter(|(_, rebuilt)| *rebuilt != Rebuilt::InMemory);
    if has_room && early.is_none() {
        tracing::info!("the catalogue is tried again once the log is open");
    }
    let log = open_log()?;
    let (catalogue, rebuilt) = early.unwrap_or_else(|| Catalogue::open(directory));
    if matches!(rebuilt, Rebuilt::SetAside(_)) {
        tracing::warn!(?rebuilt, "the catalogue was made anew");
    }
    Ok((log, catalogue))
}

#[cfg(test)]
mod tests {
    use std::{fs, io, path::PathBuf};

    use super::*;

    /// A directory for one test, removed at its end.
    struct Scratch(PathBuf);

    impl Scratch {
        fn new(name: &str) -> Self {
            let name = format!("halley-replica-catalogue-{}-{name}", std::process::id());
            let path = std::env::temp_dir().join(name);
            fs::create_dir_all(&path).expect("a scratch directory");
            Self(path)
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).expect("cleans up");
        }
    }

    #[test]
    fn it_comes_before_the_log_unless_room_is_short() {
        for has_room in [true, false] {
            let scratch = Scratch::new("order");
            let directory = scratch.0.join("catalogue");
            let opened = open_beside_log(&directory, has_room, || directory.try_exists());
            let (was_first, _catalogue) = opened.expect("opens");
            assert_eq!(was_first, has_room);
            assert!(directory.exists());
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn it_is_whole_where_only_the_log_makes_room_for_it() {
        let scratch = Scratch::new("quota");
        let directory = scratch.0.join("catalogue");
        Catalogue::open(&directory).0.count("publishes", 42);
        // sled's threads may hold the lock for a moment after a database was dropped.
        let wait_for_lock = || fs::File::open(directory.join("db"))?.lock();
        wait_for_lock().expect("it gets free");
        // sled writes its settings again where it finds none.
        let settings = directory.join("conf");
        fs::remove_file(&settings).expect("is there");
        std::os::unix::fs::symlink("/dev/full", &settings).expect("a link");
        let opened: io::Result<_> =
            open_beside_log(&directory, true, || fs::remove_file(&settings));
        let ((), catalogue) = opened.expect("the link was not moved");
        assert_eq!(catalogue.counter("publishes"), 42);
    }
}
