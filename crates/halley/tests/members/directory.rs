//! The data directory: closed to others where it is the node's own, and named when it cannot be used.

use std::{
    fs::Permissions,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use crate::{
    cluster::Cluster,
    skip,
    support::{http, until},
};

/// A user that is neither this one nor root.
const SOMEBODY: u32 = 65_534;

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).expect("it is there").mode() & 0o7777
}

#[tokio::test]
async fn others_have_no_rights_to_what_a_node_stores() {
    let mut cluster = Cluster::start(1, &[]).await;
    let node = &mut cluster.nodes[0];
    assert_eq!(mode(&node.data), 0o700, "a new one");
    node.stop().await;
    std::fs::set_permissions(&node.data, Permissions::from_mode(0o775)).expect("ours");
    node.start();
    node.ready().await;
    assert_eq!(mode(&node.data), 0o770, "one that its group shares");
    node.stop().await;
    if !rustix::process::geteuid().is_root() {
        return skip("only root can give a directory away");
    }
    // As a volume of Kubernetes is: the user's by its group, or by everybody's rights.
    std::fs::set_permissions(&node.data, Permissions::from_mode(0o777)).expect("ours");
    std::os::unix::fs::chown(&node.data, Some(SOMEBODY), None).expect("root may");
    node.start();
    node.ready().await;
    assert_eq!(mode(&node.data), 0o777, "somebody else's");
    node.says("the data directory stays open to others").await;
}

#[tokio::test]
async fn a_directory_that_cannot_be_used_is_named() {
    let mut cluster = Cluster::planned(1, &[]);
    std::fs::create_dir_all(cluster.root.path()).expect("creates");
    let file = cluster.root.path().join("file");
    std::fs::write(&file, "no directory").expect("writes");
    let node = &mut cluster.nodes[0];
    let data = file.join("n1").display().to_string();
    node.tell("data-directory", &data);
    node.start();
    let status = until("the end of the node", async || node.ended()).await;
    assert!(!status.success(), "{status}");
    node.says(&data).await;
}

#[tokio::test]
async fn a_torn_log_is_counted() {
    let mut cluster = Cluster::start(1, &[]).await;
    let node = &mut cluster.nodes[0];
    let path = node.data.join("node/log/0000000000000001.wal");
    for is_torn in [true, false] {
        node.stop().await;
        if is_torn {
            let mut bytes = std::fs::read(&path).expect("the log");
            *bytes.last_mut().expect("it ends with zeros") = 1;
            std::fs::write(&path, bytes).expect("it is ours");
        }
        node.start();
        node.ready().await;
        let answer = http::get(node.at.ops, "/metrics", &[])
            .await
            .expect("an answer");
        let metrics = String::from_utf8_lossy(&answer.body);
        assert_eq!(metrics.contains("halley_store_log_torn_total 1\n"), is_torn);
    }
}
