//! One node: its settings, the order in which its parts start and stop, its health.
//!
//! Layer 6, the only place that sees everything. The parts are strangers to each other; what one
//! needs of another it gets from here.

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
