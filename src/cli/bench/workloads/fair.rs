//! The rate at which a fair proxy works off the backlogs of many keys, from disk and from memory.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use super::EVENTS;
use crate::args::BenchAccess;
use crate::bench::consume::{fill_each, push, until_confirmed};
use crate::bench::harness::{BenchCluster, consumer, wait_until_healthy};
use crate::bench::ratios::{BODY_BYTES, Comparison, Plan, expect};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Event, Name, Qos, QosKey};

const SEALED_WITHIN: Duration = Duration::from_secs(120);

pub(super) async fn measure(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let jobs = plan.scaled(2 * EVENTS);
    // With the first limit all records stay in memory, and with the second most are on disk.
    let records_max = [2 * jobs, jobs / 2];
    let mut comparisons = Vec::new();
    for (name, keys) in [("fair", 100), ("fair_many", 1000)] {
        let keys = plan.scaled(keys);
        let mut rates = [Vec::new(), Vec::new()];
        for side in plan.turns() {
            rates[side].push(rate(plan, jobs, keys, records_max[side]).await?);
        }
        comparisons.push(Comparison::new(
            (name, "events/s", "at least 0.5"),
            ["in memory", "on disk"],
            rates,
        ));
    }
    Ok(comparisons)
}

/// Publishes the jobs of one key after another, waits for their sealing, and times a consumer.
async fn rate(plan: &Plan<'_>, jobs: u64, keys: u64, records_max: u64) -> Result<f64, Failure> {
    let settings = format!("event_records_max = {records_max}\n");
    let (common, cluster) =
        BenchAccess::default().spawn(plan.common, plan.nodes, &settings).await?;
    let bench = BenchCluster { load: common.clone(), common, cluster: Some(cluster) };
    wait_until_healthy(&bench, plan.nodes as usize).await?;
    let client = bench.client().await?;
    let channel = Name::default_channel();
    let options = consumer(Qos::from_iter([(QosKey::FAIR_BY_KEY, Some(1))]))?;
    drop(client.puller(channel.clone(), options.clone()).await?);
    let job = |number: u64| {
        Event::of_body(vec![b'x'; BODY_BYTES]).with_key(number * keys / jobs).encode().ok()
    };
    fill_each(&client, &channel, &mut (0..).filter_map(job), jobs).await?;
    // Pages have whole chunks of records, and keep some copies.
    wait_until_sealed(&bench, &channel, jobs.saturating_sub(records_max + jobs / 8 + 2048)).await?;

    let bar = ProgressBar::hidden();
    let began = Instant::now();
    let tasks = [tokio::spawn(push(client.subscribe(channel, options).await?, bar.clone()))];
    expect("consumed", until_confirmed(&bar, jobs, &tasks).await, jobs)?;
    client.close();
    Ok(jobs as f64 / began.elapsed().as_secs_f64())
}

async fn wait_until_sealed(
    bench: &BenchCluster,
    channel: &Name,
    count: u64,
) -> Result<(), Failure> {
    let admin = connect::admin(&bench.common)?;
    let deadline = Instant::now() + SEALED_WITHIN;
    loop {
        let sealed = admin.records(channel).await?.value.on_disk;
        if sealed >= count || Instant::now() >= deadline {
            return expect("on disk", sealed.min(count), count);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
