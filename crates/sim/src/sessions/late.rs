//! Requests that their client has given up, and that reach a node later: a proxy held them, or the node hung.

use std::rc::Rc;

use halley_env::Rng as _;
use halley_session::Asked;
use tokio::task::JoinSet;

use super::{outcome, served};
use crate::{broker::Broker, seeded::SeededRng};

/// How late one is at most, in milliseconds: it meets its repeat, or is several requests behind.
const LATEST_MS: [u64; 2] = [500, 5_000];

/// Those of one client.
#[derive(Default)]
pub(super) struct Late(JoinSet<()>);

impl Late {
    /// Nobody reads its answer.
    pub(super) fn send(&mut self, broker: &Rc<Broker>, rng: &SeededRng, asked: Asked) {
        let (broker, rng) = (Rc::clone(broker), SeededRng::new(rng.next_u64()));
        let delay = rng.millis(0, LATEST_MS[rng.place(LATEST_MS.len())]);
        self.0.spawn_local(async move {
            tokio::time::sleep(delay).await;
            let Some(role) = broker.pick(&rng) else {
                return;
            };
            let (request, in_cohort) = (asked.request.clone(), rng.chance(50));
            let answered = served(&role, in_cohort.then_some(&mut None), asked).await;
            broker.trace.say(
                format_args!("the late request {request} of a session"),
                format_args!("asks {}: {}", role.node, outcome(answered.as_ref())),
            );
        });
    }

    /// Waits until all have ended.
    pub(super) async fn end(&mut self) {
        std::mem::take(&mut self.0).join_all().await;
    }
}
