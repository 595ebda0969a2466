//! Detects start times, stop times and timeouts that would keep an event from arriving as intended.

use std::ops::Range;
use std::time::UNIX_EPOCH;

use crate::types::EventQos;

/// Unix times in seconds of the years 2001 to 2286. As milliseconds they are in early 1970.
pub const UNIX_SECONDS: Range<u64> = 1_000_000_000..10_000_000_000;

/// This machine's time, in milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// What is wrong with the times of an event that is published at `now_ms`, if anything. Only a
/// warning: the cluster has its own clock, and a proxy may ignore these times.
pub fn time_warning(qos: EventQos, inherited_timeout_ms: u64, now_ms: u64) -> Option<&'static str> {
    let EventQos { start_ms, stop_ms, .. } = qos;
    let timeout_ms = if qos.timeout_ms > 0 { qos.timeout_ms.into() } else { inherited_timeout_ms };
    if UNIX_SECONDS.contains(&stop_ms) {
        Some("the stop time is in 1970, so the event expires undelivered; the unit is milliseconds")
    } else if stop_ms > 0 && stop_ms <= now_ms {
        Some("the stop time has passed, so the event expires undelivered")
    } else if stop_ms > 0 && stop_ms <= start_ms {
        Some("the stop time is not after the start time, so the event expires undelivered")
    } else if timeout_ms > 0 && start_ms >= now_ms.saturating_add(timeout_ms) {
        Some(
            "the start time is after the timeout, which counts from acceptance, so the event \
             expires undelivered; give it a longer timeout",
        )
    } else if UNIX_SECONDS.contains(&start_ms) {
        Some("the start time is in 1970, so the event is not delayed; the unit is milliseconds")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_that_cannot_work_are_warned_of() {
        const NOW: u64 = 1_800_000_000_000;
        for (start_ms, stop_ms, timeout_ms, inherited, says) in [
            (0, 0, 0, 0, None),
            (NOW + 5, NOW + 9, 6, 1, None),
            (NOW - 5, 0, 1, 0, None),
            (0, NOW / 1000, 0, 0, Some("stop time is in 1970")),
            (NOW / 1000, 0, 0, 0, Some("start time is in 1970")),
            (0, NOW, 0, 0, Some("has passed")),
            (NOW + 9, NOW + 5, 0, 0, Some("not after the start")),
            (NOW + 5, 0, 5, 0, Some("after the timeout")),
            (NOW + 5, 0, 0, 4, Some("after the timeout")),
        ] {
            let qos = EventQos { priority: 0, timeout_ms, start_ms, stop_ms };
            match (time_warning(qos, inherited, NOW), says) {
                (Some(warning), Some(says)) => assert!(warning.contains(says), "{warning}"),
                (warning, says) => assert_eq!(warning, says, "{qos:?}"),
            }
        }
    }
}
