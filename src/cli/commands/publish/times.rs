//! Checks the flags of start and stop times, and looks up the timeout that they must fit.

use std::time::Duration;

use crate::args::{Common, Publish};
use crate::server::event_times::UNIX_SECONDS;
use crate::server::qos_warnings;
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{EventQos, Name, QosKey, Side};
use crate::wire::admin::{PropertyValue, Target};

/// Time limit for the lookup, which only serves a warning.
const LOOKUP_MAX: Duration = Duration::from_secs(1);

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

/// Warns of a `--priority` that nothing reads, and of an `--event-timeout` within the `start_delay`.
pub async fn warn_of_flags(common: &Common, flags: &Publish) {
    let (priority, timeout_ms) = (flags.priority.unwrap_or(0), flags.event_timeout.unwrap_or(0));
    let event = EventQos { priority, timeout_ms, ..EventQos::default() };
    if let (true, Ok(admin)) = (qos_warnings::is_checked(&event), connect::admin(common)) {
        for (message, hint) in qos_warnings::of_event(&admin, &flags.channel, event, 0).await {
            output::warn(&message, &hint);
        }
    }
}

/// The timeout that events with `--start-time` inherit from their lane, supplier admin or channel;
/// 0 if there is none or the lookup fails.
pub async fn inherited_timeout_ms(common: &Common, flags: &Publish) -> u64 {
    let channel = flags.channel.clone();
    let target = match (flags.lane.clone(), flags.admin.clone()) {
        _ if flags.start_time.is_none() => return 0,
        (Some(lane), _) => Target::Lane { channel, lane },
        (None, admin) => {
            let admin = admin.unwrap_or_else(Name::default_admin);
            Target::Admin { channel, side: Side::Supplier, admin }
        }
    };
    let Ok(admin) = connect::admin(common) else { return 0 };
    let Ok(Ok(answer)) = tokio::time::timeout(LOOKUP_MAX, admin.qos(&target)).await else {
        return 0;
    };
    let timeout =
        answer.value.properties.into_iter().find(|p| QosKey::TIMEOUT == p.property.into());
    match timeout.map(|timeout| timeout.effective) {
        Some(PropertyValue::Number(millis)) => millis.unsigned_abs(),
        _ => 0,
    }
}
