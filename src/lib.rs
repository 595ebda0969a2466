//! Aqueduct: a replicated message broker.
//!
//! This crate is the server and the `aqueduct` program. [`node`] runs a node inside another program.
//! A program that only talks to a cluster needs just `aqueduct-client`, whose modules are
//! re-exported here.
//!
//! `docs/internals/compatibility.md` says what is public, and `docs/internals/architecture.md` describes the
//! internal crates.

pub use aqueduct_client::{client, transport, types, wire};

/// Runs a node inside another program. Start with [`Server`](node::Server).
pub mod node {
    #[doc(inline)]
    pub use aqueduct_server::node::config::{ConsensusSettings, LoadedSettings, load_settings};
    #[doc(inline)]
    pub use aqueduct_server::node::{
        Announcement, ByteSize, ConfigError, Finding, Level, NodeError, Polling, Rejoin, Reloaded,
        Reloader, Server, Settings, TlsMode,
    };
    #[doc(inline)]
    pub use aqueduct_server::unstable::env::{Watch, WatchSender, watch};
}

/// What the simulation and the tests use of the internal crates. It may change in any release.
#[doc(hidden)]
pub mod unstable {
    pub use aqueduct_cli as cli;
    pub use aqueduct_client::unstable::{transport, types, wire};
    pub use aqueduct_server::unstable::*;
}
