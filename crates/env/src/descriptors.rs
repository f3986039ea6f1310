//! File descriptors: how many this process may have open, and some kept back for its disk.
//!
//! Invariant: a file is made as long as some are kept back, however many connections hold the others.

use std::{
    fs::File,
    io,
    sync::{Mutex, MutexGuard, PoisonError},
};

use rustix::{
    io::Errno,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};
use thiserror::Error;

/// The table of descriptors is the process's, and so is what is kept back of it.
static KEPT: Mutex<Kept> = Mutex::new(Kept {
    size: 0,
    held: Vec::new(),
});

struct Kept {
    size: usize,
    /// Open, and used for nothing.
    held: Vec<File>,
}

impl Kept {
    fn fill(&mut self) {
        while self.held.len() < self.size {
            match File::open("/dev/null") {
                Ok(file) => self.held.push(file),
                Err(_) => return,
            }
        }
    }
}

/// Every descriptor that this process may have is open.
#[derive(Debug, Error)]
#[error("{reason}; this process may have {} open (ulimit -n)", open_max.map_or("any number".into(), |max| max.to_string()))]
struct OutOfDescriptors {
    reason: io::Error,
    open_max: Option<u64>,
}

/// How many descriptors this process may have open; `None`: any number.
#[must_use]
pub fn descriptors_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Asks for as many as an administrator allows (the soft limit is raised to the hard one); gives how many there are then.
pub fn raise_descriptors_max() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        let all = Rlimit {
            current: maximum,
            maximum,
        };
        // Where the system refuses, what there was is what there is.
        let _refused = setrlimit(Resource::Nofile, all);
    }
    descriptors_max()
}

/// Keeps `count` descriptors back for files and directories of [`crate::SystemDisk`]. To be called early: a limit that is lowered
/// later takes the highest numbers.
pub fn keep_descriptors_back(count: usize) {
    let mut kept = kept();
    kept.size = count;
    kept.held.truncate(count);
    kept.fill();
}

/// Whether the error says that there is no descriptor left: one may be free later.
#[must_use]
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    // The kind outlasts copying and wrapping, which the number does not. It has no stable name.
    error.kind() == io::Error::from(Errno::MFILE).kind()
}

/// The same error; one that says that this process has no descriptor left also names the limit.
#[must_use]
pub fn naming_the_limit(error: io::Error) -> io::Error {
    if Errno::from_io_error(&error) != Some(Errno::MFILE) {
        return error;
    }
    let (reason, open_max) = (error, descriptors_max());
    io::Error::new(reason.kind(), OutOfDescriptors { reason, open_max })
}

/// Opens something of the disk, with a descriptor that was kept back where there is no other.
///
/// # Errors
/// What the operating system says; where it has no descriptor, the limit too.
pub(crate) fn opened<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    loop {
        match open() {
            Err(error) if is_out_of_descriptors(&error) => {
                // Somebody else may be quicker to take the one that is given up.
                if kept().held.pop().is_none() {
                    return Err(naming_the_limit(error));
                }
            }
            other => {
                kept().fill();
                return other;
            }
        }
    }
}

fn kept() -> MutexGuard<'static, Kept> {
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_descriptors_is_known_and_names_the_limit() {
        let error = io::Error::from(Errno::MFILE);
        assert!(is_out_of_descriptors(&error));
        let error = naming_the_limit(error);
        assert!(is_out_of_descriptors(&error));
        let max = descriptors_max().map_or("any number".into(), |max| max.to_string());
        assert!(error.to_string().contains(&max), "{error}");
        assert!(is_out_of_descriptors(&Errno::NFILE.into()));
        let other = naming_the_limit(Errno::NOSPC.into());
        assert!(!is_out_of_descriptors(&other));
        assert_eq!(other.kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn it_is_known_in_a_copy_and_no_other_error_passes_for_it() {
        let is_of_descriptors = |number: &i32| {
            let error = io::Error::from_raw_os_error(*number);
            is_out_of_descriptors(&io::Error::new(error.kind(), error.to_string()))
        };
        let found: Vec<_> = (1..200).filter(is_of_descriptors).collect();
        assert_eq!(found, [Errno::NFILE, Errno::MFILE].map(Errno::raw_os_error));
    }

    #[test]
    fn what_is_kept_back_opens_files_and_is_filled_again() {
        keep_descriptors_back(2);
        let left = std::sync::atomic::AtomicUsize::new(2);
        let none_at_first = || {
            let refused = left.load(std::sync::atomic::Ordering::Relaxed) > 0;
            if refused {
                left.fetch_sub(1, std::sync::atomic::Ordering::Relaxed);
                return Err(Errno::MFILE.into());
            }
            Ok(())
        };
        opened(none_at_first).expect("two are kept back");
        assert_eq!(kept().held.len(), 2);
        let never = || Err::<(), _>(Errno::MFILE.into());
        let error = opened(never).expect_err("there is none");
        assert!(is_out_of_descriptors(&error), "{error}");
        keep_descriptors_back(0);
        assert!(kept().held.is_empty());
    }
}
