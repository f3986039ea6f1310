//! Files and directories, with the calls that durability needs and nothing else.
//!
//! All calls block: the caller runs them on a thread of its own. Invariant: nothing here hides a failed
//! sync, and nothing retries one; after an error the caller treats the file's state as unknown.

use std::{
    fmt::Debug,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// An open file, readable and writable at any place.
pub trait DiskFile: Debug + Send + Sync {
    /// Fills `buffer` from `offset` on; `UnexpectedEof` when the file ends before.
    ///
    /// # Errors
    /// What the operating system says.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`. Not durable before [`DiskFile::sync_data`].
    ///
    /// # Errors
    /// What the operating system says; part of `bytes` may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Forces the file's data, and the metadata needed to read it back, to the disk (`fdatasync`).
    ///
    /// # Errors
    /// What the operating system says; the data may be lost, and a second call proves nothing.
    fn sync_data(&self) -> io::Result<()>;
    /// The same for what nobody waits for: the disk is left to others for a while before this returns.
    ///
    /// # Errors
    /// As there.
    fn sync_unhurried(&self) -> io::Result<()> {
        self.sync_data()
    }
    /// Says that what is durable of it will hardly be read: the system may have the memory back in which it keeps that.
    fn uncache(&self) {}
    /// Takes the space for `length` bytes from `offset` on without writing them; `false` where the file system cannot.
    ///
    /// # Errors
    /// What the operating system says; part of the space may be taken.
    fn reserve(&self, _offset: u64, _length: u64) -> io::Result<bool> {
        Ok(false)
    }
    /// Frees the space of a file in small steps: closing it would free all at once, and hold up the syncs of other files. Only for
    /// the last holder of a file whose removal is durable. A file that still has a name is left as it is.
    ///
    /// # Errors
    /// What the operating system says; closing it frees the rest.
    fn free_in_steps(&self) -> io::Result<()> {
        Ok(())
    }
    /// Length in bytes.
    ///
    /// # Errors
    /// What the operating system says.
    fn length(&self) -> io::Result<u64>;
    /// Cuts or extends (with zeros) the file to `length` bytes.
    ///
    /// # Errors
    /// What the operating system says.
    fn set_len(&self, length: u64) -> io::Result<()>;
}

/// A file system, as much of it as a store needs.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Opens `path` for reading and writing, creating it when absent.
    ///
    /// # Errors
    /// What the operating system says.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens `path` for reading and writing, and never creates it. A disk that says nothing else looks first, which does not
    /// hold against a removal at the same time.
    ///
    /// # Errors
    /// What the operating system says; `NotFound` when it is absent.
    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let names = self.list(path.parent().unwrap_or(path))?;
        match names.iter().any(|name| path.ends_with(name)) {
            true => self.open(path),
            false => Err(io::ErrorKind::NotFound.into()),
        }
    }
    /// Names of the entries of `directory`, sorted.
    ///
    /// # Errors
    /// What the operating system says.
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;
    /// Creates `directory` and its parents.
    ///
    /// # Errors
    /// What the operating system says.
    fn create_dir(&self, directory: &Path) -> io::Result<()>;
    /// Puts `from` in the place of `to`, atomically. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// What the operating system says.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// What the operating system says.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Forces the entries of `directory` to the disk (`fsync` of the directory).
    ///
    /// # Errors
    /// What the operating system says.
    fn sync_dir(&self, directory: &Path) -> io::Result<()>;
    /// Bytes of the file system that holds `directory`: all, and those that this process may still fill.
    ///
    /// # Errors
    /// What the operating system says.
    fn space(&self, directory: &Path) -> io::Result<Space>;
    /// The same in files: all that there can be, and how many more this process may make. `None` where nothing bounds
    /// them but the bytes.
    ///
    /// # Errors
    /// What the operating system says.
    fn files(&self, _directory: &Path) -> io::Result<Option<Space>> {
        Ok(None)
    }
    /// Whether a quota may leave less of the space for `directory` than it shows.
    fn may_have_quota(&self, _directory: &Path) -> bool {
        true
    }
    /// Finds out whether a file of `bytes` can be made at `path` now, where there is none, and leaves none: a quota shows
    /// in nothing else.
    ///
    /// # Errors
    /// What the operating system says; `StorageFull` or `QuotaExceeded` when there is no room for it.
    fn try_room(&self, _path: &Path, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
    /// Creates `directory` for this user alone, and its parents.
    ///
    /// # Errors
    /// What the operating system says.
    fn create_private_dir(&self, directory: &Path) -> io::Result<()> {
        self.create_dir(directory)
    }
    /// Takes the rights to `directory` from everybody but its owner and its group.
    ///
    /// # Errors
    /// What the operating system says; `PermissionDenied` when it is another user's.
    fn close_to_others(&self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Takes `path` for this process alone, creating the file when absent, until the lock is dropped.
    ///
    /// # Errors
    /// `WouldBlock` when another process holds it; else what the operating system says.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
}

/// A file held for this process alone until dropped.
pub trait DiskLock: Debug + Send + Sync {}

/// Whether an error says that there is no room: a full disk, none of its inodes free, or a quota.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// Whether an error is `EIO`: a bad sector, or storage that is away for a while.
#[must_use]
pub fn is_device_error(error: &io::Error) -> bool {
    // The kind outlasts copying and wrapping, which the number does not. It has no stable name.
    error.kind() == io::Error::from(rustix::io::Errno::IO).kind()
}

/// How full a file system is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Its size in bytes.
    pub total: u64,
    /// Bytes that this process may still fill.
    pub available: u64,
}
