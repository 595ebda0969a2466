//! A hung job, a failing job and poison jobs, and the invariant `jobs-remembered`. Each kind has a channel
//! and a proxy of its name.
//!
//! - The hung job keeps its worker and its attempt, its age never falls, and its proxy becomes `stuck`.
//! - The failing job keeps its error and its attempts, and its proxy stays `failing`.
//! - Poison jobs become dead letters, and the sound jobs that were pulled with them do not.
//!
//! The workers of the first two are gone before the faults begin, so a leader can learn nothing from them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aqueduct::client::{AdminClient, Client, LeaseTerms, PublishOptions, Puller, SubscribeOptions};
use aqueduct::transport::Network;
use aqueduct::types::{Event, JobPage, JobQuery, Name, ProxyCondition, Qos, QosKey, Start};
use aqueduct::unstable::env::TokioRuntime;

use super::actor::LoadPhase;
use crate::history::What;

type Actor = super::actor::Actor<Network, TokioRuntime>;
type Admin = AdminClient<Network>;

const HUNG: &str = "hung";
const FAILING: &str = "failing";
const POISON: &str = "poison";
const ERROR: &str = "no such mailbox";
/// Longer than a run.
const HOUR: Duration = Duration::from_secs(3_600);
const STUCK_MS: u64 = 60_000;
const SETUP_WAIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(200);
/// How long a worker is away after a poison job. Most faults fall into this time.
const RESTART: Duration = Duration::from_millis(1_500);

/// Creates the channels, starts the hung job, and lets the failing job fail three times.
pub async fn prepare(actor: &Actor, admin: &Admin) -> Result<()> {
    let client = actor.client(LoadPhase::Stop).await.context("connect")?;
    for kind in [HUNG, FAILING, POISON] {
        admin.create_channel_with(&Name::new(kind)?, &Qos::default()).await?;
    }
    let mut hung = attach(&client, HUNG, 0).await?;
    publish(&client, HUNG, &[HUNG]).await?;
    let terms = LeaseTerms::default().length(HOUR).commit(true);
    ensure!(hung.fetch_with(1, SETUP_WAIT, terms).await?.len() == 1, "the hung job did not come");
    let mut failing = attach(&client, FAILING, 0).await?;
    publish(&client, FAILING, &[FAILING]).await?;
    for delay in [Duration::ZERO, Duration::ZERO, HOUR] {
        let job = failing.fetch_with(1, SETUP_WAIT, terms).await?.pop();
        failing.fail(job.context("the failing job did not come")?.seq, delay, ERROR).await?;
        failing.flush().await?;
    }
    client.close();
    Ok(())
}

async fn attach(client: &Client, kind: &str, max_deliveries: i64) -> Result<Puller> {
    // No fault lasts as long as a lease.
    let qos = Qos::from([
        (QosKey::ACK_WAIT, 30_000),
        (QosKey::MAX_DELIVERIES, max_deliveries),
        (QosKey::REDELIVERY_DELAY_MAX, 0),
    ]);
    let options = SubscribeOptions { qos, ..SubscribeOptions::durable(Name::new(kind)?) };
    Ok(client.puller(Name::new(kind)?, options).await?)
}

async fn publish(client: &Client, channel: &str, bodies: &[&str]) -> Result<()> {
    let publisher = client.publisher(Name::new(channel)?, PublishOptions::default()).await?;
    for body in bodies {
        publisher.publish(&Event::of_body(body.to_string())).await?;
    }
    Ok(())
}

/// Runs the poison jobs and the checks until the load stops.
pub async fn run(actor: Actor, admin: Admin) {
    let Some(client) = actor.client(LoadPhase::Stop).await else { return };
    tokio::select! {
        () = actor.until(LoadPhase::Stop) => {}
        () = repeat(&actor, || work(&client)) => {}
        () = repeat(&actor, || check_dead_letters(&actor, &client)) => {}
        () = check_reports(&actor, &admin) => {}
    }
    client.close();
}

async fn repeat<F: Future<Output = Result<()>>>(actor: &Actor, start: impl Fn() -> F) {
    loop {
        if let Err(error) = start().await {
            actor.note("bad_job_requests_failed", error.to_string());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A worker that answers for no job of a pull with a poison job. When idle, it publishes more.
async fn work(client: &Client) -> Result<()> {
    let mut puller = attach(client, POISON, 3).await?;
    loop {
        let jobs = puller.fetch_with(8, PAUSE, LeaseTerms::default().commit(true)).await?;
        if jobs.is_empty() {
            publish(client, POISON, &["sound", POISON, "sound"]).await?;
        } else if jobs.iter().any(|job| job.event.body() == POISON) {
            puller.touch_for(&jobs, PAUSE).await?;
            tokio::time::sleep(RESTART).await;
        } else {
            let seqs: Vec<u64> = jobs.iter().map(|job| job.seq).collect();
            puller.ack(&seqs).await?;
        }
    }
}

/// Fails until the first dead letter has created its channel.
async fn check_dead_letters(actor: &Actor, client: &Client) -> Result<()> {
    let options = SubscribeOptions { from: Start::All, ..SubscribeOptions::default() };
    let mut letters = client.subscribe(Name::new(POISON)?.dead_letter(), options).await?;
    loop {
        let letter = letters.next().await?;
        if letter.event.body() == POISON {
            actor.note("poison_jobs_given_up", "");
        } else {
            violated(actor, format!("a sound job is a dead letter: {:?}", letter.dead_letter));
        }
    }
}

async fn check_reports(actor: &Actor, admin: &Admin) {
    let mut age_ms = 0;
    loop {
        if let Some(page) = report(admin, HUNG).await {
            if !is_hung(&page, &actor.by, age_ms) {
                violated(
                    actor,
                    format!("the hung job had run for {age_ms} ms, and is now {page:?}"),
                );
            }
            age_ms = page.activity.longest_running_ms;
            actor.note("hung_job_reports", "");
        }
        if let Some(page) = report(admin, FAILING).await {
            if !is_failing(&page) {
                violated(actor, format!("the failing job is now {page:?}"));
            }
            actor.note("failing_job_reports", "");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// `None` while no leader answers.
async fn report(admin: &Admin, kind: &str) -> Option<JobPage> {
    let name = Name::new(kind).ok()?;
    let answer = admin.jobs(&name, &name, JobQuery::default()).await.ok()?;
    answer.linearizable.then_some(answer.value)
}

fn is_hung(page: &JobPage, worker: &str, age_ms: u64) -> bool {
    let [job] = page.jobs.as_slice() else { return false };
    job.running_ms >= Some(age_ms)
        && job.attempts == 1
        && job.worker.as_ref().is_some_and(|name| name.contains(worker))
        && (age_ms <= STUCK_MS || page.activity.condition == ProxyCondition::Stuck)
}

fn is_failing(page: &JobPage) -> bool {
    let [job] = page.jobs.as_slice() else { return false };
    job.last_error.as_deref() == Some(ERROR)
        && job.failed_attempts == 3
        && page.activity.failed_attempts == 3
        && page.activity.condition == ProxyCondition::Failing
}

fn violated(actor: &Actor, detail: String) {
    actor.record(What::Violated { invariant: "jobs-remembered".into(), detail });
}
