//! The time by which users' relative times are read.

use std::time::UNIX_EPOCH;

/// This machine's time, in milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
