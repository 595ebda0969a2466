//! Fault scenarios for two isolated clusters that exchange events over a global channel.
//!
//! ```text
//! cluster north ─► gateway ─┐                       each cluster in a private network of its own;
//!                           ├─► the global channel  its gateway lets connections out to one port
//! cluster south ─► gateway ─┘                       and nothing in
//! ```
//!
//! A supplier in each member cluster publishes to the local channel, which a bridge exports and
//! imports. Every event must end up in all three clusters exactly once, in its supplier's order.
//! These scenarios need network namespaces.

mod fault;
pub(crate) mod gaps;
pub mod judge;
mod run;
mod table;
pub mod traffic;
mod world;

/// Nodes of each cluster.
pub const NODES: usize = 3;

pub use fault::{GlobalFault, Scope};
pub use run::run;
pub use table::all;

/// A multi-cluster scenario. Its faults repeat until its time is up.
pub struct Scenario {
    pub name: &'static str,
    /// The behaviour under test, or the published failure of another system that it guards against.
    pub guards: &'static str,
    pub seconds: u64,
    pub faults: &'static [GlobalFault],
}
