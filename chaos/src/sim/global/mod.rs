//! Clusters that cannot reach each other, and a global one between them, in one simulation.
//!
//! ```text
//! n1.m1 n2.m1 n3.m1 ─► n1.global ◄─ n1.m2        a cluster has its own hosts, disks and clocks;
//!   bridge 'up'        n2.global    bridge 'up'  all share the network, which lets nobody dial
//!                      n3.global                 into a member
//! ```
//!
//! Each cluster is simulated as it is alone, and judged by itself. What must hold between them is
//! judged as on real processes ([`crate::global::judge`]), and besides that no bridge settles at its
//! source what the other cluster does not have ([`cursor`]).

mod cursor;
mod fault;
mod plan;
mod run;
mod world;

pub use plan::draw;
