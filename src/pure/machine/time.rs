//! The offset between the log's time and the calendar.
//!
//! Leases, timeouts and delays use the log's time, which never goes back. A *date* is a time that users
//! give or see. It is converted where it enters or leaves, so a new offset changes no wait. Only
//! schedules store dates. Dates of the past are in [`super::calendar`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind};
use super::{Calendar, Machine, Reply};
use crate::types::{Code, EventQos, Rejection, Timestamp};

crate::machine::commands! { |machine, place|
    SetTime { offset, next_times } => {
        run: machine.set_time(*offset, next_times),
        since: 16, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    SetTimeBack { offset, next_times } => {
        run: machine.set_time_back(*offset, next_times),
        since: 17, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// The date minus the log's time, in milliseconds. Snapshots and log entries hold it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeOffset(i64);

impl TimeOffset {
    /// The offset of a cluster whose time was never set.
    pub const ZERO: TimeOffset = TimeOffset(0);

    /// The offset by which all dates are `millis` later.
    pub fn plus_millis(self, millis: i64) -> TimeOffset {
        TimeOffset(self.0.saturating_add(millis))
    }

    /// The date of a time of the log, if this offset applies to it. [`Calendar`] knows which does.
    pub fn shifted(self, time: Timestamp) -> Timestamp {
        Timestamp(shift(time.0, self.0.saturating_mul(1000)))
    }

    /// The log's time at a date that is not in the past.
    pub fn log_time(self, date: Timestamp) -> Timestamp {
        Timestamp(shift(date.0, self.0.saturating_mul(-1000)))
    }

    #[inline]
    fn log_ms(self, date_ms: u64) -> u64 {
        shift(date_ms, self.0.saturating_neg())
    }

    /// The same QoS, with its start and stop in the log's time.
    #[inline]
    pub(super) fn log_qos(self, qos: EventQos) -> EventQos {
        EventQos { start_ms: self.log_ms(qos.start_ms), stop_ms: self.log_ms(qos.stop_ms), ..qos }
    }
}

/// 0 means that there is no time, so it stays 0, and nothing else becomes 0.
#[inline]
fn shift(time: u64, by: i64) -> u64 {
    if time == 0 { 0 } else { time.saturating_add_signed(by).max(1) }
}

impl Machine {
    /// The offset for the present and the future.
    pub fn time_offset(&self) -> TimeOffset {
        self.time_offset.unwrap_or_default()
    }

    /// What converts between the log's time and dates, also those of the past.
    pub fn calendar(&self) -> Calendar {
        Calendar::new(self.earlier_offsets.clone(), self.time_offset())
    }

    /// Whether past times have other offsets, which only nodes of protocol 17 can follow.
    pub fn has_earlier_offsets(&self) -> bool {
        self.earlier_offsets.is_some()
    }

    /// Whether the log has set the time, which only nodes of protocol 16 can follow.
    pub fn was_time_set(&self) -> bool {
        self.time_offset.is_some()
    }

    /// The date of the last entry.
    pub fn date(&self) -> Timestamp {
        self.time_offset().shifted(self.stamp)
    }

    /// Like [`Machine::set_time`], but the times whose dates lie before the new date keep those.
    fn set_time_back(
        &mut self,
        offset: TimeOffset,
        next_times: &BTreeMap<u64, Option<Timestamp>>,
    ) -> Result<Reply, Rejection> {
        let before = self.calendar();
        self.set_time(offset, next_times)?;
        self.earlier_offsets = Some(before.offsets_until(self.date()));
        Ok(Reply::Done)
    }

    fn set_time(
        &mut self,
        offset: TimeOffset,
        next_times: &BTreeMap<u64, Option<Timestamp>>,
    ) -> Result<Reply, Rejection> {
        if self.schedules.values().any(|schedule| !next_times.contains_key(&schedule.revision)) {
            let message = "a schedule has changed meanwhile, so the time was not set";
            return Err(Rejection::new(Code::Fenced, message).hint("try again"));
        }
        let old = self.time_offset.replace(offset).unwrap_or_default();
        // This makes the leader pass the offset on to its transient machine.
        self.touched.extend(&self.best_effort);
        if offset.0 >= old.0 {
            // Schedules treat the skipped times like those of an outage.
            return Ok(Reply::Done);
        }
        let now = self.date();
        for schedule in self.schedules_mut().values_mut() {
            // No time up to the last one would fire.
            if let Some((_, last)) = schedule.last.as_mut().filter(|(_, last)| *last > now) {
                *last = offset.shifted(old.log_time(*last));
            }
            schedule.extras.late_since =
                schedule.extras.late_since.map(|since| offset.shifted(old.log_time(since)));
            if !schedule.paused {
                let next = next_times.get(&schedule.revision).copied().flatten();
                schedule.next = schedule.next.into_iter().chain(next).min();
            }
        }
        Ok(Reply::Done)
    }

    /// The terms of the offsets in the state hash.
    pub(super) fn time_offset_terms(&self) -> impl Iterator<Item = u64> {
        let present = self.time_offset.iter();
        let earlier = self.earlier_offsets.iter().flat_map(|offsets| offsets.iter());
        present
            .map(|offset| state_hash::of_value(HashKind::TimeOffset, offset))
            .chain(earlier.map(|offset| state_hash::of_value(HashKind::EarlierOffset, offset)))
    }
}
