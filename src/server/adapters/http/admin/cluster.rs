//! The cluster as a whole: its status, its members and its leader.

use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, has_code, listing, not_found_if, ok, warned};
use crate::adapters::http::extract::{Json, NoOptions, Path, Query};
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller, ReadingCaller};
use crate::types::{Code, NodeId, parse};
use crate::wire::admin::{
    Answer, Audit, ClusterInfo, ClusterRelease, Members, NodeReport, StatusReport, TimeChange,
    Transferred, UpgradeFinished,
};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(get_status))
        .routes(routes!(get_node))
        .routes(routes!(get_cluster))
        .routes(routes!(audit))
        .routes(routes!(list_members))
        .routes(routes!(remove_member))
        .routes(routes!(leave))
        .routes(routes!(transfer_leadership))
        .routes(routes!(set_time))
        .routes(routes!(release_cluster))
        .routes(routes!(finish_upgrade))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StatusQuery {
    /// Answer from this node's own state, which works without a leader.
    #[param(value_type = Option<bool>)]
    stale: Option<String>,
}

/// Report all nodes, channels and bridges
#[utoipa::path(get, path = "/v1/status", tag = "cluster", params(StatusQuery),
    responses((status = 200, description = "The status.", body = Answer<Warned<StatusReport>>)))]
async fn get_status(caller: Caller, Query(query, warnings): Query<StatusQuery>) -> Reply {
    let stale = query.stale.as_deref().map_or(Ok(false), parse::flag);
    let stale = stale.map_err(|why| ApiError::malformed(format!("stale: {why}")))?;
    listing(&caller, warned(caller.admin().status_report(stale).await?, warnings)).await
}

/// Report the node that answers
#[utoipa::path(get, path = "/v1/node", tag = "cluster",
    responses((status = 200, description = "The node.", body = NodeReport)))]
async fn get_node(caller: Caller) -> Reply {
    ok(&caller.admin().node_status().await?)
}

/// Report the cluster's id, leader and addresses, as the node that answers knows them
#[utoipa::path(get, path = "/v1/cluster", tag = "cluster",
    responses((status = 200, description = "The cluster.", body = ClusterInfo)))]
async fn get_cluster(caller: Caller) -> Reply {
    ok(&caller.admin().cluster_info().await?)
}

/// Compare the state and the ledgers of all nodes
///
/// Commits a checkpoint. The status is 200 even if the nodes differ: look at `equal`.
#[utoipa::path(post, path = "/v1/audit", tag = "cluster",
    responses((status = 200, description = "The result of each node.", body = Answer<Audit>)))]
async fn audit(ReadingCaller(caller): ReadingCaller) -> Reply {
    ok(&caller.admin().audit().await?)
}

/// List the members and their roles
#[utoipa::path(get, path = "/v1/members", tag = "cluster",
    responses((status = 200, description = "The members.", body = Answer<Members>)))]
async fn list_members(caller: Caller) -> Reply {
    ok(&caller.admin().cluster().await?)
}

/// Remove a member for good
#[utoipa::path(delete, path = "/v1/members/{node}", tag = "cluster",
    responses((status = 200, description = "The remaining members.", body = Answer<Members>)))]
async fn remove_member(caller: Caller, Path(node): Path<NodeId>, _: NoOptions) -> Reply {
    let admin = caller.admin();
    match admin.remove(node).await {
        Err(error) if has_code(&error, Code::MembershipRefused) => {
            match admin.cluster().await?.value.members.iter().any(|member| member.id == node) {
                true => Err(error.into()),
                false => Err(not_found_if(Code::MembershipRefused, error)),
            }
        }
        outcome => ok(&outcome?),
    }
}

/// Make the node that answers leave the cluster and stop
///
/// Behind a load balancer that is any node: remove a member by its id instead.
#[utoipa::path(post, path = "/v1/node/leave", tag = "cluster",
    responses((status = 200, description = "The remaining members.", body = Answer<Members>)))]
async fn leave(caller: Caller, _: NoOptions) -> Reply {
    ok(&caller.admin().leave().await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TransferRequest {
    /// The voter that is to lead. By default the one whose log is longest.
    to: Option<NodeId>,
}

/// Hand leadership to another voter
#[utoipa::path(post, path = "/v1/leader/transfer", tag = "cluster", request_body = TransferRequest,
    responses((status = 200, description = "The new leader.", body = Answer<Transferred>)))]
async fn transfer_leadership(caller: Caller, Json(body): Json<TransferRequest>) -> Reply {
    ok(&caller.admin().transfer(body.to).await?)
}

/// Begin the newest protocol, after which the cluster cannot go back to an earlier release
#[utoipa::path(post, path = "/v1/cluster/finish-upgrade", tag = "cluster",
    responses((status = 200, description = "The cluster's protocol before and after.", body = Answer<UpgradeFinished>)))]
async fn finish_upgrade(caller: Caller, _: NoOptions) -> Reply {
    ok(&caller.admin().finish_upgrade().await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReleaseRequest {
    /// Only list what is held.
    dry_run: Option<bool>,
}

/// Release a restored or recovered cluster
///
/// From then on it accepts its users and member clusters, and runs its webhooks, schedules and bridges.
#[utoipa::path(post, path = "/v1/cluster/release", tag = "cluster", request_body = ReleaseRequest,
    responses((status = 200, description = "What was held.", body = Answer<ClusterRelease>)))]
async fn release_cluster(caller: Caller, Json(body): Json<ReleaseRequest>) -> Reply {
    ok(&caller.admin().release_cluster(body.dry_run.unwrap_or(false)).await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SetTimeRequest {
    /// Only report what would change.
    dry_run: Option<bool>,
}

/// Set the cluster's time to the median of the nodes' clocks
#[utoipa::path(post, path = "/v1/cluster/set-time", tag = "cluster", request_body = SetTimeRequest,
    responses((status = 200, description = "What changes.", body = Answer<TimeChange>)))]
async fn set_time(caller: Caller, Json(body): Json<SetTimeRequest>) -> Reply {
    ok(&caller.admin().set_time(body.dry_run.unwrap_or(false)).await?)
}
