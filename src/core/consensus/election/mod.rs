//! Leadership and membership: tenures, failure detection and changes of the voter set.

pub mod failure_detector;
pub mod leadership;
pub mod log_regression;
pub mod membership;
pub mod participation;
pub mod preparation;
