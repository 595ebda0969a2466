//! A schedule, in a form that is the same whether it comes from a file or from a cluster.

use super::model::Pause;
use crate::server::cron;
use crate::types::{CloudDefaults, Code, Event, Rejection, Value};
use crate::wire::admin::{ScheduleReport, ScheduleSpec};

/// The source that a cluster takes for none.
const NO_SOURCE: &str = "aqueduct-client";

#[derive(Debug, Clone)]
pub struct Schedule {
    /// With expression and zone as a cluster stores them.
    pub spec: ScheduleSpec,
    /// The event as a cluster reports it; `None` if it is hidden from the caller.
    pub event: Option<Event>,
    pub paused: Pause,
}

impl Schedule {
    /// Checks a schedule as a cluster would.
    pub fn of_spec(mut spec: ScheduleSpec) -> Result<Schedule, Rejection> {
        let stored = cron::definition(&spec)?;
        spec.schedule = stored.expression;
        spec.zone = stored.zone;
        let event = spec.event.decode().map_err(invalid)?;
        let defaults = CloudDefaults::in_channel(&Event::default(), 0, NO_SOURCE);
        let event = template(&event.to_cloud_event_json(defaults), NO_SOURCE)?;
        Ok(Schedule { spec, event: Some(event), paused: None })
    }

    /// `source` is what the channel gives to events without a source.
    pub fn of_report(report: ScheduleReport, source: &str) -> Result<Schedule, Rejection> {
        let event = report.cloud_event.map(|json| template(&json, source)).transpose()?;
        let sent = event.clone().unwrap_or_default();
        let mut spec = ScheduleSpec::new(&report.schedule, &sent).map_err(invalid)?;
        spec.zone = report.zone;
        spec.no_overlap = report.no_overlap;
        spec.deadline_ms = report.deadline_ms;
        Ok(Schedule { spec, event, paused: report.paused.then_some(true) })
    }
}

/// An event without what the cluster adds each time.
fn template(cloud_event: &str, default_source: &str) -> Result<Event, Rejection> {
    let mut event = Event::from_cloud_event(cloud_event.as_bytes()).map_err(invalid)?;
    event.header.variable.retain(|(name, value)| match (name.as_str(), value) {
        ("id" | "time", _) => false,
        ("source", Value::Text(source)) => source != default_source,
        _ => true,
    });
    Ok(event)
}

fn invalid(error: impl std::fmt::Display) -> Rejection {
    Rejection::new(Code::BadRequest, format!("the event of the schedule is invalid: {error}"))
}
