//! Hosts, and the weights of their pools.

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{Outlook, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::{Reply, not_found_if, ok, uncached};
use crate::adapters::http::extract::{NoOptions, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::support::reports::last_host_warning;
use crate::types::{Code, Forecast, Name};
use crate::wire::admin::{Answer, HostEntry, HostList, PoolWeights};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_hosts))
        .routes(routes!(forget_host))
        .routes(routes!(drain_host))
        .routes(routes!(resume_host))
        .routes(routes!(get_traffic))
}

/// The cluster has no codes of their own for a missing host or pool.
fn missing(code: &'static str, error: AdminError) -> ApiError {
    let is_missing = super::has_code(&error, Code::BadRequest);
    let mut error = not_found_if(Code::BadRequest, error);
    if is_missing {
        error.code = code;
    }
    error
}

fn host(outcome: Result<Answer<HostEntry>, AdminError>) -> Reply {
    ok(&outcome.map_err(|error| missing("unknown_host", error))?)
}

/// List the nodes and the hosts with an agent
#[utoipa::path(get, path = "/v1/hosts", tag = "hosts",
    responses((status = 200, description = "The hosts.", body = Answer<HostList>)))]
async fn list_hosts(caller: Caller) -> Reply {
    ok(&caller.admin().hosts().await?)
}

/// Give a host the weight 0 until it is resumed
///
/// A warning says if no other host of its pool takes requests.
#[utoipa::path(post, path = "/v1/hosts/{host}/drain", tag = "hosts",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "The host.", body = Answer<WithLosses<HostEntry>>)))]
async fn drain_host(caller: Caller, Path(name): Path<Name>, options: RemovalOptions) -> Reply {
    let (admin, mut outlook) = (caller.admin(), Outlook::from(Forecast::default()));
    let hosts = admin.hosts().await?.value.hosts;
    outlook.warnings.add_all(last_host_warning(&hosts, &name));
    if is_dry_run(options) {
        return outlook.dry_run();
    }
    let answer = admin.drain_host(&name).await.map_err(|error| missing("unknown_host", error))?;
    ok(&outlook.added_to(answer))
}

/// End the drain of a host
#[utoipa::path(post, path = "/v1/hosts/{host}/resume", tag = "hosts",
    responses((status = 200, description = "The host.", body = Answer<HostEntry>)))]
async fn resume_host(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    host(caller.admin().resume_host(&name).await)
}

/// Forget a host and its drain
///
/// If its agent still runs, it joins again.
#[utoipa::path(delete, path = "/v1/hosts/{host}", tag = "hosts",
    responses((status = 200, description = "Its last entry.", body = Answer<HostEntry>)))]
async fn forget_host(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    host(caller.admin().forget_host(&name).await)
}

/// Return the weights of the hosts of a pool
///
/// While there is no leader, the node answers with the last weights that it had. `stale_ms` is their age.
#[utoipa::path(get, path = "/v1/traffic/{pool}", tag = "hosts",
    responses((status = 200, description = "The weights.", body = Answer<PoolWeights>)))]
async fn get_traffic(caller: Caller, Path(pool): Path<Name>) -> Reply {
    let weights = caller.admin().traffic(&pool).await;
    uncached(ok(&weights.map_err(|error| missing("unknown_pool", error))?))
}
