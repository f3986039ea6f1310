//! Work that goes on while whoever waits for it stands still.
//!
//! A request is not polled while its socket takes nothing, or while its right is in question. Whatever it holds then, or is
//! next in the queue for, is kept from all others; and its deadlines do not come.

use std::{
    future::{pending, poll_fn},
    task::Poll,
};

use tokio::sync::oneshot;

use crate::{BoxFuture, Env};

impl Env {
    /// What `work` comes to, which holds a lock or a permit that others need. As soon as it has to wait it becomes a task called
    /// `name`, which ends when this future is dropped.
    ///
    /// # Panics
    /// When `work` does.
    pub async fn unattended<T: Send + 'static>(
        &self,
        name: &'static str,
        mut work: BoxFuture<'static, T>,
    ) -> T {
        if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await {
            return done;
        }
        let (tell, done) = oneshot::channel();
        let work = async move { drop(tell.send(work.await)) };
        let task = self.spawn.spawn(name, Box::pin(work));
        if let Ok(done) = done.await {
            return done;
        }
        task.join().await;
        // The runtime shuts down.
        pending().await
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::Arc,
        task::{Context, Waker},
        time::Duration,
    };

    use tokio::{sync::Mutex, time::timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn it_goes_on_unpolled_and_ends_when_it_is_dropped() {
        let (env, lock) = (Env::system(), Arc::new(Mutex::new(())));
        let begin = |time: Duration| {
            let lock = Arc::clone(&lock);
            let work = async move {
                let _held = lock.lock().await;
                tokio::time::sleep(time).await;
                time
            };
            let mut begun = Box::pin(env.unattended("holds", Box::pin(work)));
            let polled = begun.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(polled.is_pending());
            begun
        };
        let stands = begin(SECOND);
        assert!(timeout(2 * SECOND, lock.lock()).await.is_ok());
        assert_eq!(stands.await, SECOND);
        drop(begin(60 * SECOND));
        assert!(timeout(SECOND, lock.lock()).await.is_ok());
    }
}
