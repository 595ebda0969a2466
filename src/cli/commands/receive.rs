//! `sub`, `pull`, `ack`, `nack` and `touch`: the consumer commands.
//!
//! `sub` and `pull` take events from a [`source`] and pass them to a [`handler`], which prints them
//! or runs a command while their leases are renewed. However the command ends, unhandled events are
//! released without counting as a failed delivery.

mod environment;
mod exec;
mod filter_notes;
mod format;
mod handler;
mod notes;
mod pull;
mod settle;
mod source;
mod stdout;
mod subscribe;

pub use format::{OutputFormat, add_event, body_lines, rfc3339};
pub use notes::say;
pub use pull::pull;
pub use settle::{ack, nack, touch};
pub use subscribe::subscribe;
