//! One call of `PublishStream`, with the line between its client and its node.
//!
//! Invariant: messages keep their order. The node goes on with a call that its client has dropped until that news arrives.

use std::time::Duration;

use futures_util::{Stream, StreamExt as _, stream};
use halley_env::Rng as _;
use halley_proto::v1::{PublishRequest, PublishStreamResponse};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};
use tonic::Status;

use crate::{node::Role, plan::Plan, seeded::SeededRng};

/// A message, and when it arrives.
type Sent<T> = (Instant, T);
type Answer = Result<PublishStreamResponse, Status>;

/// The client's end. Dropping it breaks the call off.
pub(super) struct Call {
    node: u32,
    rng: SeededRng,
    delay: Duration,
    /// Until then the line to the node carries nothing.
    stalled_until: Instant,
    /// `None` closes the client's side.
    requests: mpsc::UnboundedSender<Sent<Option<PublishRequest>>>,
    answers: mpsc::UnboundedReceiver<Sent<Answer>>,
    arriving: Option<Sent<Answer>>,
}

impl Call {
    /// A call of client number `client` to the node of `role`. The node's end is a task of `serving`.
    pub(super) fn open(
        plan: &Plan,
        role: &Role,
        client: u64,
        rng: &SeededRng,
        serving: &mut JoinSet<()>,
    ) -> Self {
        let (requests, arriving) = mpsc::unbounded_channel();
        let (answering, answers) = mpsc::unbounded_channel();
        let delay = rng.millis(0, plan.delay_ms);
        let stall = Duration::from_millis(rng.now_and_then(30, 1, 3_000));
        let noticed_after = delay + stall + Duration::from_millis(rng.now_and_then(30, 1, 5_000));
        let answered = role.service.publish_stream(plan, client, arrived(arriving));
        let (process, mut answered) = (role.process.clone(), role.process.makes(answered));
        serving.spawn_local(async move {
            let passing_on = async {
                while let Some(answer) = answered.next().await {
                    let _heard_or_not = answering.send((Instant::now() + delay, answer));
                }
            };
            tokio::select! {
                biased;
                () = process.gone() => {}
                () = async { answering.closed().await; sleep(noticed_after).await } => {}
                () = passing_on => {}
            }
        });
        Self {
            node: role.node,
            rng: SeededRng::new(rng.next_u64()),
            delay,
            stalled_until: Instant::now() + stall,
            requests,
            answers,
            arriving: None,
        }
    }

    /// Its node in the history.
    pub(super) fn node(&self) -> u32 {
        self.node
    }

    pub(super) fn send(&mut self, request: PublishRequest) {
        if self.rng.below(200) == 0 {
            let until = Instant::now() + self.rng.millis(1, 2_000);
            self.stalled_until = self.stalled_until.max(until);
        }
        self.put(Some(request));
    }

    /// Ends it in order: the client has every answer.
    ///
    /// # Errors
    /// The node says more.
    pub(super) async fn close(mut self) -> Result<(), String> {
        self.put(None);
        match self.next().await? {
            Some(more) => Err(format!("number {} is answered again", more.sequence)),
            None => Ok(()),
        }
    }

    fn put(&self, message: Option<PublishRequest>) {
        let arrives = self.stalled_until.max(Instant::now()) + self.delay;
        let _read_or_not = self.requests.send((arrives, message));
    }

    /// The next answer; `None` once the call is over. Cancel-safe.
    ///
    /// # Errors
    /// The node has ended the call with an error that does not pass.
    pub(super) async fn next(&mut self) -> Result<Option<PublishStreamResponse>, String> {
        if self.arriving.is_none() {
            self.arriving = self.answers.recv().await;
        }
        if let Some((arrives, _)) = &self.arriving {
            sleep_until(*arrives).await;
        }
        match self.arriving.take().map(|(_, answer)| answer).transpose() {
            Err(status) if status.code() == tonic::Code::Unavailable => Ok(None),
            answer => answer.map_err(|status| format!("a stream of publishes ends: {status}")),
        }
    }
}

/// The requests as the node gets them. They end only where the client has closed its side.
fn arrived(
    requests: mpsc::UnboundedReceiver<Sent<Option<PublishRequest>>>,
) -> impl Stream<Item = PublishRequest> + Send + 'static {
    stream::unfold(requests, |mut requests| async move {
        let Some((arrives, request)) = requests.recv().await else {
            return std::future::pending().await;
        };
        sleep_until(arrives).await;
        Some((request?, requests))
    })
}
