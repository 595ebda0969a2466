//! Kills leaders over a sealed backlog of many keys, and prints the rates that the keys got.
//!
//! For a measurement, these variables change it:
//! - `KEY_RATE_KEYS` and `KEY_RATE_JOBS`: the keys, and the jobs of each.
//! - `KEY_RATE_MIXED=1`: the keys take turns in the backlog. Otherwise one follows the other.
//! - `KEY_RATE_OFF=1`: the proxy has only `fair_by_key`, for a comparison of memory and speed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use aqueduct::client::LaneChoice;
use aqueduct::types::{Event, Name};

use super::workers::{Seen, Served, Workers, connect};
use crate::filters::steps::run;
use crate::support::{Cluster, secured_cluster};

const INTERVAL: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(120);

fn variable(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Publishes the jobs, and waits until most of them are sealed.
async fn fill(cluster: &Cluster, keys: usize, jobs: usize) {
    let is_mixed = variable("KEY_RATE_MIXED", 0) > 0;
    let client = connect(cluster).await;
    let lane = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let mut last = None;
    for number in 0..keys * jobs {
        let key = if is_mixed { number % keys } else { number / jobs };
        let job = Event::of_body(format!("tenant-{key}")).with_key(format!("tenant-{key}"));
        last = Some(lane.send(job.encode().unwrap()).await.unwrap());
    }
    last.unwrap().await.unwrap();
    let began = Instant::now();
    loop {
        let records = run(cluster, "channel show default").await.remove(0)["records"].take();
        if records["on_disk"].as_u64() >= Some((keys * jobs * 2 / 3) as u64) {
            return println!("records: {records}");
        }
        assert!(began.elapsed() < PATIENCE, "the backlog is not sealed: {records}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn print_memory(cluster: &mut Cluster, when: &str) {
    let leader = cluster.leader().await;
    let pid = cluster.local.node(leader).unwrap().pid().unwrap();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let lines =
        status.lines().filter(|line| line.starts_with("RssAnon") || line.starts_with("VmHWM"));
    let words = Vec::from_iter(lines.flat_map(str::split_whitespace));
    println!("the leader's memory {when}: {}", words.join(" "));
}

/// Prints the share of their rate that the keys got in those of their gaps that count.
fn print_shares(seen: &Seen, title: &str, counts: fn(&[Served]) -> bool) {
    let share = |all: &Vec<Served>| {
        let pairs = all.windows(2).filter(|pair| counts(pair));
        let gaps = Vec::from_iter(pairs.map(|pair| pair[1].answered - pair[0].answered));
        let time: Duration = gaps.iter().sum();
        (!gaps.is_empty()).then(|| 100.0 * (INTERVAL * gaps.len() as u32).div_duration_f64(time))
    };
    let mut shares = Vec::from_iter(seen.by_key.values().filter_map(share));
    shares.sort_by(f64::total_cmp);
    let [least, low, median, most] =
        [0, 1, 50, 100].map(|at| shares[(shares.len() - 1) * at / 100]);
    println!(
        "% of 30/m for each key, {title}: least {least:.1}, 1st percentile {low:.1}, median \
         {median:.1}, most {most:.1}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/nightly runs it"]
async fn every_key_of_a_sealed_backlog_is_served_at_its_rate_through_kills_of_leaders() {
    let keys = variable("KEY_RATE_KEYS", 1000);
    let jobs = variable("KEY_RATE_JOBS", 15);
    let has_rate = variable("KEY_RATE_OFF", 0) == 0;
    let total = keys * jobs;
    let mut cluster = secured_cluster(3, &format!("event_records_max = {}\n", total / 5)).await;
    let qos = if has_rate { "rate_limit_per_key=30/m" } else { "fair_by_key=true" };
    run(&cluster, "qos set default max_queue_bytes=16GiB").await;
    run(&cluster, &format!("proxy create default w --qos {qos}")).await;
    fill(&cluster, keys, jobs).await;
    print_memory(&mut cluster, "before the first pull").await;

    let began = Instant::now();
    let workers = Workers::start(&cluster, 4).await;
    for third in 1..=2 {
        workers.until(PATIENCE, |seen| seen.count >= total * third / 3).await;
        print_memory(&mut cluster, "before a kill").await;
        cluster.replace_leader().await;
    }
    workers.until(PATIENCE, |seen| seen.count >= total).await;
    while run(&cluster, "proxy show default w").await[0]["pending"] != 0 {
        let count = workers.count();
        assert!(began.elapsed() < 20 * PATIENCE, "jobs are left after {count} deliveries");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let seen = workers.stop();
    println!("{keys} keys got {} deliveries in {:.1?}", seen.count, began.elapsed());
    print_shares(&seen, "under one leader", |pair| pair[0].tenure == pair[1].tenure);
    print_shares(&seen, "with the failovers", |_| true);

    let all = || seen.by_key.values().flatten();
    assert_eq!(BTreeSet::from_iter(all().map(|served| served.seq)).len(), total);
    if has_rate {
        seen.assert_apart(INTERVAL);
        let first = all().map(|served| served.tenure).min();
        let late = seen.by_key.values().filter(|all| Some(all[0].tenure) != first).count();
        assert_eq!(late, 0, "keys that got nothing in the first third");
    }
}
