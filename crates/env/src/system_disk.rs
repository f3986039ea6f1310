//! The machine's own file system.
//!
//! Invariant: every error names the file or directory that it is about, and keeps its kind.

use std::{
    fs::{DirBuilder, File, OpenOptions, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{DirBuilderExt as _, FileExt, MetadataExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use rustix::{fs::FallocateFlags, process::geteuid};

use crate::{Disk, DiskFile, DiskLock, Space, descriptors::opened, file_systems};

/// Rights of everybody who is neither owner nor in the group.
const OTHERS: u32 = 0o007;
/// Rights and the bits beside them.
const MODE: u32 = 0o7777;
/// Bytes of one write. Linux caches a file in units as large as the writes that made it, and each later sync looks at all blocks
/// of a unit of which it writes one.
const WRITE_BYTES: usize = 128 * 1024;
/// The unit in which the space of a file is told.
const BLOCK_BYTES: u64 = 512;

/// The machine's file system.
#[derive(Clone, Copy, Debug)]
pub struct SystemDisk;

impl DiskFile for File {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut pieces = bytes.chunks(WRITE_BYTES).zip((0..).step_by(WRITE_BYTES));
        pieces.try_for_each(|(piece, before)| self.write_all_at(piece, offset + before))
    }

    fn sync_data(&self) -> io::Result<()> {
        Self::sync_data(self)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        Self::set_len(self, length)
    }
}

/// So many times as long as an unhurried sync took, the disk is left to others.
const REST: u32 = 3;
/// At most for so long.
const REST_MAX: Duration = Duration::from_millis(250);
/// Bytes of a removed file that are freed at a time.
const FREED_BYTES: u64 = 1024 * 1024;
/// A file has so long for each of its steps, and then the rest goes at once: where syncs are slow, its space would come back late.
const FREED_WITHIN: Duration = Duration::from_millis(10);

/// An open file that knows its name.
#[derive(Debug)]
struct Named {
    file: File,
    path: PathBuf,
}

impl Named {
    /// An error about this file, by the name that it has then: files are written under one name and kept under another.
    fn about(&self) -> impl Fn(io::Error) -> io::Error + '_ {
        |reason| about(self.renamed().as_ref().unwrap_or(&self.path))(reason)
    }

    /// Its new name in its directory, where the old one is gone and the system tells.
    fn renamed(&self) -> Option<PathBuf> {
        let by_old_name = self.path.symlink_metadata();
        by_old_name
            .err()
            .filter(|it| it.kind() == io::ErrorKind::NotFound)?;
        let now = std::fs::read_link(format!("/proc/self/fd/{}", self.file.as_raw_fd())).ok()?;
        Some(self.path.with_file_name(now.file_name()?))
    }
}

/// An error about `path` that says so.
fn about(path: &Path) -> impl Fn(io::Error) -> io::Error + '_ {
    |reason| {
        let path = path.to_owned();
        io::Error::new(reason.kind(), AboutPath { path, reason })
    }
}

/// What the operating system said, and of what.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
struct AboutPath {
    path: PathBuf,
    reason: io::Error,
}

