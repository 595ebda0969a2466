//! Clusters that cannot reach each other, and a global channel between them, under faults.
//!
//! ```text
//! cluster north ─► gateway ─┐                       each cluster in a private network of its own;
//!                           ├─► the global channel  its gateway lets connections out to one port
//! cluster south ─► gateway ─┘                       and nothing in
//! ```
//!
//! Both publish into their own channel, which a bridge exports and imports, so each event must be in
//! all three clusters in the end: once, and in the order of its supplier. Needs network namespaces.

mod fault;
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

/// What a run is for, and what goes wrong in it, again and again until its time is over.
pub struct Scenario {
    pub name: &'static str,
    /// What it guards; of others, the failure that was published.
    pub guards: &'static str,
    pub seconds: u64,
    pub faults: &'static [GlobalFault],
}
