//! The path from a command to a log entry: batching, the order of lanes, and timestamps.

pub mod clock;
pub mod clock_sync;
mod depth;
pub mod order;
pub mod proposer;
