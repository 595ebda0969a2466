//! The parts of a channel that snapshots hold in the section of version 16.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Channel;
use crate::types::{QosKey, QosSetting, Timestamp};

/// A channel's labels, and what is left of an earlier `start_delay`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Extras {
    pub labels: BTreeMap<String, String>,
    /// No new event starts before this time, so none overtakes one that has a longer delay.
    start_floor: Timestamp,
}

impl Extras {
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.start_floor == Timestamp(0)
    }
}

impl Channel {
    /// Its labels by key.
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.extras.labels
    }

    /// Applies QoS changes at the time `now`.
    pub(in crate::machine) fn change_qos(&mut self, changes: &[QosSetting], now: Timestamp) {
        let delay_ms = self.start_delay_ms();
        self.qos.apply(changes);
        // The events of a best-effort channel are not in this machine.
        let may_have_events =
            self.pending().max(self.unclaimed()).events > 0 || self.admission.best_effort;
        if may_have_events && self.start_delay_ms() < delay_ms {
            let floor = &mut Arc::make_mut(&mut self.extras).start_floor;
            *floor = now.plus_millis(delay_ms).max(*floor);
        }
    }

    /// The earliest start time of an event that is accepted now; 0 if it may start at once.
    pub(super) fn earliest_start(&self, now: Timestamp) -> Timestamp {
        let start = now.plus_millis(self.start_delay_ms()).max(self.extras.start_floor);
        if start > now { start } else { Timestamp(0) }
    }

    fn start_delay_ms(&self) -> u64 {
        self.qos.value(QosKey::START_DELAY).map_or(0, i64::unsigned_abs)
    }
}
