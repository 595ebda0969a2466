//! The commands of `docs/operate/archive.md`, with a directory in place of its bucket.

use std::process::Stdio;
use std::time::SystemTime;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::steps::{Archiver, Orders, key_file, keyed, start_on, until_archived, url};
use crate::filters::steps::{fails, ledger, publish, run};
use crate::support::{Cluster, SOON, binary, both, cluster, clusters};

const PAGE: &str = include_str!("../../../docs/operate/archive.md");

/// The commands in the `sh` blocks of a section.
fn commands<const N: usize>(title: &str, url: &str) -> [String; N] {
    let (_, rest) = PAGE.split_once(&format!("\n## {title}\n")).expect(title);
    let section = rest.split("\n## ").next().unwrap().replace("\\\n", "");
    let blocks = section.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty());
    let own = |line: &str| {
        let line = line.replace("sudo -E -u aqueduct ", "").replace("/etc/aqueduct/", "");
        line.replace("archive.key", &key_file(url)).replace("s3://backups/aqueduct", url)
    };
    let commands = Vec::from_iter(lines.map(own));
    commands.try_into().expect("as many commands as the test runs")
}

/// Puts the test's own value in place of the manual's example.
fn with(line: &str, example: &str, value: &str) -> String {
    assert!(line.contains(example), "no {example} in {line}");
    line.replace(example, value)
}

/// A shell in the cluster's directory, whose `aqueduct` talks to these servers by default.
fn shell(cluster: &Cluster, servers: &str, line: &str) -> Command {
    let line = line.strip_prefix("aqueduct ").expect("a command of the program");
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!("exec \"$0\" {line}")]).arg(binary());
    shell.current_dir(cluster.path("")).env("AQUEDUCT_SERVERS", servers);
    shell.stdin(Stdio::null()).kill_on_drop(true);
    shell
}

/// Runs a line that must succeed, and returns what it has printed.
async fn sh(cluster: &Cluster, line: &str) -> String {
    let ended = tokio::time::timeout(SOON, shell(cluster, &cluster.servers(), line).output()).await;
    let output = ended.expect(line).unwrap();
    assert!(output.status.success(), "{line}: {}", both(&output));
    both(&output)
}

/// The data of the events that are pending for a proxy, which acknowledges them.
async fn receive(cluster: &Cluster, proxy: &str) -> Vec<Value> {
    let pending = run(cluster, &format!("proxy show orders {proxy}")).await[0]["pending"].clone();
    let line = format!("sub orders --name {proxy} --max {pending} --idle-exit 30 --cloud-events");
    let events = run(cluster, &line).await;
    ledger(cluster, "orders", proxy, json!({"pending": 0})).await;
    events.iter().filter_map(|event| event.get("data").cloned()).collect()
}

#[tokio::test]
async fn the_runbook_for_a_lost_site_brings_back_events_and_acknowledgements() {
    let [mut lost, mut new] = clusters([1, 1]).await;
    let url = url(&new);
    let [keygen, archive] = commands("Set up an archiver", &url);
    sh(&lost, &keygen).await;
    let mut orders = Orders::create(&lost).await;
    run(&lost, "proxy create orders billing").await;
    let mut archiver = Archiver::spawn(shell(&lost, &lost.servers(), &archive));
    until_archived(&lost, &keyed(&url)).await;
    orders.publish(&lost, 100).await;
    run(&lost, "sub orders --name billing --max 40").await;
    ledger(&lost, "orders", "billing", json!({"acked": 40})).await;
    until_archived(&lost, &keyed(&url)).await;
    lost.until("the archive is watched", |status| status["archives"][0]["url"] == url).await;
    let checks: [_; 3] = commands("See that it works", &url);
    let [prune] = commands("Delete old moments", &url);
    for line in checks {
        assert!(sh(&lost, &line).await.contains(&url), "{line}");
    }
    assert!(sh(&lost, &prune).await.contains("would delete 0 bases"));

    archiver.kill().await;
    lost.local.nodes[0].kill().await.unwrap();
    std::fs::remove_dir_all(&lost.local.nodes[0].data_dir).unwrap();
    new.local.nodes[0].kill().await.unwrap();

    let [show, restore, verify] = commands("The site is lost", &url);
    assert!(sh(&new, &show).await.contains("RESTORABLE FROM"));
    let report = sh(&new, &with(&restore, "/var/lib/aqueduct/node", "node")).await;
    assert!(report.contains("its next sequence is 101"), "{report}");
    let restored = json!({"data_dir": new.path("node")});
    start_on(&mut new, &restored).await;
    assert_eq!(orders.assert_first_in(&new).await, 100);
    ledger(&new, "orders", "billing", json!({"acked": 40, "pending": 60})).await;

    let id = &new.local.nodes[0].ready.cluster_id;
    assert!(report.contains(&format!("the new cluster {id}")), "{report}");
    let archiver = Archiver::spawn(shell(&new, &new.servers(), &archive));
    archiver.until_logged("a base is complete").await;
    sh(&new, &with(&verify, "--cluster ID", &format!("--cluster {id}"))).await;
    fails(&new, &format!("archive show {}", keyed(&url)), 64, &format!("--cluster {id}")).await;
}

