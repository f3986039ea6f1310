//! The listener: accepts within bounds, owns every connection, and goes down in order.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use halley_auth::Access;
use halley_env::{BoxFuture, Clock, Env, Task};
use halley_hub::Hub;
use halley_log::Publisher;
use halley_net::{Door, Drain, DrainSwitch, Guest, Rules, Seats};
use tokio::{net::TcpListener, task::JoinSet};

use crate::{
    HttpConfig, connection,
    front::Front,
    limits,
    session_cohort::SessionCohorts,
    tasks::{self, Handed},
};

/// The http listener of a node. Dropping it ends every connection at once.
#[derive(Debug)]
pub struct HttpServer {
    local_addr: SocketAddr,
    drain: DrainSwitch,
    seats: Seats,
    session_cohorts: Arc<SessionCohorts>,
    task: Task,
}

impl HttpServer {
    /// Serves `listener` from now on.
    ///
    /// # Panics
    /// When the listener has no local address, which one that is bound has.
    #[must_use]
    pub fn start(
        listener: TcpListener,
        hub: Hub,
        publisher: Publisher,
        config: HttpConfig,
        env: Env,
    ) -> Self {
        let local_addr = listener
            .local_addr()
            .expect("a bound listener has an address");
        let (switch, drain) = DrainSwitch::new(&env);
        let spawn = Arc::clone(&env.spawn);
        let door = Door::new(listener, rules(&config), env.clone());
        let seats = door.seats().clone();
        let (tasks, handed) = tasks::channel();
        let parts = (drain.clone(), tasks, seats.clone());
        let front = Front::new(hub, publisher, config, parts, env);
        let session_cohorts = Arc::clone(front.session_cohorts());
        let accepting = Accepting {
            door,
            refusing: Arc::new(front.refusing()),
            front: Arc::new(front),
            connections: JoinSet::new(),
            handed,
            drain,
        };
        let task = spawn.spawn("http", Box::pin(accepting.run()));
        Self {
            local_addr,
            drain: switch,
            seats,
            session_cohorts,
            task,
        }
    }

    /// Where it listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// How many sessions of CometD's and Faye's clients are served together with others.
    #[must_use]
    pub fn sessions_together(&self) -> usize {
        self.session_cohorts.members()
    }

    /// Serves so many connections at a time from now on; those that are there stay.
    pub fn set_connections_max(&self, max: usize) {
        self.seats.set_max(max);
    }

    /// Goes down within `max`: held polls are answered with their cursor, streams end one by one with a time
    /// to come back, new requests are refused with `draining`; then connections are closed. To be called
    /// before [`Hub::drain`], which ends all streams at once.
    pub async fn drain(self, max: Duration) {
        self.drain.begin(max);
        self.task.join().await;
    }
}

/// What is asked of browsers.
fn rules(config: &HttpConfig) -> Rules {
    Rules {
        name: "http",
        tls: config.tls.clone(),
        is_proxied: config.proxy_protocol,
        are_known: false,
        connections_max: config.connections_max,
        refusals_max: config.refusals_max,
        speaks_within: config.head_time,
        speaks_soon: limits::SPEAKS_SOON,
        vanished_within: config.stall_time + limits::VANISHED_AFTER_STALL,
    }
}

struct Accepting {
    door: Door,
    front: Arc<Front>,
    refusing: Arc<Front>,
    /// Their tasks, and those of cohorts.
    connections: JoinSet<()>,
    handed: Handed,
    drain: Drain,
}

impl Accepting {
    /// Accepts until everybody has gone after the drain began, or its time is over.
    async fn run(mut self) {
        let mut begins = self.drain.begins();
        let mut over = self.drain.is_over();
        let mut draining = false;
        let access = self.front.access().clone();
        let clock = Arc::clone(&self.front.env().clock);
        let mut changes = access.changes();
        let mut stirring = changed(&access, changes, &clock);
        loop {
            if draining && self.connections.is_empty() && self.handed.is_empty() {
                // Whoever has connected is answered; closing the listener would reset them.
                match self.door.last().await {
                    Some(guest) => self.take(guest),
                    None => break,
                }
            }
            tokio::select! {
                biased;
                _ = &mut begins, if !draining => {
                    draining = true;
                    self.front.sessions().leave();
                    // Streams look for it when they are woken, and polls by themselves.
                    self.front.hub().stir();
                    self.front.hub().separate();
                }
                () = &mut over => break,
                () = &mut stirring => {
                    changes = access.changes();
                    stirring = changed(&access, changes, &clock);
                    // Streams look whether they may go on when they are woken.
                    self.front.hub().stir();
                }
                Some(begun) = self.handed.recv() => begun.run(&mut self.connections),
                Some(ended) = self.connections.join_next() => note_end(ended),
                guest = self.door.next() => self.take(guest),
            }
        }
        self.connections.shutdown().await;
    }

    fn take(&mut self, guest: Guest) {
        let has_spoken = guest.has_spoken();
        let fronts = (Arc::clone(&self.front), Arc::clone(&self.refusing));
        let task = self.connections.spawn(connection::serve(guest, fronts));
        self.door.note(has_spoken, task);
    }
}

/// Completes a moment after what tokens depend on has changed, so that what changes together is looked at together.
fn changed(access: &Access, known: u64, clock: &Arc<dyn Clock>) -> BoxFuture<'static, ()> {
    let (access, clock) = (access.clone(), Arc::clone(clock));
    Box::pin(async move {
        access.changed(known).await;
        clock.sleep(limits::CHANGES_GATHERED).await;
    })
}

fn note_end(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a connection's task panicked");
    }
}
