//! What a run has made on this machine, noted before it is made, so that the next run can remove what a killed one left.
//!
//! Invariant: a run file is locked by whoever owns what it names; only what an unlocked one names is ever removed.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use anyhow::{Context as _, Result};

use super::{cgroup, command::run};

/// Where run files are.
const DIRECTORY: &str = "/run/halley-chaos";

/// The file of a run that goes on.
#[derive(Debug)]
pub(crate) struct RunFile {
    id: String,
    path: PathBuf,
    file: Mutex<File>,
    /// Whether it is removed with this.
    own: bool,
}

impl RunFile {
    /// Begins a run's file, locked for as long as this lives. The runs of one process have one id, and wait for each other.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn begin() -> Result<Self> {
        fs::create_dir_all(DIRECTORY).context(DIRECTORY)?;
        let id = format!("{:x}", std::process::id());
        let path = Path::new(DIRECTORY).join(&id);
        let file = locked(&path)?;
        Ok(Self {
            id,
            path,
            file: Mutex::new(file),
            own: true,
        })
    }

    /// The file that the outer process of this run holds.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn of(path: &Path) -> Result<Self> {
        let id = path.file_name().context("a run file has a name")?;
        Ok(Self {
            id: id.to_string_lossy().into_owned(),
            path: path.to_owned(),
            file: Mutex::new(append(path)?),
            own: false,
        })
    }

    /// Names the run: part of the names of all that it makes.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// Where it is.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Notes something that is about to be made.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn note(&self, kind: &str, name: &str) -> Result<()> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(file, "{kind} {name}").context("run file")
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        if self.own {
            remove(&self.path);
        }
    }
}

fn append(path: &Path) -> Result<File> {
    let opened = OpenOptions::new().create(true).append(true).open(path);
    opened.with_context(|| path.display().to_string())
}

/// The file at `path`, once nobody else has it.
fn locked(path: &Path) -> Result<File> {
    loop {
        let file = append(path)?;
        file.lock().context("lock of the run file")?;
        if !was_removed(&file) {
            return Ok(file);
        }
    }
}

/// Its lock then keeps nobody from the next file of its name.
fn was_removed(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
}

/// Removes what runs that are gone have left.
///
/// # Errors
/// The directory of run files cannot be read.
pub(crate) fn remove_leftovers() -> Result<()> {
    let Ok(files) = fs::read_dir(DIRECTORY) else {
        return Ok(());
    };
    for entry in files {
        let path = entry.context(DIRECTORY)?.path();
        let Ok(file) = File::open(&path) else {
            continue;
        };
        match file.try_lock() {
            Ok(()) if was_removed(&file) => {}
            Ok(()) => remove(&path),
            // Somebody runs.
            Err(TryLockError::WouldBlock | TryLockError::Error(_)) => {}
        }
    }
    Ok(())
}

/// Removes what a run file names, newest first, and then the file. What is gone already is no error.
fn remove(path: &Path) {
    let text = fs::read_to_string(path).unwrap_or_default();
    for line in text.lines().rev() {
        match line.split_once(' ') {
            // Handles of namespaces are in a mount namespace that ended with the run.
            Some(("namespace", name)) if super::net::handle(name).exists() => {
                drop(run("ip", &["netns", "del", name]));
            }
            Some(("cgroup", directory)) => cgroup::remove(Path::new(directory)),
            Some(("mount", directory)) if is_mounted(directory) => {
                drop(run("umount", &["-l", directory]));
            }
            Some(("image", image)) => {
                detach(image);
                drop(fs::remove_file(image));
            }
            Some(("directory", directory)) => drop(fs::remove_dir_all(directory)),
            _ => {}
        }
    }
    drop(fs::remove_file(path));
}

fn is_mounted(directory: &str) -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mounts
        .lines()
        .any(|line| line.split(' ').nth(4) == Some(directory))
}

/// Lets the loop devices of an image go.
fn detach(image: &str) {
    let Ok(devices) = run(
        "losetup",
        &["-j", image, "--output", "NAME", "--noheadings"],
    ) else {
        return;
    };
    for device in devices.lines() {
        drop(run("losetup", &["-d", device.trim()]));
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn one_run_at_a_time_has_a_file_that_each_removes() {
        let path = std::env::temp_dir().join(format!("hly-run-file-{}", std::process::id()));
        let runs = || {
            for _ in 0..500 {
                let _own = locked(&path).expect("a file");
                thread::yield_now();
                fs::remove_file(&path).expect("nobody else has removed it");
            }
        };
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(runs);
            }
        });
    }
}
