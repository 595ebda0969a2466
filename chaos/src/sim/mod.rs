//! Deterministic simulation of whole clusters in one thread.
//!
//! ```text
//! seed ─► plan (cluster, load, faults) ─► run ─► records ─► judge
//!                                          │
//!          cluster: nodes (production code) on SimEnv, SimNet and MemDisk
//!          nemesis: injects the plan's faults; edits: changes its filters
//! ```
//!
//! The runtime is deterministic, time is virtual, and all randomness derives from the seed, so a
//! seed always produces the same records. The simulation does *not* cover sled (the log uses plain
//! files), tokio's runtime, sockets or the admin service.

mod cancellations;
mod cluster;
mod command;
mod control;
pub mod coverage;
mod damage;
mod defaults;
mod disk_witness;
mod edits;
mod env;
mod executor;
mod filters;
mod global;
mod histories;
mod json_u64;
mod link_profile;
mod lone_supplier;
mod membership;
mod nemesis;
mod net;
mod node;
mod observer;
mod once;
mod pages;
mod pipe;
mod placement;
pub mod plan;
mod plan_file;
mod probe;
mod properties;
mod quotas;
mod raft_runtime;
mod recorder;
mod run;
mod shrink;
mod site;
mod stalls;
mod stream;
mod unique;
mod versions;

pub use command::{Failure, SimArgs, Summary, shown, simulate};
pub use global::{Plan as WorldPlan, draw as draw_world};
pub use plan_file::UsageError;
pub use run::{RunOutcome, Simulation, run, watch_panics};
