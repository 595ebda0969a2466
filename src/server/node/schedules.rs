//! Logs the schedules whose times get no events, and gives their metrics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::operations::admin::AdminContext;
use crate::support::log::warn;
use crate::support::metrics::Sample;
use crate::types::Name;
use crate::wire::admin::ScheduleStall;

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The least time between two warnings about one schedule and cause.
const WARN_EVERY: Duration = Duration::from_secs(3600);
/// The warnings of one check. The others follow with the next ones.
const WARNINGS_MAX: usize = 20;

/// Never completes.
pub(super) async fn log_stalls(admin: &AdminContext) {
    let mut warned: BTreeMap<(Name, Name, String), Instant> = BTreeMap::new();
    let key =
        |stall: &ScheduleStall| (stall.channel.clone(), stall.name.clone(), stall.cause.clone());
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let mut stalls = admin.schedule_stalls().await.unwrap_or_default();
        warned.retain(|_, at| at.elapsed() < WARN_EVERY);
        stalls.retain(|stall| !warned.contains_key(&key(stall)));
        for stall in stalls.iter().take(WARNINGS_MAX) {
            warn!("{stall}: {}", stall.hint);
            warned.insert(key(stall), Instant::now());
        }
    }
}

pub(super) fn metrics(stalls: &[ScheduleStall], sample: &mut Sample) {
    let help = "For how long the times of a schedule have had no events.";
    for ScheduleStall { channel, name, cause, stalled_ms, .. } in stalls {
        let labels =
            [("channel", channel.as_str()), ("schedule", name.as_str()), ("cause", cause.as_str())];
        sample.gauge_of("schedule_stalled_seconds", help, &labels, *stalled_ms as f64 / 1000.0);
    }
}
