//! The Rust client of Aqueduct, a replicated message broker.
//!
//! Start with [`Client`], which publishes and consumes events and resumes by itself after a
//! failover. The [`client`] module has an example and the guarantees, and [`types`] has events,
//! names and QoS properties. Most programs need nothing from [`wire`], [`transport`] or
//! [`runtime`]. The repository has a longer guide in `docs/guides/rust.md`.
//!
//! The default feature `admin` adds `AdminClient`, which manages channels and the cluster over
//! tarpc. A program that only publishes and consumes builds faster without it. The default
//! features `tls`, `quic` and `rpc` add the addresses of those schemes; see [`transport::Network`].

pub mod client;
mod room;
pub mod runtime;
#[cfg(feature = "tls")]
mod text;
pub mod transport;
pub mod types;
#[doc(hidden)]
pub mod unstable;
pub mod wire;

#[doc(hidden)]
pub use aqueduct_types::debug_without_token;
#[doc(inline)]
pub use client::*;

// Compiles the examples of the manual.
#[cfg(all(doctest, feature = "admin", feature = "tls"))]
#[doc = include_str!("../../docs/guides/rust.md")]
struct Guide;

#[cfg(all(doctest, feature = "admin", feature = "tls"))]
#[doc = include_str!("../../docs/reference/rust-client.md")]
struct Reference;
