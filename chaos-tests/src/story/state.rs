//! What nodes are doing while a subscriber waits in vain. The history says that it did; this says where: a request that was not
//! read, an answer that was not taken, a thread that spins.

use std::{fmt::Write as _, fs, path::PathBuf, time::Duration};

use futures_util::future::join_all;

use crate::world::Node;

/// Between two looks at a process.
const BETWEEN: Duration = Duration::from_secs(1);

/// Writes that of each node that runs beside its log.
pub(super) async fn note(nodes: impl Iterator<Item = &Node>) {
    let noted = nodes.map(async |node| {
        let Some(pid) = node.pid() else { return };
        let mut state = of_process(pid);
        tokio::time::sleep(BETWEEN).await;
        state += &of_process(pid);
        // Last: a new connection may set going what has stalled.
        let metrics = node.metrics().await;
        state += &metrics.unwrap_or_else(|error| format!("no metrics: {error:#}"));
        let path = node.log().with_extension("state");
        if let Err(error) = fs::write(&path, state) {
            println!("  {} is not written: {error}", path.display());
        }
    });
    join_all(noted).await;
}

/// The sockets of its network with their queues, and its threads with their processor time, as `/proc` has them.
fn of_process(pid: u32) -> String {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter();
    let threads = tasks
        .flatten()
        .flatten()
        .map(|task| task.path().join("stat"));
    let sockets = ["tcp", "tcp6"].map(|table| PathBuf::from(format!("/proc/{pid}/net/{table}")));
    let mut state = String::new();
    for path in sockets.into_iter().chain(threads) {
        let text = fs::read_to_string(&path).unwrap_or_else(|error| format!("{error}\n"));
        write!(state, "# {}\n{text}", path.display()).expect("memory takes it");
    }
    state
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn sockets_and_threads_are_there() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, pid) = (listener.local_addr().unwrap().port(), std::process::id());
        let state = of_process(pid);
        assert!(state.contains(&format!("0100007F:{port:04X}")), "{state}");
        assert!(
            state.contains(&format!("/task/{pid}/stat\n{pid} (")),
            "{state}"
        );
    }
}
