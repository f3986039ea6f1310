//! WebSockets of sessions on their way into a cohort, and out of it.
//!
//! Invariant: a socket joins between two messages only, either way, and with nothing else under way.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use halley_env::BoxFuture;
use halley_net::Line;
use halley_wire::closing::Closing;

use super::{Comer, Leaver, Way, WayIn};
use crate::{
    carrier::{
        alone::Place,
        bayeux::{Kept, Socket},
        messages,
    },
    endpoint::bayeux::{Connect, Offered},
    linger::linger,
};

/// Serves a socket that is its connection to its end, or until a cohort takes care of it; `heard` came behind its request.
pub(crate) fn serve(kept: Kept, line: Line, heard: Bytes, place: Place) -> BoxFuture<'static, ()> {
    let leaver = Leaver {
        line,
        place,
        connect: None,
        heard,
        unwritten: Bytes::new(),
    };
    go_on(kept, leaver)
}

/// The same of one that has left a cohort.
pub(super) fn go_on(mut kept: Kept, leaver: Leaver) -> BoxFuture<'static, ()> {
    let place = leaver.place;
    // What is needed to begin is given back then.
    let opening = Box::pin(async move {
        let front = Arc::clone(kept.exchange.front());
        if !leaver.line.is_tls() && front.config().streams_together_from > 0 {
            kept.exchange.offer_connects();
        }
        let mut socket = kept.open(leaver.line, leaver.heard).await;
        socket.stream.get_mut().write_first(leaver.unwritten);
        if let Some(connect) = leaver.connect {
            socket.connects.push(Box::new(connect).came(front, true));
        }
        let written = socket.send(None).await;
        (socket, written)
    });
    Box::pin(async move {
        let (mut socket, mut lived) = opening.await;
        while lived.is_ok() {
            match socket.live().await.and_then(|one| join(&mut socket, *one)) {
                Ok(None) => {}
                Ok(Some((way_in, connect))) => {
                    return way_in.take(Comer {
                        line: socket.stream.into_inner().into_inner(),
                        place,
                        connect: *connect,
                        way: Way::Socket(socket.kept),
                    });
                }
                Err(closing) => lived = Err(closing),
            }
        }
        let Err(closing) = lived else { return };
        let front = Arc::clone(socket.kept.exchange.front());
        let line = Box::pin(socket.end(closing)).await;
        Box::pin(linger(line, &front)).await;
        drop(place);
    })
}

/// The way into a cohort for a request that is `offered`; nothing where that waits by itself.
fn join(
    socket: &mut Socket<Line>,
    offered: Offered,
) -> Result<Option<(WayIn, Box<Connect>)>, Closing> {
    let front = &offered.front;
    // A cohort looks at the age of its sockets only when it pings them.
    let pinged = front.env().clock.monotonic() + front.config().keepalive;
    let may_join = !socket.kept.signs.is_old(pinged) && front.admit().is_ok();
    if may_join
        && is_at_rest(socket)?
        && let Some(way_in) = front.session_cohorts().way_in(offered.kind.clone(), front)
    {
        return Ok(Some((way_in, offered.connect)));
    }
    socket.connects.push(offered.declined());
    Ok(None)
}

/// Whether all that was said is answered, and all that was answered is written.
fn is_at_rest(socket: &mut Socket<Line>) -> Result<bool, Closing> {
    if !socket.connects.is_empty() || !socket.turns.is_idle() {
        return Ok(false);
    }
    match socket.stream.next().now_or_never() {
        Some(heard) => socket.hear(heard).map(|()| false),
        None => Ok(messages::is_between(&mut socket.stream)),
    }
}
