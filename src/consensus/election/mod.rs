//! Who leads and who votes: tenures, failure detection and membership changes.

pub mod failure_detector;
pub mod leadership;
pub mod log_regression;
pub mod membership;
