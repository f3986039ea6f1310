//! How many writes the answers of one HTTP/2 connection take.

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::future::join_all;
use halley_env::JoinedWrites;
use http_body_util::Empty;
use hyper::{Request, Response, client, server, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite, DuplexStream, Join, ReadHalf, WriteHalf},
    sync::Barrier,
    task::JoinSet,
};

const STREAMS: usize = 16;

struct Counted(WriteHalf<DuplexStream>, Arc<AtomicUsize>);

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

/// The writes of a server that answers all its streams at the same moment, through what `wrap` makes of its connection.
async fn writes_through<S>(wrap: fn(Join<ReadHalf<DuplexStream>, Counted>) -> S) -> usize
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (near, far) = tokio::io::duplex(64 * 1024);
    let (reading, writing) = tokio::io::split(far);
    let writes = Arc::new(AtomicUsize::new(0));
    let far = wrap(tokio::io::join(reading, Counted(writing, writes.clone())));
    let (all, counted) = (Arc::new(Barrier::new(STREAMS)), Arc::clone(&writes));
    let answer = service_fn(move |_request| {
        let (all, counted) = (Arc::clone(&all), Arc::clone(&counted));
        async move {
            if all.wait().await.is_leader() {
                counted.store(0, Ordering::Relaxed);
            }
            Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
        }
    });
    let mut ends = JoinSet::new();
    let server = server::conn::http2::Builder::new(TokioExecutor::new());
    ends.spawn(server.serve_connection(TokioIo::new(far), answer));
    let opening = client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near));
    let (mut client, connection) = opening.await.unwrap();
    ends.spawn(connection);
    let request = || Request::get("http://node/").body(Empty::<Bytes>::new());
    let asked = (0..STREAMS).map(|_| client.send_request(request().unwrap()));
    for answer in join_all(asked).await {
        assert!(answer.unwrap().status().is_success());
    }
    writes.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_answers_of_one_moment_leave_together() {
    let apart = tokio::spawn(writes_through(|plain| plain)).await.unwrap();
    let joined = tokio::spawn(writes_through(JoinedWrites::new))
        .await
        .unwrap();
    // Once hyper joins them by itself, `JoinedWrites` can go.
    assert!(apart >= STREAMS / 2, "{apart} writes");
    // The thread may look at the network in between.
    assert!(joined <= 2, "{joined} writes");
}
