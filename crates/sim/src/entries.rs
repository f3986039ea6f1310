//! Entries of the cluster's own group for faults that need many of them, and the leader that decides them.
//!
//! Invariant: what operators set for this is what was set already.

use std::time::Duration;

use halley_log::{AdminError, shares};

use crate::{
    broker::Broker,
    node::{Node, STATUS_WITHIN},
};

/// For so long a leader is looked for, and so often.
const LED_WITHIN: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(50);

/// Who leads the cluster's own group, and has just had an entry decided.
pub(crate) struct Leader {
    pub place: usize,
    pub committed: u64,
    /// Key and value that it has set again.
    pub setting: (String, String),
}

/// Waits for a leader; the replicas are asked in turn, from `place` on.
pub(crate) async fn leader(broker: &Broker, mut place: usize) -> Option<Leader> {
    let asking = async {
        loop {
            if let Some(leader) = leader_at(&broker.nodes[place], place).await {
                return leader;
            }
            place = (place + 1) % broker.nodes.len();
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    tokio::time::timeout(LED_WITHIN, asking).await.ok()
}

async fn leader_at(node: &Node, place: usize) -> Option<Leader> {
    let status = node.status().await?;
    let meta = status.groups.first()?;
    // Any other setting would be refused: most seeds have smaller shards than an operator may set.
    let mut settings = status.settings.into_iter();
    let setting = settings.find(|(key, _)| shares::KEYS.contains(&key.as_str()))?;
    let leads = meta.leader == Some(format!("{node:?}")) && set(node, &setting).await;
    leads.then_some(Leader {
        place,
        committed: meta.committed,
        setting,
    })
}

/// An operator sets something through `node`; whether that was decided.
pub(crate) fn set(node: &Node, setting: &(String, String)) -> impl Future<Output = bool> + use<> {
    let (running, (key, value)) = (node.admin(), setting.clone());
    async move {
        let Some((admin, process)) = running else {
            return false;
        };
        let setting = process.does(admin.set(&key, &value, STATUS_WITHIN));
        let answer = tokio::time::timeout(STATUS_WITHIN, setting).await;
        assert!(
            !matches!(answer, Ok(Err(AdminError::Invalid(_)))),
            "the fault makes no entries: {answer:?}"
        );
        matches!(answer, Ok(Ok(())))
    }
}
