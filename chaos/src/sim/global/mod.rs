//! Simulates a *world*: isolated member clusters and the global cluster that connects them.
//!
//! ```text
//! n1.m1 n2.m1 n3.m1 ─► n1.global ◄─ n1.m2        a cluster has its own hosts, disks and clocks;
//!   bridge 'up'        n2.global    bridge 'up'  all share the network, which lets nobody dial
//!                      n3.global                 into a member
//! ```
//!
//! Each cluster is simulated and checked as in a single-cluster run. The cross-cluster invariants
//! are those used for real processes ([`crate::global::judge`]). In addition, [`cursor`] checks
//! that no bridge settles an event at its source before the destination has it.

mod cursor;
mod fault;
mod plan;
mod run;
mod world;

pub use plan::{Plan, draw};
