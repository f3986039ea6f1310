//! Bytes for clients: framings, cursor text, request and answer forms of the public contract.
//!
//! Pure: nothing here knows a socket or where events come from.

pub mod answer;
pub mod bayeux;
pub mod chunk;
pub mod closing;
pub mod cursor;
pub mod framing;
pub mod json;
pub mod limits;
pub mod number;
pub mod publish;
pub mod request;
pub mod socket;

mod code;
mod media;
mod nearest;

pub use code::{Code, Rejection};
pub use nearest::{misspelt, nearest};
