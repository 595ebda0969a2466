//! QoS properties, and suspending and resuming.

use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::QosInput;
use super::losses::{Consent, Outlook, WithLosses};
use super::target::{ADMIN, CHANNEL, LANE, Named, PROXY, below};
use super::{Reply, ok, repeated, split, with};
use crate::adapters::http::extract::{Json, NoOptions};
use crate::adapters::http::{Api, Caller, ConsentingCaller, ReadingCaller};
use crate::support::actions;
use crate::support::reports::{PropertyDefinition, PropertyList};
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
#[utoipa::path(patch, path = "/qos", tag = "qos", params(Consent),
    request_body(content = QosInput, example = json!({"max_deliveries": 5, "ack_wait": "1m"})),
    responses((status = 200, description = "The new properties.", body = Answer<WithLosses<QosChanged>>)))]
async fn set_target_qos(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Named(target): Named,
    Json(body): Json<QosInput>,
) -> Reply {
    body.entries(target.level())?;
    let admin = caller.admin();
    let (mut outlook, result) =
        Outlook::of(actions::set_qos(&admin, &target, &body.0).await?.accepting_losses(consents));
    outlook.warnings.check_units(&body.0);
    let (answer, cut) = result.await?;
    let (head, values) = split(answer);
    ok(&outlook.added_to(with(&head, QosChanged { values, cut })))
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
    responses((status = 200, description = "The faults, if any.", body = Answer<WithLosses<QosCheck>>)))]
async fn validate_target_qos(
    ReadingCaller(caller): ReadingCaller,
    Named(target): Named,
    Json(body): Json<QosInput>,
) -> Reply {
    let (head, checked) = split(caller.admin().validate_qos(&target, &body.0).await?);
    let (level, mut errors) = (checked.level, checked.errors);
    let possible = QosKey::at(level).map(PropertyDefinition::of).collect();
    let admin = caller.admin();
    let (mut outlook, _) = Outlook::of(actions::set_qos(&admin, &target, &body.0).await?);
    if body.entries(target.level()).is_ok() {
        outlook.warnings.check_units(&body.0);
    }
    if let Some(refusal) = outlook.refusal().filter(|_| checked.ok) {
        errors.extend(body.0.iter().map(|(name, value)| QosFault::for_now(name, value, refusal)));
    }
    ok(&outlook.added_to(with(&head, QosCheck { ok: errors.is_empty(), level, errors, possible })))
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
