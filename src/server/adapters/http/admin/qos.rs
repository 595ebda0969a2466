//! QoS properties, and suspending and resuming.

use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::QosInput;
use super::target::{ADMIN, CHANNEL, LANE, Named, PROXY, below};
use super::{Admin, Reply, ok, repeated, split, with};
use crate::adapters::http::extract::{Json, NoOptions};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller, ReadingCaller};
use crate::support::reports::{PropertyDefinition, PropertyList, last_values_lost_by_change};
use crate::types::{Level, QosKey, QosValues};
use crate::wire::admin::{Answer, Cut, QosFault, Suspension, Target};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_qos_properties))
        .routes(below(&[CHANNEL, PROXY, ADMIN, LANE], routes!(get_target_qos, set_target_qos)))
        .routes(below(&[CHANNEL, PROXY, ADMIN, LANE], routes!(validate_target_qos)))
        .routes(below(&[PROXY, ADMIN, LANE], routes!(suspend_target)))
        .routes(below(&[PROXY, ADMIN, LANE], routes!(resume_target)))
}

/// List all QoS properties with their levels, ranges and defaults
#[utoipa::path(get, path = "/v1/qos/properties", tag = "qos",
    responses((status = 200, description = "The properties.", body = PropertyList)))]
async fn list_qos_properties(_: Caller) -> Reply {
    ok(&PropertyList::all())
}

/// Report the target's own, inherited and effective QoS properties
#[utoipa::path(get, path = "/qos", tag = "qos",
    responses((status = 200, description = "The properties.", body = Answer<QosValues>)))]
async fn get_target_qos(caller: Caller, Named(target): Named) -> Reply {
    ok(&caller.admin().qos_values(&target).await?)
}

/// The properties after a change, and when it took effect.
#[derive(Serialize, ToSchema)]
struct QosChanged {
    #[serde(flatten)]
    values: QosValues,
    cut: Cut,
}

/// Set or unset QoS properties of the target
///
/// Properties that are not named stay as they are. If one value is invalid, none is set.
#[utoipa::path(patch, path = "/qos", tag = "qos",
    request_body(content = QosInput, example = json!({"max_deliveries": 5, "ack_wait": "1m"})),
    responses((status = 200, description = "The new properties.", body = Answer<Warned<QosChanged>>)))]
async fn set_target_qos(caller: Caller, Named(target): Named, Json(body): Json<QosInput>) -> Reply {
    let set: Vec<_> = body.entries(target.level())?.iter().map(|entry| entry.key()).collect();
    let admin = caller.admin();
    let mut warnings = loss_warnings(&admin, &target, &body).await?;
    let (answer, cut) = repeated(|| admin.change_qos_as_text(&target, &body.0)).await?;
    let (head, values) = split(answer);
    warnings.check_qos(&admin, &target, &set).await;
    ok(&with(&head, warnings.about(QosChanged { values, cut })))
}

/// The warnings about data that a change will delete. They need the state before the change.
async fn loss_warnings(
    admin: &Admin,
    target: &Target,
    change: &QosInput,
) -> Result<Warnings, ApiError> {
    let mut warnings = Warnings::default();
    if let Ok(entries) = change.entries(target.level()) {
        let settings: Vec<_> = entries.iter().map(|entry| entry.setting()).collect();
        warnings.check_units(&change.0);
        warnings.add_all(last_values_lost_by_change(admin, target, &settings).await?);
    }
    Ok(warnings)
}

/// Whether properties could be set.
#[derive(Serialize, ToSchema)]
struct QosCheck {
    /// Whether `errors` is empty.
    ok: bool,
    level: Level,
    errors: Vec<QosFault>,
    /// The properties that can be set at this level.
    possible: Vec<PropertyDefinition>,
}

/// Check whether QoS properties could be set on the target, and change nothing
#[utoipa::path(post, path = "/qos/validate", tag = "qos",
    request_body(content = QosInput, example = json!({"ack_wait": "soon"})),
    responses((status = 200, description = "The faults, if any.", body = Answer<Warned<QosCheck>>)))]
async fn validate_target_qos(
    ReadingCaller(caller): ReadingCaller,
    Named(target): Named,
    Json(body): Json<QosInput>,
) -> Reply {
    let (head, checked) = split(caller.admin().validate_qos(&target, &body.0).await?);
    let (level, errors) = (checked.level, checked.errors);
    let possible = QosKey::at(level).map(PropertyDefinition::of).collect();
    let warnings = loss_warnings(&caller.admin(), &target, &body).await?;
    ok(&with(&head, warnings.about(QosCheck { ok: checked.ok, level, errors, possible })))
}

/// Suspend the target
///
/// A suspended proxy delivers nothing and keeps what comes. A suspended lane accepts nothing. An admin
/// suspends all its proxies or lanes.
#[utoipa::path(post, path = "/suspend", tag = "qos",
    responses((status = 200, description = "It is suspended.", body = Answer<Suspension>)))]
async fn suspend_target(caller: Caller, Named(target): Named, _: NoOptions) -> Reply {
    set_suspended(caller, target, true).await
}

/// Resume the target
#[utoipa::path(post, path = "/resume", tag = "qos",
    responses((status = 200, description = "It is not suspended.", body = Answer<Suspension>)))]
async fn resume_target(caller: Caller, Named(target): Named, _: NoOptions) -> Reply {
    set_suspended(caller, target, false).await
}

async fn set_suspended(caller: Caller, target: Target, suspended: bool) -> Reply {
    let admin = caller.admin();
    ok(&repeated(|| admin.suspend(&target, suspended)).await?)
}
