//! A node's directory and the space on its disk: proposals stop before the log fails, and a file set aside
//! lets what is under way end.
//!
//! Invariant: nothing of another node is ever deleted: what cannot be used is put aside under another name.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use halley_env::{Disk, DiskLock, Space, is_full};

use crate::{DiskBounds, StartError, limits::CALM_FREE_BYTES};

mod bookings;
mod intake;
mod scarce;

pub(crate) use bookings::{Booking, Bookings};
pub(crate) use intake::Intake;
use scarce::Scarce;
pub(crate) use scarce::Seen;

const NODE: &str = "node";
const LOCK: &str = "lock";
const BALLAST: &str = "ballast";
const DAMAGED: &str = "damaged";
/// Names tried for what is put aside.
const ASIDE_MAX: u32 = 1_000;
/// By how much the ballast grows with one look, where its space is reserved and where it is written.
const BALLAST_RESERVED_BYTES: u64 = 16 * 1024 * 1024;
const BALLAST_WRITTEN_BYTES: u64 = 2 * 1024 * 1024;
/// Made and removed at once, to find out what a quota leaves.
const TRIAL: &str = "room";
/// Most bytes that are tried.
const TRIAL_MAX: u64 = 64 * 1024 * 1024;
/// What is tried where few are free: the log may need the others at that moment.
const TRIAL_SMALL: u64 = 1024 * 1024;
/// One look in so many tries.
const TRIAL_EVERY: u32 = 8;
/// The same where there seems to be no quota. Many disks are told of space that is free again, and do nothing else meanwhile:
/// a trial may hold up the log for a tenth of a second.
const TRIAL_EVERY_WITHOUT: u32 = 240;
/// Proposals stop below so many free inodes, or a tenth of all when that is less. A node needs one now and then: for a
/// segment of its log, a snapshot, a record that is replaced.
const INODES_MIN: u64 = 1_024;
/// So many are far more than is needed.
const INODES_AMPLE: u64 = 16 * INODES_MIN;

/// The directory of a node, locked: `<data>/{lock, ballast, node/}`.
#[derive(Debug)]
pub(crate) struct DataRoom {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    bounds: DiskBounds,
    /// Bytes of the ballast that lie there.
    ballast: u64,
    /// Looks since the last trial, with those that were skipped.
    looks: u32,
    /// Whether there may be a quota, as far as the disk tells.
    has_quota: bool,
    /// What the last trial left of the room that is shown.
    quota: Quota,
    /// See [`DataRoom::is_ample`].
    is_ample: bool,
}

/// What a quota leaves, as far as it was tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quota {
    /// As much as is needed.
    Enough,
    /// The same, without what is missing of the ballast.
    NoBallast,
    /// Fewer bytes than this.
    Below(u64),
}

/// What the free space asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fill {
    /// Proposals may go on.
    #[default]
    Free,
    /// Proposals stop.
    Full,
    /// Proposals stop, and the ballast is let go so that what is under way can end.
    Brim,
}

/// Below how many free bytes proposals stop.
pub(crate) fn threshold(bounds: DiskBounds, total: u64) -> u64 {
    bounds.free_min.min(total / 10)
}

/// Free bytes from which on a disk that was full is not any more: there must be room for the ballast and a bit more, so
/// that a disk at the brim does not flutter.
fn again(bounds: DiskBounds, total: u64, ballast: u64) -> u64 {
    let least = threshold(bounds, total);
    least + least / 4 + ballast_size(bounds, total).saturating_sub(ballast)
}

/// Below how much nothing is taken from leaders, where `least` must be free for proposals.
fn brim(least: u64) -> u64 {
    least / 4
}

/// What `available` asks for, `was_full` before, where `least` must be free, and `again` to be free again.
fn fill(available: u64, least: u64, again: u64, was_full: bool) -> Fill {
    if available < brim(least) {
        Fill::Brim
    } else if available < least || (was_full && available < again) {
        Fill::Full
    } else {
        Fill::Free
    }
}

fn ballast_size(bounds: DiskBounds, total: u64) -> u64 {
    bounds.ballast_max.min(total / 50)
}

