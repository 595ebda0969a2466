//! Reports schedules, and why their times get no events.
//!
//! The start of a stall follows from the replicated state, so a new leader reports the same one.

use std::cmp::Reverse;
use std::iter::successors;

use super::context::AdminContext;
use super::qos::find_channel;
use super::scan::off_runtime;
use crate::core::cron::Times;
use crate::core::delivery::Blocked;
use crate::core::machine::{Channel, Machine, Schedule, unknown_schedule};
use crate::types::{Name, Rejection, Seq, Timestamp, advice};
use crate::wire::admin::{ScheduleReport, ScheduleStall, ScheduleStallList};

/// How many of the coming times a report shows.
const TIMES_SHOWN: usize = 3;
/// How many stalled schedules the status shows.
const STALLS_SHOWN: usize = 20;

/// A copy of a schedule and of what holds it up, for use outside the machine's lock.
pub(super) struct Observed {
    pub channel: Name,
    name: Name,
    schedule: Schedule,
    blocked: Option<String>,
    /// The event for which a time would be skipped, its date, and a proxy that has it pending.
    overlap: Option<(Seq, Timestamp, Name)>,
    now: Timestamp,
}

impl AdminContext {
    pub(crate) async fn stalled_schedules(&self) -> Result<ScheduleStallList, Rejection> {
        let mut list = ScheduleStallList::default();
        list.schedules = self.schedule_stalls().await?;
        list.schedules.sort_by_key(|stall| Reverse(stall.stalled_ms));
        list.omitted = list.schedules.len().saturating_sub(STALLS_SHOWN) as u64;
        list.schedules.truncate(STALLS_SHOWN);
        Ok(list)
    }

    /// The stalls of all schedules. Only the leader reports any.
    pub(crate) async fn schedule_stalls(&self) -> Result<Vec<ScheduleStall>, Rejection> {
        if self.leadership().tenure.is_none() || !self.replica().read(Machine::has_schedules) {
            return Ok(Vec::new());
        }
        let now = self.date();
        let found = self.observe_schedules(|_, schedule| {
            schedule.overlapped > 0
                || schedule.extras.late_since.is_some()
                || schedule.next.is_some_and(|due| due <= now)
        });
        off_runtime(move || found.iter().filter_map(Observed::stall).collect()).await
    }

    /// Copies the schedules that `is_wanted` accepts with the names of their channels.
    pub(super) fn observe_schedules(
        &self,
        is_wanted: impl Fn(&Name, &Schedule) -> bool,
    ) -> Vec<Observed> {
        let blocked = self.delivery().blocked_schedules();
        let now = self.date();
        self.replica().read(|machine| {
            let wanted = machine
                .schedules()
                .filter(|(channel, _, schedule)| is_wanted(channel.name(), schedule));
            wanted
                .map(|(channel, name, schedule)| {
                    Observed::new(
                        machine,
                        channel,
                        name,
                        schedule,
                        Blocked::find(&blocked, schedule),
                        now,
                    )
                })
                .collect()
        })
    }

    pub(super) fn observe_schedule(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<Observed, Rejection> {
        let blocked = self.delivery().blocked_schedules();
        let now = self.date();
        self.replica().read(|machine| {
            let channel = find_channel(machine, channel)?;
            let of = machine.schedule(channel.id(), name).ok_or_else(|| unknown_schedule(name))?;
            Ok(Observed::new(machine, channel, name, of, Blocked::find(&blocked, of), now))
        })
    }
}

impl Observed {
    fn new(
        machine: &Machine,
        channel: &Channel,
        name: &Name,
        schedule: &Schedule,
        blocked: Option<&Blocked>,
        now: Timestamp,
    ) -> Observed {
        let overlap = machine.overlap(channel, schedule).and_then(|(seq, proxy)| {
            let date = machine.calendar().date(channel.accepted_since(seq)?);
            Some((seq, date, proxy.name().clone()))
        });
        Observed {
            channel: channel.name().clone(),
            name: name.clone(),
            schedule: schedule.clone(),
            blocked: blocked.map(|blocked| blocked.reason.clone()),
            overlap,
            now,
        }
    }

    pub fn report(self) -> ScheduleReport {
        let stall = self.stall();
        let mut report = report(self.channel, self.name, &self.schedule);
        report.blocked = report.blocked.or(self.blocked);
        report.stall = stall;
        report
    }

    fn stall(&self) -> Option<ScheduleStall> {
        let Observed { channel, name, schedule, .. } = self;
        let stall = |cause: &str, since: Timestamp, reason, hint| {
            let mut stall = ScheduleStall::new(channel.clone(), name.clone(), cause, reason, hint);
            stall.stalled_ms = self.now.0.saturating_sub(since.0) / 1000;
            Some(stall)
        };
        let late_since = schedule.extras.late_since;
        if let Some(reason) = &self.blocked {
            let hint = format!(
                "{} shows its limits and backlogs; {} stops the schedule",
                advice!(channel_show, channel),
                advice!(cron_pause, channel, name)
            );
            return stall("blocked", late_since.or(schedule.next)?, reason.clone(), hint);
        }
        if let Some(since) = late_since {
            let reason = "its last time could not be published before the deadline".to_string();
            let hint = format!("{} publishes its event now", advice!(cron_run, channel, name));
            return stall("late", since, reason, hint);
        }
        let (seq, date, proxy) = self.overlap.as_ref().filter(|_| schedule.overlapped > 0)?;
        let next = schedule.next?;
        let first = Times::of(&schedule.definition).ok()?.after(*date);
        let since = first.filter(|first| *first < next)?;
        let reason = format!("it skips its times while proxy '{proxy}' has event {seq} pending");
        let hint = format!(
            "{} says why; remove the proxy if nobody uses it",
            advice!(explain_event, channel, seq)
        );
        stall("overlapping", since, reason, hint)
    }
}

/// The part of a report that follows from the schedule alone.
pub(super) fn report(channel: Name, name: Name, schedule: &Schedule) -> ScheduleReport {
    let definition = &schedule.definition;
    let mut report =
        ScheduleReport::new(channel, name, definition.expression.clone(), definition.zone.clone());
    report.no_overlap = definition.no_overlap;
    report.paused = schedule.paused;
    report.fired = schedule.fired;
    report.missed = schedule.missed;
    report.overlapped = schedule.overlapped;
    report.last_seq = schedule.last.map(|(seq, _)| seq);
    report.deadline_ms = schedule.extras.deadline_ms;
    report.runs = schedule.extras.runs;
    report.last_run_seq = schedule.extras.last_run;
    match Times::of(definition) {
        Ok(times) => {
            let next = successors(schedule.next, |time| times.after(*time));
            report.next = next.take(TIMES_SHOWN).map(|time| times.text(time)).collect();
            report.last_time = schedule.last.map(|(_, time)| times.text(time));
        }
        // A later build may have set a zone that this one lacks.
        Err(unreadable) => report.blocked = Some(unreadable.message),
    }
    report
}
