//! Member clusters: other clusters whose bridges connect to this one with a token of their own.

use axum::http::StatusCode;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{Outlook, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::users::{OVERLAP, RotateRequest, present};
use super::{Admin, Reply, made, ok, split, uncached, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::support::reports::member_proxies_warning;
use crate::types::{ChannelSet, Forecast, MemberCluster, Name, TokenDigest};
use crate::wire::admin::{Answer, ClusterEntry, ClusterList, MemberDetails};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_clusters, add_cluster))
        .routes(routes!(change_cluster, remove_cluster))
        .routes(routes!(reseed_cluster))
        .routes(routes!(rotate_cluster))
}

/// A cluster with the details of a member.
#[derive(Serialize, ToSchema)]
struct ClusterView {
    #[serde(flatten)]
    cluster: ClusterEntry,
    #[serde(flatten)]
    details: MemberDetails,
}

/// The member clusters, followed by other clusters that have sent a report.
#[derive(Serialize, ToSchema)]
struct ClusterViews {
    clusters: Vec<ClusterView>,
}

async fn with_details(admin: &Admin, answer: Answer<ClusterList>, warnings: Warnings) -> Reply {
    let mut members = admin.member_details().await?.value.members;
    let (head, list) = split(answer);
    let view = |cluster: ClusterEntry| ClusterView {
        details: members.remove(&cluster.name).unwrap_or_default(),
        cluster,
    };
    let clusters = list.clusters.into_iter().map(view).collect();
    ok(&with(&head, warnings.about(ClusterViews { clusters })))
}

fn new_token() -> Result<(String, TokenDigest), ApiError> {
    let mut random = [0; 32];
    SystemRandom::new().fill(&mut random).map_err(|_| {
        ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, "this node gets no random bytes")
    })?;
    Ok(TokenDigest::of_new(random))
}

/// List the clusters that exchange events through this one
#[utoipa::path(get, path = "/v1/clusters", tag = "bridges",
    responses((status = 200, description = "The clusters.", body = Answer<ClusterViews>)))]
async fn list_clusters(caller: Caller) -> Reply {
    let admin = caller.admin();
    with_details(&admin, admin.clusters().await?, Warnings::default()).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"name": "paris", "publish": ["orders"], "consume": ["prices"]})))]
struct ClusterRequest {
    name: Name,
    publish: Option<ChannelSet>,
    consume: Option<ChannelSet>,
    /// Whether it may pass on the events of other clusters.
    relay: Option<bool>,
}

/// A member cluster with its token.
#[derive(Serialize, ToSchema)]
struct ClusterWithToken {
    name: Name,
    publish: ChannelSet,
    consume: ChannelSet,
    relay: bool,
    /// The token for the member's bridge. It is never shown again.
    token: String,
}

/// Add a member cluster, and show its token once
#[utoipa::path(post, path = "/v1/clusters", tag = "bridges", request_body = ClusterRequest,
    responses((status = 201, description = "It was added.", body = Answer<ClusterWithToken>)))]
async fn add_cluster(caller: Caller, Json(body): Json<ClusterRequest>) -> Reply {
    let (token, digest) = new_token()?;
    let (admin, relay) = (caller.admin(), body.relay == Some(true));
    let (publish, consume) = (body.publish.unwrap_or_default(), body.consume.unwrap_or_default());
    let member = MemberCluster { name: body.name, token: digest, cluster: None, publish, consume };
    let answer = admin.add_cluster(&member).await.map_err(|error| match error {
        AdminError::Unknown { .. } => ApiError::from(error)
            .hint("if /v1/clusters lists a new member of this name, remove it and add it again"),
        error => error.into(),
    })?;
    let MemberCluster { name, publish, consume, .. } = member;
    // The answer has the only copy of the token, so it is no error if this fails.
    let relay = relay && admin.permit_relay(&name, true).await.is_ok();
    uncached(made(true, &with(&answer, ClusterWithToken { name, publish, consume, relay, token })))
}

/// A member cluster with its new token.
#[derive(Serialize, ToSchema)]
struct RotatedCluster {
    name: Name,
    #[serde(flatten)]
    details: MemberDetails,
    /// The token for the member's bridge. It is never shown again.
    token: String,
}

/// Give a member cluster a new token, and show it once
#[utoipa::path(post, path = "/v1/clusters/{cluster}/rotate", tag = "bridges", request_body = RotateRequest,
    responses((status = 200, description = "The member and its token.", body = Answer<RotatedCluster>)))]
async fn rotate_cluster(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<RotateRequest>,
) -> Reply {
    let (token, digest) = new_token()?;
    let overlap_ms = body.overlap_ms.unwrap_or(OVERLAP.as_millis() as u64);
    let answer = caller.admin().rotate_cluster(&name, digest, overlap_ms).await.map_err(|error| match error {
        AdminError::Unknown { .. } => ApiError::from(error)
            .hint("rotate again, and change the member's bridge at once: that may end its present token"),
        error => error.into(),
    })?;
    let (head, details) = split(answer);
    uncached(ok(&with(&head, RotatedCluster { name, details, token })))
}

/// A field that is left out stays as it is. `null` clears it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ClusterRightsRequest {
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    publish: Option<Option<ChannelSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    consume: Option<Option<ChannelSet>>,
    /// Whether it may pass on the events of other clusters.
    relay: Option<bool>,
}

/// Set what a member cluster may do
#[utoipa::path(patch, path = "/v1/clusters/{cluster}", tag = "bridges",
    request_body = ClusterRightsRequest,
    responses((status = 200, description = "All clusters.", body = Answer<Warned<ClusterViews>>)))]
async fn change_cluster(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<ClusterRightsRequest>,
) -> Reply {
    let [publish, consume] =
        [body.publish, body.consume].map(|field| field.map(Option::unwrap_or_default));
    let admin = caller.admin();
    if let Some(relay) = body.relay {
        admin.permit_relay(&name, relay).await?;
    }
    let answer = admin.permit_cluster(&name, publish, consume.clone()).await?;
    let mut warnings = Warnings::default();
    if let Some(consume) = consume {
        warnings.add_all(member_proxies_warning(&admin, &name, &consume).await);
    }
    with_details(&admin, answer, warnings).await
}

/// Remove a member cluster, and revoke its token
///
/// Its proxies stay, and a warning names them.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}", tag = "bridges",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "The other clusters.", body = Answer<WithLosses<ClusterList>>)))]
async fn remove_cluster(caller: Caller, Path(name): Path<Name>, options: RemovalOptions) -> Reply {
    let (admin, mut outlook) = (caller.admin(), Outlook::from(Forecast::default()));
    if is_dry_run(options) {
        // This refuses a caller that may not see the members.
        admin.clusters().await?;
        outlook
            .warnings
            .add_all(member_proxies_warning(&admin, &name, &ChannelSet::default()).await);
        return outlook.dry_run();
    }
    let answer = admin.remove_cluster(&name).await?;
    outlook.warnings.add_all(member_proxies_warning(&admin, &name, &ChannelSet::default()).await);
    ok(&outlook.added_to(answer))
}

/// Bind a member cluster's token to the next cluster that presents it
#[utoipa::path(post, path = "/v1/clusters/{cluster}/reseed", tag = "bridges",
    responses((status = 200, description = "All clusters.", body = Answer<ClusterList>)))]
async fn reseed_cluster(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().reseed_cluster(&name).await?)
}
