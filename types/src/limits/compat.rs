//! Limits that a release has offered and that the product no longer uses, or names otherwise.

pub const LOG_STOCK_MAX: usize = 16;
pub const LOG_STOCK_MS: u64 = 5_000;
pub const LOG_STOCK_FREE_BYTES_MIN: u64 = 1 << 30;

pub use super::{
    CLUSTER_REPORT_EVERY_MS as SIGHTING_EVERY_MS,
    DEAD_LETTERS_PER_COMMAND_MAX as LETTERS_PER_COMMAND_MAX, EVICTION_BYTES as LEAVING_BYTES,
    REMOTE_PROXIES_MAX as CROSSINGS_MAX, SPILL_BYTES_MAX as ANTEROOM_BYTES_MAX,
};
