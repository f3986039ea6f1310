//! The floor's turn: what a publish costs on this machine if nothing is done but to write and sync it twice.
//!
//! One publisher, a leader and one follower are threads with plain TCP between them. Both nodes write the bytes over zeros and call
//! `fdatasync` at the same time. There is no third node, no gRPC, TLS, Raft or state, and the publisher is always at the leader.
#![allow(
    clippy::disallowed_types,
    reason = "the floor has nothing between it and the system"
)]

use std::{
    fmt::Debug,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::FileExt as _,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use crate::{
    count::WARM,
    load::BYTES,
    sides::{Measured, Row, processor_time},
    support::At,
};

/// As a segment of Halley's log. The floor begins again at its start.
const FILE_BYTES: u64 = 16 * 1024 * 1024;
const PAGE: [u8; 4_096] = [0; _];

/// A node's file.
pub(crate) struct Log {
    file: File,
    /// Bytes so far.
    stored: u64,
}

impl Log {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        for _ in (0..=FILE_BYTES).step_by(PAGE.len()) {
            file.write_all(&PAGE)?;
        }
        file.sync_all()?;
        Ok(Self { file, stored: 0 })
    }

    pub(crate) fn store(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.stored % FILE_BYTES)?;
        self.stored += bytes.len() as u64;
        self.file.sync_data()
    }
}

/// The two ends of a connection.
pub(crate) fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let here = TcpStream::connect(listener.local_addr()?)?;
    let (there, _) = listener.accept()?;
    here.set_nodelay(true)?;
    there.set_nodelay(true)?;
    Ok((here, there))
}

/// Sends back what comes `from` a connection once it is stored, by its `follower` too, until the other end hangs up.
fn serve(mut log: Log, mut from: TcpStream, mut follower: Option<TcpStream>) -> io::Result<()> {
    let mut buffer = [0; BYTES];
    while let count @ 1.. = from.read(&mut buffer)? {
        let event = &mut buffer[..count];
        if let Some(follower) = &mut follower {
            follower.write_all(event)?;
        }
        log.store(event)?;
        if let Some(follower) = &mut follower {
            follower.read_exact(event)?;
        }
        from.write_all(event)?;
    }
    Ok(())
}

/// What the nodes and the publisher have used, all of which are in this process.
pub(crate) fn own_processor_time() -> Duration {
    processor_time(&[i32::try_from(std::process::id()).expect("a process number")])
}

/// Publishes one event after the other for `time`.
fn publish(leader: &mut TcpStream, time: Duration) -> io::Result<Measured> {
    let (mut event, mut count) = ([b'x'; BYTES], 0);
    let (begin, spent) = (Instant::now(), own_processor_time());
    while begin.elapsed() < time {
        leader.write_all(&event)?;
        leader.read_exact(&mut event)?;
        count += 1;
    }
    let rate = f64::from(count) / begin.elapsed().as_secs_f64();
    let each = (own_processor_time() - spent) / count.max(1);
    Ok(Measured::Rate(rate, each))
}

/// With the nodes' files in `data`.
pub(crate) fn measure(data: &Path, time: Duration) -> io::Result<Measured> {
    thread::scope(|threads| {
        let start = |name, follower| {
            let (log, (to, from)) = (Log::create(&data.join(name))?, connection()?);
            threads.spawn(|| serve(log, from, follower).expect("a node stores"));
            io::Result::Ok(to)
        };
        let mut leader = start("leader", Some(start("follower", None)?))?;
        publish(&mut leader, WARM)?;
        publish(&mut leader, time)
    })
}

/// The turn of this floor or another, which has its own way to `measure`.
pub(crate) fn turn<E: Debug>(
    measure: fn(&Path, Duration) -> Result<Measured, E>,
    root: &Path,
    time: Duration,
) -> Vec<(Row, Measured)> {
    let data = root.join("floor");
    fs::create_dir_all(&data).expect("the directory can be made");
    let measured = measure(&data, time);
    fs::remove_dir_all(&data).expect("the directory can be removed");
    vec![(Row::Single(At::Leader), measured.expect("the floor runs"))]
}