impl DiskFile for Named {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        DiskFile::read_at(&self.file, buffer, offset).map_err(self.about())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        DiskFile::write_at(&self.file, bytes, offset).map_err(self.about())
    }

    fn sync_data(&self) -> io::Result<()> {
        DiskFile::sync_data(&self.file).map_err(self.about())
    }

    #[allow(
        clippy::disallowed_methods,
        reason = "this is the door, and what it waits for is time"
    )]
    fn sync_unhurried(&self) -> io::Result<()> {
        let began = Instant::now();
        self.sync_data()?;
        thread::sleep((began.elapsed() * REST).min(REST_MAX));
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn uncache(&self) {
        let _only_advice = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn reserve(&self, offset: u64, length: u64) -> io::Result<bool> {
        let before = self.length()?;
        reserve(&self.file, offset, length).map_err(self.about())?;
        // Some file systems, as ZFS, agree and take no space.
        let found = self.file.metadata().map_err(self.about())?;
        let is_taken = found.len().min(found.blocks() * BLOCK_BYTES) >= offset + length;
        if !is_taken {
            self.set_len(before)?;
        }
        Ok(is_taken)
    }

    #[allow(clippy::disallowed_methods, reason = "it times the real disk")]
    fn free_in_steps(&self) -> io::Result<()> {
        let found = self.file.metadata().map_err(self.about())?;
        // Somebody keeps it by a hard link.
        if found.nlink() > 0 {
            return Ok(());
        }
        let began = Instant::now();
        shorten(self, found.len(), || began.elapsed())
    }

    fn length(&self) -> io::Result<u64> {
        DiskFile::length(&self.file).map_err(self.about())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        DiskFile::set_len(&self.file, length).map_err(self.about())
    }
}

/// Cuts a file of `length` bytes down to its last step, while the time that has `passed` allows.
fn shorten(file: &dyn DiskFile, length: u64, passed: impl Fn() -> Duration) -> io::Result<()> {
    let steps = u32::try_from(length.div_ceil(FREED_BYTES)).unwrap_or(u32::MAX);
    let in_time = |_: &u32| passed() < FREED_WITHIN * steps;
    for left in (1..steps).rev().take_while(in_time) {
        file.set_len(u64::from(left) * FREED_BYTES)?;
        // A journal would gather the steps otherwise.
        file.sync_data()?;
    }
    Ok(())
}

/// Reserves `bytes` for a file from `offset` on; where the file system cannot, nothing is known.
fn reserve(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), offset, bytes) {
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(()),
        reserved => Ok(reserved?),
    }
}

impl Disk for SystemDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = opened(|| options.open(path)).map_err(about(path))?;
        let path = path.to_owned();
        Ok(Arc::new(Named { file, path }))
    }

    /// With none of the descriptors that are kept back: one that is closed again may go to a connection, and the log needs them.
    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        let file = file.map_err(crate::naming_the_limit).map_err(about(path))?;
        let path = path.to_owned();
        Ok(Arc::new(Named { file, path }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let read = || -> io::Result<Vec<PathBuf>> {
            let entries = opened(|| std::fs::read_dir(directory))?;
            entries
                .map(|entry| Ok(PathBuf::from(entry?.file_name())))
                .collect()
        };
        let mut names = read().map_err(about(directory))?;
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        std::fs::create_dir_all(directory).map_err(about(directory))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to).map_err(about(from))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path).map_err(about(path))
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        let synced = opened(|| File::open(directory)).and_then(|opened| opened.sync_all());
        synced.map_err(about(directory))
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        let found = rustix::fs::statvfs(directory).map_err(io::Error::from);
        let found = found.map_err(about(directory))?;
        Ok(Space {
            total: found.f_blocks.saturating_mul(found.f_frsize),
            available: found.f_bavail.saturating_mul(found.f_frsize),
        })
    }

    fn files(&self, directory: &Path) -> io::Result<Option<Space>> {
        let found = rustix::fs::statvfs(directory).map_err(io::Error::from);
        let found = found.map_err(about(directory))?;
        // Some file systems make inodes as they are needed, and say that they have none.
        Ok((found.f_files > 0).then_some(Space {
            total: found.f_files,
            available: found.f_favail,
        }))
    }

    fn may_have_quota(&self, directory: &Path) -> bool {
        file_systems::may_have_quota(directory)
    }

    fn try_room(&self, path: &Path, bytes: u64) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        let file = opened(|| options.open(path)).map_err(about(path))?;
        let reserved = reserve(&file, 0, bytes).map_err(about(path));
        self.remove(path)?;
        reserved
    }

    fn create_private_dir(&self, directory: &Path) -> io::Result<()> {
        if let Some(parent) = directory.parent() {
            self.create_dir(parent)?;
        }
        let made = DirBuilder::new().mode(0o700).create(directory);
        match made {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made.map_err(about(directory)),
        }
    }

    fn close_to_others(&self, directory: &Path) -> io::Result<()> {
        let close = || -> io::Result<()> {
            let found = std::fs::metadata(directory)?;
            let mode = found.mode() & MODE;
            if mode & OTHERS == 0 {
                return Ok(());
            }
            if found.uid() != geteuid().as_raw() {
                let told = format!(
                    "it belongs to user {}, and everybody may use it",
                    found.uid()
                );
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, told));
            }
            std::fs::set_permissions(directory, Permissions::from_mode(mode & !OTHERS))
        };
        close().map_err(about(directory))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        let file = opened(|| options.open(path)).map_err(about(path))?;
        file.try_lock().map_err(|error| about(path)(error.into()))?;
        Ok(Box::new(Locked { _file: file }))
    }
}

