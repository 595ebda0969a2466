//! Bridges, which copy events between this cluster and another.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::{QosInput, subscription};
use super::{Admin, Reply, made, ok, split, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::support::reports::if_supported;
use crate::types::{BridgeSpec, Code, Direction, Leg, Level, Name, Rejection, TypePattern, parse};
use crate::wire::admin::{Answer, BridgeChange, BridgeRemoved, BridgeReport, LegFilter};

/// The port of a server whose address has none.
const CLIENT_PORT: u16 = 7400;

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_bridges, add_bridge))
        .routes(routes!(get_bridge, remove_bridge))
        .routes(routes!(pause_bridge))
        .routes(routes!(resume_bridge))
        .routes(routes!(reseed_bridge))
}

/// A bridge with the filters of its legs.
#[derive(Serialize, ToSchema)]
struct BridgeView {
    #[serde(flatten)]
    bridge: BridgeReport,
    filters: Vec<LegFilter>,
}

/// All bridges, sorted by name.
#[derive(Serialize, ToSchema)]
struct BridgeViews {
    bridges: Vec<BridgeView>,
}

async fn views(admin: &Admin) -> Result<Answer<BridgeViews>, AdminError> {
    let (head, list) = split(admin.bridges().await?);
    let filters = if_supported(admin.bridge_filters().await)?.unwrap_or_default();
    let view = |bridge: BridgeReport| {
        let legs = bridge.legs.iter().filter_map(|leg| filters.of(&bridge.name, leg));
        BridgeView { filters: legs.cloned().collect(), bridge }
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
    let servers = body.servers.iter().map(|server| parse::server(server, CLIENT_PORT));
    let servers = servers.collect::<Result<_, _>>();
    let spec = BridgeSpec {
        tag: 0,
        servers: servers.map_err(|why| ApiError::malformed(format!("servers: {why}")))?,
        token: body.token.unwrap_or_default().trim().into(),
        legs: body.legs.into_iter().flatten().map(LegRequest::into_leg).collect(),
        priorities: body.priorities.unwrap_or_default(),
        qos: body.qos.unwrap_or_default().qos(Level::Proxy)?,
        known_as: body.known_as,
        standby_for: body.standby_for,
    };
    let (head, bridge) = split(caller.admin().define_bridge(&body.name, &spec).await?);
    let filters = spec.legs.iter().map(|leg| LegFilter::new(&body.name, leg)).collect();
    let mut warnings = Warnings::default();
    spec.legs.iter().for_each(|leg| warnings.check_filter(leg.types.filter()));
    made(true, &with(&head, warnings.about(BridgeView { bridge, filters })))
}

/// Remove a bridge and its proxies
#[utoipa::path(delete, path = "/v1/bridges/{bridge}", tag = "bridges",
    responses((status = 200, description = "What is left at the peer.", body = Answer<BridgeRemoved>)))]
async fn remove_bridge(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().remove_bridge(&name).await?)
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
