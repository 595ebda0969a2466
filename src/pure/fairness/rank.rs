//! Converts priorities and deadlines into ranks; the lowest rank goes first.
//!
//! A rank is a point in time, in microseconds, that stays constant while a contender waits. So the
//! passing of time never changes the order, and nothing needs sorting again.

use crate::types::Timestamp;

use super::policy::{DEADLINE_IMPLIED_MS, DEADLINE_OVERDUE_MS_MAX};

const MICROS_PER_MS: i128 = 1_000;

/// Priority that rises by 1 in each `aging_ms`: at time `now` it is
/// `priority + (now - since) / aging`. Comparing these for two contenders at any `now` is comparing
/// `since - priority * aging`, from which `now` has gone.
///
/// Who began to wait more than `(highest - priority) * aging` after `since` ranks behind: the
/// bound.
pub(super) fn of_priority(priority: i16, aging_ms: u64, since: Timestamp) -> i128 {
    let priority = i128::from(priority);
    match i128::from(aging_ms) * MICROS_PER_MS {
        0 => -priority,
        aging => i128::from(since.0) - priority * aging,
    }
}

/// The time at which a contender is due, at most [`DEADLINE_OVERDUE_MS_MAX`] before `since`. A
/// contender that begins to wait more than that after another is due ranks behind it, which gives
/// the bound.
pub(super) fn of_deadline(deadline: Option<Timestamp>, since: Timestamp) -> i128 {
    let since = i128::from(since.0);
    let implied = since + i128::from(DEADLINE_IMPLIED_MS) * MICROS_PER_MS;
    let earliest = since - i128::from(DEADLINE_OVERDUE_MS_MAX) * MICROS_PER_MS;
    deadline.map_or(implied, |deadline| i128::from(deadline.0)).max(earliest)
}
