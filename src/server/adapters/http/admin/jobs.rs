//! A proxy's jobs: listing them, the state of one, retrying, starting or cancelling them, and giving them up.

use std::time::Duration;

use aqueduct_client::unstable::results::result_subject;
use axum::http::HeaderMap;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok, warned};
use crate::adapters::http::extract::{Json, Path, Query};
use crate::adapters::http::prefer::preference;
use crate::adapters::http::pull::in_range;
use crate::adapters::http::wait::{self, Wait};
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminClient;
use crate::core::machine::SubjectKey;
use crate::core::waits::Awaited;
use crate::support::reports::{JobStatusReport, job_status_report};
use crate::transport::Network;
use crate::types::{JobPage, JobQuery, JobState, Name, Seq, limits};
use crate::wire::admin::{Answer, JobPhase, JobRef, JobStatus, JobsCancelled, JobsChanged};

/// A wait for a result that is over from the start lasts so long, in case its client repeats it at once.
const RESULT_PAUSE: Duration = Duration::from_millis(100);

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_jobs))
        .routes(routes!(get_job_status))
        .routes(routes!(retry_jobs))
        .routes(routes!(start_jobs))
        .routes(routes!(give_up_jobs))
        .routes(routes!(cancel_jobs))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Only jobs in this state. By default those that are running, retrying, delayed or spent.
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

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StatusQuery {
    /// The job's CloudEvents id.
    #[param(min_length = 1)]
    id: String,
    /// The sequence that the publish has returned. It only chooses among the jobs with this id.
    seq: Option<u64>,
    /// The subject of a job that was a duplicate. If the event `seq` has it, that event is the job.
    subject: Option<String>,
    /// The channel of results, which the caller must be allowed to read. By default `CHANNEL.results`, if it may.
    #[param(inline)]
    results: Option<Name>,
    /// How long to wait until the job has ended: 0 by default.
    wait_ms: Option<u64>,
}

/// Get the state of a job
///
/// It needs the right `publish` or `consume`. An id that the cluster does not know has the phase `unknown`.
#[utoipa::path(get, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/status", tag = "proxies",
    params(StatusQuery, ("Prefer" = Option<String>, Header, nullable = false, example = "keep-waiting=60000",
        description = "`keep-waiting=MS`: wait for up to MS in all, and send a newline after each `wait_ms`. \
            An answer that has begun so has the status 200, and is `null` in place of an error. \
            `until-result=SEQ`: also answer when `results` has an event for the job above that sequence.")),
    responses((status = 200, description = "Its state.", body = Answer<Warned<JobStatusReport>>)))]
async fn get_job_status(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Query(query, warnings): Query<StatusQuery>,
    headers: HeaderMap,
) -> Reply {
    let StatusQuery { id, seq, subject, results, wait_ms } = query;
    let job = job_ref(id, seq, subject);
    let after = preference(&headers, "until-result").and_then(|text| text.parse().ok());
    wait::answer(caller, &headers, wait_ms, move |caller, wait| async move {
        let results = results.as_ref();
        let answer = tokio::select! { biased;
            answer = await_job(&caller, (&channel, &proxy), job.clone(), results, wait) => answer?,
            () = await_result(&caller, results.zip(after), &job.id) => {
                admin_for_ids(&caller).job_status(&channel, &proxy, &job, results, Duration::ZERO).await?
            }
        };
        ok(&warned(job_status_report(&answer, &proxy), warnings))
    })
    .await
}

/// It passes the refusal of an index on at once, because clients leave a node that stays silent.
fn admin_for_ids(caller: &Caller) -> AdminClient<Network> {
    caller.admin().without_wait_for_index()
}

/// Completes when a channel of results has an event for the job above a sequence. Without those, it never does.
async fn await_result(caller: &Caller, results: Option<(&Name, Seq)>, id: &str) {
    if let Some((channel, after)) = results {
        let waits = &caller.api().options().waits;
        let subject = result_subject(id);
        let result = || Awaited::Subject { subject: SubjectKey::of(&subject), after };
        let mut pause = RESULT_PAUSE;
        while let Ok(has_waited) = waits.until(channel, result(), Duration::MAX).await {
            if !has_waited {
                return tokio::time::sleep(pause).await;
            }
            pause = Duration::ZERO;
        }
    }
    std::future::pending().await
}

/// The status at the job's end, or at the end of `wait`.
async fn await_job(
    caller: &Caller,
    (channel, proxy): (&Name, &Name),
    mut job: JobRef,
    results: Option<&Name>,
    mut wait: Wait,
) -> Result<Answer<JobStatus>, ApiError> {
    let waits = &caller.api().options().waits;
    loop {
        let next_event = waits.next_event(channel, proxy);
        let pending = {
            let there = wait.at_leader();
            let answer =
                admin_for_ids(caller).job_status(channel, proxy, &job, results, there).await?;
            // Nothing may ever wake this wait, so the client decides whether to go on.
            if answer.value.phase == JobPhase::Unknown {
                wait.shorten();
            }
            if answer.value.phase.has_ended() || wait.is_over() {
                return Ok(answer);
            }
            job.follow(&answer.value);
            answer.value.seq.filter(|_| answer.value.phase != JobPhase::Unknown)
        };
        let awaited = match pending {
            // Otherwise only a question that is open at the job's end can tell how it has ended.
            Some(seq) => waits
                .keeps_meaning(channel, seq)
                .then(|| Awaited::JobEnd { proxy: proxy.clone(), seq }),
            None => next_event,
        };
        wait.idle(channel, awaited).await?;
    }
}

fn job_ref(id: String, seq: Option<u64>, subject: Option<String>) -> JobRef {
    let mut job = JobRef::from(id);
    job.seq = seq;
    job.subject = subject;
    job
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
    /// The CloudEvents id of a job.
    id: Option<String>,
    /// Chooses among the jobs with that id, as for a job's status.
    seq: Option<u64>,
    /// The subject of a job that was a duplicate, as for a job's status.
    subject: Option<String>,
    /// The `next` of the previous answer, to continue the search for `id`.
    from: Option<u64>,
}

/// Cancel jobs, whether they wait or run
///
/// They become `skipped`. An id needs the right `publish` or `manage`, and sequences need `manage`. It is safe to repeat.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/jobs/cancel", tag = "proxies",
    request_body(content = CancelJobsRequest, description = "The jobs."),
    responses((status = 200, description = "What was found.", body = Answer<JobsCancelled>)))]
async fn cancel_jobs(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<CancelJobsRequest>,
) -> Reply {
    let admin = admin_for_ids(&caller);
    match (body.seqs, body.id, body.seq, body.from) {
        (Some(seqs), None, None, None) => ok(&admin.cancel_jobs(&channel, &proxy, seqs).await?),
        (None, Some(id), None, from) => {
            ok(&admin.cancel_job_by_id(&channel, &proxy, id, from).await?)
        }
        (None, Some(id), seq, None) => {
            ok(&admin.cancel_job(&channel, &proxy, &job_ref(id, seq, body.subject)).await?)
        }
        _ => Err(ApiError::malformed("a cancellation names its jobs either by seqs or by id")
            .hint(r#"send {"seqs":[17]} or {"id":"A-17"}; from or seq belongs to id"#)),
    }
}
