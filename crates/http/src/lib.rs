//! The browser's side: request dialects, carriers, endpoints, demos.
//!
//! A request passes `connection` (time limits, sockets), `front` (limits of its head, admission, CORS), `whole` (axum's router)
//! or `route`, its `endpoint`, and, where it reads, a `carrier`: an answer given once, or a streamed body. Invariant: nothing
//! here queues events; a reader is a cursor held by its carrier, and a slow one is asked for less.

mod answer;
mod bare;
mod batch;
mod body;
mod carrier;
mod config;
mod connection;
mod cors;
mod demo;
mod endpoint;
mod frame;
mod front;
mod head;
mod heard;
mod held;
mod limits;
mod linger;
mod meters;
mod plain;
mod pulse;
mod received;
mod reject;
mod reply;
mod route;
mod script;
mod server;
mod service;
mod session_cohort;
mod socket;
mod sockets;
mod taking;
mod tasks;
mod unread;
mod who;
mod whole;

pub use config::{BayeuxConfig, HeadLimits, HttpConfig, OtherNode};
pub use cors::check_origin;
pub use server::HttpServer;
