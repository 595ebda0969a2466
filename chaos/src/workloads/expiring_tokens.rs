//! A Rust worker and an HTTP worker whose JWTs expire several times during each job, and the invariant
//! `jobs-run-once`: every job starts once, as its first attempt.
//!
//! Both commit their leases and no fault lasts as long as a lease, so nothing excuses a repeat. Each worker
//! has a proxy of its name.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aqueduct::client::{Client, Job, Options, SubscribeOptions};
use aqueduct::transport::Network;
use aqueduct::types::Name;
use aqueduct::unstable::env::TokioRuntime;
use hyper::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::actor::LoadPhase;
use super::http::{Message, Nodes};
use crate::history::{Outcome, What};
use crate::testbed::issuer::BRIEF;
use crate::testbed::{SignIn, Testbed};

type Actor = super::actor::Actor<Network, TokioRuntime>;

const CHANNEL: &str = "long-jobs";
const RUST: &str = "rust";
const HTTP: &str = "http";
/// Longer than a lease, so that a job depends on its renewals.
const JOB: Duration = BRIEF.saturating_mul(6);
const LEASE: &str = "ack_wait=10s";
/// The jobs that each worker runs at once.
const CONCURRENCY: u32 = 4;
/// Enough for a run of an hour.
const JOBS: &str = "1500";
const TOUCH_EVERY: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(200);

/// Creates the user, the channel, its proxies and its jobs.
pub async fn prepare(testbed: &Testbed) -> Result<()> {
    testbed.command(&["user", "add", SignIn::USER, "--no-token", "--consume", CHANNEL]).await?;
    testbed.command(&["channel", "create", CHANNEL]).await?;
    for proxy in [RUST, HTTP] {
        testbed.command(&["proxy", "create", CHANNEL, proxy, "--qos", LEASE]).await?;
    }
    testbed.command(&["pub", CHANNEL, "--count", JOBS]).await
}

/// Runs both workers until the load stops.
pub async fn run(actor: Actor, sign_in: SignIn, http: Vec<String>) {
    let jobs = Arc::new(Jobs { actor, sign_in, started: Mutex::default() });
    let Jobs { actor, sign_in, .. } = &*jobs;
    let nodes = |first| Nodes::new((actor.world.net)(HTTP), &http, first as usize);
    let over_http = (0..CONCURRENCY).map(|first| jobs.work_over_http(nodes(first)));
    let ended = tokio::select! {
        () = actor.until(LoadPhase::Stop) => return,
        renewed = sign_in.issuer.renew_file(&sign_in.jwt_file) => renewed.map(drop),
        worked = jobs.clone().work_in_rust() => worked,
        worked = futures::future::try_join_all(over_http) => worked.map(drop),
    };
    jobs.violated(format!("a worker has ended: {ended:?}"));
}

struct Jobs {
    actor: Actor,
    sign_in: SignIn,
    /// By proxy and sequence.
    started: Mutex<BTreeSet<(&'static str, u64)>>,
}

impl Jobs {
    fn start(&self, proxy: &'static str, seq: u64, attempt: u64) {
        if !self.started.lock().insert((proxy, seq)) {
            self.violated(format!("the {proxy} worker has started job {seq} twice"));
        } else if attempt != 1 {
            self.violated(format!("the {proxy} worker got job {seq} as attempt {attempt}"));
        }
    }

    fn violated(&self, detail: String) {
        self.actor.record(What::Violated { invariant: "jobs-run-once".into(), detail });
    }

    async fn work_in_rust(self: Arc<Self>) -> Result<()> {
        let options = Options::new(self.actor.world.servers.clone());
        let options = options.name(RUST).with_token_file(&self.sign_in.jwt_file);
        // The file may not be written yet.
        let client = loop {
            match Client::connect(options.clone()).await {
                Ok(client) => break client,
                Err(_) => sleep(AGAIN).await,
            }
        };
        let worker =
            client.worker(Name::new(CHANNEL)?, SubscribeOptions::durable(Name::new(RUST)?));
        let handler = move |job: Job| {
            let jobs = self.clone();
            async move {
                jobs.start(RUST, job.delivery.seq, job.delivery.delivery.into());
                sleep(JOB).await;
                jobs.actor.note("rust_jobs_outlasting_tokens", "");
                Ok(())
            }
        };
        Ok(worker.concurrency(CONCURRENCY).run(handler).await?)
    }

    /// Runs one job after the other.
    async fn work_over_http(&self, mut nodes: Nodes) -> Result<()> {
        loop {
            // With its id, a pull whose answer was lost gets the same job again.
            let id = format!("{:x}", fastrand::u64(..));
            let pull = json!({"id": id, "max": 1, "wait_ms": 500});
            let answer = self.post(&mut nodes, "pull", &pull).await?;
            let Some(job) = answer["deliveries"].get(0) else { continue };
            let number = |field: &str| job[field].as_u64().context("a malformed delivery");
            self.start(HTTP, number("seq")?, number("delivery")?);
            let end = Instant::now() + JOB;
            while Instant::now() < end {
                sleep(TOUCH_EVERY).await;
                self.settle(&mut nodes, "touch", job).await?;
            }
            self.settle(&mut nodes, "ack", job).await?;
            self.actor.note("http_jobs_outlasting_tokens", "");
        }
    }

    async fn settle(&self, nodes: &mut Nodes, verdict: &str, job: &Value) -> Result<()> {
        let answer = self.post(nodes, "settle", &json!({verdict: [job["token"]]})).await?;
        let result = &answer["results"][0];
        let is_repeat = verdict == "ack" && result["error"]["code"] == "already_settled";
        ensure!(result["ok"] == true || is_repeat, "{verdict} of job {}: {answer}", job["seq"]);
        Ok(())
    }

    /// Sends a request, each time with a new token, until a node answers it.
    async fn post(&self, nodes: &mut Nodes, action: &str, body: &Value) -> Result<Value> {
        loop {
            let path = format!("/v1/channels/{CHANNEL}/proxies/{HTTP}/{action}");
            let mut message = Message::json(Method::POST, path, body);
            let bearer = format!("Bearer {}", self.sign_in.issuer.brief_token()?);
            message.headers.push(("authorization", bearer));
            match nodes.send(&message).await {
                Outcome::Ok(answer) if answer["results"][0]["error"]["retryable"] != true => {
                    return Ok(answer);
                }
                other => self.actor.note("signed_in_requests_repeated", format!("{other:?}")),
            }
        }
    }
}
