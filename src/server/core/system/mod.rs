//! Announcements: what the cluster publishes about itself in the channel `@system`.
//!
//! ```text
//! any part of a node ─► Announcer ─► node::system ─► the leader's admin service ─► Command::Announce
//!                       (limits)     (retries)       (CloudEvents)
//! ```
//!
//! This module has the queue and the form of the events. `docs/reference/system-channel.md` has the user's side.
//!
//! Invariants:
//! - Announcing never waits. What exceeds a limit is counted, and the count becomes an event.
//! - An announcement leaves the queue only after its commit, or if the cluster is too old for it. Its
//!   id stays the same, so the channel drops a repeat.
//! - Changes have limits for each user, which keep one user from filling the channel's history.
//! - Publishing an announcement causes no other one.

mod announcer;
mod event;
mod kind;
pub mod limits;
mod queue;
mod rate;
#[cfg(test)]
mod tests;

pub use announcer::{Announcement, Announcer};
pub use event::{EventParts, order_key};
pub use kind::Kind;
pub use rate::Bucket;
