//! Hosts: their reports, whether they are down, and their traffic weights.
//!
//! ```text
//! agents, nodes ─► report ─► Watch (leader) ─► commands ─► machine ─► changes ─► @system
//!                              │
//!                              └─► list ─► LastKnown (every node) ─► weights without a leader
//! ```
//!
//! That a host exists, its pool, its health and its drain are facts in the machine, so a failover loses
//! no host and announces nothing twice. Loads are soft state: every node has a copy that is at most a
//! report old, from which a new leader starts.
//!
//! Nodes are listed too, but never enter the log, so a cluster without agents writes nothing about hosts.
//!
//! Nothing here reads a clock or waits: `admin/hosts.rs` proposes the commands, and `node/hosts.rs` has
//! the timers.

mod events;
mod holds;
mod last_known;
mod name_holder;
mod pools;
mod report;
#[cfg(test)]
mod tests;
mod watch;
mod weight;

pub use last_known::{LastKnown, pool_weights};
pub use pools::pool_counts;
pub use report::{check_load, checked};
pub use watch::{View, Watch, until_room};
pub use weight::{smoothed, weight, weight_of_load};
