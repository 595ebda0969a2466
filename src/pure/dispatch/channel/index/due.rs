//! Takes the events whose start or stop time has come out of an index, one slice at a time.

use std::collections::BTreeMap;

use super::{EventIndex, lately_after, sorted};
use crate::types::{SeqRange, SeqRanges, Timestamp};

impl EventIndex {
    /// Takes up to `left` events whose time has come. Returns those that start, and those that stop.
    pub fn take_due(&mut self, now: Timestamp, left: &mut usize) -> (SeqRanges, SeqRanges) {
        if !self.is_complete() {
            return Default::default();
        }
        let due = (self.take_started(now, left), self.take_stopped(now, left));
        self.has_more_due =
            !self.stopping.is_empty() || self.first_time().is_some_and(|time| time <= now);
        // Each start brings a step, so that old ones are forgotten as fast as new ones come.
        let mut steps = *left + due.0.count() as usize;
        self.forget_old_starts(now, &mut steps);
        *left = steps.min(*left);
        due
    }

    fn forget_old_starts(&mut self, now: Timestamp, left: &mut usize) {
        let old = lately_after(now);
        while let Some((_, events)) = take_first(&mut self.started_lately, old, left) {
            events.iter().for_each(|range| self.with_recent_start.remove(range));
        }
        self.has_old_starts = self.started_lately.keys().next().is_some_and(|time| *time <= old);
    }

    /// Gathers all before it returns any, because scattered events would be slow to settle.
    fn take_stopped(&mut self, now: Timestamp, left: &mut usize) -> SeqRanges {
        while let Some((_, events)) = take_first(&mut self.stops, now, left) {
            events.iter().for_each(|range| self.stopping.insert(range));
        }
        let stopped = first_events(self.stopping.runs(), left);
        stopped.iter().for_each(|range| self.stopping.remove(range));
        self.ended.insert_all(&stopped);
        stopped
    }

    /// Has [`EventIndex::take_due`] return these events again, whose stop time has come.
    pub fn stop_again(&mut self, events: &SeqRanges) {
        self.stopping.insert_all(&events.into());
        self.has_more_due = true;
    }

    fn take_started(&mut self, now: Timestamp, left: &mut usize) -> SeqRanges {
        let lately = |time: Timestamp| time > lately_after(now);
        let mut started = Vec::new();
        while let Some((time, events)) = take_first(&mut self.starts, now, left) {
            started.extend(events.iter());
            if lately(time) {
                self.started_lately.entry(time).or_default().insert_all(&events);
                events.iter().for_each(|range| self.with_recent_start.insert(range));
            }
        }
        let started = sorted(started);
        started.iter().for_each(|range| self.with_start.remove(range));
        started
    }

    /// Whether [`EventIndex::take_due`] has any events that stop.
    pub fn has_stops_due(&self, now: Timestamp) -> bool {
        self.stops.keys().next().is_some_and(|stop| *stop <= now)
    }

    /// When the next timer is due. The slices of an index that is not ready need none.
    pub fn next_due(&self) -> Option<Timestamp> {
        let of_events = self.first_time().filter(|_| self.is_ready());
        [of_events, self.filter_due, self.claims_until].into_iter().flatten().min()
    }

    fn first_time(&self) -> Option<Timestamp> {
        self.starts.keys().next().into_iter().chain(self.stops.keys().next()).min().copied()
    }
}

/// Takes up to `left` events of the earliest time, if that has come.
fn take_first(
    times: &mut BTreeMap<Timestamp, SeqRanges>,
    now: Timestamp,
    left: &mut usize,
) -> Option<(Timestamp, SeqRanges)> {
    let mut entry = times.first_entry().filter(|entry| *entry.key() <= now && *left > 0)?;
    let taken = first_events(entry.get().iter(), left);
    if taken == *entry.get() {
        return Some(entry.remove_entry());
    }
    entry.get_mut().remove_range(SeqRange { first: 0, last: taken.last_upto(u64::MAX)? });
    Some((*entry.key(), taken))
}

/// Up to `left` events of ascending ranges.
fn first_events(ranges: impl Iterator<Item = SeqRange>, left: &mut usize) -> SeqRanges {
    let parts = ranges.map_while(|range| {
        let count = range.len().min(*left as u64);
        *left -= count as usize;
        (count > 0).then(|| SeqRange { last: range.first + count - 1, ..range })
    });
    parts.collect()
}
