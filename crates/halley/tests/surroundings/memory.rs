//! The memory of a node that is left alone.

use crate::support::{
    process::{Node, status_bytes},
    until,
};

/// Half a segment of the log.
const MORE_MAX: u64 = 8 * 1024 * 1024;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_takes_little_more_memory_after_a_restart() {
    let mut node = Node::replica(&[]).await;
    // Without the program itself, of which the machine keeps more or less.
    let own = |node: &Node| status_bytes(node.process.pid(), "RssAnon");
    let first = own(&node);
    node.process.kill();
    node.start_again();
    node.ready().await;
    let what = format!("about the {first} bytes of its first start");
    until(&what, async || {
        (own(&node) < first + MORE_MAX).then_some(())
    })
    .await;
}
