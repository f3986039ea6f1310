//! What reaches the stream below, and when.

use std::{future::poll_fn, sync::Mutex};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, duplex},
    sync::mpsc,
    task::yield_now,
};

use super::*;

/// Keeps each write apart.
#[derive(Clone, Default)]
struct Writes(Arc<Mutex<Vec<Vec<u8>>>>);

impl Writes {
    fn take(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

impl AsyncWrite for Writes {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().unwrap().push(bytes.to_vec());
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// As a task: only that has one waker for all its life.
async fn in_a_task(test: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(test).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn what_several_tasks_say_leaves_in_one_write() {
    in_a_task(async {
        let writes = Writes::default();
        let mut joined = JoinedWrites::new(writes.clone());
        let (say, mut said) = mpsc::unbounded_channel();
        for _ in 0..5 {
            let say = say.clone();
            tokio::spawn(async move { say.send(b"x").unwrap() });
        }
        // As a connection does, which is woken by each of them.
        let first = poll_fn(|context| {
            while let Poll::Ready(Some(bytes)) = said.poll_recv(context) {
                assert!(Pin::new(&mut joined).poll_write(context, bytes).is_ready());
            }
            assert!(Pin::new(&mut joined).poll_flush(context).is_ready());
            writes.take().pop().map_or(Poll::Pending, Poll::Ready)
        });
        assert_eq!(first.await, b"xxxxx");
        assert_eq!(joined.waiting.capacity(), 0);
    })
    .await;
}

#[tokio::test]
async fn lone_writes_stop_waiting_and_several_are_joined_again() {
    in_a_task(async {
        let writes = Writes::default();
        let mut joined = JoinedWrites::new(writes.clone());
        // Writes that left at once, and after the other tasks.
        let mut write = async |count: usize| {
            for _ in 0..count {
                joined.write_all(b"x").await.unwrap();
                joined.flush().await.unwrap();
            }
            let at_once = writes.take().len();
            yield_now().await;
            joined.flush().await.unwrap();
            (at_once, writes.take().len())
        };
        for _ in 0..LONE_WRITES_MAX {
            assert_eq!(write(1).await, (0, 1));
        }
        assert_eq!(write(1).await, (1, 0));
        write(usize::try_from(TRIAL_EVERY).unwrap()).await;
        assert_eq!(write(3).await, (0, 1));
    })
    .await;
}

#[tokio::test]
async fn a_slow_reader_gets_every_byte_in_order_and_little_waits_for_it() {
    let most = JOINED_BYTES_MAX;
    let lengths = [1, 300, most - 301, 1, most, most + 1, 9, 3 * most, 7];
    let bytes = (0..=250).cycle().take(lengths.iter().sum());
    let all: Vec<u8> = bytes.collect();
    let (near, mut far) = duplex(1_000);
    let mut rest = all.clone();
    let writing = in_a_task(async move {
        let mut joined = JoinedWrites::new(near);
        for length in lengths {
            joined.write_all(&rest[..length]).await.unwrap();
            rest.drain(..length);
            assert!(joined.waiting.len() <= most);
        }
        joined.shutdown().await.unwrap();
    });
    let mut read = Vec::new();
    tokio::join!(writing, far.read_to_end(&mut read)).1.unwrap();
    assert!(read == all);
}

#[tokio::test]
async fn what_waits_leaves_when_another_task_reads_and_when_it_is_dropped() {
    let (near, mut far) = duplex(8);
    let mut joined = JoinedWrites::new(near);
    joined.write_u8(1).await.unwrap();
    let asking = in_a_task(async move {
        assert_eq!(joined.read_u8().await.unwrap(), 2);
        joined.write_u8(3).await.unwrap();
    });
    let answering = async {
        assert_eq!(far.read_u8().await.unwrap(), 1);
        far.write_u8(2).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 3);
    };
    tokio::join!(asking, answering);
}

#[tokio::test]
async fn a_failed_write_hides_nothing_that_came_and_fails_the_flush() {
    let (near, mut far) = duplex(8);
    let mut joined = JoinedWrites::new(near);
    joined.write_u8(1).await.unwrap();
    far.write_u8(2).await.unwrap();
    drop(far);
    yield_now().await;
    assert_eq!(joined.read_u8().await.unwrap(), 2);
    let failed = joined.flush().await.unwrap_err();
    assert_eq!(failed.kind(), io::ErrorKind::BrokenPipe);
}

#[tokio::test]
async fn nothing_is_written_after_a_failure() {
    let (near, _) = duplex(8);
    let mut joined = JoinedWrites::new(near);
    joined.write_u8(1).await.unwrap();
    yield_now().await;
    assert_eq!(joined.read(&mut [0]).await.unwrap(), 0);
    // The stream would take bytes again.
    let (near, mut far) = duplex(8);
    *joined.get_mut() = near;
    assert!(joined.flush().await.is_err() && joined.write_u8(2).await.is_err());
    drop(joined);
    assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
}
