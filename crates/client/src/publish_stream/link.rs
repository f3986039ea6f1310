//! One stream to one endpoint.

use std::{sync::Arc, time::Duration};

use halley_env::Clock;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{CancellationHandle, Request, Streaming};

use super::silence::Silence;
use crate::{
    ClientError,
    endpoints::{Route, Stubs},
    listener::Listener,
    proto::v1,
};

/// An open stream; dropping it cancels the call. Where the node has stopped reading, that takes effect when it reads on.
pub(super) struct Link {
    pub(super) route: Route,
    listener: Listener,
    /// Dropped before `up`, whose end would tell the node that every answer has come.
    cancelling: Cancelling,
    /// Bounded by the window of whoever sends.
    up: mpsc::UnboundedSender<v1::PublishRequest>,
    down: Streaming<v1::PublishStreamResponse>,
    silence: Silence,
    /// Told by the first request.
    producer: Option<String>,
    /// The node has ended the stream with a refusal. It does so once it has answered all that it took, and reads nothing
    /// behind what it refuses: whatever has no answer was not stored over this link.
    pub(super) is_refused: bool,
}

/// Cancels a call when it is dropped. Otherwise all that waits for the node to read would still be sent.
struct Cancelling(Option<CancellationHandle>);

impl Drop for Cancelling {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            call.cancel();
        }
    }
}

impl Link {
    pub(super) async fn open(
        route: Route,
        stubs: Stubs,
        producer: &str,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ClientError> {
        let (up, requests) = mpsc::unbounded_channel();
        let Stubs {
            mut broker,
            connection,
            listener,
            ..
        } = stubs;
        let mut request = Request::new(UnboundedReceiverStream::new(requests));
        let cancelling = Cancelling(Some(request.cancellation_handle()));
        let opened = broker.publish_stream(request).await;
        let down = opened
            .map_err(|status| listener.error_of(&status))?
            .into_inner();
        listener.is_well();
        Ok(Self {
            route,
            listener,
            cancelling,
            up,
            down,
            silence: Silence::new(connection, clock),
            producer: Some(producer.to_owned()),
            is_refused: false,
        })
    }

    pub(super) fn send(&mut self, mut request: v1::PublishRequest) {
        request.producer = self.producer.take().unwrap_or_default();
        // A stream that has ended says so in `next`.
        let _ended = self.up.send(request);
    }

    /// Ends the stream in order, everything being answered: its node lets it be forgotten early.
    pub(super) async fn end(self) {
        let Self {
            cancelling,
            up,
            mut down,
            ..
        } = self;
        drop(up);
        while let Ok(Some(_)) = down.message().await {}
        drop(cancelling);
    }

    /// The next answer. Where one is owed, the node may be silent for `patience`. Cancel-safe.
    pub(super) async fn next(
        &mut self,
        patience: Option<Duration>,
    ) -> Result<v1::PublishStreamResponse, ClientError> {
        let within = patience.unwrap_or_default();
        let answer = tokio::select! {
            biased;
            answer = self.down.message() => answer,
            () = self.silence.lasts(within), if patience.is_some() => {
                let detail = format!("no sign of life within {} ms", within.as_millis());
                return Err(ClientError::no_answer(detail));
            }
        };
        self.silence.note_answer();
        match answer {
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err(ClientError::no_answer("the stream ended")),
            Err(status) => {
                let refused = ClientError::of_broker(&status);
                self.is_refused = refused.is_some_and(|error| !error.is_unknown());
                Err(self.listener.error_of(&status))
            }
        }
    }
}
