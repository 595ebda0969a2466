//! Whole clusters in one thread, by seed.
//!
//! ```text
//! seed ─► plan (cluster, load, faults) ─► run ─► records ─► judge
//!                                          │
//!          cluster: nodes (the product's own parts) on SimEnv, SimNet and MemDisk
//!          nemesis: carries out the plan's faults
//! ```
//!
//! Everything runs on a deterministic runtime with virtual time; whatever is drawn is drawn from
//! the seed, so the same seed is the same run, record by record. What is *not* the product's here:
//! sled (plain files instead), tokio's runtime, sockets, and the admin service.

mod cluster;
mod command;
mod control;
pub mod coverage;
mod damage;
mod env;
mod global;
mod json_u64;
mod link_profile;
mod membership;
mod nemesis;
mod net;
mod node;
mod observer;
mod pipe;
pub mod plan;
mod plan_file;
mod probe;
mod recorder;
mod run;
mod shrink;
mod site;
mod stream;

pub use command::{Failure, SimArgs, Summary, shown, simulate};
pub use global::draw as draw_world;
pub use plan_file::UsageError;
pub use run::{RunOutcome, Simulation, run, watch_panics};
