//! The path from a command to a log entry: batching, the order of lanes, and timestamps.

pub mod clock;
mod depth;
pub mod order;
pub mod proposer;
