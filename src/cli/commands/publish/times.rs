//! Checks the flags of start and stop times.

use crate::support::exit::Failure;
use crate::types::parse::UNIX_SECONDS;

/// Refuses `--start-time` and `--stop-time` that are wrong whatever the clock says.
pub fn check_flags(start_ms: u64, stop_ms: u64) -> Result<(), Failure> {
    if UNIX_SECONDS.contains(&stop_ms) {
        let message = format!("stop_time {stop_ms} is in 1970: the event would expire at once");
        return Err(Failure::usage(message).hint(format!(
            "a bare number is Unix milliseconds; for Unix seconds write {stop_ms}000"
        )));
    }
    if stop_ms > 0 && stop_ms <= start_ms {
        let message = format!("stop_time {stop_ms} is not after start_time {start_ms}");
        return Err(Failure::usage(message).hint("such events would expire undelivered"));
    }
    Ok(())
}
