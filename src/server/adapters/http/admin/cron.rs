//! The schedules of channels.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, listing, made, ok, split, with};
use crate::adapters::http::event::CloudEvent;
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::types::{Cause, Event, Name};
use crate::wire::admin::{Answer, ScheduleList, ScheduleReport, ScheduleSpec};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_schedules))
        .routes(routes!(get_schedule, set_schedule, remove_schedule))
        .routes(routes!(pause_schedule))
        .routes(routes!(resume_schedule))
        .routes(routes!(run_schedule))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ScheduleRequest {
    /// A cron expression, or an interval such as `@every 5m`.
    #[schema(example = "30 2 * * MON-FRI")]
    schedule: String,
    /// The time zone of the expression. The default is its `TZ=` prefix, or UTC.
    #[schema(example = "Europe/Berlin")]
    zone: Option<String>,
    /// Whether a time is skipped while the last event is pending.
    no_overlap: Option<bool>,
    /// A time that would fire more than so many milliseconds late is missed. At least 1000.
    deadline_ms: Option<u64>,
    /// A CloudEvent in which all members are optional. Its `id` and `time` are replaced each time.
    #[schema(value_type = Option<BTreeMap<String, Value>>)]
    event: Option<BTreeMap<String, Box<RawValue>>>,
}

impl ScheduleRequest {
    fn into_spec(self) -> anyhow::Result<ScheduleSpec> {
        let mut members = self.event.unwrap_or_default();
        members.retain(|name, value| name == "data" || value.get() != "null");
        let has_source = members.contains_key("source");
        for (name, default) in
            [("specversion", "1.0"), ("id", "-"), ("source", "-"), ("type", "event")]
        {
            members.entry(name.into()).or_insert(to_raw_value(&Value::from(default))?);
        }
        let mut event = Event::from_cloud_event(&serde_json::to_vec(&members)?)?;
        event.header.variable.retain(|(name, _)| has_source || name != "source");
        let mut spec = ScheduleSpec::new(&self.schedule, &event)?;
        spec.zone = self.zone.unwrap_or(spec.zone);
        spec.no_overlap = self.no_overlap.unwrap_or(false);
        spec.deadline_ms = self.deadline_ms;
        Ok(spec)
    }
}

/// A schedule with its event.
#[derive(Serialize, ToSchema)]
struct ScheduleWithEvent {
    #[serde(flatten)]
    report: ScheduleReport,
    /// The next event, for a caller with `consume`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CloudEvent>)]
    event: Option<Box<RawValue>>,
}

/// List the schedules of a channel
#[utoipa::path(get, path = "/v1/channels/{channel}/schedules", tag = "schedules",
    responses((status = 200, description = "The schedules.", body = Answer<ScheduleList>)))]
async fn list_schedules(caller: Caller, Path(channel): Path<Name>) -> Reply {
    listing(&caller, caller.admin().schedules(Some(channel)).await?).await
}

/// Report a schedule, with its event
#[utoipa::path(get, path = "/v1/channels/{channel}/schedules/{schedule}", tag = "schedules",
    responses((status = 200, description = "The schedule.", body = Answer<ScheduleWithEvent>)))]
async fn get_schedule(caller: Caller, Path((channel, name)): Path<(Name, Name)>) -> Reply {
    let (head, mut report) = split(found(caller.admin().schedule(&channel, &name).await)?);
    let event = report.cloud_event.take().and_then(|json| RawValue::from_string(json).ok());
    ok(&with(&head, ScheduleWithEvent { report, event }))
}

/// Create or replace a schedule
///
/// The caller needs `manage` and `publish`. Counts and a pause stay, and so does the next time if
/// expression and zone are the same.
#[utoipa::path(put, path = "/v1/channels/{channel}/schedules/{schedule}", tag = "schedules",
    request_body = ScheduleRequest,
    responses((status = 201, description = "It is new.", body = Answer<ScheduleReport>),
        (status = 200, description = "It was equal, or is replaced.", body = Answer<ScheduleReport>)))]
async fn set_schedule(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    Json(body): Json<ScheduleRequest>,
) -> Reply {
    let spec = body.into_spec().map_err(|why| {
        ApiError::malformed(format!("`event` is not a CloudEvent 1.0: {why}"))
            .hint("put the body into its member `data`")
    })?;
    let answer = caller.admin().set_schedule(&channel, &name, &spec).await?;
    made(answer.value.created, &answer)
}

/// Remove a schedule; its events stay
#[utoipa::path(delete, path = "/v1/channels/{channel}/schedules/{schedule}", tag = "schedules",
    responses((status = 200, description = "Its last report.", body = Answer<ScheduleReport>)))]
async fn remove_schedule(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    _: NoOptions,
) -> Reply {
    ok(&found(caller.admin().remove_schedule(&channel, &name).await)?)
}

/// Pause a schedule
#[utoipa::path(post, path = "/v1/channels/{channel}/schedules/{schedule}/pause", tag = "schedules",
    responses((status = 200, description = "It is paused.", body = Answer<ScheduleReport>)))]
async fn pause_schedule(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    _: NoOptions,
) -> Reply {
    ok(&found(caller.admin().pause_schedule(&channel, &name, true).await)?)
}

/// Resume a schedule with its next time from now
#[utoipa::path(post, path = "/v1/channels/{channel}/schedules/{schedule}/resume", tag = "schedules",
    responses((status = 200, description = "It runs.", body = Answer<ScheduleReport>)))]
async fn resume_schedule(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    _: NoOptions,
) -> Reply {
    ok(&found(caller.admin().pause_schedule(&channel, &name, false).await)?)
}

/// Publish a schedule's event now
///
/// The caller needs `manage` and `publish`. Each request publishes an event with an id of its own, also
/// while the schedule is paused.
#[utoipa::path(post, path = "/v1/channels/{channel}/schedules/{schedule}/run", tag = "schedules",
    responses((status = 200, description = "`last_run_seq` is the event.", body = Answer<ScheduleReport>)))]
async fn run_schedule(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    _: NoOptions,
) -> Reply {
    ok(&found(caller.admin().run_schedule(&channel, &name).await)?)
}

/// Gives 404 to a missing schedule, for which the cluster has no code.
fn found<T>(outcome: Result<T, AdminError>) -> Result<T, ApiError> {
    outcome.map_err(ApiError::from).map_err(|error| match error.cause.as_deref() {
        Some(Cause::UnknownSchedule { .. }) => {
            error.recoded(StatusCode::NOT_FOUND, "unknown_schedule")
        }
        _ => error,
    })
}
