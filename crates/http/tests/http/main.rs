//! The listener of browsers, from outside: real sockets, a hub and a log in this process.
//!
//! One program, because each one more has to be linked.

mod harness;

mod access;
mod bayeux;
mod bodies;
mod bounds;
mod company;
mod connects;
mod cursors;
mod endpoints;
mod faye;
mod h2;
mod held;
mod history_tokens;
mod hooks;
mod leaving;
mod matrix;
mod next;
mod origins;
mod quotas;
mod refusals;
mod regular_sockets;
mod regulars;
mod revoked_meanwhile;
mod session_tokens;
mod socket_batches;
mod socket_tokens;
mod tls;
mod together;
mod transports;
mod unread_sockets;
mod websocket;
