//! The schedules of channels. The machine never parses an expression: times arrive in commands, so
//! nodes with different zone rules agree. They are dates, not times of the log.
//!
//! Snapshots and log entries hold these types, so they cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind};
use super::{Channel, Machine, Proxy, Publish, is_of_bridge};
use crate::machine::old_rules::OldRule;
use crate::types::{Cause, ChannelId, LaneId, Name, Rejection, Seq, Timestamp};

/// All schedules, by channel and name.
pub(super) type Schedules = BTreeMap<(ChannelId, Name), Schedule>;

/// What a user has set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleDefinition {
    pub expression: String,
    pub zone: String,
    pub no_overlap: bool,
    /// An encoded event without `id` and `time`.
    pub template: Bytes,
}

/// A schedule and its progress. Each time before `next` has been fired, missed or overlapped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub definition: ScheduleDefinition,
    /// Changes with the definition, and is never used again.
    pub revision: u64,
    /// Labels its events. It is the place of the command that created it, which no real lane has.
    pub lane: LaneId,
    pub paused: bool,
    /// Its first time.
    pub since: Timestamp,
    /// `None` while it is paused, and after its last time.
    pub next: Option<Timestamp>,
    /// The sequence and the time of its last event.
    pub last: Option<(Seq, Timestamp)>,
    pub fired: u64,
    pub missed: u64,
    pub overlapped: u64,
    /// Serialized in a separate snapshot section, which builds before protocol version 16 lack.
    #[serde(skip)]
    pub extras: ScheduleExtras,
}

/// The deadline of a schedule, and the runs that users have asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleExtras {
    /// A time that would fire later than this is missed.
    pub deadline_ms: Option<u64>,
    /// The first of the latest times in a row that missed the deadline.
    pub late_since: Option<Timestamp>,
    pub runs: u64,
    /// The event of the last run.
    pub last_run: Option<Seq>,
}

impl Schedule {
    /// Whether setting it so would change nothing.
    pub fn is_set_to(&self, definition: &ScheduleDefinition, deadline_ms: Option<u64>) -> bool {
        self.definition == *definition && self.extras.deadline_ms == deadline_ms
    }

    /// Labels the events of its runs, which are numbered apart from those of its times. No entry has
    /// so many commands that a real lane has this position.
    pub fn run_lane(&self) -> LaneId {
        LaneId { position: self.lane.position | (1 << 31), ..self.lane }
    }

    pub(super) fn pause(&mut self) {
        self.paused = true;
        self.next = None;
        self.extras.late_since = None;
    }

    /// Counts overdue times as missed, unless a firing or another change has counted them meanwhile.
    pub(super) fn miss(&mut self, overdue: Option<Overdue>) {
        if let Some(overdue) = overdue.filter(|overdue| self.next == Some(overdue.due)) {
            self.missed = self.missed.saturating_add(overdue.count);
        }
    }
}

/// The times of a blocked schedule that have come, and that a pause or a new expression drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// The schedule's `next`, as the leader has read it.
    pub due: Timestamp,
    pub count: u64,
}

/// The event for the times of a schedule from `due` to `time`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Firing {
    pub name: Name,
    pub revision: u64,
    /// The schedule's `next`, as the leader has read it.
    pub due: Timestamp,
    /// The latest time that has come. The event names it.
    pub time: Timestamp,
    /// How many of these times lie before `time`.
    pub missed: u64,
    /// The time after `time`.
    pub next: Option<Timestamp>,
    /// One event, for the schedule's channel.
    pub publish: Publish,
}

impl Machine {
    /// The schedule of this name in a channel.
    pub fn schedule(&self, channel: ChannelId, name: &Name) -> Option<&Schedule> {
        self.schedules.get(&(channel, name.clone()))
    }

    /// All schedules with their channels and names.
    pub fn schedules(&self) -> impl Iterator<Item = (&Channel, &Name, &Schedule)> {
        let all = self.schedules.iter();
        all.filter_map(|((channel, name), schedule)| {
            Some((self.channel(*channel)?, name, schedule))
        })
    }

    pub fn has_schedules(&self) -> bool {
        !self.schedules.is_empty()
    }

    /// The pending event for which a schedule would skip a time now, and a proxy that has it pending.
    pub fn overlap(&self, channel: &Channel, schedule: &Schedule) -> Option<(Seq, &Proxy)> {
        self.own_overlap(channel, schedule).or_else(|| {
            let seq = channel.pending_of_subject(
                &schedule.definition.template,
                &self.proxies,
                self.stamp,
            )?;
            Some((seq, self.proxies(channel.id()).find(|proxy| self.is_pending(proxy.id(), seq))?))
        })
    }

    /// The same for `no_overlap` alone. A bridge only forwards the event, so its proxy does not count.
    pub(super) fn own_overlap(
        &self,
        channel: &Channel,
        schedule: &Schedule,
    ) -> Option<(Seq, &Proxy)> {
        if !schedule.definition.no_overlap {
            return None;
        }
        let counts = |proxy: &Proxy| {
            self.level.follows(OldRule::SchedulesWaitForBridges) || !is_of_bridge(proxy.name())
        };
        let events = [schedule.last.map(|(seq, _)| seq), schedule.extras.last_run];
        events.into_iter().flatten().find_map(|seq| {
            if !channel.is_sealed(seq) {
                channel.slot(seq).filter(|slot| slot.waiting > 0)?;
            }
            let mut proxies = self.proxies(channel.id());
            Some((seq, proxies.find(|proxy| counts(proxy) && self.is_live(proxy.id(), seq))?))
        })
    }

    /// The extras that are in use, by revision.
    pub(super) fn schedule_extras(&self) -> BTreeMap<u64, ScheduleExtras> {
        let all = self.schedules.values().map(|schedule| (schedule.revision, schedule.extras));
        all.filter(|(_, extras)| *extras != ScheduleExtras::default()).collect()
    }

    pub(super) fn restore_schedule_extras(&mut self, mut all: BTreeMap<u64, ScheduleExtras>) {
        for schedule in self.schedules_mut().values_mut() {
            schedule.extras = all.remove(&schedule.revision).unwrap_or_default();
        }
    }

    pub(super) fn schedules_mut(&mut self) -> &mut Schedules {
        Arc::make_mut(&mut self.schedules)
    }

    /// The terms of the schedules in the state hash.
    pub(super) fn schedule_terms(&self) -> impl Iterator<Item = u64> {
        let extras = self.schedule_extras().into_iter();
        let extras = extras.map(|entry| state_hash::of_value(HashKind::ScheduleExtras, &entry));
        self.schedules
            .iter()
            .map(|entry| state_hash::of_value(HashKind::Schedule, &entry))
            .chain(extras)
    }
}

pub fn unknown_schedule(name: &Name) -> Rejection {
    Cause::UnknownSchedule { name: name.clone() }.rejection()
}
