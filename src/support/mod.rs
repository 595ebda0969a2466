//! What all layers use besides each other: disks, clocks, certificates and metrics.

pub mod env;
pub mod metrics;
pub mod planted;
pub mod tls;
pub mod version;
