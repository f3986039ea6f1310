//! What keeps keys and revocations up to date.

use std::sync::Weak;

use halley_env::Task;

use crate::revocation_relay::RevocationRelay;

/// The tasks behind an [`Access`](crate::Access); dropping this ends them.
#[derive(Debug, Default)]
pub struct Upkeep {
    pub(crate) tasks: Vec<Task>,
    pub(crate) relay: Weak<RevocationRelay>,
}

impl Upkeep {
    /// A function after whose call all revocations count that the log knows of. Without it they do a moment later.
    pub fn refresher(&self) -> impl Fn() + Send + Sync + use<> {
        let relay = self.relay.clone();
        move || {
            if let Some(relay) = relay.upgrade() {
                relay.refresh();
            }
        }
    }

    /// Ends them and waits for that.
    pub async fn stop(self) {
        for task in self.tasks {
            task.stop().await;
        }
    }
}
