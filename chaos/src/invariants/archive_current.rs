//! The moment that an archive calls restorable is close to the loss of its site: every acknowledgement after
//! that moment came in the last [`LOST_MS_MAX`] before the loss. The moment of an idle cluster may be older,
//! because an archiver stores nothing while the log does not grow.

use super::dates::Dates;
use super::{Invariant, Rules};
use crate::history::{Outcome, Record, What};

/// The product's aim of 2 s, and a second for a busy machine.
const LOST_MS_MAX: u64 = 3_000;

pub(super) struct ArchiveCurrent {
    dates: Dates,
    is_archived: bool,
    /// The dates of the acknowledgements and of the latest loss, in microseconds.
    acknowledged: Vec<u64>,
    lost_at: Option<u64>,
    lost_ms_max: u64,
}

impl ArchiveCurrent {
    pub fn new(rules: &Rules) -> ArchiveCurrent {
        ArchiveCurrent {
            dates: Dates::new(rules),
            is_archived: rules.is_archived,
            acknowledged: Vec::new(),
            lost_at: None,
            lost_ms_max: 0,
        }
    }
}

impl Invariant for ArchiveCurrent {
    fn name(&self) -> &'static str {
        "archive-current"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Restored { result: Ok(_) })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.dates.observe(record);
        match &record.what {
            What::Published { outcome: Outcome::Ok(_), .. } if self.is_archived => {
                self.acknowledged.extend(self.dates.of(record.at));
            }
            What::SiteLost => self.lost_at = self.dates.of(record.at),
            What::Restored { result: Ok(restored) } => {
                let first = self.acknowledged.iter().find(|at| **at >= restored.until_ms * 1000);
                let span = self.lost_at.zip(first).map(|(lost, at)| lost.saturating_sub(*at));
                let ms = span.unwrap_or_default() / 1000;
                self.lost_ms_max = self.lost_ms_max.max(ms);
                if ms > LOST_MS_MAX {
                    return Err(format!("the archive was {ms} ms behind when its site was lost"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("archive_behind_ms_max", self.lost_ms_max)]
    }
}
