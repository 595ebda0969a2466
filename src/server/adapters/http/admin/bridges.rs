//! Bridges, which copy events between this cluster and another.

use std::collections::BTreeMap;

use aqueduct_client::unstable::QosEntry;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::{QosInput, subscription};
use super::losses::{Consent, Outlook, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::{Admin, Reply, made, ok, split, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::{Warned, Warning, Warnings};
use crate::adapters::http::{Api, ApiError, Caller, ConsentingCaller};
use crate::client::AdminError;
use crate::support::actions;
use crate::support::reports::{DroppedEvents, bridge_warnings};
use crate::types::{
    BridgeSpec, BridgeUpdate, Code, Direction, Leg, LegUpdate, Level, Name, Rejection, TypePattern,
    parse,
};
use crate::wire::admin::{
    Answer, BridgeChange, BridgeDetails, BridgeRemoved, BridgeReport, LegFilter,
};

/// The port of a server whose address has none.
const CLIENT_PORT: u16 = 7400;

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_bridges, add_bridge))
        .routes(routes!(get_bridge, change_bridge, remove_bridge))
        .routes(routes!(pause_bridge))
        .routes(routes!(resume_bridge))
        .routes(routes!(reseed_bridge))
}

/// A bridge with its details and the filters of its legs.
#[derive(Serialize, ToSchema)]
struct BridgeView {
    #[serde(flatten)]
    bridge: BridgeReport,
    #[serde(flatten)]
    details: BridgeDetails,
    filters: Vec<LegFilter>,
}

/// All bridges, sorted by name.
#[derive(Serialize, ToSchema)]
struct BridgeViews {
    bridges: Vec<BridgeView>,
}

async fn views(admin: &Admin) -> Result<Answer<BridgeViews>, AdminError> {
    let (head, list) = split(admin.bridges().await?);
    let filters = admin.bridge_filters().await?.value;
    let details = admin.bridge_details().await?.value.bridges;
    let view = |bridge: BridgeReport| {
        let details = details.get(&bridge.name).cloned().unwrap_or_default();
        let legs = bridge.legs.iter().filter_map(|leg| filters.of(&bridge.name, leg));
        BridgeView { filters: legs.cloned().collect(), details, bridge }
    };
    Ok(with(&head, BridgeViews { bridges: list.bridges.into_iter().map(view).collect() }))
}

/// List the bridges
#[utoipa::path(get, path = "/v1/bridges", tag = "bridges",
    responses((status = 200, description = "The bridges.", body = Answer<BridgeViews>)))]
async fn list_bridges(caller: Caller) -> Reply {
    ok(&views(&caller.admin()).await?)
}

/// Report a bridge
#[utoipa::path(get, path = "/v1/bridges/{bridge}", tag = "bridges",
    responses((status = 200, description = "The bridge.", body = Answer<BridgeView>)))]
async fn get_bridge(caller: Caller, Path(name): Path<Name>) -> Reply {
    let (head, list) = split(views(&caller.admin()).await?);
    let view = list.bridges.into_iter().find(|view| view.bridge.name == name).ok_or_else(|| {
        Rejection::new(Code::UnknownBridge, format!("there is no bridge '{name}'"))
            .hint("/v1/bridges lists them")
    })?;
    ok(&with(&head, view))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BridgeRequest {
    name: Name,
    /// Client addresses of any of the peer's nodes, as `[SCHEME://]HOST[:PORT]`.
    servers: Vec<String>,
    /// The token to present to the peer, if it requires one.
    token: Option<String>,
    /// The channels to copy.
    legs: Option<Vec<LegRequest>>,
    /// Maps an event's priority at the source to its priority at the destination.
    #[schema(value_type = Option<BTreeMap<String, i16>>)]
    priorities: Option<BTreeMap<i16, i16>>,
    /// The properties of the proxies that the legs consume from.
    qos: Option<QosInput>,
    /// The name by which events address this cluster.
    known_as: Option<Name>,
    /// The bridge whose exports this one carries while that one is disconnected.
    standby_for: Option<Name>,
}

/// The flow between one pair of channels in one direction.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct LegRequest {
    way: Direction,
    /// The channel in this cluster.
    local: Name,
    /// The channel at the peer. By default the one of the same name.
    remote: Option<Name>,
    /// The event types to copy. By default all.
    types: Option<Vec<TypePattern>>,
    /// An expression in CloudEvents SQL that events must pass.
    filter: Option<String>,
}

