//! Bridges: events of one cluster reach another, each once, whatever fails between them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use aqueduct::client::{Client, Options, PublishOptions, Publisher};
use aqueduct::types::{Event, Name};
use aqueduct::unstable::cli::forwarder::Forwarder;
use base64::prelude::*;
use serde_json::Value;

use crate::support::{Cluster, SOON, both, cluster, clusters, finish, seqs};

/// Waits until the bridge `hq` satisfies `wanted`, and returns what it says of itself.
pub async fn until_bridge(cluster: &Cluster, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let status = cluster.until(what, |s| wanted(&s["bridges"][0])).await;
    status["bridges"][0].clone()
}

/// Everything has arrived: nothing waits on this side, and nothing on its way is without an answer.
pub fn caught_up(bridge: &Value) -> bool {
    bridge["state"] == "running" && bridge["lag_events"] == 0
}

/// How often each event that came from `cluster` alone was received, by its sequence there.
fn from_cluster(deliveries: &[Value], cluster: &Value) -> BTreeMap<u64, u64> {
    let mut found: BTreeMap<u64, BTreeMap<u64, ()>> = BTreeMap::new();
    for line in deliveries.iter().filter(|line| line["route"]["path"][0] == *cluster) {
        assert_eq!(line["route"]["path"].as_array().map(Vec::len), Some(1), "{line}");
        let (origin, here) = (line["route"]["seq"].as_u64(), line["seq"].as_u64());
        found.entry(origin.expect("a seq")).or_default().insert(here.expect("a seq"), ());
    }
    found.into_iter().map(|(origin, places)| (origin, places.len() as u64)).collect()
}

/// Every acknowledged event of `cluster` is there, at one place.
pub fn each_once(acks: &[Value], deliveries: &[Value], cluster: &Value) {
    let found = from_cluster(deliveries, cluster);
    let acked = seqs(acks);
    let lost: Vec<_> = acked.iter().filter(|seq| !found.contains_key(seq)).collect();
    assert!(lost.is_empty(), "{} of {} lost, from {:?}", lost.len(), acked.len(), lost[0]);
    let doubled: Vec<_> = found.iter().filter(|(_, places)| **places > 1).collect();
    assert!(
        doubled.is_empty(),
        "{} of {} doubled, from {:?}",
        doubled.len(),
        acked.len(),
        doubled[0]
    );
    assert!(!acked.is_empty(), "nothing was acknowledged: the test exercised nothing");
}

pub async fn add(cluster: &Cluster, to: &str, words: &[&str]) {
    let words = [&["bridge", "add", "hq", "--to", to], words].concat();
    let output = cluster.run(&words).await;
    assert!(output.status.success(), "{words:?} failed:\n{}", both(&output));
}

