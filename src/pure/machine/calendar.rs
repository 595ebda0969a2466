//! The dates of past times.
//!
//! A start with a wrong clock makes the log's time jump ahead, and the operator sets the date back. The
//! events from before the jump had the right dates, so the new offset must not apply to them. The rule
//! is that a date stays if it lies before the new date, and moves only if it would be in the future.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::TimeOffset;
use crate::types::{Start, Timestamp};

/// The most earlier offsets that are kept. Beyond it, the oldest times take the next offset.
const EARLIER_MAX: usize = 64;

/// The offset of the log's times before `until` that no older offset covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EarlierOffset {
    until: Timestamp,
    offset: TimeOffset,
}

/// Oldest first. `None` until the time is first set back under protocol 17.
pub(super) type EarlierOffsets = Option<Arc<Vec<EarlierOffset>>>;

/// Converts between the log's time and dates. The default takes them as equal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Calendar {
    earlier: EarlierOffsets,
    present: TimeOffset,
}

impl Calendar {
    pub(super) fn new(earlier: EarlierOffsets, present: TimeOffset) -> Calendar {
        Calendar { earlier, present }
    }

    /// The form in which an archive stores it.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(&(self.earlier.as_deref(), self.present)).unwrap_or_default()
    }

    pub fn decode(bytes: &[u8]) -> Option<Calendar> {
        let (earlier, present): (Option<_>, _) = postcard::from_bytes(bytes).ok()?;
        Some(Calendar::new(earlier.map(Arc::new), present))
    }

    /// The date of a time of the log.
    pub fn date(&self, time: Timestamp) -> Timestamp {
        let covering = self.earlier().find(|earlier| time < earlier.until);
        covering.map_or(self.present, |earlier| earlier.offset).shifted(time)
    }

    /// Like [`Calendar::date`], in milliseconds.
    pub fn date_ms(&self, time_ms: u64) -> u64 {
        self.date(Timestamp(0).plus_millis(time_ms)).0 / 1000
    }

    /// The first time of the log that has this date or a later one.
    pub fn first_time_at(&self, date: Timestamp) -> Timestamp {
        let mut from = Timestamp(0);
        for earlier in self.earlier() {
            let time = earlier.offset.log_time(date).max(from);
            if time < earlier.until {
                return time;
            }
            from = earlier.until;
        }
        self.present.log_time(date).max(from)
    }

    /// The same position, in the log's time.
    pub fn log_start(&self, start: Start) -> Start {
        let Start::Time(ms) = start else { return start };
        Start::Time(self.first_time_at(Timestamp(0).plus_millis(ms)).0 / 1000)
    }

    /// The offsets of all times before the first one that has `date`.
    pub(super) fn offsets_until(&self, date: Timestamp) -> Arc<Vec<EarlierOffset>> {
        let until = self.first_time_at(date);
        let present = EarlierOffset { until, offset: self.present };
        let mut kept = Vec::new();
        for earlier in self.earlier().chain([&present]) {
            kept.push(EarlierOffset { until: earlier.until.min(until), ..*earlier });
            if earlier.until >= until {
                break;
            }
        }
        kept.drain(..kept.len().saturating_sub(EARLIER_MAX));
        Arc::new(kept)
    }

    fn earlier(&self) -> impl Iterator<Item = &EarlierOffset> {
        self.earlier.iter().flat_map(|offsets| offsets.iter())
    }
}