/// The lock goes with the file's descriptor, also when the process is killed.
#[derive(Debug)]
struct Locked {
    _file: File,
}

impl DiskLock for Locked {}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let directory =
            std::env::temp_dir().join(format!("halley-env-{}-{name}", std::process::id()));
        SystemDisk
            .create_dir(&directory)
            .expect("a scratch directory");
        directory
    }

    #[test]
    fn what_is_written_is_read_back() {
        let directory = scratch("written");
        let file = SystemDisk.open(&directory.join("a")).expect("opens");
        file.write_at(b"halley", 4).expect("writes");
        file.sync_data().expect("syncs");
        assert_eq!(file.length().expect("a length"), 10);
        let mut back = [0; 6];
        file.read_at(&mut back, 4).expect("reads");
        assert_eq!(&back, b"halley");
        let past = file.read_at(&mut back, 5).expect_err("past the end");
        assert_eq!(past.kind(), io::ErrorKind::UnexpectedEof);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn what_takes_several_writes_is_read_back() {
        let directory = scratch("pieces");
        let file = SystemDisk.open(&directory.join("a")).expect("opens");
        let written: Vec<u8> = (0..251).cycle().take(2 * WRITE_BYTES + 7).collect();
        file.write_at(&written, 5).expect("writes");
        let mut read = vec![0; written.len()];
        file.read_at(&mut read, 5).expect("reads");
        assert!(read == written);
        assert_eq!(file.length().expect("a length"), 5 + written.len() as u64);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn space_is_reserved_and_what_was_written_stays() {
        let directory = scratch("reserved");
        let path = directory.join("a");
        let file = SystemDisk.open(&path).expect("opens");
        file.write_at(b"halley", 0).expect("writes");
        let is_taken = file.reserve(6, 99_994).expect("room");
        // A quota is ruled out only on common local file systems, which can reserve.
        assert!(is_taken || SystemDisk.may_have_quota(&directory));
        let length = if is_taken { 100_000 } else { 6 };
        let content = std::fs::read(path).expect("reads");
        assert_eq!((&content[..6], content.len()), (&b"halley"[..], length));
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn a_file_is_freed_only_once_it_has_no_name() {
        let directory = scratch("freed");
        let paths = ["a", "backup"].map(|name| directory.join(name));
        let file = SystemDisk.open(&paths[0]).expect("opens");
        let whole = 500 * FREED_BYTES;
        file.set_len(whole).expect("grows");
        std::fs::hard_link(&paths[0], &paths[1]).expect("links");
        for path in paths {
            file.free_in_steps().expect("nothing to do");
            assert_eq!(file.length().expect("a length"), whole);
            SystemDisk.remove(&path).expect("removes");
        }
        file.free_in_steps().expect("frees");
        assert!(file.length().expect("a length") < whole);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn a_file_is_shortened_step_by_step_unless_the_disk_is_slow() {
        // What a sync takes, and how many of the file's eight steps are left in the end.
        for (sync_ms, left) in [(0, 1), (10, 1), (25, 4), (300, 7)] {
            let disk = crate::MemoryDisk::new();
            let file = disk.open("/a".as_ref()).expect("opens");
            file.set_len(7 * FREED_BYTES + 1).expect("grows");
            let before = disk.operations();
            let steps = || (disk.operations() - before) / 2;
            let passed = || Duration::from_millis(steps() * sync_ms);
            shorten(&*file, 7 * FREED_BYTES + 1, passed).expect("shortens");
            assert_eq!(file.length().expect("a length"), left * FREED_BYTES);
            assert_eq!(steps(), 8 - left);
        }
    }

    #[test]
    fn a_lock_is_held_by_one_and_space_is_told() {
        let directory = scratch("lock");
        let path = directory.join("lock");
        let held = SystemDisk.lock(&path).expect("nobody holds it");
        let refused = SystemDisk.lock(&path).expect_err("it is held");
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        drop(held);
        SystemDisk.lock(&path).expect("it was let go");
        let space = SystemDisk.space(&directory).expect("a file system");
        assert!(space.total >= space.available && space.total > 0);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn renaming_replaces_and_listing_is_sorted() {
        let directory = scratch("renaming");
        for (name, text) in [("b", "old"), ("a.tmp", "new")] {
            let file = SystemDisk.open(&directory.join(name)).expect("opens");
            file.write_at(text.as_bytes(), 0).expect("writes");
        }
        SystemDisk
            .rename(&directory.join("a.tmp"), &directory.join("b"))
            .expect("renames");
        SystemDisk.open(&directory.join("a")).expect("opens");
        SystemDisk
            .sync_dir(&directory)
            .expect("syncs the directory");
        let names = SystemDisk.list(&directory).expect("lists");
        assert_eq!(names, [PathBuf::from("a"), PathBuf::from("b")]);
        let file = SystemDisk.open(&directory.join("b")).expect("opens");
        file.set_len(2).expect("cuts");
        let mut back = [0; 2];
        file.read_at(&mut back, 0).expect("reads");
        assert_eq!(&back, b"ne");
        SystemDisk.remove(&directory.join("a")).expect("removes");
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn an_error_names_what_it_is_about() {
        let directory = scratch("errors");
        let missing = directory.join("missing");
        let errors = [
            SystemDisk.open(&missing.join("a")).map(drop),
            SystemDisk.list(&missing).map(drop),
            SystemDisk.remove(&missing),
            SystemDisk.rename(&missing, &directory.join("b")),
            SystemDisk.sync_dir(&missing),
            SystemDisk.space(&missing).map(drop),
            SystemDisk.files(&missing).map(drop),
            SystemDisk.lock(&missing.join("lock")).map(drop),
            SystemDisk.try_room(&missing.join("room"), 1),
        ];
        for error in errors {
            let error = error.expect_err("it is not there");
            assert_eq!(error.kind(), io::ErrorKind::NotFound);
            let named = error.to_string().contains(missing.to_str().expect("text"));
            assert!(named, "{error}");
        }
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn an_error_names_a_file_that_was_renamed_while_open_by_its_new_name() {
        let directory = scratch("renamed");
        let [old, new] = ["a.tmp", "b"].map(|name| directory.join(name));
        let file = SystemDisk.open(&old).expect("opens");
        let names = |path: &Path| {
            let error = file.read_at(&mut [0], 0).expect_err("it is empty");
            let named = format!("{}: ", path.display());
            assert!(error.to_string().starts_with(&named), "{error}");
        };
        names(&old);
        SystemDisk.rename(&old, &new).expect("renames");
        names(&new);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn a_directory_is_closed_to_others_and_its_group_stays() {
        let directory = scratch("rights");
        let mode = |path: &Path| {
            let found = std::fs::metadata(path).expect("it is there");
            found.permissions().mode() & MODE
        };
        let fresh = directory.join("parent/fresh");
        SystemDisk.create_private_dir(&fresh).expect("creates");
        SystemDisk.create_private_dir(&fresh).expect("is there");
        assert_eq!(mode(&fresh), 0o700);
        for (before, after) in [(0o755, 0o750), (0o2777, 0o2770), (0o700, 0o700)] {
            std::fs::set_permissions(&fresh, Permissions::from_mode(before)).expect("ours");
            SystemDisk.close_to_others(&fresh).expect("ours");
            assert_eq!(mode(&fresh), after);
        }
        std::fs::remove_dir_all(directory).expect("cleans up");
    }

    #[test]
    fn room_is_tried_and_nothing_is_left() {
        let directory = scratch("room");
        let files = SystemDisk.files(&directory).expect("a file system");
        assert!(files.is_none_or(|files| files.total >= files.available));
        let path = directory.join("room");
        SystemDisk.try_room(&path, 4_096).expect("a page fits");
        let space = SystemDisk.space(&directory).expect("a file system");
        let refused = SystemDisk.try_room(&path, 2 * space.total);
        let refused = refused.expect_err("more than there is");
        let told = [io::ErrorKind::StorageFull, io::ErrorKind::FileTooLarge];
        assert!(told.contains(&refused.kind()), "{refused}");
        assert_eq!(SystemDisk.list(&directory).expect("lists").len(), 0);
        std::fs::remove_dir_all(directory).expect("cleans up");
    }
}
