//! What all layers use besides each other: disks, clocks, certificates, metrics and reports.

pub mod actions;
pub mod env;
pub(crate) mod event_content;
pub mod event_times;
pub mod http_client;
pub mod log;
pub mod metrics;
pub mod qos_warnings;
pub mod reports;
pub mod tls;
pub mod trace_context;
pub mod version;

pub use aqueduct_pure::planted;
