//! The admin operation that sets the cluster's time.

use std::collections::BTreeMap;

use super::context::AdminContext;
use super::overview::median_offset_ms;
use super::scan::off_runtime;
use crate::core::cron::Times;
use crate::core::machine::{Command, Schedule};
use crate::support::log::info;
use crate::types::{Rejection, Timestamp};
use crate::wire::admin::TimeChange;

impl AdminContext {
    /// Sets the cluster's time to the median of the members' clocks, or only says what that would change.
    pub(crate) async fn set_time(&self, dry_run: bool) -> Result<TimeChange, Rejection> {
        let _alone = self.time_change().write().await;
        self.linearize().await?;
        let old = self.replica().read(|machine| machine.time_offset());
        let list = self.node_list().await;
        let by_ms = median_offset_ms(&list.clocks.offsets, list.nodes.len())?;
        let offset = old.plus_millis(by_ms);
        let stamp = self.replica().now();
        let before = old.shifted(stamp);
        let after = offset.shifted(stamp);
        let schedules: Vec<Schedule> = self
            .replica()
            .read(|machine| machine.schedules().map(|(.., schedule)| schedule.clone()).collect());
        let (mut change, next_times) = off_runtime(move || plan(&schedules, before, after)).await?;
        change.keeps_past_dates = by_ms < 0;
        if !dry_run {
            let command = if change.keeps_past_dates {
                Command::SetTimeBack { offset, next_times }
            } else {
                Command::SetTime { offset, next_times }
            };
            self.execute(command).await?;
            // Best-effort channels take the offset at a read, and need it for the next publish.
            self.read_state(|_| ());
            info!("the cluster's time was moved by {by_ms} ms");
            change.changed = true;
        }
        Ok(change)
    }
}

/// What a change of the date does, and the first time of each schedule after it, by revision.
fn plan(
    schedules: &[Schedule],
    before: Timestamp,
    after: Timestamp,
) -> (TimeChange, BTreeMap<u64, Option<Timestamp>>) {
    let mut change = TimeChange::default();
    change.before_ms = before.0 / 1000;
    change.after_ms = after.0 / 1000;
    let mut next_times = BTreeMap::new();
    for schedule in schedules {
        let next = Times::of(&schedule.definition).ok().and_then(|times| times.after(after));
        next_times.insert(schedule.revision, next);
        change.schedules_repeating +=
            u64::from(schedule.last.is_some_and(|(_, last)| last > after));
        change.schedules_due +=
            u64::from(schedule.next.is_some_and(|due| before < due && due <= after));
    }
    (change, next_times)
}
