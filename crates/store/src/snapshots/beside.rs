//! A file that does not count yet, under a name that every start removes.
//!
//! Invariant: it is gone when its owner is, unless it was given a name of its own.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use halley_env::Disk;

/// Removes the file when dropped.
#[derive(Debug)]
pub(super) struct Beside {
    disk: Arc<dyn Disk>,
    /// None once it has a name of its own.
    path: Option<PathBuf>,
}

impl Beside {
    pub(super) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        let path = Some(path);
        Self { disk, path }
    }

    /// Gives it the name `own`, and returns the name that it had.
    pub(super) fn take_name(mut self, own: &Path) -> io::Result<PathBuf> {
        let path = self.path.as_ref().expect("only this takes it");
        self.disk.rename(path, own)?;
        Ok(self.path.take().expect("it was there just now"))
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        let Some(path) = &self.path else { return };
        if let Err(error) = self.disk.remove(path) {
            // The next start removes it.
            tracing::debug!(%error, path = %path.display(), "an unfinished snapshot stays");
        }
    }
}