#[tokio::test]
async fn the_runbook_for_a_purge_returns_the_jobs_to_that_proxy_alone_while_the_cluster_serves() {
    let live = cluster(1, &[]).await;
    let url = url(&live);
    run(&live, "channel create orders --qos dedup_window=1h").await;
    run(&live, "proxy create orders billing").await;
    run(&live, "proxy create orders audit").await;
    run(&live, &format!("archive keygen {}", key_file(&url))).await;
    let _archiver = Archiver::start(&live, &keyed(&url));
    until_archived(&live, &keyed(&url)).await;
    let jobs = |kind: &str, count| Vec::from_iter((0..count).map(|n| json!({kind: n})));
    let send = async |jobs: &[Value]| {
        publish(&live, "orders", jobs.iter().map(|data| json!({"data": data}))).await
    };
    send(&jobs("finished", 5)).await;
    assert_eq!(receive(&live, "billing").await.len(), 5);
    let mut purged = jobs("purged", 300);
    send(&purged).await;
    let with_id = async || {
        let event =
            r#"{"specversion":"1.0","id":"A-17","source":"/t","type":"t","data":{"id":17}}"#;
        live.lines(&["pub", "orders", event, "--cloud-event"]).await[0]["duplicate"].clone()
    };
    assert_eq!(with_id().await, false);
    purged.push(json!({"id": 17}));
    assert_eq!(receive(&live, "audit").await.len(), 306);
    run(&live, "proxy purge orders billing --yes").await;
    let noon = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let later = jobs("later", 3);
    send(&later[..1]).await;
    until_archived(&live, &keyed(&url)).await;

    let [show, restore, node, save, rescue] = commands("Undo a purge", &url);
    let listed = sh(&live, &with(&show, "2027-01-31T12:00:00Z", &noon)).await;
    let row = listed.lines().find(|row| row.contains("proxy purge")).expect(&listed);
    assert!(row.contains("orders") && row.contains("billing"), "{row}");
    sh(&live, &with(&restore, "index:9000", row.split_whitespace().last().unwrap())).await;
    let node = (7500..=7503)
        .fold(with(&node, " &", ""), |line, port| with(&line, &format!(":{port}"), ":0"));
    let mut copy = shell(&live, &live.servers(), &node);
    let mut copy = copy.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(copy.stdout.take().unwrap()).lines();
    let ready = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
    let ready: Value = serde_json::from_str(&ready.expect("the copy starts")).unwrap();
    send(&later[1..2]).await;
    sh(&live, &with(&save, "127.0.0.1:7500", ready["client_addr"].as_str().unwrap())).await;
    send(&later[2..]).await;
    let summary = sh(&live, &rescue).await;
    assert!(summary.contains("acked") && summary.contains("301"), "{summary}");

    assert_eq!(with_id().await, true, "the id is still within the window");
    assert_eq!(receive(&live, "billing").await, [&later[..], &purged[..]].concat());
    assert_eq!(receive(&live, "audit").await, later);
    live.audit().await;
}
