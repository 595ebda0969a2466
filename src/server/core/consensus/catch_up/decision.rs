//! Decides, period by period, whether the leader slows the suppliers for a follower. It is pure.
//!
//! - Only a follower that was away is helped, and only until it has caught up once. So one that is
//!   simply slow holds nobody up.
//! - It is helped only if it does not outpace the log by itself.
//! - The limit is at least half of the rate without a limit, which is measured again after
//!   [`RUN_MAX`] periods. One follower is helped at a time, so limits never compound.
//! - A period in which the follower does not gain ends the slowdown. The pause before the next
//!   attempt doubles each time.
//! - One absence slows the suppliers for at most [`ALLOWANCE`] periods.

use std::collections::{BTreeMap, VecDeque};

use crate::types::NodeId;

/// The most slowed periods for one absence.
const ALLOWANCE: u32 = 300;
/// The most slowed periods in a row.
const RUN_MAX: u32 = 10;
/// The rate without a limit is the highest of so many periods, so that a stall does not lower it.
const FREE_PERIODS: usize = 3;
/// A follower that stays near for so many periods without help has caught up. One is too few: after
/// a restart it is busy applying its own log, and may still fall back.
const NEAR_PERIODS: u32 = 5;

/// What the leader measured in one period. Rates are in bytes a second.
#[derive(Debug)]
pub(super) struct Period {
    /// The rate at which the log grew.
    pub growth: u64,
    /// The followers that answer.
    pub followers: BTreeMap<NodeId, Follower>,
}

/// One follower in one period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Follower {
    /// The rate at which it took entries and snapshots.
    pub rate: u64,
    /// It is less than a period behind, and gets its entries from memory.
    pub is_near: bool,
    /// It has come back in this period.
    pub has_returned: bool,
}

/// A limit on the log's growth for the next period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slowdown {
    pub follower: NodeId,
    pub bytes_per_s: u64,
}

/// What is remembered between periods.
#[derive(Debug, Default)]
pub(super) struct Decider {
    /// The followers that were away and have not caught up.
    absences: BTreeMap<NodeId, Absence>,
    /// The log's growth in the last [`FREE_PERIODS`] periods without a limit.
    free_growth: VecDeque<u64>,
    /// The follower that is being helped, and for how many periods in a row so far.
    run: Option<(NodeId, u32)>,
}

#[derive(Debug, Default)]
struct Absence {
    slowed_periods: u32,
    near_periods: u32,
    /// Slowed periods without a gain since the last one with a gain.
    failures: u32,
    /// Periods until the next attempt.
    pause: u32,
}

impl Decider {
    /// Takes the period that has ended, and returns the limit for the next.
    pub fn decide(&mut self, period: &Period) -> Option<Slowdown> {
        self.absences.retain(|id, _| period.followers.contains_key(id));
        for (id, _) in period.followers.iter().filter(|(_, follower)| follower.has_returned) {
            self.absences.insert(*id, Absence::default());
        }
        self.run = match self.run {
            Some((id, periods)) => {
                let goes_on = self.judge_slowed_period(id, period) && periods < RUN_MAX;
                goes_on.then_some((id, periods + 1))
            }
            None => {
                self.note_free_period(period);
                self.follower_to_help(period).map(|id| (id, 1))
            }
        };
        let (follower, _) = self.run?;
        // No slower than needed: the follower is to take three bytes for every two that are new.
        let enough = period.followers.get(&follower)?.rate / 3 * 2;
        Some(Slowdown { follower, bytes_per_s: enough.max(self.lowest_limit()) })
    }

    /// Whether the slowdown for `id` has helped, and may go on.
    fn judge_slowed_period(&mut self, id: NodeId, period: &Period) -> bool {
        let (Some(absence), Some(follower)) =
            (self.absences.get_mut(&id), period.followers.get(&id))
        else {
            return false;
        };
        absence.slowed_periods += 1;
        let has_caught_up = follower.is_near && !outpaces(follower.rate, period.growth);
        if has_caught_up || absence.slowed_periods >= ALLOWANCE {
            self.absences.remove(&id);
            return false;
        }
        if follower.rate <= period.growth {
            absence.failures += 1;
            absence.pause = 2u32.saturating_pow(absence.failures);
            return false;
        }
        absence.failures = 0;
        true
    }

    fn note_free_period(&mut self, period: &Period) {
        if self.free_growth.len() == FREE_PERIODS {
            self.free_growth.pop_front();
        }
        self.free_growth.push_back(period.growth);
        self.absences.retain(|id, absence| {
            let is_near = period.followers.get(id).is_some_and(|follower| follower.is_near);
            absence.near_periods = if is_near { absence.near_periods + 1 } else { 0 };
            absence.pause = absence.pause.saturating_sub(1);
            absence.near_periods < NEAR_PERIODS
        });
    }

    /// A follower that needs a slowdown, and may gain by it.
    fn follower_to_help(&self, period: &Period) -> Option<NodeId> {
        let is_due = |id: &NodeId| self.absences.get(id).is_some_and(|absence| absence.pause == 0);
        let needs_help = |follower: &Follower| {
            // Its first period is not a whole one, so its rate is not known yet.
            !follower.has_returned && !follower.is_near && !outpaces(follower.rate, period.growth)
        };
        // It may become faster too, if it shares a disk, a link or processors with the load.
        let may_gain = |follower: &Follower| follower.rate > self.lowest_limit() / 2;
        let mut followers = period.followers.iter();
        let found = followers.find(|(id, f)| is_due(id) && needs_help(f) && may_gain(f));
        found.map(|(id, _)| *id)
    }

    fn lowest_limit(&self) -> u64 {
        self.free_growth.iter().max().map_or(0, |growth| growth.div_ceil(2))
    }
}

/// Whether a follower at `rate` makes up for an absence in at most four times its length.
fn outpaces(rate: u64, growth: u64) -> bool {
    rate >= growth.saturating_add(growth / 4)
}

#[cfg(test)]
mod tests;
