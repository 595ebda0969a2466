//! A server node: its settings, the startup and shutdown of its components, and its health.
//!
//! This is layer 6, the only module that sees all the others. The components do not know each
//! other; they are wired together here. Start reading at `supervisor`, then `serving`.

mod api;
mod authenticate;
mod bind;
mod clock;
pub mod config;
mod context;
mod credentials;
mod datagrams;
mod disk_full;
mod error;
mod formation;
mod handover;
mod handshakes;
mod health;
mod hosts;
mod http;
mod join;
mod known_peers;
mod leaderless;
mod listener;
mod local;
mod metrics;
pub(crate) mod notify;
mod pacing;
mod ports;
mod process;
mod quarantine;
mod ready;
mod rejoin;
mod router;
mod server;
mod serving;
mod signals;
mod supervisor;
mod system;
pub mod telemetry;
mod token;

pub use config::{
    ByteSize, Config, ConfigError, Finding, Level, Loaded, Polling, Rejoin, Settings,
};
pub use credentials::{Reloaded, Reloader};
pub use error::NodeError;
pub use handshakes::{HANDSHAKE_TIME_MAX, HANDSHAKES_MAX};
pub use ready::{AdapterAddresses, Announcement};
pub use server::{Server, run, run_until};

#[cfg(test)]
mod tests;
