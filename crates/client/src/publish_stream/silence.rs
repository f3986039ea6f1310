//! Tells a node that is gone from one that holds a stream back: that one still answers other calls.
//!
//! Invariant: a node that answers publishes is not asked anything, and is never taken for gone.

use std::{mem, sync::Arc, time::Duration};

use halley_env::{BoxFuture, Clock};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::listener::Answers;

/// A node that has answered no publish for so long is asked for its health.
const ASKED_AFTER: Duration = Duration::from_millis(500);

/// Of one link.
pub(super) struct Silence {
    connection: Answers,
    clock: Arc<dyn Clock>,
    /// Ends with whether a question to the node was left unanswered.
    round: Option<BoxFuture<'static, bool>>,
    /// A publish was answered during this round.
    is_heard: bool,
}

impl Silence {
    pub(super) fn new(connection: Answers, clock: Arc<dyn Clock>) -> Self {
        Self {
            connection,
            clock,
            round: None,
            is_heard: true,
        }
    }

    pub(super) fn note_answer(&mut self) {
        self.is_heard = true;
    }

    /// Completes once the node has answered neither a publish nor a question for `patience`. Cancel-safe.
    pub(super) async fn lasts(&mut self, patience: Duration) {
        loop {
            let is_unanswered = match &mut self.round {
                Some(round) => round.await,
                None => false,
            };
            self.round = None;
            let is_heard = mem::take(&mut self.is_heard);
            if is_unanswered && !is_heard {
                return;
            }
            let asking = (!is_heard).then(|| ask(self.connection.clone()));
            let clock = Arc::clone(&self.clock);
            self.round = Some(Box::pin(async move {
                if let Some(asking) = asking {
                    tokio::select! {
                        biased;
                        () = asking => {}
                        () = clock.sleep(patience) => return true,
                    }
                }
                clock.sleep(ASKED_AFTER).await;
                false
            }));
        }
    }
}

/// Any answer will do, and so will an error: that of a broken connection also ends the link.
async fn ask(connection: Answers) {
    let mut health = HealthClient::new(connection);
    let _any = health.check(HealthCheckRequest::default()).await;
}
