//! The rows of `bench keys` about `job_history`: how quickly a job is found, and what the property costs.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use indicatif::ProgressBar;

use super::consume::{fill_each, push, until_confirmed};
use super::harness::BenchCluster;
use super::keys::{await_indexes, set, start};
use super::ratios::{BODY_BYTES, Comparison, Plan, against_limit, expect, millis};
use crate::client::{JobPhase, SubscribeOptions};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Event, Name, QosKey, limits};

const KEPT_JOBS: u64 = 10_000_000;
const KEPT_BODY_BYTES: usize = 32;
const ASKED_JOBS: u64 = 100;
const RUN_JOBS: u64 = 1_000_000;

/// Asks for jobs all over a long history.
pub(super) async fn lookups(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(KEPT_JOBS).max(ASKED_JOBS);
    let bench = start(plan, false).await?;
    set(&bench, QosKey::JOB_HISTORY, 1).await?;
    run_jobs(&bench, count, KEPT_BODY_BYTES).await?;
    await_indexes(&bench).await?;
    let (admin, channel) = (connect::admin(&bench.common)?, Name::default_channel());
    let (mut known_ms, mut unknown_ms) = (Vec::new(), Vec::new());
    for _ in 0..ASKED_JOBS {
        for (number, phase, times) in [
            (fastrand::u64(..count), JobPhase::Succeeded, &mut known_ms),
            (count + fastrand::u64(..count), JobPhase::Unknown, &mut unknown_ms),
        ] {
            let (job, began) = (id(number).into(), Instant::now());
            let status = admin.job_status(&channel, &channel, &job, None, Duration::ZERO).await?;
            times.push(millis(began.elapsed()));
            if status.value.phase != phase {
                return Err(anyhow!("the answer for a job was {:?}", status.value).into());
            }
        }
    }
    let slowest = known_ms.iter().chain(&unknown_ms).copied().fold(0.0, f64::max);
    Ok(vec![
        against_limit(("find", "ms"), 50.0, "a job that has ended", known_ms),
        against_limit(("miss", "ms"), 50.0, "an unknown id", unknown_ms),
        against_limit(("slowest", "ms"), 50.0, "of both", vec![slowest]),
    ])
}

/// Runs jobs that succeed at once.
pub(super) async fn rate(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(RUN_JOBS);
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let bench = start(plan, false).await?;
        set(&bench, QosKey::JOB_HISTORY, side as i64).await?;
        let began = Instant::now();
        run_jobs(&bench, count, BODY_BYTES).await?;
        rates[side].push(count as f64 / began.elapsed().as_secs_f64());
    }
    Ok(vec![Comparison::new(("jobs", "jobs/s", "at least 0.95"), ["plain", "with history"], rates)])
}

/// Publishes jobs with ids, and acknowledges them meanwhile at a proxy that has the name of the channel.
async fn run_jobs(bench: &BenchCluster, count: u64, size: usize) -> Result<(), Failure> {
    let channel = Name::default_channel();
    let options = SubscribeOptions {
        credit_events: limits::CREDIT_EVENTS_MAX,
        credit_bytes: limits::CREDIT_BYTES_MAX,
        ..SubscribeOptions::durable(channel.clone())
    };
    let (supplier, consumer) = (bench.client().await?, bench.client().await?);
    let subscriber = consumer.subscribe(channel.clone(), options).await?;
    let bar = ProgressBar::hidden();
    let worker = [tokio::spawn(push(subscriber, bar.clone()))];
    let job = |number| Event::of_body(vec![b'x'; size]).with_id(id(number)).encode().ok();
    let filled = fill_each(&supplier, &channel, &mut (0..count).filter_map(job), count).await;
    let confirmed = if filled.is_ok() { until_confirmed(&bar, count, &worker).await } else { 0 };
    worker[0].abort();
    filled.and_then(|()| expect("acknowledged", confirmed, count))
}

fn id(number: u64) -> String {
    format!("job-{number}")
}
