//! Schedules: turns what a user writes into the commands that set and fire one.
//!
//! `times` evaluates expressions. The machine stores the results, and the leader's timer is in
//! `delivery`.

mod identity;
mod spelling;
#[cfg(test)]
mod tests;
mod times;
mod warnings;

use std::ops::RangeInclusive;

pub(crate) use self::identity::Clashes;
pub(crate) use self::times::Times;
pub(crate) use self::warnings::warnings;
use crate::core::filter::{Filter, Origin, Subject};
use crate::core::machine::{
    Channel, Command, Firing, Overdue, Publish, Schedule, ScheduleDefinition,
};
use crate::types::limits::{
    SCHEDULE_DEADLINE_MS_MAX, SCHEDULE_DEADLINE_MS_MIN, SCHEDULE_EVENT_BYTES_MAX,
};
use crate::types::{
    ChannelId, ClusterId, Code, Event, EventBytes, EventError, LaneId, Name, Rejection, Side,
    Timestamp, Value,
};
use crate::wire::EventsBlockBuilder;
use crate::wire::admin::ScheduleSpec;

const DEADLINES_MS: RangeInclusive<u64> = SCHEDULE_DEADLINE_MS_MIN..=SCHEDULE_DEADLINE_MS_MAX;

/// The form in which a schedule is stored and compared.
pub fn definition(spec: &ScheduleSpec) -> Result<ScheduleDefinition, Rejection> {
    if let Some(ms) = spec.deadline_ms.filter(|ms| !DEADLINES_MS.contains(ms)) {
        return Err(Rejection::new(Code::BadRequest, format!("a deadline cannot be {ms} ms"))
            .hint("give one from 1s to 366d, or none"));
    }
    let mut event = spec.event.decode().map_err(invalid_event)?;
    if event.start_ms > 0 || event.stop_ms > 0 || event.route.is_some() {
        let message = "the event of a schedule cannot have a start time, a stop time or a route";
        return Err(
            Rejection::new(Code::BadRequest, message).hint("a timeout lets each event expire")
        );
    }
    event.dedup = None;
    event.header.variable.retain(|(name, _)| name != "id" && name != "time");
    let template = event.encode().map_err(invalid_event)?.as_bytes().clone();
    if template.len() > SCHEDULE_EVENT_BYTES_MAX {
        let message = format!(
            "the event has {} bytes, and the limit for a schedule is {SCHEDULE_EVENT_BYTES_MAX}",
            template.len()
        );
        return Err(Rejection::new(Code::EventTooLarge, message)
            .hint("keep the data elsewhere, and name it in the event"));
    }
    let text = spec.schedule.split_whitespace().collect::<Vec<_>>().join(" ");
    let (expression, zone) = spelling::split_zone(&text, spec.zone.trim())?;
    let zone = Times::parse(expression, zone)?.zone_name().into();
    Ok(ScheduleDefinition {
        expression: expression.into(),
        zone,
        no_overlap: spec.no_overlap,
        template,
    })
}

/// The command that sets a schedule whose times begin after `now`.
pub fn set_command(
    channel: ChannelId,
    name: Name,
    spec: &ScheduleSpec,
    now: Timestamp,
    overdue: Option<Overdue>,
) -> Result<Command, Rejection> {
    let definition = Box::new(definition(spec)?);
    let next = Times::of(&definition)?.after(now).ok_or_else(|| {
        Rejection::new(
            Code::BadRequest,
            format!("the schedule '{}' never fires", definition.expression),
        )
        .hint("check that its months have that day, and that its year has not passed")
    })?;
    Ok(match spec.deadline_ms {
        Some(deadline_ms) => Command::SetScheduleWithDeadline {
            channel,
            name,
            definition,
            next,
            overdue,
            deadline_ms,
        },
        None => Command::SetSchedule { channel, name, definition, next, overdue },
    })
}

/// The times of a schedule that have come by `now`, and have no event.
pub(crate) fn overdue(schedule: &Schedule, now: Timestamp) -> Option<Overdue> {
    let due = schedule.next.filter(|due| *due <= now)?;
    // A schedule whose zone this build lacks can still be paused.
    let later = Times::of(&schedule.definition).map_or(0, |times| times.latest(due, now).1);
    Some(Overdue { due, count: later + 1 })
}

