//! A server node: its settings, the startup and shutdown of its components, and its health.
//!
//! [`Server`] runs a node with its [`Settings`]. The components of the other modules are wired together
//! here. To read the source, start at `supervisor.rs`, then `serving.rs` and `assembly`.

mod accept;
mod api;
pub(crate) mod assembly;
mod authenticate;
mod clock;
mod comparison;
pub mod config;
mod context;
mod copy;
mod credentials;
mod disk_full;
mod error;
mod formation;
mod handover;
mod handshakes;
pub(crate) mod health;
mod hosts;
mod http;
mod join;
mod known_monitors;
mod known_peers;
mod leaderless;
pub(crate) mod listeners;
mod local;
mod mark;
mod memory;
mod names;
pub(crate) mod notify;
mod pacing;
mod ports;
mod process;
mod quarantine;
mod ready;
mod rejoin;
mod router;
mod schedules;
mod server;
mod serving;
mod sign_in;
mod signals;
mod sockets;
mod supervisor;
mod system;
pub mod telemetry;
mod token;

pub use config::{ByteSize, ConfigError, Finding, Level, Polling, Rejoin, Settings};
pub use credentials::{Reloaded, Reloader};
pub use error::NodeError;
pub use handshakes::{HANDSHAKE_TIME_MAX, HANDSHAKES_MAX};
pub use ready::Announcement;
pub use server::Server;

pub use crate::support::tls::TlsMode;

#[cfg(test)]
mod tests;
