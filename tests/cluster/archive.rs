//! The continuous archive: its archivers, and restores from it.

mod archiver;
mod damage;
mod encryption;
mod erasures;
mod pruning;
mod rescues;
mod restores;
mod runbooks;
mod s3;
pub mod steps;
mod stores;

use rustix::process::Signal;
use serde_json::{Value, json};

use self::steps::{Archiver, Orders, eventually, restore, show, start_on, until_archived, url};
use crate::backup::copies::back_up;
use crate::filters::steps::{run, until, words};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, both, cluster_beside, clusters, secured_cluster};

#[tokio::test]
async fn any_index_restores_across_seals_a_failover_and_a_killed_archiver() {
    const BATCH: usize = 700;
    let mut cluster = secured_cluster(3, "event_records_max = 1000\n").await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    let mut first = Archiver::start(&cluster, &url);
    until_archived(&cluster, &url).await;
    let _second = Archiver::start(&cluster, &url);

    let mut moments = vec![orders.moment(&cluster).await];
    moments.push(orders.publish(&cluster, BATCH).await);
    moments.push(orders.publish(&cluster, BATCH).await);
    until(&cluster, "channel show orders", json!({"records": {"pages": 1}})).await;
    let killed = cluster.kill_leader().await;
    moments.push(orders.publish(&cluster, BATCH).await);
    cluster.restart(killed).await;
    // This base has a page file, and the log after it seals another page.
    run(&cluster, &format!("archive run {url} --once")).await;
    let (moment, ()) = tokio::join!(orders.publish(&cluster, BATCH), first.kill());
    moments.push(moment);
    orders.publish(&cluster, BATCH).await;
    until(&cluster, "channel show orders", json!({"records": {"pages": 3}})).await;
    moments.push(orders.moment(&cluster).await);
    until_archived(&cluster, &url).await;

    let verified = run(&cluster, &format!("archive verify {url} --full")).await.remove(0);
    assert_eq!(verified["periods"].as_array().unwrap().len(), 1, "{verified}");
    assert!(verified["hashes_compared"].as_u64() > Some(0), "{verified}");
    let (mut copy, mut random) = (cluster_beside(1).await, fastrand::Rng::with_seed(1));
    let mut targets = Vec::from_iter(moments.windows(2).map(|pair| {
        (random.u64(pair[0].index + 1..=pair[1].index), pair[0].events..=pair[1].events)
    }));
    let newest = moments[moments.len() - 1];
    targets.push((newest.index, newest.events..=newest.events));
    for (index, expected) in targets {
        let report = restore(&copy, &format!("{url} --until index:{index}")).await;
        assert_eq!(report["last_index"], index);
        start_on(&mut copy, &report).await;
        if index == newest.index {
            // Before the events are listed, which keeps their pages in memory for a minute.
            until(&copy, "channel show orders", json!({"records": {"pages": 3}})).await;
        }
        let events = orders.assert_first_in(&copy).await;
        assert!(expected.contains(&events), "{events} events at index {index}, not {expected:?}");
        assert_eq!(report["next_sequences"]["orders"], events + 1);
    }
}

async fn metric(cluster: &Cluster, name: &str) -> Option<f64> {
    let answer = Http::new(&cluster.local.nodes[0].ready.http_addr)
        .token(CLIENT_TOKEN)
        .get("/metrics")
        .await;
    let text = String::from_utf8_lossy(&answer.body);
    let line = text.lines().find(|line| line.starts_with(&format!("aqueduct_{name}{{")))?;
    Some(line.rsplit_once(' ').unwrap().1.parse().unwrap())
}

fn watches_none(status: &Value) -> bool {
    status["archives"].as_array().is_none_or(Vec::is_empty)
}

/// A backup makes a snapshot, and a node purges its log up to the last snapshot but one.
async fn publish_past_snapshots(cluster: &Cluster, orders: &mut Orders) {
    for _ in 0..3 {
        orders.publish(cluster, 10).await;
        std::fs::remove_file(back_up(cluster).await).unwrap();
    }
}

