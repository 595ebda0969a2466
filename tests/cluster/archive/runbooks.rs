//! The commands of `docs/operate/archive.md`, with a directory in place of its bucket, and with a bucket of
//! SeaweedFS in a network namespace that has only loopback.

use std::process::Stdio;
use std::time::SystemTime;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::s3::{INSIDE, URL, run_isolated, start_store};
use super::steps::{Archiver, Orders, start_on, until_archived, url};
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
        line.replace("s3://backups/aqueduct", url)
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

/// The URL with the key file that the manual's commands have made in the cluster's directory.
fn keyed(cluster: &Cluster, url: &str) -> String {
    format!("{url} --key-file {}", cluster.path("archive.key").display())
}

#[tokio::test]
async fn the_runbook_for_a_lost_site_brings_back_events_and_acknowledgements() {
    let [lost, new] = clusters([1, 1]).await;
    let url = url(&new);
    lose_the_site(lost, new, url).await;
}

#[tokio::test]
async fn the_runbook_for_a_lost_site_works_with_an_encrypted_bucket() {
    if std::env::var_os(INSIDE).is_none() {
        return run_isolated().await;
    }
    let [lost, new] = clusters([1, 1]).await;
    let dir = tempfile::tempdir().unwrap();
    let _store = start_store(&dir.path().join("store")).await;
    lose_the_site(lost, new, URL.into()).await;
}

async fn lose_the_site(mut lost: Cluster, mut new: Cluster, url: String) {
    let [keygen, archive] = commands("Set up an archiver", &url);
    sh(&lost, &keygen).await;
    std::fs::copy(lost.path("archive.key"), new.path("archive.key")).unwrap();
    let mut orders = Orders::create(&lost).await;
    run(&lost, "proxy create orders billing").await;
    let mut archiver = Archiver::spawn(shell(&lost, &lost.servers(), &archive));
    until_archived(&lost, &keyed(&lost, &url)).await;
    orders.publish(&lost, 100).await;
    run(&lost, "sub orders --name billing --max 40").await;
    ledger(&lost, "orders", "billing", json!({"acked": 40})).await;
    until_archived(&lost, &keyed(&lost, &url)).await;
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
    fails(&new, &format!("archive show {}", keyed(&new, &url)), 64, &format!("--cluster {id}"))
        .await;
}

#[tokio::test]
async fn the_runbook_for_a_purge_returns_the_jobs_to_that_proxy_alone_and_can_be_repeated() {
    let live = cluster(1, &[]).await;
    undo_a_purge(&live, &url(&live)).await;
}

#[tokio::test]
async fn the_runbook_for_a_purge_works_with_an_encrypted_bucket() {
    if std::env::var_os(INSIDE).is_none() {
        return run_isolated().await;
    }
    let live = cluster(1, &[]).await;
    let _store = start_store(&live.path("store")).await;
    undo_a_purge(&live, URL).await;
}

/// Takes steps 1 to 3, and returns the running copy and the command of step 4.
async fn save_purged(live: &Cluster, url: &str, noon: &str) -> (Child, String) {
    let [show, restore, mut node, mut save, rescue] = commands("Undo a purge", url);
    let listed = sh(live, &with(&show, "2027-01-31T12:00:00Z", noon)).await;
    let row = listed.lines().find(|row| row.contains("proxy purge")).expect(&listed);
    assert!(row.contains("orders") && row.contains("billing"), "{row}");
    sh(live, &with(&restore, "index:9000", row.split_whitespace().last().unwrap())).await;
    // The manual's ports are sure to be free only in the namespace.
    let has_own_ports = url != URL;
    if has_own_ports {
        node = (7500..=7503).fold(node, |line, port| with(&line, &format!(":{port}"), ":0"));
    }
    let mut copy = shell(live, &live.servers(), &with(&node, " &", ""));
    let mut copy = copy.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(copy.stdout.as_mut().unwrap()).lines();
    let ready = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
    let ready: Value = serde_json::from_str(&ready.expect("the copy starts")).unwrap();
    if has_own_ports {
        save = with(&save, "127.0.0.1:7500", ready["client_addr"].as_str().unwrap());
    }
    sh(live, &save).await;
    (copy, rescue)
}

async fn undo_a_purge(live: &Cluster, url: &str) {
    run(live, "channel create orders --qos dedup_window=1h").await;
    run(live, "proxy create orders billing").await;
    run(live, "proxy create orders audit").await;
    let [keygen, archive] = commands("Set up an archiver", url);
    sh(live, &keygen).await;
    let _archiver = Archiver::spawn(shell(live, &live.servers(), &archive));
    let keyed = keyed(live, url);
    until_archived(live, &keyed).await;
    let jobs = |kind: &str, count| Vec::from_iter((0..count).map(|n| json!({kind: n})));
    let send = async |jobs: &[Value]| {
        publish(live, "orders", jobs.iter().map(|data| json!({"data": data}))).await
    };
    send(&jobs("finished", 5)).await;
    assert_eq!(receive(live, "billing").await.len(), 5);
    let mut purged = jobs("purged", 300);
    send(&purged).await;
    let with_id = async || {
        let event =
            r#"{"specversion":"1.0","id":"A-17","source":"/t","type":"t","data":{"id":17}}"#;
        live.lines(&["pub", "orders", event, "--cloud-event"]).await[0]["duplicate"].clone()
    };
    assert_eq!(with_id().await, false);
    purged.push(json!({"id": 17}));
    assert_eq!(receive(live, "audit").await.len(), 306);
    run(live, "proxy purge orders billing --yes").await;
    let noon = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let later = jobs("later", 3);
    send(&later[..1]).await;
    until_archived(live, &keyed).await;

    let (mut copy, rescue) = save_purged(live, url, &noon).await;
    send(&later[1..]).await;
    run(live, "qos set orders max_queue_length=203 --yes").await;
    let stopped = shell(live, &live.servers(), &format!("{rescue} --timeout 1s")).output().await;
    let stopped = stopped.unwrap();
    assert!(!stopped.status.success() && both(&stopped).contains("200 acked"), "{stopped:?}");
    assert_eq!(receive(live, "billing").await, [&later[..], &purged[..200]].concat());

    // All steps are repeated, after an erasure has taken one event from each side of the stop.
    let erase = "events erase orders --filter \"data.purged = 7 OR data.purged = 250\" --yes";
    run(live, erase).await;
    purged.remove(250);
    until_archived(live, &keyed).await;
    copy.kill().await.unwrap();
    std::fs::remove_dir_all(live.path("rescued")).unwrap();
    let _copy = save_purged(live, url, &noon).await;
    for _ in 0..2 {
        let summary = sh(live, &rescue).await;
        assert!(summary.contains("299 acked, 0 refused"), "{summary}");
    }

    assert_eq!(with_id().await, true, "the id is still within the window");
    assert_eq!(receive(live, "billing").await, purged[200..]);
    assert_eq!(receive(live, "audit").await, later);
    live.audit().await;
}
