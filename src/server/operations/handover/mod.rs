//! An overloaded leader hands over to a voter that is clearly faster.
//!
//! ```text
//! log writer (syncs) ─┐              once a second, on the leader
//! probe (scheduling) ─┴─► Timings ─► task: poll the voters ─► round ─► decision ─► transfer
//! ```
//!
//! Both measurements are the same work on every node, whatever its role: all voters sync the same
//! entries, and the probe is a thread with a fixed task. Commit latency or processor use would make
//! every busy leader look worse than its followers, and leadership would circle.

mod decision;
mod probe;
mod round;
mod task;

pub use decision::Cause;
pub use task::{Handle, Options, run};