#[tokio::test]
async fn the_nodes_keep_the_log_for_a_hung_archiver_until_its_archive_is_forgotten() {
    let [cluster, mut copy] = clusters([1, 1]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    let mut archiver = Archiver::start(&cluster, &url);
    let is_restorable = |status: &Value| status["archives"][0]["restorable_until_ms"].is_u64();
    cluster.until("the archiver has reported a base", is_restorable).await;

    archiver.signal(Signal::STOP);
    publish_past_snapshots(&cluster, &mut orders).await;
    let lag_ms = |status: &Value| status["archives"][0]["lag_ms"].as_u64().unwrap();
    let later_ms = lag_ms(&cluster.until("it answers", |_| true).await) + 1000;
    let hung = cluster.until("the lag grows", |status| lag_ms(status) > later_ms).await;
    let has_grown =
        async || metric(&cluster, "archive_lag_seconds").await > Some(later_ms as f64 / 1000.0);
    eventually("the metric grows", has_grown).await;
    assert!(both(&cluster.run(&["status"]).await).contains(&url));

    archiver.signal(Signal::CONT);
    until_archived(&cluster, &url).await;
    let shown = show(&cluster, &url).await;
    assert_eq!(shown["periods"].as_array().unwrap().len(), 1, "{shown}");
    assert_eq!(shown["bases"], 1, "{shown}");
    for (flag, is_watched) in [("", true), ("--as-copy", false)] {
        let report = restore(&copy, &format!("{url} {flag}")).await;
        start_on(&mut copy, &report).await;
        assert_eq!(orders.assert_first_in(&copy).await, 30);
        assert_eq!(watches_none(&copy.until("it answers", |_| true).await), !is_watched, "{flag}");
    }
    let reported = |status: &Value| status["archives"][0]["restorable_until_ms"].as_u64();
    cluster.until("it reports again", |status| reported(status) > reported(&hung)).await;

    archiver.stop().await;
    run(&cluster, &format!("archive forget {url}")).await;
    cluster.until("no archive is watched", watches_none).await;
    eventually("the metric goes", async || metric(&cluster, "archive_lag_seconds").await.is_none())
        .await;
    publish_past_snapshots(&cluster, &mut orders).await;
    let archiver = Archiver::start(&cluster, &url);
    until_archived(&cluster, &url).await;
    assert!(archiver.log().contains("the archive has a gap"), "{}", archiver.log());
    let verified = run(&cluster, &format!("archive verify {url} --full")).await.remove(0);
    assert_eq!(verified["periods"].as_array().unwrap().len(), 2, "{verified}");
}

#[tokio::test]
async fn a_restore_needs_consent_to_lose_a_whole_history_and_can_keep_it() {
    const WARNING: &str = "restore again with --keep-history";
    let [mut cluster, mut keeping] = clusters([1, 1]).await;
    let url = url(&cluster);
    run(&cluster, "channel create orders").await;
    // On a busy machine, the event can be too old before both copies are made.
    let mut seconds = 2;
    let (file, seq) = loop {
        seconds *= 2;
        run(&cluster, &format!("qos set orders retention={seconds}s --yes")).await;
        let seq = run(&cluster, "pub orders old").await[0]["seq"].clone();
        run(&cluster, &format!("archive run {url} --once")).await;
        let file = back_up(&cluster).await;
        if run(&cluster, "channel show orders").await[0]["retained"] != 0 {
            break (file, seq);
        }
    };
    let settings = run(&cluster, "qos get orders").await[0]["qos"].clone();

    let mut said = String::new();
    for (name, source) in [("file", &file), ("archive", &url)] {
        for (dir, flag) in [("plain", "--yes"), ("kept", "--keep-history")] {
            let dir = cluster.path(&format!("{dir}-{name}"));
            let line = format!("restore {source} --data-dir {} {flag}", dir.display());
            let output = cluster.run(&words(&line)).await;
            said = both(&output);
            assert!(output.status.success() && said.contains("its next sequence is"), "{said}");
            assert_eq!(said.contains(WARNING), flag == "--yes", "{said}");
            assert!(said.contains(&format!("retention={seconds}s")), "{said}");
        }
    }

    // The node that keeps the history starts first, so it has had as long as the other to delete it.
    start_on(&mut keeping, &json!({"data_dir": cluster.path("kept-archive")})).await;
    let plain = json!({"data_dir": cluster.path("plain-archive")});
    start_on(&mut cluster, &plain).await;
    until(&cluster, "channel show orders", json!({"retained": 0})).await;
    for source in [&file, &url] {
        let dir = cluster.path("refused");
        let refused = cluster.run(&["restore", source, "--data-dir", dir.to_str().unwrap()]).await;
        assert_eq!(refused.status.code(), Some(64), "{}", both(&refused));
        assert!(both(&refused).contains("past their retention: orders"), "{}", both(&refused));
        assert!(std::fs::read_dir(&dir).map_or(true, |mut files| files.next().is_none()));
    }
    assert_eq!(run(&keeping, "events ls orders").await.last().unwrap()["seq"], seq);

    for advice in said.split("undo that with `aqueduct ").skip(1) {
        run(&keeping, &format!("{} --yes", advice.split_once('`').unwrap().0)).await;
    }
    until(&keeping, "channel show orders", json!({"retained": 0})).await;
    assert_eq!(run(&keeping, "qos get orders").await[0]["qos"], settings);
}
