//! Threads that a replica keeps apart from those for browsers: some for replication, some for the gRPC listener. What replicas say to
//! each other waits for no client, and a back end's publish for no browser, unless the hook is asked about it: its connections serve both.
//!
//! Invariant: the tasks of each, its connections among them, run on its threads, whoever starts them.

use std::{io, sync::Arc, time::Duration};

use halley_env::{BoxFuture, Clock, Env, Spawn, Step, Task, TokioSpawn, Worker};
use halley_log::limits::ATTEMPT_MAX;
use tokio::{
    net::TcpListener,
    runtime::{Builder, EnterGuard, Handle, Runtime},
};

use crate::allocator;

/// Cores of the machine for one thread of replication; there is one at least.
const CORES_EACH: usize = 4;

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn replication_threads(cores: usize) -> usize {
    (cores / CORES_EACH).max(1)
}

/// One for each core that replication leaves: the two work at the same moments.
fn grpc_threads(cores: usize) -> usize {
    (cores - replication_threads(cores)).max(1)
}

/// The threads. Dropping this cuts off what runs on them.
#[derive(Debug)]
pub(crate) struct Threads(Option<Runtime>);

impl Threads {
    /// Starts those of replication.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn for_replication(env: &Env) -> io::Result<Self> {
        Self::start("replica", replication_threads(cores()), env)
    }

    /// Starts those of the gRPC listener.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn for_grpc(env: &Env) -> io::Result<Self> {
        let threads = Self::start("grpc", grpc_threads(cores()), env)?;
        let ticking = keep_a_timer(Arc::clone(&env.clock), ATTEMPT_MAX / 2);
        // It ends with the threads.
        threads.runtime().spawn(ticking);
        Ok(threads)
    }

    fn start(name: &str, count: usize, env: &Env) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name(name)
            .enable_all()
            .build()?;
        let giving_back = allocator::give_back(Arc::clone(&env.clock), allocator::SELDOM);
        // It ends with the threads.
        runtime.spawn(giving_back);
        Ok(Self(Some(runtime)))
    }

    fn runtime(&self) -> &Runtime {
        self.0.as_ref().expect("it is there until the end")
    }

    /// `env`, whose tasks run here.
    pub(crate) fn env(&self, env: &Env) -> Env {
        Env {
            spawn: Arc::new(There(self.runtime().handle().clone())),
            ..env.clone()
        }
    }

    /// What is started while this is held runs here.
    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.runtime().enter()
    }

    /// `listener`, watched for connections by these threads, and no longer by those that opened it.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn take_over(&self, listener: TcpListener) -> io::Result<TcpListener> {
        let _entered = self.enter();
        TcpListener::from_std(listener.into_std()?)
    }

    /// Does `work` here.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let working = self.runtime().spawn(work);
        working.await.expect("the work does not panic")
    }
}

/// Keeps a timer that is due `within` this time. Every publish sets a later one, and tokio makes a system call for each timer that
/// is due before all that it waits for.
async fn keep_a_timer(clock: Arc<dyn Clock>, within: Duration) {
    loop {
        clock.sleep(within).await;
    }
}

/// Starts tasks on the threads of this runtime, from anywhere.
#[derive(Debug)]
struct There(Handle);

impl Spawn for There {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let _entered = self.0.enter();
        TokioSpawn.spawn(name, future)
    }

    fn worker(&self, name: &'static str, step: Step) -> Worker {
        TokioSpawn.worker(name, step)
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let _entered = self.0.enter();
        TokioSpawn.blocking(work)
    }

    fn unhurried(
        &self,
        name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        let _entered = self.0.enter();
        TokioSpawn.unhurried(name, work)
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // Waiting for them is not allowed on a thread that runs tasks.
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(30);

    #[test]
    fn replication_and_grpc_divide_the_cores() {
        let of = |cores| (replication_threads(cores), grpc_threads(cores));
        assert_eq!([1, 2, 4, 16].map(of), [(1, 1), (1, 1), (1, 3), (4, 12)]);
    }

    #[tokio::test]
    async fn its_tasks_run_there_wherever_they_are_started() {
        let threads = Threads::for_replication(&Env::system()).expect("a thread");
        let there = threads.run(async { Handle::current().id() }).await;
        assert_ne!(there, Handle::current().id());
        let (done, ran) = tokio::sync::oneshot::channel();
        let work = async move {
            let _nobody_waits = done.send(Handle::current().id());
        };
        let task = threads
            .env(&Env::system())
            .spawn
            .spawn("tells where it runs", Box::pin(work));
        assert_eq!(ran.await, Ok(there));
        task.join().await;
    }

    /// Tells which thread asks to sleep for how long; no sleep ends.
    #[derive(Debug)]
    struct Telling(mpsc::Sender<(Option<String>, Duration)>);

    impl Clock for Telling {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            0
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            let name = std::thread::current().name().map(str::to_owned);
            let _nobody_waits = self.0.send((name, duration));
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn one_thread_of_each_kind_looks_at_its_pages() {
        type Start = fn(&Env) -> io::Result<Threads>;
        let kinds: [(_, Start); 2] = [
            ("replica", Threads::for_replication),
            ("grpc", Threads::for_grpc),
        ];
        for (name, start) in kinds {
            let (tell, sleeps) = mpsc::channel();
            let env = Env {
                clock: Arc::new(Telling(tell)),
                ..Env::system()
            };
            let _threads = start(&env).expect("a thread");
            let wanted = (Some(name.to_owned()), allocator::SELDOM);
            let mut sleeps = std::iter::from_fn(|| sleeps.recv_timeout(WITHIN).ok());
            assert!(sleeps.any(|sleep| sleep == wanted), "{name}");
        }
    }
}
