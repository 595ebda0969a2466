//! Admin values that describe schedules.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::events::{decode, encode};
use crate::types::{Event, EventBytes, EventError, Name, Seq};

/// When a schedule publishes, and what.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleSpec {
    /// A cron expression such as `30 2 * * MON-FRI` or `@daily`, or an interval such as `@every 5m`.
    pub schedule: String,
    /// The time zone of the expression, such as `Europe/Berlin`. If it is empty, a `TZ=` or `CRON_TZ=`
    /// before the expression decides, or else UTC.
    pub zone: String,
    /// Whether a time is skipped while the last event is pending.
    pub no_overlap: bool,
    /// The event. Its `id` and `time` are replaced each time.
    #[serde(rename = "event_base64", serialize_with = "encode", deserialize_with = "decode")]
    pub event: EventBytes,
    /// A time that would fire more than so many milliseconds late is missed. From 1 s to 366 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
}

impl ScheduleSpec {
    /// A schedule in UTC, unless it names its zone.
    ///
    /// # Errors
    /// The event cannot be encoded.
    pub fn new(schedule: &str, event: &Event) -> Result<ScheduleSpec, EventError> {
        let event = event.encode()?;
        Ok(ScheduleSpec {
            schedule: schedule.into(),
            zone: String::new(),
            no_overlap: false,
            event,
            deadline_ms: None,
        })
    }
}

/// A schedule, and what became of its times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ScheduleReport {
    pub channel: Name,
    pub name: Name,
    /// The cron expression or the interval.
    pub schedule: String,
    pub zone: String,
    /// Whether a time is skipped while the last event is pending.
    pub no_overlap: bool,
    pub paused: bool,
    /// The next three times in RFC 3339, with the zone's offset. Empty if it is paused or has ended.
    pub next: Vec<String>,
    /// The times for which an event was published.
    pub fired: u64,
    /// The times that had no event yet at their deadline or when the next one came, or were blocked
    /// until a pause or a change.
    pub missed: u64,
    /// The times that were skipped because an earlier event was pending.
    pub overlapped: u64,
    /// The sequence of the last event.
    pub last_seq: Option<Seq>,
    /// The time for which the last event was published.
    pub last_time: Option<String>,
    /// Why the event that is due cannot be published.
    pub blocked: Option<String>,
    /// Whether this request has created the schedule.
    pub created: bool,
    /// Whether this request has created, changed or removed the schedule.
    pub changed: bool,
    /// The next event as a CloudEvent in JSON, if one schedule was read with the right `consume`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub cloud_event: Option<String>,
    /// A time that would fire more than so many milliseconds late is missed.
    #[serde(default)]
    pub deadline_ms: Option<u64>,
    /// The events that were published on request. `fired` does not include them.
    #[serde(default)]
    pub runs: u64,
    /// The sequence of the last of those events.
    #[serde(default)]
    pub last_run_seq: Option<Seq>,
    /// Why its times get no events.
    #[serde(default)]
    pub stall: Option<ScheduleStall>,
    /// Likely mistakes in a schedule that this request has set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<ScheduleWarning>,
}

impl ScheduleReport {
    /// A report without times and counts.
    pub fn new(channel: Name, name: Name, schedule: String, zone: String) -> ScheduleReport {
        ScheduleReport {
            channel,
            name,
            schedule,
            zone,
            no_overlap: false,
            paused: false,
            next: Vec::new(),
            fired: 0,
            missed: 0,
            overlapped: 0,
            last_seq: None,
            last_time: None,
            blocked: None,
            created: false,
            changed: false,
            cloud_event: None,
            deadline_ms: None,
            runs: 0,
            last_run_seq: None,
            stall: None,
            warnings: Vec::new(),
        }
    }
}

/// Schedules, sorted by channel and name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ScheduleList {
    pub schedules: Vec<ScheduleReport>,
}

/// A likely mistake in a schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ScheduleWarning {
    pub message: String,
    /// What to do instead.
    pub hint: String,
}

/// Why the times of a schedule get no events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ScheduleStall {
    pub channel: Name,
    /// The schedule's name.
    pub name: Name,
    /// `blocked`, `overlapping` or `late`.
    pub cause: String,
    /// The milliseconds since the first of these times.
    pub stalled_ms: u64,
    /// The cause in words.
    pub reason: String,
    /// What to do.
    pub hint: String,
}

impl ScheduleStall {
    /// A stall that has just begun.
    #[doc(hidden)]
    pub fn new(channel: Name, name: Name, cause: &str, reason: String, hint: String) -> Self {
        ScheduleStall { channel, name, cause: cause.into(), stalled_ms: 0, reason, hint }
    }
}

impl fmt::Display for ScheduleStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ScheduleStall { channel, name, cause, reason, .. } = self;
        write!(f, "schedule '{name}' of channel '{channel}' is {cause}: {reason}")
    }
}

/// The schedules whose times get no events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ScheduleStallList {
    /// Up to 20, the longest stalled first.
    pub schedules: Vec<ScheduleStall>,
    /// The number of the others.
    pub omitted: u64,
}
