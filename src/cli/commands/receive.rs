//! `sub`, `pull`, `ack`, `nack` and `touch`: the consumer's side.
//!
//! `sub` and `pull` take events from a [`source`] and give them to a [`handler`], which prints them or
//! runs a command. Leases are renewed meanwhile. However the command ends, events that were not handled
//! go back without a failed attempt.

mod environment;
mod exec;
mod format;
mod handler;
mod notes;
mod pull;
mod settle;
mod source;
mod stdout;
mod subscribe;

pub use format::{add_event, body_lines, rfc3339};
pub use pull::pull;
pub use settle::{ack, nack, touch};
pub use subscribe::subscribe;
