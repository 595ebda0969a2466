//! Nodes whose memory is full.

#![cfg(target_os = "linux")]

use std::io::Write;
use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::hosts::{Host, three};
use super::start_staying;
use crate::agent::process::until;
use crate::http::client::Http;
use crate::real_clients::tools::skip;
use crate::support::{both, slot};

const LIMIT_BYTES: u64 = 256 << 20;
const BATCH_EVENTS: u64 = 1000;

/// A control group with a limit on memory, below the group of this process.
struct Group(PathBuf);

impl Group {
    fn create() -> std::io::Result<Group> {
        let groups = std::fs::read_to_string("/proc/self/cgroup")?;
        let own = |prefix| groups.lines().find_map(|line| Some(line.split_once(prefix)?.1));
        let (parent, file) = match own(":memory:") {
            Some(path) => (format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes"),
            // In version 2, a group that has processes cannot limit its children.
            None => (format!("/sys/fs/cgroup{}/..", own("0::").unwrap_or("/")), "memory.max"),
        };
        let group = Group(PathBuf::from(parent).join(format!("aqueduct-{}", std::process::id())));
        std::fs::create_dir(&group.0)?;
        std::fs::write(group.0.join(file), LIMIT_BYTES.to_string())?;
        Ok(group)
    }

    fn start(&self, host: &mut Host) {
        let members = std::fs::File::create(self.0.join("cgroup.procs")).unwrap();
        let mut node = host.node(&["--bootstrap"]);
        // SAFETY: the child only writes to a file that is open, which takes no lock and allocates nothing.
        unsafe { node.pre_exec(move || (&members).write_all(b"0")) };
        host.run(node);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.0);
    }
}

async fn run(host: &Host, line: &str) -> Vec<Value> {
    host.lines(&line.split(' ').collect::<Vec<_>>()).await
}

async fn until_short(host: &Host, is_short: bool) {
    let look = async || host.metric("aqueduct_memory_short").await;
    until("the node's memory changes", look, |short| (*short == 1.0) == is_short).await;
}