/// Creates `directory` and what is missing above it, so that a loss of power does not take it away again.
fn create_durably(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| {
        let listed = disk.list(path);
        listed.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    let missing: Vec<_> = directory.ancestors().take_while(is_missing).collect();
    if missing.is_empty() {
        // Whatever else is wrong with it is said by its name.
        disk.list(directory)?;
        // Whoever shares it by its group goes on doing so.
        if let Err(error) = disk.close_to_others(directory) {
            tracing::info!(%error, "the data directory stays open to others");
        }
        return Ok(());
    }
    disk.create_private_dir(directory)?;
    for created in missing {
        match created.parent() {
            Some(parent) if parent.as_os_str().is_empty() => disk.sync_dir(Path::new("."))?,
            Some(parent) => disk.sync_dir(parent)?,
            None => {}
        }
    }
    Ok(())
}

impl DataRoom {
    /// Creates what is missing of `data` and takes it for this process.
    ///
    /// # Errors
    /// [`StartError`]
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        data: &Path,
        bounds: DiskBounds,
    ) -> Result<(Self, Box<dyn DiskLock>), StartError> {
        create_durably(disk.as_ref(), data)?;
        let lock = disk
            .lock(&data.join(LOCK))
            .map_err(|error| match error.kind() {
                io::ErrorKind::WouldBlock => StartError::InUse(data.display().to_string()),
                _ => StartError::Io(error),
            })?;
        let mut room = Self {
            disk,
            data: data.to_owned(),
            bounds,
            ballast: 0,
            looks: u32::MAX,
            has_quota: true,
            quota: Quota::Enough,
            is_ample: false,
        };
        room.create_node()?;
        if room
            .disk
            .list(data)?
            .iter()
            .any(|name| name == Path::new(BALLAST))
        {
            room.ballast = room.disk.open(&room.data.join(BALLAST))?.length()?;
        }
        Ok((room, lock))
    }

    /// Where identity, log and snapshots lie.
    pub(crate) fn node(&self) -> PathBuf {
        self.data.join(NODE)
    }

    fn create_node(&self) -> io::Result<()> {
        self.disk.create_dir(&self.node())?;
        self.disk.sync_dir(&self.data)
    }

    /// Whether a directory of this node was ever put aside here because of damage.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn was_set_aside(&self) -> io::Result<bool> {
        let aside = format!("{NODE}.{DAMAGED}-");
        let names = self.disk.list(&self.data)?;
        Ok(names
            .iter()
            .any(|name| name.to_string_lossy().starts_with(&aside)))
    }

    /// Puts the node's directory aside under another name and begins an empty one.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn set_aside(&self) -> io::Result<PathBuf> {
        let taken = self.disk.list(&self.data)?;
        let name = (1..=ASIDE_MAX)
            .map(|number| PathBuf::from(format!("{NODE}.{DAMAGED}-{number}")))
            .find(|name| !taken.contains(name))
            .ok_or_else(|| io::Error::other("too many directories were put aside"))?;
        let aside = self.data.join(name);
        self.disk.rename(&self.node(), &aside)?;
        self.create_node()?;
        Ok(aside)
    }

    /// Looks at the disk, lets the ballast go or puts it back, and says what the space asks for.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn look(&mut self, was_full: bool) -> io::Result<Seen> {
        self.is_ample = false;
        let space = self.disk.space(&self.data)?;
        let inodes = self.disk.files(&self.data)?;
        let every = if self.has_quota || self.quota != Quota::Enough {
            TRIAL_EVERY
        } else {
            TRIAL_EVERY_WITHOUT
        };
        if self.looks >= every {
            self.has_quota = self.disk.may_have_quota(&self.data);
            self.quota = self.try_quota(space, inodes, was_full)?;
            self.looks = 0;
        }
        self.looks += 1;
        let seen = self.judge(space, inodes, was_full);
        let path = self.data.join(BALLAST);
        let wanted = ballast_size(self.bounds, space.total);
        match seen.fill {
            Fill::Brim if self.ballast > 0 => self.drop_ballast(&path)?,
            Fill::Free if self.ballast < wanted && self.quota == Quota::Enough => {
                match self.put_ballast(&path, wanted) {
                    // Whoever else writes was quicker: what is there of it stands in the way of the log.
                    Err(error) if is_full(&error) => self.drop_ballast(&path)?,
                    put => put?,
                }
            }
            Fill::Free | Fill::Full | Fill::Brim => {}
        }
        self.is_ample = seen.fill == Fill::Free
            && seen.free >= threshold(self.bounds, space.total) + CALM_FREE_BYTES
            && seen.inodes.is_none_or(|free| free >= INODES_AMPLE)
            && !self.has_quota
            && self.ballast >= wanted;
        Ok(seen)
    }

    /// So many looks were left out: the next trial is no later for that.
    pub(crate) fn skip(&mut self, looks: u32) {
        self.looks = self.looks.saturating_add(looks);
    }

    /// Whether the last look found far more room than is needed, no sign of a quota, and the whole ballast.
    pub(crate) fn is_ample(&self) -> bool {
        self.is_ample
    }

    fn judge(&self, space: Space, inodes: Option<Space>, was_full: bool) -> Seen {
        let least = threshold(self.bounds, space.total);
        let again = again(self.bounds, space.total, self.ballast);
        let mut seen = Seen {
            fill: fill(space.available, least, again, was_full),
            free: space.available,
            full_bytes: least,
            brim_bytes: brim(least).saturating_sub(self.ballast),
            inodes: inodes.map(|inodes| inodes.available),
            has_no_quota: !self.has_quota && self.quota == Quota::Enough,
            ..Seen::default()
        };
        let needed = if was_full { again } else { least };
        if seen.fill != Fill::Free {
            seen.scarce = Some(Scarce::Bytes { space, needed });
        }
        if let Some(inodes) = inodes {
            let least = INODES_MIN.min(inodes.total / 10);
            let again = least + least / 4;
            let needed = if was_full { again } else { least };
            seen.by_inodes = fill(inodes.available, least, again, was_full);
            seen.worse(seen.by_inodes, Scarce::Inodes { inodes, needed });
        }
        if let Quota::Below(needed) = self.quota {
            seen.free = seen.free.min(needed);
            let brim = needed <= self.trial(space, false) / 4;
            seen.by_quota = if brim { Fill::Brim } else { Fill::Full };
            seen.worse(seen.by_quota, Scarce::Quota { space, needed });
        }
        seen
    }

    /// Bytes to be tried: as many as must be free, but not many. To be free again the ballast must fit, too.
    fn trial(&self, space: Space, was_full: bool) -> u64 {
        let least = threshold(self.bounds, space.total).min(TRIAL_MAX);
        if was_full { least + least / 4 } else { least }
    }

    /// Finds out what a quota leaves of the room that is shown.
    fn try_quota(&self, space: Space, inodes: Option<Space>, was_full: bool) -> io::Result<Quota> {
        // A trial makes a file, and would take a want of inodes for a quota.
        if inodes.is_some_and(|inodes| inodes.available == 0) {
            return Ok(self.quota);
        }
        let least = self.trial(space, was_full);
        let brim = self.trial(space, false) / 4;
        let missing = ballast_size(self.bounds, space.total).saturating_sub(self.ballast);
        let fits = |bytes: u64| match self.disk.try_room(&self.data.join(TRIAL), bytes) {
            Err(error) if is_full(&error) => Ok(false),
            tried => tried.map(|()| true),
        };
        if space.available < least {
            let small = TRIAL_SMALL.min(brim);
            let is_used_up = space.available >= 4 * small && !fits(small)?;
            return Ok(if is_used_up {
                Quota::Below(brim)
            } else {
                Quota::Enough
            });
        }
        if missing > 0 && space.available >= least + missing && fits(least + missing)? {
            return Ok(Quota::Enough);
        }
        if fits(least)? {
            return Ok(if missing > 0 {
                Quota::NoBallast
            } else {
                Quota::Enough
            });
        }
        Ok(Quota::Below(if fits(brim)? { least } else { brim }))
    }

    /// Lets the ballast go for a start that finds no room; whether there was any.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn give_way(&mut self) -> io::Result<bool> {
        let gives = self.ballast > 0;
        if gives {
            self.drop_ballast(&self.data.join(BALLAST))?;
        }
        Ok(gives)
    }

    fn drop_ballast(&mut self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)?;
        self.disk.sync_dir(&self.data)?;
        self.ballast = 0;
        Ok(())
    }

    /// Adds a step to the ballast. Zeros are written only where space cannot be reserved, few at a time and synced: the system
    /// would else write them all back at once, and the log would wait for that.
    fn put_ballast(&mut self, path: &Path, wanted: u64) -> io::Result<()> {
        let file = self.disk.open(path)?;
        let length = (wanted - self.ballast).min(BALLAST_RESERVED_BYTES);
        if file.reserve(self.ballast, length)? {
            self.ballast += length;
            return Ok(());
        }
        let length = length.min(BALLAST_WRITTEN_BYTES);
        let zeros = vec![0; usize::try_from(length).expect("a step is small")];
        file.write_at(&zeros, self.ballast)?;
        file.sync_data()?;
        file.uncache();
        self.ballast += length;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use halley_env::{Env, MemoryDisk, SystemDisk};

    use super::*;

    const MB: u64 = 1024 * 1024;
    const GB: u64 = 1024 * MB;

    /// A room on `disk` that stops proposals below 40 MiB, with all of its ballast of 8 MiB.
    fn room(disk: &Arc<MemoryDisk>) -> DataRoom {
        let bounds = DiskBounds {
            ballast_max: 8 * MB,
            free_min: 40 * MB,
        };
        let disk = Arc::clone(disk) as Arc<dyn Disk>;
        let (mut room, _lock) = DataRoom::open(disk, "/data".as_ref(), bounds).expect("opens");
        assert_eq!(fills(&mut room, false), Fill::Free);
        assert_eq!(room.ballast, 8 * MB);
        room
    }

    /// What the room asks for once a quota was tried.
    fn fills(room: &mut DataRoom, was_full: bool) -> Fill {
        let looks = (0..TRIAL_EVERY).map(|_| room.look(was_full).expect("it can be looked at"));
        looks.last().expect("some").fill
    }

    #[test]
    fn a_ballast_that_has_to_be_written_leaves_nothing_to_be_written_back() {
        let disk = MemoryDisk::new();
        drop(room(&disk));
        assert_eq!(disk.uncached(), 8 * MB / BALLAST_WRITTEN_BYTES);
        disk.sync_dir("/data".as_ref()).expect("its name stays");
        disk.power_cut(Env::system().rng.as_ref());
        assert!(disk.files().contains(&("/data/ballast".into(), 8 * MB)));
    }

    #[test]
    fn a_ballast_is_reserved_where_the_file_system_can() {
        let data = std::env::temp_dir().join(format!("halley-ballast-{}", std::process::id()));
        let opened = DataRoom::open(Arc::new(SystemDisk), &data, DiskBounds::default());
        let ((mut room, _lock), path) = (opened.expect("opens"), data.join(BALLAST));
        let file = SystemDisk.open(&path).expect("opens");
        let step = match file.reserve(0, 1).expect("room") {
            true => BALLAST_RESERVED_BYTES,
            false => BALLAST_WRITTEN_BYTES,
        };
        for expected in [step, step + 1] {
            room.put_ballast(&path, step + 1).expect("room");
            assert_eq!(
                [room.ballast, file.length().expect("a length")],
                [expected; 2]
            );
        }
        std::fs::remove_dir_all(data).expect("cleans up");
    }

    #[test]
    fn a_small_disk_has_a_small_threshold() {
        let bounds = DiskBounds::default();
        assert_eq!(threshold(bounds, 100 * GB), GB);
        assert_eq!(threshold(bounds, GB), GB / 10);
    }

    #[test]
    fn it_stops_below_the_threshold_and_goes_on_well_above_it() {
        let bounds = DiskBounds::default();
        let ballast = bounds.ballast_max;
        let with = |available, ballast, was_full| {
            let again = again(bounds, 100 * GB, ballast);
            fill(available, threshold(bounds, 100 * GB), again, was_full)
        };
        let asks = |available, was_full| with(available, ballast, was_full);
        assert_eq!(asks(GB, false), Fill::Free);
        assert_eq!(asks(GB - 1, false), Fill::Full);
        assert_eq!(asks(GB, true), Fill::Full);
        assert_eq!(asks(GB + GB / 4, true), Fill::Free);
        assert_eq!(asks(GB / 4 - 1, false), Fill::Brim);
        // The ballast must fit again, too.
        let without = |available| with(available, 0, true);
        assert_eq!(without(GB + GB / 4), Fill::Full);
        assert_eq!(without(GB + GB / 4 + ballast), Fill::Free);
    }

    #[test]
    fn a_quota_is_a_full_disk() {
        let disk = MemoryDisk::new();
        let mut room = room(&disk);
        disk.set_quota(Some(39 * MB));
        assert_eq!(fills(&mut room, false), Fill::Full);
        let seen = room.look(true).expect("it can be looked at");
        let told = seen.scarce.expect("a reason").to_string();
        assert!(told.contains("a quota leaves fewer than"), "{told}");
        // What the ballast gives back lets what is under way end.
        disk.set_quota(Some(9 * MB));
        assert_eq!(fills(&mut room, true), Fill::Brim);
        assert_eq!(room.ballast, 0);
        assert_eq!(fills(&mut room, true), Fill::Full);
        // Room for the log and none for the ballast: the node goes on without it.
        disk.set_quota(Some(51 * MB));
        assert_eq!(fills(&mut room, true), Fill::Free);
        assert_eq!(room.ballast, 0);
        disk.set_quota(None);
        assert_eq!(fills(&mut room, false), Fill::Free);
        assert_eq!(fills(&mut room, false), Fill::Free);
        assert_eq!(room.ballast, 8 * MB);
    }

    #[test]
    fn a_want_of_bytes_hides_no_want_of_inodes_or_quota() {
        let mut room = room(&MemoryDisk::new());
        let space = |available| Space {
            total: GB,
            available,
        };
        let mut judged = |bytes, inodes, quota| {
            room.quota = quota;
            let seen = room.judge(space(bytes), Some(space(inodes)), false);
            assert_eq!(seen.lacks_bytes(), bytes < GB);
            (seen.takes_new_files(), seen.room_for_log(MB, 4 * MB))
        };
        assert_eq!(judged(GB, GB, Quota::Enough), (true, u64::MAX));
        assert_eq!(judged(9 * MB, GB, Quota::Enough), (true, 8 * MB));
        assert_eq!(judged(9 * MB, 1_000, Quota::Enough), (true, 8 * MB));
        assert_eq!(judged(9 * MB, 0, Quota::Enough), (false, MB));
        assert_eq!(judged(9 * MB, GB, Quota::Below(10 * MB)), (false, 0));
        assert!(!judged(30 * MB, GB, Quota::Below(40 * MB)).0);
    }

    #[test]
    fn a_quota_that_is_used_up_is_found_on_a_full_disk() {
        let disk = MemoryDisk::new();
        let room = room(&disk);
        let space = Space {
            total: GB,
            available: 30 * MB,
        };
        for (left, found) in [(MB, Quota::Enough), (MB / 2, Quota::Below(10 * MB))] {
            disk.set_quota(Some(left));
            assert_eq!(room.try_quota(space, None, true).ok(), Some(found));
        }
        let no_inodes = Some(Space {
            available: 0,
            ..space
        });
        assert_eq!(
            room.try_quota(space, no_inodes, true).ok(),
            Some(Quota::Enough)
        );
    }

    #[test]
    fn a_disk_without_free_inodes_is_full() {
        let room = room(&MemoryDisk::new());
        let space = Space {
            total: 100 * GB,
            available: 50 * GB,
        };
        let judged = |available, was_full| {
            let inodes = Space {
                total: 1_000_000,
                available,
            };
            room.judge(space, Some(inodes), was_full)
        };
        assert_eq!(judged(INODES_MIN, false).fill, Fill::Free);
        assert_eq!(judged(INODES_MIN, true).fill, Fill::Full);
        assert_eq!(judged(INODES_MIN * 5 / 4, true).fill, Fill::Free);
        assert_eq!(judged(0, false).fill, Fill::Brim);
        let spare = [0, 2_100].map(|free| judged(free, false).spare_inodes());
        assert_eq!(spare, [0, 52]);
        let told = judged(7, false).scarce.expect("a reason").to_string();
        assert_eq!(
            told,
            "the disk is full: 7 inodes are free, and 1024 are needed"
        );
    }
}
