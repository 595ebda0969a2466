//! Warns a supplier of a priority that nothing reads, of events that can only expire, and of versions that can fall.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;

use crate::adapters::http::Caller;
use crate::adapters::http::warning::{Warning, Warnings};
use crate::support::qos_warnings;
use crate::types::{EventBytes, Name};

/// The check takes requests to the leader, so it is made once in this time for each channel and kind of
/// event.
const PERIOD: Duration = Duration::from_secs(60);

/// A channel, and whether the event had a priority, a timeout and a start time. With none, it expected a version.
type Kind = (Name, [bool; 3]);

/// The start of the current period, and what was checked in it for one account.
struct Checked(Mutex<(Instant, BTreeSet<Kind>)>);

impl Default for Checked {
    fn default() -> Checked {
        Checked(Mutex::new((Instant::now(), BTreeSet::new())))
    }
}

impl Checked {
    fn is_due(&self, kind: Kind) -> bool {
        let (since, checked) = &mut *self.0.lock();
        if since.elapsed() > PERIOD {
            *since = Instant::now();
            checked.clear();
        }
        checked.insert(kind)
    }
}

/// Checks the first of the published events that has such a property.
pub async fn check(
    caller: &Caller,
    channel: &Name,
    events: &[EventBytes],
    warnings: &mut Warnings,
) {
    let Some(event) = events.iter().map(EventBytes::qos).find(qos_warnings::is_checked) else {
        return;
    };
    let kind = [event.priority != 0, event.timeout_ms > 0, event.start_ms > 0];
    if !caller.account().state::<Checked>().is_due((channel.clone(), kind)) {
        return;
    }
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let (admin, wait_ms) = (caller.admin(), event.start_ms.saturating_sub(now_ms));
    // Boxed, so that this rare path does not add to the size of every request.
    for (message, hint) in Box::pin(qos_warnings::of_event(&admin, channel, event, wait_ms)).await {
        warnings.add(Warning::new(message, hint));
    }
}

/// Checks a channel in which an event has expected a version.
pub async fn check_versions(caller: &Caller, channel: &Name, warnings: &mut Warnings) {
    if caller.account().state::<Checked>().is_due((channel.clone(), [false; 3])) {
        for (message, hint) in Box::pin(qos_warnings::of_versions(&caller.admin(), channel)).await {
            warnings.add(Warning::new(message, hint));
        }
    }
}
