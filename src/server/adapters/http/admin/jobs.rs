//! A proxy's jobs: listing them, retrying, starting or cancelling them, and giving them up.

use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok, warned};
use crate::adapters::http::extract::{Json, Path, Query};
use crate::adapters::http::pull::in_range;
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::types::{JobPage, JobQuery, JobState, Name, limits};
use crate::wire::admin::{Answer, JobsCancelled, JobsChanged};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_jobs))
        .routes(routes!(retry_jobs))
        .routes(routes!(start_jobs))
        .routes(routes!(give_up_jobs))
        .routes(routes!(cancel_jobs))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Only jobs in this state. By default those that are running, retrying or delayed.
    #[param(inline)]
    state: Option<JobState>,
    /// The first sequence. By default the oldest, or the newest of the finished jobs, which descend.
    from: Option<u64>,
    /// The size of the page: 100 by default.
    #[param(minimum = 1, maximum = 1000)]
    max: Option<u64>,
}

/// List the jobs of a proxy
#[utoipa::path(get, path = "/v1/channels/{channel}/proxies/{proxy}/jobs", tag = "proxies",
    params(PageQuery),
    responses((status = 200, description = "One page.", body = Answer<Warned<JobPage>>)))]
async fn list_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Query(page, warnings): Query<PageQuery>,
) -> Reply {
    let mut query = JobQuery::default();
    query.state = page.state;
    query.identify = true;
    query.from = page.from.unwrap_or_default();
    query.max = in_range("max", page.max.unwrap_or(query.max), 1, limits::JOBS_PER_REQUEST_MAX)?;
    ok(&warned(caller.admin().jobs(&channel, &proxy, query).await?, warnings))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2]})))]
struct RetryJobsRequest {
    /// The sequences of the events.
    #[schema(min_items = 1, max_items = 1000)]
    seqs: Vec<u64>,
}

/// End the leases of jobs, or their waits for a retry
///
/// The status is 200 even if some are left as they are: look at `refused`.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/retry", tag = "proxies",
    request_body(content = RetryJobsRequest, description = "The jobs."),
    responses((status = 200, description = "What became of them.", body = Answer<JobsChanged>)))]
async fn retry_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<RetryJobsRequest>,
) -> Reply {
    ok(&caller.admin().retry_jobs(&channel, &proxy, body.seqs).await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2]})))]
struct StartJobsRequest {
    /// The sequences of the events.
    #[schema(min_items = 1, max_items = 1000)]
    seqs: Vec<u64>,
}

/// Make delayed jobs due now, for all consumers of the channel
///
/// The status is 200 even if some are left as they are: look at `refused`.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/start", tag = "proxies",
    request_body(content = StartJobsRequest, description = "The jobs."),
    responses((status = 200, description = "What became of them.", body = Answer<JobsChanged>)))]
async fn start_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<StartJobsRequest>,
) -> Reply {
    ok(&caller.admin().start_jobs(&channel, &proxy, body.seqs).await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2], "reason": "the customer is gone"})))]
struct GiveUpJobsRequest {
    /// The sequences of the events.
    #[schema(min_items = 1, max_items = 1000)]
    seqs: Vec<u64>,
    /// A note for the dead letters, whose whole reason is cut at 256 bytes.
    reason: Option<String>,
}

/// Make pending events dead letters
///
/// The status is 200 even if some are left as they are: look at `refused`.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/give-up", tag = "proxies",
    request_body(content = GiveUpJobsRequest, description = "The jobs."),
    responses((status = 200, description = "What became of them.", body = Answer<JobsChanged>)))]
async fn give_up_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<GiveUpJobsRequest>,
) -> Reply {
    ok(&caller.admin().give_up_jobs(&channel, &proxy, body.seqs, body.reason).await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2]})))]
struct CancelJobsRequest {
    /// The sequences of the events. Give either these or `id`.
    #[schema(min_items = 1, max_items = 1000)]
    seqs: Option<Vec<u64>>,
    /// The CloudEvents id of a job. It is looked for among the running jobs, and then in one page of the backlog.
    id: Option<String>,
    /// The `next` of the previous answer, to continue the search for `id`.
    from: Option<u64>,
}

/// Cancel jobs, whether they wait or run
///
/// They become `skipped`. It needs the right `publish` or `manage`, and is safe to repeat.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/cancel", tag = "proxies",
    request_body(content = CancelJobsRequest, description = "The jobs."),
    responses((status = 200, description = "What was found.", body = Answer<JobsCancelled>)))]
async fn cancel_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<CancelJobsRequest>,
) -> Reply {
    let admin = caller.admin();
    match (body.seqs, body.id, body.from) {
        (Some(seqs), None, None) => ok(&admin.cancel_jobs(&channel, &proxy, seqs).await?),
        (None, Some(id), from) => ok(&admin.cancel_job_by_id(&channel, &proxy, id, from).await?),
        _ => Err(ApiError::malformed("a cancellation names its jobs either by seqs or by id")
            .hint(r#"send {"seqs":[17]} or {"id":"A-17"}; from belongs to id"#)),
    }
}
