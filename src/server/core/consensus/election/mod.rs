//! Leadership and membership: elections and their timing, tenures, failure detection and changes of the voter set.

mod ballot;
pub mod failure_detector;
pub mod leadership;
pub mod log_regression;
pub mod membership;
pub mod participation;
pub mod preparation;
mod samples;
pub mod stall;
pub mod tenure;
pub mod timeouts;
pub mod timer;