impl LegRequest {
    fn into_leg(self) -> Leg {
        let LegRequest { way, local, remote, types, filter } = self;
        let remote = remote.unwrap_or_else(|| local.clone());
        Leg { way, local, remote, types: subscription(types, filter.as_deref()) }
    }
}

/// Define a bridge to another cluster
#[utoipa::path(post, path = "/v1/bridges", tag = "bridges", request_body = BridgeRequest,
    responses((status = 201, description = "It was defined.", body = Answer<Warned<BridgeView>>)))]
async fn add_bridge(caller: Caller, Json(body): Json<BridgeRequest>) -> Reply {
    let input = body.qos.unwrap_or_default();
    let spec = BridgeSpec {
        tag: 0,
        servers: servers(&body.servers)?,
        token: body.token.unwrap_or_default().trim().into(),
        legs: body.legs.into_iter().flatten().map(LegRequest::into_leg).collect(),
        priorities: body.priorities.unwrap_or_default(),
        qos: input.qos(Level::Proxy)?,
        known_as: body.known_as,
        standby_for: body.standby_for,
    };
    let admin = caller.admin();
    let (head, bridge) = split(admin.define_bridge(&body.name, &spec).await?);
    let filters = spec.legs.iter().map(|leg| LegFilter::new(&body.name, leg)).collect();
    let mut warnings = warnings_of(&admin, &body.name).await;
    warnings.check_units(&input.0);
    let view = BridgeView { bridge, details: BridgeDetails::default(), filters };
    made(true, &with(&head, warnings.about(view)))
}

fn servers(given: &[String]) -> Result<Vec<String>, ApiError> {
    let servers = given.iter().map(|server| parse::server(server, CLIENT_PORT));
    servers.collect::<Result<_, _>>().map_err(|why| ApiError::malformed(format!("servers: {why}")))
}

async fn warnings_of(admin: &Admin, name: &Name) -> Warnings {
    let mut warnings = Warnings::default();
    for (message, hint) in bridge_warnings(admin, name).await {
        warnings.add(Warning::new(message, hint));
    }
    warnings
}

/// A field that is left out stays as it is.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"legs": [{"way": "export", "channel": "invoices"}]})))]
struct BridgeChangeRequest {
    /// Replaces the addresses. They must lead to the same cluster.
    servers: Option<Vec<String>>,
    /// Replaces the token.
    token: Option<String>,
    /// The legs to add or to change. Others stay.
    legs: Option<Vec<LegChangeRequest>>,
    /// The local channels to stop exporting. Their waiting events are dropped.
    remove_exports: Option<Vec<Name>>,
    /// The remote channels to stop importing. Their waiting events are dropped.
    remove_imports: Option<Vec<Name>>,
    /// Further mappings of priorities. One that maps a priority to itself ends its mapping.
    #[schema(value_type = Option<BTreeMap<String, i16>>)]
    priorities: Option<BTreeMap<i16, i16>>,
    /// The properties to set or unset on the proxies that the legs consume from.
    qos: Option<QosInput>,
    /// The name by which events address this cluster.
    known_as: Option<Name>,
    /// Makes a bridge without exports the standby of this one.
    standby_for: Option<Name>,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// A leg to add or to change. A field that is left out stays as it is.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct LegChangeRequest {
    way: Direction,
    /// The channel that the leg consumes from: the local one of an export, the remote one of an import.
    channel: Name,
    /// The channel that the leg publishes to. For a new leg, by default the one of the same name.
    destination: Option<Name>,
    /// Replaces the event types to copy. Empty means all.
    types: Option<Vec<TypePattern>>,
    /// Replaces the filter. An empty text removes it.
    filter: Option<String>,
}

