//! Connections that go once they are old, so that callers behind a balancer come to new nodes too.
//!
//! tonic gives all connections of a server one age, and those that came together would go together: several servers share a
//! listener, each with an age of its own.

use std::{future::Future, time::Duration};

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{pending, try_join_all},
    stream,
};
use halley_env::BoxFuture;
use tokio::sync::mpsc;
use tonic::transport::Error;

use super::Incoming;

/// So many different ages, from nine tenths of what is set to eleven.
const AGES: u32 = 8;

/// Serves `incoming` by what `serve` makes of connections that become so old; by one server where there is no greatest age.
pub(crate) async fn by_age<S>(
    incoming: Incoming,
    leave: BoxFuture<'static, ()>,
    most: Option<Duration>,
    serve: impl Fn(Incoming, BoxFuture<'static, ()>, Option<Duration>) -> S,
) -> Result<(), Error>
where
    S: Future<Output = Result<(), Error>>,
{
    let Some(most) = most else {
        return serve(incoming, leave, None).await;
    };
    let leave = leave.shared();
    let server = |number| {
        let (way, connections) = mpsc::channel(1);
        let connections = stream::unfold(connections, async |mut connections| {
            let next = connections.recv().await?;
            Some((next, connections))
        });
        let served = serve(
            connections.boxed(),
            leave.clone().boxed(),
            Some(age(most, number)),
        );
        (way, served)
    };
    let (ways, servers): (Vec<_>, Vec<_>) = (0..AGES).map(server).unzip();
    let spreading = async {
        let mut incoming = incoming.take_until(leave.clone());
        let mut turn = ways.iter().cycle();
        while let (Some(connection), Some(way)) = (incoming.next().await, turn.next()) {
            // A server that takes no more is leaving, and so are the others.
            let _leaving = way.send(connection).await;
        }
        // Closes the port: a caller that is refused knows that nothing was begun.
        drop(incoming);
        pending::<()>().await;
    };
    tokio::select! {
        served = try_join_all(servers) => served.map(drop),
        () = spreading => Ok(()),
    }
}

fn age(most: Duration, number: u32) -> Duration {
    most * 9 / 10 + most / 5 * number / (AGES - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_lie_around_what_is_set() {
        let most = Duration::from_secs(3_600);
        let ages: Vec<_> = (0..AGES)
            .map(|number| age(most, number).as_secs())
            .collect();
        assert_eq!((ages[0], ages[7]), (3_240, 3_960));
        assert!(ages.is_sorted_by(|one, other| one < other));
    }
}
