//! Aqueduct: a replicated message broker.
//!
//! This crate is the server and the `aqueduct` program. [`node`] runs a node inside another program.
//! A program that only talks to a cluster needs just `aqueduct-client`, whose modules are
//! re-exported here.
//!
//! `docs/internals/compatibility.md` says what later releases keep, and `docs/internals/architecture.md` describes the
//! internal crates.

pub use aqueduct_client::{client, transport, types, wire};
#[doc(inline)]
pub use aqueduct_server::node;

/// What the simulation and the tests use of the internal crates. It may change in any release.
#[doc(hidden)]
pub mod unstable {
    pub use aqueduct_cli as cli;
    pub use aqueduct_server::unstable::*;
}
