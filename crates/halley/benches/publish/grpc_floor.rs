//! The [floor](crate::floor) with gRPC: what a publish costs on this machine if tonic carries it, and nothing else is done but to write
//! and sync it twice.
//!
//! The publisher, the leader and one follower have a thread each. A node syncs on that thread, so it hands nothing over to another.
//! There is no third node, no TLS, Raft or state.

use std::{convert::Infallible, error::Error, net, path::Path, thread, time::Duration};

use bytes::Bytes;
use hyper::{Uri, client, server};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{net::TcpStream, runtime::Builder, sync::mpsc, task::JoinSet};
use tokio_stream::{StreamExt as _, wrappers::UnboundedReceiverStream};
use tonic::{Request, Response, Streaming};
use tonic_prost::ProstCodec;

use crate::{
    count::{self, Count},
    floor::{Log, connection, own_processor_time},
    load::BYTES,
    sides::Measured,
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// One end of a call with a stream each way. Its connection ends with the runtime.
struct Call {
    outgoing: mpsc::UnboundedSender<Bytes>,
    incoming: Streaming<Bytes>,
}

impl Call {
    /// Makes the call.
    async fn open(socket: net::TcpStream) -> Result<Self> {
        let greeting = client::conn::http2::handshake(TokioExecutor::new(), for_hyper(socket)?);
        let (mut requests, connection) = greeting.await?;
        tokio::spawn(connection);
        let service = tower::service_fn(move |request| requests.send_request(request));
        let mut grpc = tonic::client::Grpc::with_origin(service, Uri::from_static("http://floor"));
        let (outgoing, sent) = mpsc::unbounded_channel();
        let request = Request::new(UnboundedReceiverStream::new(sent));
        let call = grpc.streaming(request, "/Floor/Store".parse()?, ProstCodec::default());
        let incoming = call.await?.into_inner();
        Ok(Self { outgoing, incoming })
    }

    /// Takes it at the other end.
    async fn accept(socket: net::TcpStream) -> Result<Self> {
        let (called, mut calls) = mpsc::unbounded_channel();
        let take = tower::service_fn(move |request: Request<Streaming<Bytes>>| {
            let (outgoing, sent) = mpsc::unbounded_channel();
            let incoming = request.into_inner();
            let _only_one_is_taken = called.send(Self { outgoing, incoming });
            std::future::ready(Ok(Response::new(
                UnboundedReceiverStream::new(sent).map(Ok),
            )))
        });
        let service = hyper::service::service_fn(move |request| {
            let (mut grpc, take) = (
                tonic::server::Grpc::new(ProstCodec::default()),
                take.clone(),
            );
            async move { Ok::<_, Infallible>(grpc.streaming(take, request).await) }
        });
        let http2 = server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(http2.serve_connection(for_hyper(socket)?, service));
        Ok(calls.recv().await.ok_or("nobody has called")?)
    }

    async fn answer(&mut self) -> Result<Bytes> {
        Ok(self.incoming.message().await?.ok_or("a node has ended")?)
    }
}

fn for_hyper(socket: net::TcpStream) -> Result<TokioIo<TcpStream>> {
    socket.set_nonblocking(true)?;
    Ok(TokioIo::new(TcpStream::from_std(socket)?))
}

/// Does `work` and all its tasks on this thread.
fn on_this_thread<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    // Waking a task takes no system call; waking what a runtime blocks on does.
    runtime.block_on(runtime.spawn(work))?
}

/// Sends back what comes `from` a connection once it is stored, by its `follower` too, until the other end hangs up.
async fn serve(mut log: Log, from: net::TcpStream, follower: Option<net::TcpStream>) -> Result<()> {
    let mut follower = match follower {
        Some(socket) => Some(Call::open(socket).await?),
        None => None,
    };
    let mut from = Call::accept(from).await?;
    while let Ok(Some(event)) = from.incoming.message().await {
        if let Some(follower) = &follower {
            follower.outgoing.send(event.clone())?;
            // The connection writes it now, so that both sync at the same time.
            tokio::task::yield_now().await;
        }
        log.store(&event)?;
        if let Some(follower) = &mut follower {
            follower.answer().await?;
        }
        from.outgoing.send(event)?;
    }
    Ok(())
}

/// Publishes one event after the other.
async fn publisher(mut leader: Call, count: Count) {
    let event = Bytes::from_static(&[b'x'; BYTES]);
    while !count.is_over() {
        leader.outgoing.send(event.clone()).expect("it is open");
        leader.answer().await.expect("it is stored");
        count.note();
    }
}

async fn publish(leader: net::TcpStream, time: Duration) -> Result<Measured> {
    let leader = Call::open(leader).await?;
    let begin = |count: &Count| JoinSet::from_iter([publisher(leader, count.clone())]);
    let (rate, each) = count::rate(begin, time, own_processor_time).await;
    Ok(Measured::Rate(rate, each))
}

/// With the nodes' files in `data`.
pub(crate) fn measure(data: &Path, time: Duration) -> Result<Measured> {
    thread::scope(|threads| {
        let start = |name, follower| {
            let (log, (to, from)) = (Log::create(&data.join(name))?, connection()?);
            threads.spawn(|| on_this_thread(serve(log, from, follower)).expect("a node stores"));
            Result::Ok(to)
        };
        let leader = start("leader", Some(start("follower", None)?))?;
        on_this_thread(publish(leader, time))
    })
}
