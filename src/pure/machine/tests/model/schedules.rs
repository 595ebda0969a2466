//! The reference model of schedules.

use super::{Answer, Model, refuse};
use crate::machine::{
    Firing, Overdue, Publish, Reply, Schedule, ScheduleDefinition, ScheduleExtras,
};
use crate::types::{ChannelId, Code, LaneId, Name, PayloadKey, Timestamp};

type Key = (ChannelId, Name);

/// Gives a schedule another next time. The times that were due are missed.
fn leave_times(schedule: &mut Schedule, overdue: Option<Overdue>, next: Option<Timestamp>) {
    schedule.missed += overdue
        .filter(|overdue| Some(overdue.due) == schedule.next)
        .map_or(0, |overdue| overdue.count);
    schedule.next = next;
}

impl Model {
    pub(super) fn set_schedule(
        &mut self,
        lane: LaneId,
        key: Key,
        (definition, deadline_ms): (&ScheduleDefinition, Option<u64>),
        next: Timestamp,
        overdue: Option<Overdue>,
    ) -> Answer {
        if !self.channel(key.0)?.is_ordinary() {
            return Err(refuse(Code::NotAllowed));
        }
        let definition = definition.clone();
        let schedule = match self.schedules.remove(&key) {
            Some(old) if old.definition == definition && old.extras.deadline_ms == deadline_ms => {
                old
            }
            Some(mut old) => {
                let times = |definition: &ScheduleDefinition| {
                    (definition.expression.clone(), definition.zone.clone())
                };
                if !old.paused && times(&old.definition) != times(&definition) {
                    leave_times(&mut old, overdue, Some(next));
                }
                let extras = ScheduleExtras { deadline_ms, late_since: None, ..old.extras };
                Schedule { definition, revision: self.next_id(), extras, ..old }
            }
            None => Schedule {
                definition,
                revision: self.next_id(),
                lane,
                paused: false,
                since: next,
                next: Some(next),
                last: None,
                fired: 0,
                missed: 0,
                overlapped: 0,
                extras: ScheduleExtras { deadline_ms, ..ScheduleExtras::default() },
            },
        };
        self.schedules.insert(key, schedule);
        Ok(Reply::Done)
    }

    pub(super) fn pause_schedule(&mut self, key: &Key, overdue: Option<Overdue>) -> Answer {
        let schedule = self.schedules.get_mut(key).ok_or(refuse(Code::BadRequest))?;
        leave_times(schedule, overdue, None);
        schedule.paused = true;
        schedule.extras.late_since = None;
        Ok(Reply::Done)
    }

    pub(super) fn resume_schedule(
        &mut self,
        key: &Key,
        revision: u64,
        next: Option<Timestamp>,
    ) -> Answer {
        let schedule = self.schedules.get_mut(key).ok_or(refuse(Code::BadRequest))?;
        if revision != schedule.revision {
            return Err(refuse(Code::Fenced));
        }
        if std::mem::take(&mut schedule.paused) {
            schedule.next = next;
        }
        Ok(Reply::Done)
    }

    pub(super) fn remove_schedule(&mut self, key: &Key) -> Answer {
        self.schedules.remove(key).map(|_| Reply::Done).ok_or(refuse(Code::BadRequest))
    }

    pub(super) fn fire_schedule(&mut self, payload: PayloadKey, firing: &Firing) -> Answer {
        let key = (firing.publish.channel, firing.name.clone());
        let is_due = |schedule: &Schedule| {
            (schedule.revision, schedule.next) == (firing.revision, Some(firing.due))
                && firing.time <= self.stamp
        };
        let mut schedule =
            self.schedules.get(&key).cloned().filter(is_due).ok_or(refuse(Code::Fenced))?;
        schedule.next = firing.next;
        if schedule.last.is_none_or(|(_, time)| time < firing.time) {
            schedule.missed += firing.missed;
            let mut own =
                schedule.last.map(|(seq, _)| seq).into_iter().chain(schedule.extras.last_run);
            let is_running = own.any(|seq| self.waiting(key.0, seq) > 0);
            let seq = self.channels[&key.0].next_seq();
            let late_since = schedule.extras.late_since.take();
            if schedule
                .extras
                .deadline_ms
                .is_some_and(|ms| firing.time.plus_millis(ms) < self.stamp)
            {
                schedule.missed += 1;
                schedule.extras.late_since = late_since.or(Some(firing.due));
            } else if (schedule.definition.no_overlap && is_running)
                || self.place(payload, &firing.publish, &[])?.duplicate
            {
                schedule.overlapped += 1;
            } else {
                schedule.fired += 1;
                schedule.last = Some((seq, firing.time));
            }
        }
        self.schedules.insert(key, schedule);
        Ok(Reply::Done)
    }

    pub(super) fn run_schedule(
        &mut self,
        payload: PayloadKey,
        name: &Name,
        revision: u64,
        publish: &Publish,
    ) -> Answer {
        let key = (publish.channel, name.clone());
        self.channel(key.0)?;
        let schedule = self.schedules.get(&key).ok_or(refuse(Code::BadRequest))?;
        let runs = schedule.extras.runs + 1;
        if (revision, publish.first_sequence) != (schedule.revision, runs) {
            return Err(refuse(Code::Fenced));
        }
        let placement = self.place(payload, publish, &[])?;
        if placement.duplicate {
            return Err(refuse(Code::NotAllowed));
        }
        let extras = &mut self.schedules.get_mut(&key).unwrap().extras;
        *extras =
            ScheduleExtras { runs, last_run: Some(placement.seq), late_since: None, ..*extras };
        Ok(Reply::Done)
    }
}