/// Publishes events that each have a key, an id and a subject. Returns the refusal, if there is one.
async fn publish_batch(host: &Host, first: u64) -> Option<String> {
    let event = |number: u64| {
        let name = format!("device-{number}");
        json!({"specversion": "1.0", "source": "/t", "type": "t", "id": name, "subject": name, "partitionkey": name})
    };
    let events: Vec<Value> = (first..first + BATCH_EVENTS).map(event).collect();
    let http = Http::new(host.http()).header("Content-Type", "application/cloudevents-batch+json");
    let answer = http.send("POST", "/v1/channels/states/events", json!(events).to_string()).await;
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    Some(text).filter(|text| text.contains("\"error\""))
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_node_under_a_real_limit_refuses_publishes_starts_again_and_recovers() {
    let group = match Group::create() {
        Ok(group) => group,
        Err(error) => return skip(&format!("no control group can be made: {error}")).unwrap_or(()),
    };
    let _slot = slot().await;
    let mut host = Host::new();
    group.start(&mut host);
    host.ready().await;
    assert_eq!(host.metric("aqueduct_memory_threshold_bytes").await, (LIMIT_BYTES / 2) as f64);
    let qos = "keep_last=true,max_subjects=1000000,dedup_ids=1000000,dedup_window=1h";
    run(&host, &format!("channel create states --qos {qos}")).await;
    run(&host, "proxy create states w --qos order_by_key=true").await;

    let mut acknowledged = 0;
    let refusal = loop {
        match publish_batch(&host, acknowledged).await {
            Some(refusal) => break refusal,
            None => acknowledged += BATCH_EVENTS,
        }
    };
    assert!(refusal.contains("short of memory") && refusal.contains("event ids"), "{refusal}");

    host.kill().await;
    group.start(&mut host);
    host.ready().await;
    let accepted = run(&host, "channel show states").await[0]["accepted"].as_u64().unwrap();
    assert!(accepted >= acknowledged && acknowledged > 0, "{accepted} of {acknowledged}");
    assert_eq!(run(&host, "pull states --name w --batch 100 --wait 20").await.len(), 100);
    run(&host, "channel rm states --yes").await;
    until_short(&host, false).await;
    run(&host, "pub default again").await;
    host.kill().await;
}

#[tokio::test]
async fn one_voter_that_is_short_stops_publishes_but_no_job_and_only_while_it_answers() {
    let ([mut leader, mut second, mut short], _, _slot) = three().await;
    start_staying(&mut leader, &["--bootstrap"]).await;
    start_staying(&mut second, &["--join", &leader.peer()]).await;
    let file = short.volume().with_file_name("node.toml");
    std::fs::write(&file, "memory_bytes_max = 0\nlog_tail_bytes = \"128MiB\"").unwrap();
    start_staying(&mut short, &["--join", &leader.peer(), "--config", file.to_str().unwrap()])
        .await;
    run(&leader, "cluster transfer 1").await;
    run(&leader, "proxy create default w").await;
    // That node keeps all of them in its memory.
    run(&leader, "pub default --count 110 --size 900KiB --timeout 60").await;

    std::fs::write(&file, "memory_bytes_max = \"128MiB\"").unwrap();
    short.signal(Signal::HUP);
    let publish = async || both(&leader.ask(&["pub", "default", "x", "--timeout", "1"]).await);
    let said = until("a refusal", publish, |said| said.contains("node 3 is short of memory")).await;
    let ids = said.split_once(" event ids").and_then(|(before, _)| before.rsplit(' ').next());
    assert!(ids.unwrap().parse::<u64>().unwrap() < 100, "only @system may have some: {said}");
    let state = run(&leader, "status").await[0]["nodes"][2]["state"].take();
    assert_eq!(state, "memory short: the channel 'default' holds the most");

    let token =
        run(&leader, "pull default --name w --batch 1 --ack manual").await[0]["token"].take();
    let event = json!({"specversion": "1.0", "id": "next", "source": "/t", "type": "t"});
    let transaction = json!({
        "ack": [{"channel": "default", "proxy": "w", "token": token}],
        "publish": [{"channel": "default", "event": event}],
    });
    Http::new(leader.http()).json("POST", "/v1/transactions", transaction).await.json(200);

    short.signal(Signal::STOP);
    run(&leader, "pub default while-it-hangs").await;
    short.signal(Signal::CONT);
    until("a refusal", publish, |said| said.contains("short of memory")).await;
    std::fs::write(&file, "").unwrap();
    short.signal(Signal::HUP);
    until_short(&short, false).await;
    run(&leader, "pub default again").await;
}

#[tokio::test]
async fn best_effort_events_fill_the_memory_no_further_than_others() {
    let _slot = slot().await;
    let mut host = Host::new();
    let mut node = host.node(&["--bootstrap"]);
    node.env("AQUEDUCT_MEMORY_BYTES_MAX", "192MiB");
    host.run(node);
    host.ready().await;
    let channels = ["live-1", "live-2", "live-3"];
    let mut said = String::new();
    for channel in channels {
        run(&host, &format!("channel create {channel} --qos event_reliability=best_effort")).await;
        run(&host, &format!("proxy create {channel} away")).await;
    }
    // That would be 150 MiB, and publishes stop at 96 MiB.
    for channel in channels.iter().cycle().take(30) {
        let publish = ["pub", channel, "--count", "10", "--size", "512KiB", "--timeout", "3"];
        said = both(&host.ask(&publish).await);
        if said.contains("short of memory") {
            break;
        }
    }
    assert!(said.contains("MiB of best-effort events"), "{said}");
    let state = run(&host, "status").await[0]["nodes"][0]["state"].to_string();
    assert!(state.contains("memory short: the channel 'live-"), "{state}");

    for channel in channels {
        run(&host, &format!("qos set {channel} history_events=0 --yes")).await;
        run(&host, &format!("proxy purge {channel} away --yes")).await;
    }
    until_short(&host, false).await;
    run(&host, "pub live-1 again").await;
}
