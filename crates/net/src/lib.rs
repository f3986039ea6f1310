//! Connections of every listener: letting them in within bounds, TLS at both ends, the PROXY protocol, going down.
//!
//! A [`Door`] accepts; each [`Guest`] enters by itself, in a task of its listener, and has a [`Line`] and a [`Seat`] then.
//! Invariant: whoever says nothing takes no seat, and makes room for those who come.

mod dates;
mod direct;
mod door;
mod drain;
mod gathering;
mod line;
mod proxies;
mod proxy;
mod refusals;
mod seats;
mod tls;

pub use dates::Dates;
pub use direct::{receive, send};
pub use door::{Door, Entered, Guest, Rules, Silence};
pub use drain::{Drain, DrainSwitch};
pub use gathering::{Gathering, Spoke};
pub use line::Line;
pub use proxies::Proxies;
pub use seats::{Seat, Seats};
pub use tls::{ClientSide, ServerSide, TlsClient, TlsError, TlsServer, Trust, in_words};
