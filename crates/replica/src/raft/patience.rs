//! Work on the disk that a group cannot go on without, while the process has no descriptor left.
//!
//! Invariant: the wait is bounded; the error after it ends Raft, and with that the node.

use std::io;

use halley_env::is_out_of_descriptors;
use openraft::type_config::TypeConfigExt as _;

use super::Types;
use crate::limits;

/// Does `work` until it has found a descriptor, or for [a while](limits::DESCRIPTOR_TRIES_MAX).
pub(super) async fn patiently<T, F>(work: impl Fn() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    for tries in 1..limits::DESCRIPTOR_TRIES_MAX {
        match work().await {
            Err(error) if is_out_of_descriptors(&error) => {
                if tries == 1 {
                    tracing::warn!(%error, "replication waits for an open file");
                }
            }
            done => return done,
        }
        Types::sleep(limits::DESCRIPTOR_AGAIN).await;
    }
    work().await
}
