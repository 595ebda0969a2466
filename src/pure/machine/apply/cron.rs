//! The commands that set, pause, remove and fire schedules.

use super::append::{check_ordinary, default_supply};
use super::step::{Answer, LogPosition};
use crate::machine::capacity::largest_share;
use crate::machine::rejections::{channel_full, unknown_channel};
use crate::machine::{
    Channel, Firing, Machine, Overdue, Publish, Reply, Schedule, ScheduleDefinition,
    ScheduleExtras, unknown_schedule,
};
use crate::planted::{Bug, planted};
use crate::types::limits::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use crate::types::{ChannelId, Code, LaneId, Name, PayloadKey, Rejection, Timestamp};

crate::machine::commands! { |machine, place|
    SetSchedule { channel, name, definition, next, overdue } => {
        run: {
            machine.check_quota_of_schedule(*channel, name)?;
            machine.set_schedule(place, *channel, name, (&**definition, None), *next, *overdue)
        },
        since: 15, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Template(definition.template)],
        best_effort: None,
    }
    PauseSchedule { channel, name, overdue } => {
        run: machine.pause_schedule(*channel, name, *overdue),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ResumeSchedule { channel, name, revision, next } => {
        run: machine.resume_schedule(*channel, name, *revision, *next),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    RemoveSchedule { channel, name } => {
        run: machine.remove_schedule(*channel, name),
        since: 15, size: Small, page: None, protection: Ok(()), removes: Some(("cron rm", Removed::Schedule(*channel))),
        stores: [], best_effort: None,
    }
    FireSchedule(firing) => {
        run: machine.fire_schedule(place.payload_key(), firing),
        since: 15, size: About(firing.publish.events.len()), page: None, protection: Ok(()), removes: None,
        stores: [Events(firing.publish)], best_effort: None,
    }
    SetScheduleWithDeadline { channel, name, definition, next, overdue, deadline_ms } => {
        run: {
            machine.check_quota_of_schedule(*channel, name)?;
            machine.set_schedule(place, *channel, name, (&**definition, Some(*deadline_ms)), *next, *overdue)
        },
        since: 16, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Template(definition.template)],
        best_effort: None,
    }
    RunSchedule { name, revision, publish } => {
        run: machine.run_schedule(place.payload_key(), name, *revision, publish),
        since: 16, size: About(publish.events.len()), page: None, protection: Ok(()), removes: None,
        stores: [Events(*publish)], best_effort: None,
    }
}

impl Machine {
    /// Refuses a firing that would fail whatever its event is, so that the leader need not log it.
    pub fn check_firing(&self, channel: &Channel, schedule: &Schedule) -> Result<(), Rejection> {
        if self.own_overlap(channel, schedule).is_some() {
            return Ok(());
        }
        default_supply(channel)?;
        self.check_quota_bytes(channel)?;
        if channel.is_full() { Err(channel_full(channel)) } else { Ok(()) }
    }

    fn set_schedule(
        &mut self,
        place: LogPosition,
        channel: ChannelId,
        name: &Name,
        (definition, deadline_ms): (&ScheduleDefinition, Option<u64>),
        next: Timestamp,
        overdue: Option<Overdue>,
    ) -> Answer {
        if self.schedule(channel, name).is_some_and(|old| old.is_set_to(definition, deadline_ms)) {
            return Ok(Reply::Done);
        }
        let key = (channel, name.clone());
        self.admit_schedule(&key, definition)?;
        let revision = self.next_id();
        let schedule = self.schedules_mut().entry(key).or_insert_with(|| Schedule {
            definition: definition.clone(),
            revision,
            lane: LaneId { index: place.index, position: place.command },
            paused: false,
            since: next,
            next: Some(next),
            last: None,
            fired: 0,
            missed: 0,
            overlapped: 0,
            extras: ScheduleExtras::default(),
        });
        let old = std::mem::replace(&mut schedule.definition, definition.clone());
        let has_other_times =
            old.expression != definition.expression || old.zone != definition.zone;
        if has_other_times && !schedule.paused {
            schedule.miss(overdue);
            schedule.next = Some(next);
        }
        schedule.revision = revision;
        schedule.extras.deadline_ms = deadline_ms;
        schedule.extras.late_since = None;
        // This wakes the delivery task, which starts the timer.
        self.touched.insert(channel);
        Ok(Reply::Done)
    }

    fn admit_schedule(
        &self,
        key: &(ChannelId, Name),
        new: &ScheduleDefinition,
    ) -> Result<(), Rejection> {
        check_ordinary(self.channel(key.0).ok_or_else(unknown_channel)?)?;
        let size = |schedule: &Schedule| schedule.definition.template.len();
        let old = self.schedules.get(key);
        let count = self.schedules.len() + usize::from(old.is_none());
        let others = self.schedules.values().map(size).sum::<usize>() - old.map_or(0, size);
        let bytes = others + new.template.len();
        if count > SCHEDULES_MAX || bytes > SCHEDULES_BYTES_MAX {
            let shares = self.schedules().map(|(channel, _, schedule)| {
                let share =
                    if count > SCHEDULES_MAX { 1 } else { schedule.definition.template.len() };
                (channel.name().as_str(), share)
            });
            let most = largest_share("channel", shares);
            let message = format!(
                "the cluster would have {count} schedules with {bytes} bytes of events, and the \
                 limits are {SCHEDULES_MAX} and {SCHEDULES_BYTES_MAX}{most}"
            );
            return Err(Rejection::new(Code::NotAllowed, message).hint("remove schedules first"));
        }
        Ok(())
    }

