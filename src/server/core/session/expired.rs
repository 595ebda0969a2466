//! Finds the events of a publish whose stop time has passed on arrival, so that their supplier is told.

use super::view::View;
use crate::core::machine::PublishRun;
use crate::types::{LaneId, Timestamp};
use crate::wire::{EventsBlock, ExpiredOnArrival};

/// The expired events of one publish.
#[derive(Debug)]
pub(super) struct Expired {
    /// Their lane sequences, ascending.
    sequences: Vec<u64>,
    now: Timestamp,
    ahead_ms: u64,
}

impl Expired {
    /// Judges the events that begin at the lane sequence `first`. Only `set-time` takes the time back,
    /// so what has expired now has also expired when it is accepted.
    pub fn of(block: &EventsBlock, first: u64, view: &impl View) -> Option<Box<Expired>> {
        let now = block.has_stop_times().then(|| view.now())?;
        let has_passed = |stop_ms| stop_ms > 0 && Timestamp(0).plus_millis(stop_ms) <= now;
        let events = block.events().zip(first..);
        let expired = events.filter(|(event, _)| has_passed(event.qos().stop_ms));
        let sequences: Vec<u64> = expired.map(|(_, sequence)| sequence).collect();
        (!sequences.is_empty())
            .then(|| Box::new(Expired { sequences, now, ahead_ms: now.millis_since(view.wall()) }))
    }

    /// The message about those that `runs` have accepted. A duplicate may have been in time at first.
    pub fn notice(
        &self,
        (lane, epoch): (LaneId, u32),
        runs: &[PublishRun],
    ) -> Option<ExpiredOnArrival> {
        let mut notice = ExpiredOnArrival::default();
        for run in runs.iter().filter(|run| !run.duplicate) {
            let before = |end: u64| self.sequences.partition_point(|sequence| *sequence < end);
            let end = run.first_sequence + u64::from(run.count);
            let accepted = &self.sequences[before(run.first_sequence)..before(end)];
            notice.count += accepted.len() as u64;
            notice.last_sequence = accepted.last().copied().unwrap_or(notice.last_sequence);
        }
        (notice.lane, notice.epoch) = (lane, epoch);
        (notice.cluster_time, notice.ahead_ms) = (self.now, self.ahead_ms);
        (notice.count > 0).then_some(notice)
    }
}