#[tokio::test]
async fn events_cross_both_ways_once_through_kills_and_a_cut() {
    let [mut here, mut there] = clusters([3; 2]).await;
    let way = Forwarder::start(there.local.servers()).await.expect("listen");
    add(&here, way.addr(), &["--export", "default", "--import", "default"]).await;
    until_bridge(&here, "the bridge runs", caught_up).await;
    here.consumer("default", "all").await;
    there.consumer("default", "all").await;
    let status = [here.status().await.expect("status"), there.status().await.expect("status")];
    let clusters = status.map(|status| status["cluster_id"].clone());

    let (mut out, mut back) = (Vec::new(), Vec::new());
    for round in 0..3u64 {
        // Each fault has a load of its own: that of the last may be over.
        let lane = format!("load-{round}");
        let publishers = [&here, &there].map(|c| c.publisher("default", &lane, 10_000));
        let moved = |s: &Value| s["bridges"][0]["settled"].as_u64() > Some(0);
        here.until("events cross", moved).await;
        match round {
            0 => here.replace_leader().await,
            1 => there.replace_leader().await,
            _ => {
                way.cut();
                until_bridge(&here, "the cut is seen", |b| b["state"] == "connecting").await;
                let words = ["pub", "default", "meanwhile", "--timeout", "5"];
                assert!(here.run(&words).await.status.success(), "local traffic goes on");
                way.mend();
            }
        }
        let [outward, homeward] = publishers;
        out.extend(finish(outward).await);
        back.extend(finish(homeward).await);
    }
    until_bridge(&here, "everything has crossed", caught_up).await;
    let (received, at_home) =
        (there.drain("default", "all", "4").await, here.drain("default", "all", "4").await);
    each_once(&out, &received, &clusters[0]);
    each_once(&back, &at_home, &clusters[1]);
    let echoes = received.iter().filter(|line| line["route"]["path"][0] == clusters[1]).count();
    assert_eq!(echoes, 0, "events came back to where they were from");
    let bridge = until_bridge(&here, "the bridge answers", caught_up).await;
    assert_eq!(bridge["peer_cluster"], clusters[1]);
    here.audit().await;
    there.audit().await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn types_are_picked_before_events_travel_and_a_paused_bridge_keeps_them() {
    let [here, there] = clusters([1; 2]).await;
    let to = there.servers();
    add(&here, &to, &["--export", "default:eu::*", "--export-as", "foreign", "--priority", "5=1"])
        .await;
    // A channel that is not there is a state, not the end.
    let missing = |b: &Value| b["state"] == "blocked" && b["last_error"].is_string();
    let bridge = until_bridge(&here, "the channel is missed", missing).await;
    assert!(bridge["last_error"].as_str().unwrap().contains("foreign"), "{bridge:#}");
    there.lines(&["channel", "create", "foreign"]).await;
    there.consumer("foreign", "all").await;
    let publish = async |domain: &str, body: &str| {
        let words = ["pub", "default", body, "--domain", domain, "--type", "t", "--priority", "5"];
        here.lines(&words).await;
    };
    publish("eu", "first").await;
    publish("us", "not wanted there").await;
    until_bridge(&here, "it was carried", |b| b["settled"] == 1 && caught_up(b)).await;

    here.lines(&["bridge", "pause", "hq"]).await;
    publish("eu", "second").await;
    publish("us", "nor this").await;
    let paused = |b: &Value| b["state"] == "paused" && b["lag_events"].as_u64() >= Some(1);
    until_bridge(&here, "it waits", paused).await;
    let refused = here.run(&["proxy", "rm", "default", "bridge.hq"]).await;
    assert_eq!(refused.status.code(), Some(3), "{}", both(&refused));
    here.lines(&["bridge", "resume", "hq"]).await;
    let bridge =
        until_bridge(&here, "the rest was carried", |b| b["settled"] == 2 && caught_up(b)).await;
    assert!(bridge["bytes_saved"].as_u64() > Some(40), "{bridge:#}");

    let received = there.drain("foreign", "all", "1").await;
    let domains: Vec<_> =
        received.iter().map(|line| (&line["domain"], &line["priority"])).collect();
    assert_eq!(domains, [(&Value::from("eu"), &Value::from(1)); 2], "{received:#?}");
    here.lines(&["bridge", "rm", "hq"]).await;
    here.until("its proxy went with it", |s| {
        s["bridges"] == Value::Array(vec![]) && s["channels"][0]["proxies"] == Value::Array(vec![])
    })
    .await;
}

#[tokio::test]
async fn another_cluster_at_the_address_gets_nothing_until_the_bridge_begins_anew() {
    let [here, there, other] = clusters([1; 3]).await;
    let way = Forwarder::start(there.local.servers()).await.expect("listen");
    add(&here, way.addr(), &["--export", "default"]).await;
    until_bridge(&here, "the bridge runs", caught_up).await;
    // As after a restore from a backup, or by mistake.
    way.lead_to(other.local.servers());
    here.lines(&["pub", "default", "for the first"]).await;
    until_bridge(&here, "the stranger is seen", |b| b["state"] == "replaced").await;
    let accepted = |s: &Value| s["channels"][0]["accepted"].clone();
    assert_eq!(accepted(&other.status().await.expect("status")), 0);
    here.lines(&["bridge", "reseed", "hq"]).await;
    other.until("it has the event", |s| accepted(s) == 1).await;
}

/// Copies a directory whose node is stopped.
fn copy(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("run cp").success(), "copy {} to {}", from.display(), to.display());
}