    fn pause_schedule(
        &mut self,
        channel: ChannelId,
        name: &Name,
        overdue: Option<Overdue>,
    ) -> Answer {
        let schedule = self.schedule_mut(channel, name)?;
        schedule.miss(overdue);
        schedule.pause();
        Ok(Reply::Done)
    }

    fn resume_schedule(
        &mut self,
        channel: ChannelId,
        name: &Name,
        revision: u64,
        next: Option<Timestamp>,
    ) -> Answer {
        let schedule = self.schedule_mut(channel, name)?;
        if schedule.revision != revision {
            return Err(changed_meanwhile(name));
        }
        if schedule.paused {
            schedule.paused = false;
            schedule.next = next;
        }
        Ok(Reply::Done)
    }

    pub(super) fn remove_schedule(&mut self, channel: ChannelId, name: &Name) -> Answer {
        let removed = self.schedules_mut().remove(&(channel, name.clone()));
        removed.map(|_| Reply::Done).ok_or_else(|| unknown_schedule(name))
    }

    /// Appends the event and stores the next time in one step, so no failover repeats or drops a time.
    fn fire_schedule(&mut self, key: PayloadKey, firing: &Firing) -> Answer {
        let Firing { name, publish, .. } = firing;
        let outdated = || changed_meanwhile(name);
        let channel = self.channel(publish.channel).ok_or_else(outdated)?;
        let schedule = self.schedule(publish.channel, name).ok_or_else(outdated)?;
        let mut is_due = schedule.next == Some(firing.due) && firing.time <= self.date();
        // A new expression can begin with a time that the old one fired while the change was under way.
        let mut has_fired = schedule.last.is_some_and(|(_, last)| firing.time <= last);
        if planted(Bug::ScheduleFiresAgain) {
            is_due = !schedule.paused;
            has_fired = false;
        }
        if !is_due || schedule.revision != firing.revision {
            return Err(outdated());
        }
        if has_fired {
            self.schedule_mut(publish.channel, name)?.next = firing.next;
            return Ok(Reply::Done);
        }
        let deadline = schedule.extras.deadline_ms.map(|ms| firing.time.plus_millis(ms));
        let is_late = deadline.is_some_and(|deadline| self.date() > deadline);
        let placement = if is_late || self.own_overlap(channel, schedule).is_some() {
            None
        } else {
            let supply = default_supply(channel)?;
            self.check_quota_bytes(channel)?;
            self.append_without_lane(key, publish, &supply, 0)?.pop()
        };
        let schedule = self.schedule_mut(publish.channel, name)?;
        // The event has no dedup key, so it is a duplicate only of a pending event of its subject.
        match placement.filter(|placement| !placement.duplicate) {
            Some(placement) => {
                schedule.fired += 1;
                schedule.last = Some((placement.seq, firing.time));
            }
            None if is_late => schedule.missed = schedule.missed.saturating_add(1),
            None => schedule.overlapped += 1,
        }
        schedule.extras.late_since =
            is_late.then_some(schedule.extras.late_since.unwrap_or(firing.due));
        schedule.missed = schedule.missed.saturating_add(firing.missed);
        schedule.next = firing.next;
        Ok(Reply::Done)
    }

    fn run_schedule(
        &mut self,
        key: PayloadKey,
        name: &Name,
        revision: u64,
        publish: &Publish,
    ) -> Answer {
        let channel = self.channel(publish.channel).ok_or_else(unknown_channel)?;
        let schedule =
            self.schedule(publish.channel, name).ok_or_else(|| unknown_schedule(name))?;
        if schedule.revision != revision || publish.first_sequence != schedule.extras.runs + 1 {
            return Err(changed_meanwhile(name));
        }
        let supply = default_supply(channel)?;
        self.check_quota_bytes(channel)?;
        let placement = self.append_without_lane(key, publish, &supply, 0)?.pop();
        if let Some(seq) =
            placement.as_ref().filter(|placed| placed.duplicate).map(|placed| placed.seq)
        {
            let message = format!(
                "event {seq} has the schedule's subject and is pending, so nothing was published"
            );
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint("wait until it is settled: the channel has on_same_subject=keep_first"));
        }
        let extras = &mut self.schedule_mut(publish.channel, name)?.extras;
        extras.runs += 1;
        extras.last_run = placement.map(|placement| placement.seq);
        extras.late_since = None;
        Ok(Reply::Done)
    }

    fn schedule_mut(
        &mut self,
        channel: ChannelId,
        name: &Name,
    ) -> Result<&mut Schedule, Rejection> {
        self.schedules_mut().get_mut(&(channel, name.clone())).ok_or_else(|| unknown_schedule(name))
    }
}

fn changed_meanwhile(name: &Name) -> Rejection {
    Rejection::new(Code::Fenced, format!("schedule '{name}' has changed meanwhile"))
        .hint("try again")
}
