//! Sessions of clients that cannot hold a cursor, served by any node.
//!
//! Whatever a session has asked for is in the log, in the shard that its name hashes to. How far it is, its client confirms
//! by a number; for clients that confirm nothing the log remembers it. So a node that answers needs nothing of the one that
//! answered before.
//!
//! Invariant: a place in the session's own shard also tells how much of the session its client's last answer knew of. A
//! subscription that was added behind it has given nothing yet, and begins where it was asked for.

mod changes;
mod cohort;
mod confirming;
mod connect;
mod heads;
mod limits;
mod name;
mod numbers;
mod publishing;
mod reading;
mod recalling;
mod replay;
mod seats;
mod sessions;
mod settling;
mod waiting;

pub use cohort::{Apart, Batch, Came, Cohort, Fit, Kind, Left};
pub use connect::{Answered, Asked, Connecting};
pub use name::{Habits, Name};
pub use replay::Begins;
pub use sessions::{Refused, Sessions};

#[cfg(test)]
mod tests;
