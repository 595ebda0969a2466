//! `rate_limit_per_key` in real clusters.

mod backlog;
mod workers;

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use self::workers::Workers;
use crate::bridge::add;
use crate::filters::steps::{fails, ledger, publish, run, until};
use crate::http::client::Http;
use crate::support::{Cluster, SOON, cluster, clusters, secured_cluster};
use crate::webhooks::receiver::Receiver;

async fn publish_jobs(cluster: &Cluster, channel: &str, key: &str, count: u64) {
    let job = |_| json!({"partitionkey": key, "data": key});
    publish(cluster, channel, (0..count).map(job)).await;
}

#[tokio::test]
async fn each_key_keeps_its_rate_when_a_leader_is_killed_and_when_one_hangs() {
    let mut cluster = secured_cluster(3, "").await;
    run(&cluster, "proxy create default w --qos rate_limit_per_key=2/s").await;
    publish_jobs(&cluster, "default", "large", 500).await;
    publish_jobs(&cluster, "default", "small", 50).await;
    let workers = Workers::start(&cluster, 2).await;
    let both_go_on = async |tenures: usize| {
        workers
            .until(SOON, |seen| seen.tenures() >= tenures && seen.keys_served_lately(2) == 2)
            .await;
    };
    both_go_on(1).await;

    cluster.replace_leader().await;
    both_go_on(2).await;

    let hung = cluster.leader().await;
    cluster.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    both_go_on(3).await;
    cluster.local.node(hung).unwrap().signal(Signal::CONT).unwrap();
    let before = workers.count();
    workers.until(SOON, |seen| seen.count >= before + 4).await;
    workers.stop().assert_apart(Duration::from_millis(500));
}

#[tokio::test]
async fn explain_names_the_rate_and_a_seek_or_a_replay_does_not_escape_it() {
    let cluster = cluster(1, &[]).await;
    let too_slow = "proxy create default w --qos rate_limit_per_key=10/h";
    fails(&cluster, too_slow, 64, "between 1/m and 100/s").await;
    run(&cluster, "proxy create default w --qos rate_limit_per_key=1/min").await;
    publish_jobs(&cluster, "default", "a", 2).await;
    let taken = async || run(&cluster, "sub default --name w --idle-exit 0.5").await.len();
    assert_eq!(taken().await, 1);
    let waits = json!({"proxies": [{"state": "waiting", "cause": "key_rate"}]});
    let explained = until(&cluster, "explain default 2", waits).await;
    assert!(explained.to_string().contains("rate_limit_per_key=1/m"), "{explained}");

    run(&cluster, "jobs give-up default w 2").await;
    run(&cluster, "dead replay default --all").await;
    assert_eq!(taken().await, 0);
    run(&cluster, "proxy seek default w --from all --yes").await;
    assert_eq!(taken().await, 0);

    run(&cluster, "qos set default --proxy w rate_limit_per_key=100/s").await;
    assert_eq!(run(&cluster, "sub default --name w --until now").await.len(), 3);
}

#[tokio::test]
async fn a_rate_is_exported_and_applied() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "proxy create default w --qos rate_limit_per_key=30/min").await;
    let export = async || String::from_utf8(cluster.run(&["export"]).await.stdout).unwrap();
    let file = cluster.path("cluster.toml");
    std::fs::write(&file, export().await.replace("30/m", "600 per hour")).unwrap();
    run(&cluster, &format!("apply \"{}\" --yes", file.display())).await;
    let exported = export().await;
    assert!(exported.contains("rate_limit_per_key") && exported.contains("600/h"), "{exported}");
}

#[tokio::test]
async fn a_webhook_of_a_best_effort_channel_gets_a_key_at_its_rate() {
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\n").await;
    let receiver = Receiver::accepting().await;
    run(&cluster, "channel create c --qos event_reliability=best_effort,rate_limit_per_key=5/s")
        .await;
    run(&cluster, &format!("proxy create c hook --webhook {}", receiver.url)).await;
    let began = Instant::now();
    publish_jobs(&cluster, "c", "a", 6).await;
    let last = receiver.after(6).await[5].at;
    assert!(last.duration_since(began) >= Duration::from_secs(1));
    ledger(&cluster, "c", "hook", json!({"acked": 6})).await;
}

#[tokio::test]
async fn a_receive_from_a_fifo_queue_has_one_message_of_each_group() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    crate::fair_keys::fill(&http, "jobs.fifo").await;
    run(&cluster, "qos set jobs.fifo rate_limit_per_key=2/s").await;
    let began = Instant::now();
    let receipts: Vec<Value> =
        crate::fair_keys::expect(&http, "jobs.fifo", 10, &["a1", "b1"]).await;
    crate::fair_keys::sqs(&http, "DeleteMessage", receipts[0].clone()).await;
    crate::fair_keys::expect(&http, "jobs.fifo", 10, &["a2"]).await;
    assert!(began.elapsed() >= Duration::from_millis(500));
}

#[tokio::test]
async fn a_bridge_exports_each_key_at_its_rate() {
    let [site, hub] = clusters([1, 1]).await;
    add(&site, &hub.servers(), &["--export", "default"]).await;
    site.until("the bridge has its proxy", |s| s["channels"][0]["proxies"][0].is_object()).await;
    run(&site, "qos set default --proxy bridge.hq rate_limit_per_key=4/s").await;
    let began = Instant::now();
    publish_jobs(&site, "default", "large", 9).await;
    publish_jobs(&site, "default", "small", 1).await;
    hub.until("all have crossed", |s| s["channels"][0]["accepted"] == 10).await;
    assert!(began.elapsed() >= Duration::from_secs(2));
}
