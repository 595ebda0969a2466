//! What all layers use besides each other: disks, clocks, certificates, metrics and reports.

pub mod env;
pub mod metrics;
pub mod planted;
pub mod reports;
pub mod tls;
pub mod version;
