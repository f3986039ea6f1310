//! All that a room may ask of the machine: time, randomness, disks, the text of files, tasks, the ways to other hosts.
//!
//! Rooms take these traits, the binary gives them the real ones, the simulation its own. Invariant: no
//! other room reads a clock, draws a random number or opens a file by itself; clippy holds them to it.

mod accepted;
mod clock;
mod descriptors;
mod disk;
mod file_systems;
mod gate;
mod joined_writes;
mod memory_disk;
mod names;
mod rng;
mod spawn;
mod system_disk;
mod text;
mod unattended;
mod worker;

pub use accepted::{end_vanished, send_at_once};
pub use clock::{Clock, SystemClock};
pub use descriptors::{
    descriptors_max, is_out_of_descriptors, keep_descriptors_back, naming_the_limit,
    raise_descriptors_max,
};
pub use disk::{Disk, DiskFile, DiskLock, Space, is_device_error, is_full};
pub use gate::{Gate, Gated, behind, passed};
pub use joined_writes::JoinedWrites;
pub use memory_disk::MemoryDisk;
pub use names::Names;
pub use rng::{Rng, SystemRng};
pub use spawn::{BoxFuture, InlineSpawn, Spawn, Task, TokioSpawn};
pub use system_disk::SystemDisk;
pub use text::{decode_text, pem_lines};
pub use worker::{Step, Worker};

use std::sync::Arc;

/// The four seams together, as rooms receive them.
#[derive(Clone, Debug)]
pub struct Env {
    /// Where time comes from.
    pub clock: Arc<dyn Clock>,
    /// Where randomness comes from.
    pub rng: Arc<dyn Rng>,
    /// Who runs tasks.
    pub spawn: Arc<dyn Spawn>,
}

impl Env {
    /// The real machine, on the tokio runtime that calls this.
    #[must_use]
    pub fn system() -> Self {
        Self {
            clock: Arc::new(SystemClock::new()),
            rng: Arc::new(SystemRng),
            spawn: Arc::new(TokioSpawn),
        }
    }
}