/// What the removal of a bridge, or of some of its legs, has dropped and left.
#[derive(Serialize, ToSchema)]
struct Removal {
    #[serde(flatten)]
    removed: BridgeRemoved,
    /// The events that waited for each leg that was removed.
    dropped: Vec<DroppedEvents>,
}

/// Change a bridge; the events that wait for it stay
#[utoipa::path(patch, path = "/v1/bridges/{bridge}", tag = "bridges", params(Consent), request_body = BridgeChangeRequest,
    responses((status = 200, description = "It was changed.", body = Answer<WithLosses<Removal>>)))]
async fn change_bridge(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Path(name): Path<Name>,
    Json(body): Json<BridgeChangeRequest>,
) -> Reply {
    let mut update = BridgeUpdate::default();
    update.servers = body.servers.as_deref().map(servers).transpose()?;
    update.token = body.token.map(|token| token.trim().into());
    if update.token.as_deref() == Some("") {
        return Err(
            ApiError::malformed("token: it is empty").hint("leave it out to keep the token")
        );
    }
    for leg in body.legs.into_iter().flatten() {
        let mut change = LegUpdate::new(leg.way, leg.channel);
        change.destination = leg.destination;
        change.patterns = leg.types;
        change.filter = leg.filter;
        update.legs.push(change);
    }
    for (way, names) in
        [(Direction::Export, body.remove_exports), (Direction::Import, body.remove_imports)]
    {
        update.removed.extend(names.into_iter().flatten().map(|name| (way, name)));
    }
    update.priorities = body.priorities.unwrap_or_default();
    let input = body.qos.unwrap_or_default();
    let entries = input.entries(Level::Proxy)?;
    update.qos = entries.iter().flat_map(QosEntry::settings).collect();
    update.known_as = body.known_as;
    update.standby_for = body.standby_for;

    let admin = caller.admin();
    let (mut outlook, result) = Outlook::of(
        actions::update_bridge(&admin, &name, &update).await?.accepting_losses(consents),
    );
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    let (answer, dropped) = result.await?;
    let (head, updated) = split(answer);
    outlook.warnings.add_all(bridge_warnings(&admin, &name).await);
    outlook.warnings.check_units(&input.0);
    let removed = BridgeRemoved { name: name.clone(), left_at_peer: updated.left_at_peer };
    ok(&outlook.added_to(with(&head, Removal { removed, dropped })))
}

/// Remove a bridge and its proxies
#[utoipa::path(delete, path = "/v1/bridges/{bridge}", tag = "bridges",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "What was dropped, and what is left at the peer.", body = Answer<WithLosses<Removal>>)))]
async fn remove_bridge(caller: Caller, Path(name): Path<Name>, options: RemovalOptions) -> Reply {
    let admin = caller.admin();
    let (outlook, result) = Outlook::of(actions::remove_bridge(&admin, &name).await?);
    if is_dry_run(options) {
        return outlook.dry_run();
    }
    let (answer, dropped) = result.await?;
    let (head, removed) = split(answer);
    ok(&outlook.added_to(with(&head, Removal { removed, dropped })))
}

/// Stop a bridge; events wait at their source
#[utoipa::path(post, path = "/v1/bridges/{bridge}/pause", tag = "bridges",
    responses((status = 200, description = "The bridge.", body = Answer<BridgeReport>)))]
async fn pause_bridge(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().change_bridge(&name, BridgeChange::Pause).await?)
}

/// Let a paused bridge continue
#[utoipa::path(post, path = "/v1/bridges/{bridge}/resume", tag = "bridges",
    responses((status = 200, description = "The bridge.", body = Answer<BridgeReport>)))]
async fn resume_bridge(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().change_bridge(&name, BridgeChange::Resume).await?)
}

/// Bind a bridge to the clusters that are at its ends now
///
/// For use after one of them was restored from a backup or created again.
#[utoipa::path(post, path = "/v1/bridges/{bridge}/reseed", tag = "bridges",
    responses((status = 200, description = "The bridge.", body = Answer<BridgeReport>)))]
async fn reseed_bridge(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().change_bridge(&name, BridgeChange::Reseed).await?)
}
