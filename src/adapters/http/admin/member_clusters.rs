//! Member clusters: other clusters whose bridges connect to this one with a token of their own.

use axum::http::StatusCode;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::users::present;
use super::{Reply, made, ok, uncached, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::types::{ChannelSet, MemberCluster, Name, TokenDigest};
use crate::wire::admin::{Answer, ClusterList};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_clusters, add_cluster))
        .routes(routes!(change_cluster, remove_cluster))
        .routes(routes!(reseed_cluster))
}

/// List the clusters that exchange events through this one
#[utoipa::path(get, path = "/v1/clusters", tag = "bridges",
    responses((status = 200, description = "The clusters.", body = Answer<ClusterList>)))]
async fn list_clusters(caller: Caller) -> Reply {
    ok(&caller.admin().clusters().await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"name": "paris", "publish": ["orders"], "consume": ["prices"]})))]
struct ClusterRequest {
    name: Name,
    publish: Option<ChannelSet>,
    consume: Option<ChannelSet>,
}

/// A member cluster with its token.
#[derive(Serialize, ToSchema)]
struct ClusterWithToken {
    name: Name,
    publish: ChannelSet,
    consume: ChannelSet,
    /// The token for the member's bridge. It is never shown again.
    token: String,
}

/// Add a member cluster, and show its token once
#[utoipa::path(post, path = "/v1/clusters", tag = "bridges", request_body = ClusterRequest,
    responses((status = 201, description = "It was added.", body = Answer<ClusterWithToken>)))]
async fn add_cluster(caller: Caller, Json(body): Json<ClusterRequest>) -> Reply {
    let mut random = [0; 32];
    SystemRandom::new().fill(&mut random).map_err(|_| {
        ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, "this node gets no random bytes")
    })?;
    let (token, digest) = TokenDigest::of_new(random);
    let (publish, consume) = (body.publish.unwrap_or_default(), body.consume.unwrap_or_default());
    let member = MemberCluster { name: body.name, token: digest, cluster: None, publish, consume };
    let answer = caller.admin().add_cluster(&member).await.map_err(|error| match error {
        AdminError::Unknown { .. } => ApiError::from(error)
            .hint("if /v1/clusters lists a new member of this name, remove it and add it again"),
        error => error.into(),
    })?;
    let MemberCluster { name, publish, consume, .. } = member;
    uncached(made(true, &with(&answer, ClusterWithToken { name, publish, consume, token })))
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
}

/// Set the channels that a member cluster may use
#[utoipa::path(patch, path = "/v1/clusters/{cluster}", tag = "bridges",
    request_body = ClusterRightsRequest,
    responses((status = 200, description = "All clusters.", body = Answer<ClusterList>)))]
async fn change_cluster(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<ClusterRightsRequest>,
) -> Reply {
    let [publish, consume] =
        [body.publish, body.consume].map(|field| field.map(Option::unwrap_or_default));
    ok(&caller.admin().permit_cluster(&name, publish, consume).await?)
}

/// Remove a member cluster, and revoke its token
#[utoipa::path(delete, path = "/v1/clusters/{cluster}", tag = "bridges",
    responses((status = 200, description = "The other clusters.", body = Answer<ClusterList>)))]
async fn remove_cluster(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().remove_cluster(&name).await?)
}

/// Bind a member cluster's token to the next cluster that presents it
#[utoipa::path(post, path = "/v1/clusters/{cluster}/reseed", tag = "bridges",
    responses((status = 200, description = "All clusters.", body = Answer<ClusterList>)))]
async fn reseed_cluster(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    ok(&caller.admin().reseed_cluster(&name).await?)
}
