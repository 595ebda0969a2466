//! An archive can be restored after the loss of its site, and then has every event that was acknowledged
//! before the moment that it calls restorable. `stored-whole` judges the bytes and places of those events,
//! and that each was published.
//!
//! An acknowledgement is recorded after it was given, so its record's date is never too early.

use std::collections::HashSet;

use super::dates::Dates;
use super::{Invariant, Rules};
use crate::history::{EventId, Outcome, Record, Restored, What};

pub(super) struct ArchiveComplete {
    dates: Dates,
    is_archived: bool,
    /// Each acknowledgement, with its date in microseconds.
    acknowledged: Vec<(u64, EventId)>,
    compared: u64,
}

impl ArchiveComplete {
    pub fn new(rules: &Rules) -> ArchiveComplete {
        ArchiveComplete {
            dates: Dates::new(rules),
            is_archived: rules.is_archived,
            acknowledged: Vec::new(),
            compared: 0,
        }
    }

    fn compare(&mut self, Restored { until_ms, events }: &Restored) -> Result<(), String> {
        let restored: HashSet<&EventId> = events.iter().collect();
        let until_us = until_ms * 1000;
        for (date, event) in self.acknowledged.iter().filter(|(date, _)| *date < until_us) {
            self.compared += 1;
            if !restored.contains(event) {
                let ms = (until_us - date) / 1000;
                return Err(format!(
                    "the restore lacks event {event}, acknowledged {ms} ms before the restorable moment"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for ArchiveComplete {
    fn name(&self) -> &'static str {
        "archive-complete"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Restored { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.dates.observe(record);
        match &record.what {
            What::Published { event, outcome: Outcome::Ok(_) } if self.is_archived => {
                self.acknowledged.extend(self.dates.of(record.at).map(|date| (date, *event)));
                Ok(())
            }
            What::Restored { result: Ok(restored) } => self.compare(restored),
            What::Restored { result: Err(why) } => Err(format!("the restore failed: {why}")),
            _ => Ok(()),
        }
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("restored_events_compared", self.compared)]
    }
}
