//! Keeps `source` and `id` of the events of different schedules apart.
//!
//! The id names the schedule, and the default source names the cluster and the channel. So only schedules
//! with the same name and the same source of their own can clash.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::machine::{Machine, Schedule};
use crate::types::limits::SCHEDULE_EVENT_BYTES_MAX;
use crate::types::{EventBytes, Name, Value};

/// What the Python and TypeScript packages send when their user gives no source.
const PACKAGE_SOURCE: &str = "aqueduct-client";

/// Whether a header entry is a source that the user did not choose. The channel's replaces it.
pub(super) fn is_default_source((name, value): &(String, Value)) -> bool {
    name == "source" && matches!(value, Value::Text(text) if text == PACKAGE_SOURCE)
}

/// The schedules that share their name and source with another.
#[derive(Default)]
pub(crate) struct Clashes {
    /// The number of schedules and their highest revision. Any change of a definition changes one.
    read_at: (usize, u64),
    revisions: BTreeSet<u64>,
}

impl Clashes {
    /// Finds out only whether this schedule clashes, without decoding the events of all others.
    pub fn of_one(machine: &Machine, name: &Name, schedule: &Schedule) -> Clashes {
        let source = own_source(schedule);
        let clashes = source.is_some()
            && machine.schedules().any(|(_, other_name, other)| {
                other_name == name
                    && other.revision != schedule.revision
                    && own_source(other) == source
            });
        let revisions = BTreeSet::from_iter(clashes.then_some(schedule.revision));
        Clashes { revisions, ..Clashes::default() }
    }

    /// Finds them again if a schedule was set or removed.
    pub fn update(&mut self, machine: &Machine) {
        let now = machine
            .schedules()
            .fold((0, 0), |(count, max), (.., schedule)| (count + 1, schedule.revision.max(max)));
        if std::mem::replace(&mut self.read_at, now) == now {
            return;
        }
        self.revisions.clear();
        let mut seen = BTreeMap::new();
        for (_, name, schedule) in machine.schedules() {
            if let Some(source) = own_source(schedule)
                && let Some(other) = seen.insert((name, source), schedule.revision)
            {
                self.revisions.extend([other, schedule.revision]);
            }
        }
    }

    /// What follows the time in the ids of a schedule.
    pub fn id_suffix(&self, channel: &Name, schedule: &Schedule) -> String {
        if self.revisions.contains(&schedule.revision) {
            format!("@{channel}")
        } else {
            String::new()
        }
    }
}

fn own_source(schedule: &Schedule) -> Option<String> {
    let event = EventBytes::check(schedule.definition.template.clone(), SCHEDULE_EVENT_BYTES_MAX);
    let header = event.ok()?.header().ok()?;
    header.variable.into_iter().find_map(|(name, value)| match value {
        Value::Text(text) if name == "source" && text != PACKAGE_SOURCE => Some(text),
        _ => None,
    })
}
