//! Warns a supplier of versions that can fall.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::adapters::http::Caller;
use crate::adapters::http::warning::{Warning, Warnings};
use crate::support::qos_warnings;
use crate::types::Name;

/// The check takes requests to the leader, so it is made once in this time for each channel.
const PERIOD: Duration = Duration::from_secs(60);

/// The start of the current period, and what was checked in it for one account.
struct Checked(Mutex<(Instant, BTreeSet<Name>)>);

impl Default for Checked {
    fn default() -> Checked {
        Checked(Mutex::new((Instant::now(), BTreeSet::new())))
    }
}

impl Checked {
    fn is_due(&self, channel: Name) -> bool {
        let (since, checked) = &mut *self.0.lock();
        if since.elapsed() > PERIOD {
            *since = Instant::now();
            checked.clear();
        }
        checked.insert(channel)
    }
}

/// Checks a channel in which an event has expected a version.
pub async fn check_versions(caller: &Caller, channel: &Name, warnings: &mut Warnings) {
    if caller.account().state::<Checked>().is_due(channel.clone()) {
        for (message, hint) in Box::pin(qos_warnings::of_versions(&caller.admin(), channel)).await {
            warnings.add(Warning::new(message, hint));
        }
    }
}
