//! Deleted events leave backups and the files of running nodes.

mod marker;
mod search;

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::filters::steps::{fails, publish, run, until};
use crate::http::client::Http;
use crate::support::{Cluster, cluster, secured_cluster};

const SECRET: &str = "private-note";

async fn must(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&Vec::from_iter(line.split(' '))).await
}

/// Whether a file, or any file below a directory, has the text. Files may vanish meanwhile.
fn has(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

/// A few secret events among many others, all in one segment.
async fn publish_and_back_up(cluster: &Cluster) {
    must(cluster, "channel create gone").await;
    must(cluster, "proxy create default kept").await;
    must(cluster, &format!("pub gone {SECRET} --count 5")).await;
    must(cluster, "pub default --size 200 --count 500 --quiet").await;
    let backup = cluster.path("first.backup");
    must(cluster, &format!("backup {}", backup.display())).await;
    assert!(has(&backup, SECRET));
    fs::remove_file(backup).unwrap();
}

#[tokio::test]
async fn a_new_backup_has_no_removed_event_and_restores_the_others() {
    let cluster = secured_cluster(1, "").await;
    publish_and_back_up(&cluster).await;
    must(&cluster, "channel rm gone").await;
    let backup = cluster.path("second.backup");
    must(&cluster, &format!("backup {}", backup.display())).await;
    assert!(!has(&backup, SECRET));
    assert!(fs::metadata(&backup).unwrap().len() > 500 * 200);
    // A restore reads and checks every event that the state needs.
    must(
        &cluster,
        &format!("restore {} --data-dir {}", backup.display(), cluster.path("restored").display()),
    )
    .await;
}

#[tokio::test]
async fn removed_events_leave_the_files_of_every_node_of_a_quiet_and_of_a_busy_cluster() {
    let mut cluster = secured_cluster(3, "erase_within = \"10s\"\n").await;
    let root = cluster.path("");
    publish_and_back_up(&cluster).await;
    assert!(has(&root, SECRET));
    must(&cluster, "channel rm gone").await;
    cluster.until("the quiet nodes have erased", |_| !has(&root, SECRET)).await;

    must(&cluster, "channel create gone").await;
    let load = cluster.spawn(&[
        "pub",
        "gone",
        "x",
        "--count",
        "1000000",
        "--rate",
        "50",
        "--timeout",
        "forever",
    ]);
    must(&cluster, "channel create brief").await;
    must(&cluster, &format!("pub brief {SECRET}")).await;
    assert!(has(&root, SECRET));
    must(&cluster, "qos set brief history_age=1s --yes").await;
    cluster.until("the busy nodes have erased", |_| !has(&root, SECRET)).await;
    drop(load);

    cluster.replace_leader().await;
    assert_eq!(cluster.drain("default", "kept", "2").await.len(), 500);
    cluster.audit().await;
}

#[tokio::test]
async fn the_runbook_erases_a_person_from_backups_and_from_the_files_of_every_node() {
    const KEY: &str = "customer-with-a-rare-name";
    let cluster = secured_cluster(3, "erase_within = \"10s\"\nevent_records_max = 1000\n").await;
    let root = cluster.path("");
    run(&cluster, "channel create orders --qos index_keys=true,retention=forever").await;
    run(&cluster, "channel create invoices --qos keep_last=true").await;
    run(&cluster, "proxy create orders billing").await;
    let order = |n: u64| match n % 500 {
        0 => json!({"partitionkey": KEY, "data": {"note": SECRET}}),
        _ => json!({"partitionkey": format!("other-{n}"), "data": {"note": "kept"}}),
    };
    publish(&cluster, "orders", (0..2600).map(order)).await;
    publish(
        &cluster,
        "invoices",
        [json!({"data": {"customer": KEY}, "subject": SECRET}), json!({"subject": "kept"})],
    )
    .await;
    until(&cluster, "channel show orders", json!({"records": {"on_disk": 2048}})).await;
    for verdict in ["--give-up", "--reason"] {
        let pulled =
            run(&cluster, "pull orders --name billing --batch 500 --ack manual --lease 10m").await;
        let token = pulled[0]["token"].as_str().unwrap();
        run(
            &cluster,
            &format!(
                "nack orders billing {token} {verdict} {SECRET}{}",
                if verdict == "--reason" { " --delay 10m" } else { "" }
            ),
        )
        .await;
    }
    run(&cluster, "qos set orders loss_protection=true").await;
    let backup = cluster.path("erasure.backup");
    let backup_has_person = async || {
        run(&cluster, &format!("backup {}", backup.display())).await;
        let found = [KEY, SECRET].map(|text| has(&backup, text));
        fs::remove_file(&backup).unwrap();
        found
    };
    assert_eq!(backup_has_person().await, [true; 2]);
    fails(&cluster, &format!("events erase orders --key {KEY}"), 3, "allow_erasure=true").await;

    let page = include_str!("../../docs/operate/erase.md");
    let mut counts = Vec::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("   aqueduct ")) {
        let answer = run(&cluster, &line.replace("c-17", KEY)).await.remove(0);
        counts.extend(answer["erased"].as_u64().zip(answer["dead_letters"].as_u64()));
    }
    assert_eq!(counts, [(6, 1), (6, 1), (1, 0), (1, 0)]);
    assert_eq!(backup_has_person().await, [false; 2]);
    cluster.until("the nodes have erased", |_| !has(&root, KEY) && !has(&root, SECRET)).await;
    assert_eq!(run(&cluster, "keys get orders other-1").await[0]["seq"], 2);
    assert_eq!(run(&cluster, "subjects ls invoices").await.len(), 1);
    cluster.audit().await;
}

#[tokio::test]
async fn an_erasure_with_a_name_that_no_event_has_fails_before_it_erases() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "events erase default --filter data.customer='c-17'").await;
    let events = [json!({"data": "text"}), json!({"data": {"customer": "c-17"}})];
    publish(&cluster, "default", events).await;
    let erase = |filter: &str| format!("events erase default --filter \"{filter}\"");
    for filter in ["EXISTS customer AND customer = 'c-17'", "NOT EXISTS customer"] {
        fails(&cluster, &erase(filter), 3, "reads customer, which no event").await;
    }
    let http = Http::new(&cluster.local.http_addrs()[0]);
    for (if_any, status) in [(false, 400), (true, 200)] {
        let body = json!({"filter": "customer = 'c-17'", "if_any": if_any});
        http.json("POST", "/v1/channels/default/events/erase", body).await.json(status);
    }
    let right = erase("data.customer = 'c-17'");
    assert_eq!(run(&cluster, &right).await[0]["erased"], 1);
    fails(&cluster, &right, 3, "--if-any").await;
    assert_eq!(run(&cluster, &format!("{right} --if-any")).await[0]["erased"], 0);
}