/// The command for the times of a schedule that have come by `now`.
pub(crate) fn fire_command(
    target: &Destination,
    name: &Name,
    schedule: &Schedule,
    id_suffix: &str,
    now: Timestamp,
) -> Result<Command, Rejection> {
    let times = Times::of(&schedule.definition)?;
    let due = schedule.next.unwrap_or(now);
    let (time, missed) = times.latest(due, now);
    let event = event(name, &schedule.definition, time, id_suffix)?;
    let publish = target.publish(&event, schedule.lane, schedule.fired + 1)?;
    Ok(Command::FireSchedule(Box::new(Firing {
        name: name.clone(),
        revision: schedule.revision,
        due,
        time,
        missed,
        next: times.after(time),
        publish,
    })))
}

/// The command that publishes a schedule's event at `now`, apart from its times.
pub(crate) fn run_command(
    target: &Destination,
    name: Name,
    schedule: &Schedule,
    now: Timestamp,
) -> Result<Command, Rejection> {
    let number = schedule.extras.runs + 1;
    // The revision keeps the id apart from those of all other schedules with this name.
    let id_suffix = format!("@run-{}-{number}", schedule.revision);
    let event = event(&name, &schedule.definition, now, &id_suffix)?;
    let publish = Box::new(target.publish(&event, schedule.run_lane(), number)?);
    Ok(Command::RunSchedule { name, revision: schedule.revision, publish })
}

/// The event of one time. It has no dedup key, so no supplier can suppress it by using its id first.
pub(crate) fn event(
    name: &Name,
    definition: &ScheduleDefinition,
    time: Timestamp,
    id_suffix: &str,
) -> Result<Event, Rejection> {
    let template = EventBytes::check(definition.template.clone(), SCHEDULE_EVENT_BYTES_MAX);
    let mut event = template.and_then(|template| template.decode()).map_err(invalid_event)?;
    event.header.variable.retain(|entry| !identity::is_default_source(entry));
    let time = times::instant(time).to_string();
    event.header.variable.push(("id".into(), Value::Text(format!("{name}@{time}{id_suffix}"))));
    event.header.variable.push(("time".into(), Value::Text(time)));
    Ok(event)
}

/// A channel with the filter of its default supplier admin, for use outside the machine's lock.
pub(crate) struct Destination {
    pub channel: ChannelId,
    filter: Option<(String, Origin)>,
}

impl Destination {
    pub fn of(channel: &Channel, cluster: ClusterId) -> Destination {
        let admin = channel.admins().get(Side::Supplier, &Name::default_admin());
        let text = admin.and_then(|admin| admin.types.filter().map(String::from));
        let filter = text.map(|text| (text, Origin::new(cluster, channel.name(), channel.id())));
        Destination { channel: channel.id(), filter }
    }

    fn publish(&self, event: &Event, lane: LaneId, sequence: u64) -> Result<Publish, Rejection> {
        let mut block = EventsBlockBuilder::new();
        block.push(&self.admit(event)?);
        let events = block.finish().into_bytes();
        Ok(Publish {
            channel: self.channel,
            lane,
            epoch: 0,
            first_sequence: sequence,
            count: 1,
            events,
        })
    }

    /// Encodes an event that passes the filter. Only the hint of a refusal quotes the event.
    pub fn admit(&self, event: &Event) -> Result<EventBytes, Rejection> {
        let event = event.encode().map_err(invalid_event)?;
        if let Some((text, origin)) = &self.filter
            && let Some(mismatch) =
                Filter::parse_unchecked(text)?.explain(&Subject::new(&event, origin, 0))
        {
            let message = "the event does not pass the filter of supplier admin 'default'";
            return Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("correct the event or the filter: {mismatch}")));
        }
        Ok(event)
    }
}

fn invalid_event(error: EventError) -> Rejection {
    Rejection::new(Code::BadRequest, format!("the event of the schedule is invalid: {error}"))
}