#[tokio::test]
async fn what_a_cluster_publishes_after_its_disks_were_put_back_is_no_repeat() {
    let mut here = cluster(1, &["--snapshot-log-bytes", "1048576"]).await;
    let there = crate::support::cluster_beside(1).await;
    add(&here, &there.servers(), &["--export", "default"]).await;
    there.consumer("default", "all").await;
    // From a snapshot a node has the time, too: that of the image.
    here.lines(&["channel", "create", "other"]).await;
    here.lines(&["pub", "other", "--count", "20", "--size", "100000"]).await;
    let is_there = |s: &Value| s["nodes"][0]["snapshot_index"].as_u64() > Some(0);
    here.until("there is a snapshot", is_there).await;
    let dir = here.local.nodes[0].data_dir.clone();
    let image = dir.with_extension("image");
    let mut arrived = 0;
    // More than after the image was made, so that some sequences come again and others do not.
    for (body, count) in [("before", 20), ("after", 20), ("anew", 30)] {
        if body != "before" {
            let node = here.local.node(1).expect("one node");
            assert_eq!(node.terminate().await.expect("terminate"), Some(0), "SIGTERM ends well");
            match body {
                "after" => copy(&dir, &image),
                _ => {
                    std::fs::remove_dir_all(&dir).expect("remove what is newer");
                    copy(&image, &dir);
                }
            }
            here.restart(1).await;
            // Time is what tells. By that of the image alone what comes anew would be earlier than this.
            if body == "after" {
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        }
        here.lines(&["pub", "default", body, "--count", &count.to_string()]).await;
        arrived += count;
        there.until("all have crossed", |s| s["channels"][0]["accepted"] == arrived).await;
        until_bridge(&here, "all is settled", caught_up).await;
    }
    let received = there.drain("default", "all", "1").await;
    let of = |body: &str| {
        let body = BASE64_STANDARD.encode(body);
        received.iter().filter(|line| line["body_base64"] == body).count()
    };
    assert_eq!((of("before"), of("after"), of("anew")), (20, 20, 30));
}

#[tokio::test]
async fn an_import_that_lost_its_proxy_brings_what_is_retained_once_and_says_so() {
    let [mut here, there] = clusters([1; 2]).await;
    let way = Forwarder::start(there.local.servers()).await.expect("listen");
    there.lines(&["channel", "create", "news"]).await;
    // A first proxy would begin with the earlier event.
    there.consumer("news", "local").await;
    there.lines(&["pub", "news", "before the bridge"]).await;
    here.consumer("default", "all").await;
    add(&here, way.addr(), &["--import", "news", "--as", "default"]).await;
    let bridge = until_bridge(&here, "the bridge runs", caught_up).await;
    let remove = ["proxy", "rm", "news", bridge["legs"][0]["proxy"].as_str().expect("a name")];
    there.lines(&["pub", "news", "first"]).await;
    here.until("it has crossed", |s| s["channels"][0]["accepted"] == 1).await;
    let mut expected = vec![Value::from(BASE64_STANDARD.encode("first"))];
    for (lost, how) in (1..).zip(["alone", "with its channel", "under a new leader"]) {
        way.cut();
        until_bridge(&here, "the cut is seen", |b| b["state"] == "connecting").await;
        if how == "with its channel" {
            there.lines(&["channel", "rm", "news"]).await;
            there.lines(&["channel", "create", "news"]).await;
        } else {
            there.lines(&remove).await;
        }
        there.lines(&["pub", "news", how, "--count", "3"]).await;
        expected.extend([how; 3].map(|body| Value::from(BASE64_STANDARD.encode(body))));
        if how == "under a new leader" {
            let killed = here.kill_leader().await;
            here.restart(killed).await;
        }
        way.mend();
        here.until(how, |s| s["channels"][0]["accepted"].as_u64() > Some(3 * lost)).await;
        until_bridge(&here, "it says so", |b| b["proxies_lost"] == lost && caught_up(b)).await;
    }
    let received = here.drain("default", "all", "1").await;
    let bodies: Vec<_> = received.iter().map(|line| line["body_base64"].clone()).collect();
    assert_eq!(bodies, expected);
}

#[tokio::test]
async fn a_member_with_a_token_of_its_own_is_served_and_known() {
    let [here, there] = clusters([1; 2]).await;
    let added = there.lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"]).await;
    let dir = tempfile::tempdir().expect("make a directory");
    let file = dir.path().join("token");
    std::fs::write(&file, added[0]["token"].as_str().expect("a token")).expect("write the token");
    let file = file.to_str().expect("UTF-8");
    let words = ["--export", "default", "--import", "default", "--peer-token-file", file];
    add(&here, &there.servers(), &words).await;
    until_bridge(&here, "the bridge runs", caught_up).await;
    there.lines(&["pub", "default", "not for here", "--to", "us,asia"]).await;
    here.lines(&["pub", "default", "hello"]).await;
    there.lines(&["pub", "default", "hello", "--to", "us,eu"]).await;
    for (cluster, events) in [(&here, 2), (&there, 3)] {
        cluster.until("it has its events", |s| s["channels"][0]["accepted"] == events).await;
    }
    until_bridge(&here, "one was for others", |b| {
        b["bytes_saved"].as_u64() > Some(0) || b["addressed_elsewhere"] == 1
    })
    .await;
    let deadline = Instant::now() + SOON;
    loop {
        let known = there.lines(&["clusters"]).await[0]["clusters"][0].clone();
        if known["report"]["bridges"][0]["name"] == "hq" {
            assert_eq!((&known["name"], &known["member"]), (&"eu".into(), &true.into()));
            return;
        }
        assert!(Instant::now() < deadline, "it does not tell how it is: {known:#}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Publishes events with these numbers as their bodies.
async fn publish_numbers(publisher: &Publisher, numbers: std::ops::Range<u64>) {
    let events: Vec<Event> = numbers.map(|n| Event::of_body(n.to_string())).collect();
    publisher.publish_all(&events).await.expect("publish");
}

/// How many events the default channel of a cluster has taken.
async fn accepted(cluster: &Cluster) -> Option<u64> {
    cluster.status().await.expect("status")["channels"][0]["accepted"].as_u64()
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn events_take_the_second_global_channel_while_the_first_is_gone() {
    let [mut west, east, mut first, second] = clusters([3, 1, 1, 1]).await;
    let states = |wanted: [&'static str; 2]| {
        move |s: &Value| (0..2).all(|i| s["bridges"][i]["state"] == wanted[i])
    };
    add(&east, &first.servers(), &["--import", "default"]).await;
    east.lines(&["bridge", "add", "spare", "--to", &second.servers(), "--import", "default"]).await;
    east.until("both of its bridges run", states(["running", "running"])).await;
    east.consumer("default", "all").await;
    add(&west, &first.servers(), &["--export", "default"]).await;
    let words = ["bridge", "add", "spare", "--to", &second.servers(), "--standby-for", "hq"];
    west.lines(&words).await;
    west.until("one runs, one stands by", states(["running", "standby"])).await;
    let refused = west.run(&["bridge", "rm", "hq"]).await;
    assert_eq!(refused.status.code(), Some(3), "{}", both(&refused));

    let client = Client::connect(Options::new(west.local.servers())).await.expect("connect");
    let publisher = client.publisher(Name::default_channel(), PublishOptions::default());
    let publisher = publisher.await.expect("open a lane");
    // It is killed with events on their way, some of which it has and nobody was told of.
    let killed = Cell::new(None);
    let kill = async {
        first.until("events cross", |s| s["channels"][0]["accepted"].as_u64() > Some(0)).await;
        killed.set(Some(first.kill_leader().await));
    };
    let sent = Cell::new(0);
    const OVER_FIRST: u64 = 3_000;
    // More than a channel knows keys of: what took both ways is known by other means.
    const OVER_SECOND: u64 = 20_000;
    let load = async || {
        while killed.get().is_none() && sent.get() < OVER_FIRST {
            let next = sent.replace(sent.get() + 100);
            publish_numbers(&publisher, next..next + 100).await;
        }
    };
    tokio::join!(kill, load(), load(), load(), load());
    let sent = sent.get();
    let caught_up = |s: &Value| s["bridges"][0]["lag_events"] == 0;
    // Whoever leads next knows nothing of how long the first has been gone ...
    west.until("the first is missed", |s| s["bridges"][0]["state"] == "connecting").await;
    west.replace_leader().await;
    west.until("the second took over", states(["connecting", "running"])).await;
    // ... and nothing of what is on its way over the second.
    let moved = async {
        let carried = accepted(&second).await;
        second.until("more is carried", |s| s["channels"][0]["accepted"].as_u64() > carried).await;
        west.replace_leader().await;
    };
    tokio::join!(moved, publish_numbers(&publisher, sent..sent + OVER_SECOND));
    let sent = sent + OVER_SECOND;
    west.until("the second goes on", states(["connecting", "running"])).await;
    west.until("all went over the second", caught_up).await;
    let over_second = accepted(&second).await;
    assert!(over_second >= Some(OVER_SECOND), "{over_second:?}");

    first.restart(killed.get().expect("it was killed")).await;
    west.until("the second let go", states(["running", "standby"])).await;
    publish_numbers(&publisher, sent..sent + 1000).await;
    west.until("all is sent", caught_up).await;
    let sent = sent + 1000;
    let all = |s: &Value| s["channels"][0]["accepted"].as_u64() >= Some(sent);
    east.until("all has arrived", all).await;
    let after = accepted(&second).await;
    assert_eq!(after, over_second, "the second carries although the first is back");

    let mut received: BTreeMap<u64, u64> = BTreeMap::new();
    for line in east.drain("default", "all", "3").await {
        let body = BASE64_STANDARD.decode(line["body_base64"].as_str().expect("a body"));
        let number = String::from_utf8(body.expect("Base64")).expect("UTF-8").parse();
        *received.entry(number.expect("a number")).or_default() += 1;
    }
    let wrong: Vec<_> = (0..sent).filter(|n| received.get(n) != Some(&1)).collect();
    assert!(
        wrong.is_empty(),
        "{} lost or doubled, from {:?}",
        wrong.len(),
        received.get(&wrong[0])
    );
}
