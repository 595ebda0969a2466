//! The schedules of channels. The machine never parses an expression: times arrive in commands, so
//! nodes with different zone rules agree. They are dates, not times of the log.
//!
//! Snapshots and log entries hold these types, so they cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind};
use super::{Channel, Machine, Publish};
use crate::types::{ChannelId, Code, LaneId, Name, Rejection, Seq, Timestamp};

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
}

impl Schedule {
    pub(super) fn pause(&mut self) {
        self.paused = true;
        self.next = None;
    }

    /// Counts overdue times as missed, unless a firing or another change has counted them meanwhile.
    pub(super) fn miss(&mut self, overdue: Option<Overdue>) {
        if let Some(overdue) = overdue.filter(|overdue| self.next == Some(overdue.due)) {
            self.missed = self.missed.saturating_add(overdue.count);
        }
    }

    /// Whether a time is skipped now, because the last event is pending.
    pub(super) fn overlaps(&self, channel: &Channel) -> bool {
        let slot = self.last.and_then(|(seq, _)| channel.slot(seq));
        self.definition.no_overlap && slot.is_some_and(|slot| slot.waiting > 0)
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

    pub(super) fn schedules_mut(&mut self) -> &mut Schedules {
        Arc::make_mut(&mut self.schedules)
    }

    /// The terms of the schedules in the state hash.
    pub(super) fn schedule_terms(&self) -> impl Iterator<Item = u64> {
        self.schedules.iter().map(|entry| state_hash::of_value(HashKind::Schedule, &entry))
    }
}

pub fn unknown_schedule(name: &Name) -> Rejection {
    Rejection::new(Code::BadRequest, format!("the channel has no schedule '{name}'"))
        .hint("`aqueduct cron ls` lists the schedules")
}
