//! Messages and services of gRPC, generated from `proto/`. Of the product only [`halley-rpc`] and [`halley-client`] know them, and nothing
//! in them is a type of the domain.
//!
//! Invariant: `generated/` is what `proto/` gives; a test holds it to that, and writes it anew when it is told to. It is kept
//! in the repository so that nobody who builds Halley has to build a compiler of protocols first.
//!
//! [`halley-rpc`]: ../halley_rpc/index.html
//! [`halley-client`]: ../halley_client/index.html

#![allow(
    missing_docs,
    missing_debug_implementations,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::todo,
    clippy::large_futures,
    clippy::needless_pass_by_value,
    clippy::use_self,
    clippy::match_wildcard_for_single_variants,
    rustdoc::all,
    reason = "generated"
)]

/// The public services.
pub mod v1 {
    include!("generated/halley.v1.rs");
}

/// Between nodes.
pub mod peer {
    include!("generated/halley.peer.v1.rs");
}

/// The public services' descriptors, for reflection.
pub const PUBLIC_DESCRIPTORS: &[u8] = include_bytes!("generated/public.bin");
