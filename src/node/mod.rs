//! A server node: its settings, the startup and shutdown of its components, and its health.
//!
//! This is layer 6, the only module that sees all the others. The components do not know each
//! other; they are wired together here. Start reading at `supervisor`, then `serving`.

mod bind;
pub mod config;
mod context;
mod disk_full;
mod error;
mod health;
mod http;
mod join;
mod known_peers;
mod listener;
mod metrics;
mod process;
mod quarantine;
mod ready;
mod rejoin;
mod router;
mod serving;
mod signals;
mod supervisor;
pub mod telemetry;
mod token;

pub use config::{ByteSize, Config, ConfigError, Finding, Level, Loaded, Polling, Rejoin};
pub use error::NodeError;
pub use ready::Announcement;
pub use supervisor::{run, run_until};

#[cfg(test)]
mod tests;
