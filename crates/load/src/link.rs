//! The way of a publisher's messages to its server: by HTTP or by gRPC.
//!
//! Invariant: acknowledgements are given in the order of publishing.

use std::{collections::VecDeque, io, net::SocketAddr};

use halley_client::{Client, ClientError, Publish, PublishStream, Published, Receipt};
use tokio::task::JoinHandle;

use crate::{
    access::Entry,
    connection::{Connection, Refusal},
    runner::Runner,
};

/// Where a lane publishes, and how.
#[derive(Clone, Debug)]
pub(crate) enum Way {
    /// On a kept connection.
    Http(SocketAddr, Entry),
    /// On a numbered stream, whose tasks run there.
    Grpc(Client, Runner),
    /// With a call for each message; they run there.
    Calls(Client, Runner),
}

/// One publisher's way, open.
#[derive(Debug)]
pub(crate) enum Link {
    Http(Connection),
    Grpc(Stream),
    Calls(Calls),
}

#[derive(Debug)]
pub(crate) struct Calls {
    runtime: Runner,
    client: Client,
    under_way: VecDeque<JoinHandle<Result<Published, ClientError>>>,
}

#[derive(Debug)]
pub(crate) struct Stream {
    runtime: Runner,
    stream: PublishStream,
    /// Of what is under way.
    receipts: VecDeque<Receipt>,
}

impl Link {
    pub(crate) fn open(way: &Way) -> io::Result<Self> {
        Ok(match way {
            Way::Http(server, entry) => Self::Http(Connection::open(*server, entry)?),
            Way::Grpc(client, runtime) => {
                let _within = runtime.enter();
                Self::Grpc(Stream {
                    runtime: runtime.clone(),
                    stream: client.publish_stream(),
                    receipts: VecDeque::new(),
                })
            }
            Way::Calls(client, runtime) => Self::Calls(Calls {
                runtime: runtime.clone(),
                client: client.clone(),
                under_way: VecDeque::new(),
            }),
        })
    }

    /// Sends `json` to `channel`, at the latest with the next [`Link::answer`].
    pub(crate) fn publish(&mut self, channel: &str, json: Vec<u8>) -> io::Result<()> {
        match self {
            Self::Http(connection) => connection.post(channel, &json),
            Self::Grpc(stream) => {
                let sending = stream.stream.send(Publish::json(channel, json));
                let receipt = stream.runtime.block_on(sending).map_err(failed)?;
                stream.receipts.push_back(receipt);
            }
            Self::Calls(calls) => {
                let (client, event) = (calls.client.clone(), Publish::json(channel, json));
                let call = async move { client.publish(event).await };
                calls
                    .under_way
                    .push_back(calls.runtime.handle().spawn(call));
            }
        }
        Ok(())
    }

    /// Waits for the next acknowledgement.
    ///
    /// # Errors
    /// A [`Refusal`] is among them.
    pub(crate) fn answer(&mut self) -> io::Result<()> {
        match self {
            Self::Http(connection) => connection.answer(),
            Self::Grpc(stream) => {
                let receipt = stream.receipts.pop_front();
                let receipt = receipt.ok_or_else(|| io::Error::other("nothing is under way"))?;
                stream.runtime.block_on(receipt).map_err(failed)?;
                Ok(())
            }
            Self::Calls(calls) => {
                let call = calls.under_way.pop_front();
                let call = call.ok_or_else(|| io::Error::other("nothing is under way"))?;
                let called = calls.runtime.block_on(call).map_err(io::Error::other)?;
                called.map(drop).map_err(failed)
            }
        }
    }
}

pub(crate) fn failed(error: ClientError) -> io::Error {
    match error {
        ClientError::Refused { code, detail, .. } => io::Error::other(Refusal { code, detail }),
        other => io::Error::new(io::ErrorKind::NotConnected, other),
    }
}
