//! Bridges: events go from this cluster to others and back, over connections that this side makes.
//!
//! ```text
//! facts: what bridges there are ─► keeper (where the leader is) ─► crossing (one bridge)
//!                                                                     │ contact, which cluster it is
//!                            a client here ◄─► leg ◄─► a client there ┘
//! ```
//!
//! A bridge is an ordinary client at both ends. What it carries waits at a durable proxy of the
//! source, so nothing that it knows itself has to survive it: the next leader's goes on where the
//! source says.
//!
//! Invariants:
//! - An event is settled at its source only when a majority of the destination has it, or it is not to
//!   go there; what the destination refuses for good becomes a dead letter.
//! - An event carries where it has been and what it was in the cluster that sends it: so the
//!   destination takes it once, however often it is sent, and it never comes back to a cluster.
//! - A bridge serves the two clusters of its first contact, and no other at the same address.
//!
//! Left out: rates, batches, queue limits. They are the quality of service of the proxies.

mod connection;
mod leg;
mod source;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod transform;
mod window;

pub use status::{BridgeCounts, BridgeState, BridgeStatus, LegBacklog, LegState, StatusTable};
pub use supervisor::{Describe, Handle, HomeCluster, keep, keep_with_protocol};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    BridgeCounts as Counts, BridgeState as State, BridgeStatus as Progress, HomeCluster as Home,
    LegBacklog as Waiting, StatusTable as Board,
};
