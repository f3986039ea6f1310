//! A listener that serves until it is told to end: politely at first, then for good.

mod ages;
mod entering;
mod guests;
mod refusal;

use std::{future::Future, io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::stream::{self, BoxStream, StreamExt};
use halley_env::{Env, Task};
use halley_net::{Door, Drain, DrainSwitch, Rules, ServerSide};
use tokio::net::TcpListener;
use tracing::warn;

pub(crate) use ages::by_age;
use entering::Entering;
pub(crate) use entering::PREFACE;
pub(crate) use guests::{Entered, Guests};

use crate::{limits, socket::Socket};

/// Connections as they come.
pub(crate) type Incoming = BoxStream<'static, io::Result<Socket>>;

/// A running listener; dropping it cuts all its connections.
#[derive(Debug)]
pub(crate) struct Listening {
    address: SocketAddr,
    switch: DrainSwitch,
    task: Task,
    env: Env,
}

impl Listening {
    /// Runs what `serve` makes of the connections of `listener`, `connections_max` at a time, edges among them as
    /// `guests` if that is given; the second argument of `serve` begins when it should leave.
    pub(crate) fn start<F, S>(
        name: &'static str,
        listener: TcpListener,
        tls: Option<ServerSide>,
        (connections_max, guests): (usize, Option<Arc<Guests>>),
        env: Env,
        serve: F,
    ) -> Self
    where
        F: FnOnce(Incoming, Drain) -> S,
        S: Future<Output = Result<(), tonic::transport::Error>> + Send + 'static,
    {
        let address = listener
            .local_addr()
            .unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
        let (switch, drain) = DrainSwitch::new(&env);
        let through_tls = tls.is_some();
        let door = Door::new(listener, rules(name, tls, connections_max), env.clone());
        let entering = Entering::new(door, through_tls);
        let serving = serve(incoming(entering, drain.clone(), guests), drain);
        let task = env.spawn.spawn(
            name,
            Box::pin(async move {
                if let Err(error) = serving.await {
                    warn!(listener = name, %error, "listener ended");
                }
            }),
        );
        Self {
            address,
            switch,
            task,
            env,
        }
    }

    /// Where it listens.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Ends it: requests that run have `grace` to end, then their connections are cut.
    pub(crate) async fn stop(self, grace: Duration) {
        let Self {
            switch, task, env, ..
        } = self;
        switch.begin(grace);
        tokio::select! {
            () = task.join() => {}
            () = env.clock.sleep(grace + limits::CUT_WITHIN) => {}
        }
    }
}

/// What is asked of programs.
fn rules(name: &'static str, tls: Option<ServerSide>, connections_max: usize) -> Rules {
    Rules {
        name,
        speaks_soon: match tls {
            None => limits::SPEAKS_SOON,
            Some(_) => limits::TLS_ACCEPTS_SOON,
        },
        tls,
        is_proxied: false,
        are_known: true,
        connections_max,
        refusals_max: limits::arrivals_max(connections_max),
        speaks_within: limits::SPEAKS_WITHIN,
        vanished_within: limits::VANISHED_WITHIN,
    }
}

fn incoming(entering: Entering, drain: Drain, guests: Option<Arc<Guests>>) -> Incoming {
    let state = (entering, drain, guests);
    stream::unfold(state, |(mut entering, drain, guests)| async move {
        let entered = entering.next().await;
        let mut cut = drain.is_over();
        let from = entered.line.tcp().peer_addr().ok();
        let place = guests.as_ref().zip(from).map(|(guests, from)| {
            let (place, refused) = guests.enter(from);
            let ended = std::mem::replace(&mut cut, Box::pin(std::future::pending()));
            cut = Box::pin(async move {
                tokio::select! {
                    () = ended => {}
                    () = refused => {}
                }
            });
            place
        });
        let socket = Socket::new(entered.line, (entered.seat, place), cut);
        Some((Ok(socket), (entering, drain, guests)))
    })
    .boxed()
}
