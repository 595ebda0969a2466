//! Bridges in daily operation: hung leaders, changes, relays, HTTP proxies and reports.

use std::time::{Duration, Instant};

use aqueduct::unstable::cli::forwarder::Forwarder;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::bridge::{add, caught_up, each_once, until_bridge};
use crate::support::{Cluster, SOON, both, cluster, clusters, finish};

async fn until_accepted(cluster: &Cluster, count: u64) {
    cluster.until("the events arrive", |s| s["channels"][0]["accepted"] == count).await;
}

/// Writes a new token of a member into a file, and revokes the old one. Returns the file.
async fn rotate(hub: &Cluster, member: &str) -> String {
    let file = hub.path(member).display().to_string();
    hub.lines(&["clusters", "rotate", member, "--overlap", "0", "--token-out", &file]).await;
    file
}

#[tokio::test]
async fn the_successor_of_a_hung_leader_imports_and_the_old_one_takes_nothing_back() {
    let [mut site, hub] = clusters([3, 1]).await;
    add(&site, &hub.servers(), &["--import", "default"]).await;
    until_bridge(&site, "the bridge runs", caught_up).await;
    let hung = site.leader().await;
    site.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    let began = Instant::now();
    hub.lines(&["pub", "default", "during the hang"]).await;
    until_accepted(&site, 1).await;
    assert!(began.elapsed() < Duration::from_secs(15), "it took {:?}", began.elapsed());

    site.local.node(hung).unwrap().signal(Signal::CONT).unwrap();
    hub.lines(&["pub", "default", "afterwards", "--count", "100"]).await;
    until_accepted(&site, 101).await;
    until_bridge(&site, "all is settled", caught_up).await;
    site.audit().await;
}

#[tokio::test]
async fn a_bridge_keeps_its_backlog_when_its_token_address_and_channels_change() {
    let [site, hub] = clusters([1; 2]).await;
    hub.lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"]).await;
    let old_way = Forwarder::start(hub.local.servers()).await.unwrap();
    let token = rotate(&hub, "eu").await;
    let legs = ["--export", "default", "--import", "default", "--peer-token-file", &token];
    add(&site, old_way.addr(), &legs).await;
    until_bridge(&site, "the bridge runs", caught_up).await;
    for cluster in [&site, &hub] {
        cluster.consumer("default", "all").await;
        cluster.lines(&["channel", "create", "invoices"]).await;
    }
    let loads = [&site, &hub].map(|cluster| cluster.publisher("default", "load", 5_000));

    rotate(&hub, "eu").await;
    old_way.cut();
    let moved = site.run(&["bridge", "set", "hq", "--to", &hub.servers()]).await;
    assert!(moved.status.success() && both(&moved).contains("token"), "{}", both(&moved));
    site.lines(&["bridge", "set", "hq", "--peer-token-file", &token]).await;
    site.lines(&["bridge", "set", "hq", "--export", "invoices"]).await;
    site.lines(&["pub", "invoices", "the first"]).await;

    let [outward, homeward] = loads;
    let acks = [finish(outward).await, finish(homeward).await];
    for ((from, to), acks) in [(&site, &hub), (&hub, &site)].into_iter().zip(&acks) {
        until_accepted(to, 10_000).await;
        let origin = from.status().await.unwrap()["cluster_id"].clone();
        each_once(acks, &to.drain("default", "all", "1").await, &origin);
    }
    hub.until("the new channel crosses", |s| s["channels"][1]["accepted"] == 1).await;
}

#[tokio::test]
async fn a_member_changes_and_removes_its_import_and_is_told_what_it_drops() {
    let [site, hub] = clusters([1; 2]).await;
    hub.lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"]).await;
    let token = rotate(&hub, "eu").await;
    add(&site, &hub.servers(), &["--import", "default", "--peer-token-file", &token]).await;
    until_bridge(&site, "the bridge runs", caught_up).await;
    site.lines(&["bridge", "pause", "hq"]).await;
    for kind in ["wanted", "other", "other"] {
        hub.lines(&["pub", "default", "x", "--type", kind]).await;
    }
    until_bridge(&site, "a paused import has a lag", |b| b["lag_events"] == 3).await;
    site.lines(&["bridge", "set", "hq", "--filter", "type = 'wanted'", "--yes"]).await;
    until_bridge(&site, "the filter applies at the hub", |b| b["lag_events"] == 1).await;

    let removed = site.lines(&["bridge", "rm", "hq"]).await.remove(0);
    assert_eq!(
        (&removed["dropped"][0]["events"], &removed["left_at_peer"]),
        (&json!(1), &json!([]))
    );
    hub.until("the proxy is gone", |s| s["channels"][0]["proxies"] == json!([])).await;
}

#[tokio::test]
async fn a_bridge_drains_two_full_quotas_and_waits_in_order_at_one() {
    let [site, hub] = clusters([1; 2]).await;
    add(&site, &hub.servers(), &["--export", "default", "--import", "default"]).await;
    for cluster in [&site, &hub] {
        cluster
            .until("the bridge has its proxy", |s| s["channels"][0]["proxies"][0].is_object())
            .await;
    }
    site.lines(&["bridge", "pause", "hq"]).await;
    for cluster in [&site, &hub] {
        cluster.lines(&["pub", "default", "--count", "5", "--size", "1000"]).await;
        cluster
            .lines(&["quota", "set", "q", "--channels", "default", "--max-bytes", "4KiB", "--yes"])
            .await;
    }
    site.lines(&["bridge", "resume", "hq"]).await;
    until_accepted(&site, 10).await;
    until_accepted(&hub, 10).await;

    hub.lines(&["proxy", "create", "default", "w", "--from", "new"]).await;
    hub.lines(&["quota", "set", "q", "--max-bytes", "1", "--yes"]).await;
    site.lines(&["pub", "default", "x", "--count", "3"]).await;
    until_bridge(&site, "the bridge names the quota", |b| b.to_string().contains("quota 'q'"))
        .await;
    until_accepted(&hub, 11).await;
    let received = hub.lines(&["sub", "default", "--name", "w", "--max", "3"]).await;
    let origins = received.iter().filter_map(|line| line["route"]["seq"].as_u64());
    assert!(origins.eq(11..=13), "{received:?}");
}

#[tokio::test]
async fn a_removed_bridge_and_a_finished_pub_leave_nothing_at_the_hub() {
    let [site, hub] = clusters([1; 2]).await;
    hub.lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"]).await;
    let token = rotate(&hub, "eu").await;
    let legs = ["--export", "default", "--import", "default", "--peer-token-file", &token];
    add(&site, &hub.servers(), &legs).await;
    until_bridge(&site, "the bridge runs", caught_up).await;
    for cluster in [&site, &hub] {
        cluster.lines(&["pub", "default", "x"]).await;
    }
    until_accepted(&hub, 2).await;
    let until_traces = async |wanted: bool| {
        let deadline = Instant::now() + SOON;
        loop {
            let admins = both(&hub.run(&["admin", "ls", "default"]).await);
            let members = hub.lines(&["clusters"]).await.remove(0);
            let listed = hub.lines(&["proxy", "ls", "default"]).await.remove(0);
            let has_lanes = listed["lanes"].as_array().unwrap().iter().any(|row| row["lanes"] != 0);
            let has_report = !members["clusters"][0]["last_seen_ms"].is_null();
            if [admins.contains("cluster.eu"), has_report, has_lanes] == [wanted; 3] {
                break;
            }
            assert!(Instant::now() < deadline, "{admins}\n{members}\n{listed}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    until_traces(true).await;
    site.lines(&["bridge", "rm", "hq"]).await;
    until_traces(false).await;
}

#[tokio::test]
async fn what_a_member_may_not_relay_is_a_dead_letter_and_crosses_with_its_identity_once_it_may() {
    let [shop, region, hub] = clusters([1; 3]).await;
    hub.lines(&["clusters", "add", "region", "--publish", "*", "--consume", "*"]).await;
    let token = rotate(&hub, "region").await;
    add(&region, &hub.servers(), &["--export", "default", "--peer-token-file", &token]).await;
    add(&shop, &region.servers(), &["--export", "default"]).await;
    shop.lines(&["pub", "default", "sale"]).await;
    until_bridge(&region, "it is refused", |b| b["hops_refused"] == 1 && caught_up(b)).await;
    assert_eq!(region.lines(&["dead", "ls", "default"]).await.len(), 1);

    hub.lines(&["clusters", "set", "region", "--relay"]).await;
    // A change makes the bridge ask the hub at once.
    region.lines(&["bridge", "set", "hq", "--batch", "100"]).await;
    shop.lines(&["pub", "default", "second sale"]).await;
    until_accepted(&hub, 1).await;
    let identity = async |cluster: &Cluster| {
        let words = ["sub", "default", "--from", "all", "--idle-exit", "1", "--cloud-events"];
        let output = crate::support::command(&cluster.servers(), &words).output().await.unwrap();
        let last: Value = crate::support::json_lines(&output).pop().expect("an event");
        (last["source"].as_str().unwrap().to_string(), last["id"].clone())
    };
    assert_eq!(identity(&hub).await, identity(&shop).await);
}

#[tokio::test]
async fn discards_are_reported_and_the_lag_of_a_cut_import_is_not_known() {
    let [site, hub] = clusters([1; 2]).await;
    let way = Forwarder::start(hub.local.servers()).await.unwrap();
    let limit = "max_events_per_consumer=10";
    add(&site, way.addr(), &["--export", "default", "--import", "default", "--qos", limit]).await;
    let details = |status: &Value| status["bridge_details"]["hq"].clone();
    site.until("the lag is known", |s| details(s)["lag_known"] == true).await;
    way.cut();
    until_bridge(&site, "the cut is seen", |b| b["state"] == "connecting").await;
    site.lines(&["pub", "default", "order", "--count", "25"]).await;
    let is_reported = |s: &Value| details(s)["discarded"] == 15 && details(s)["lag_known"] == false;
    let status = site.until("the discards are reported", is_reported).await;
    assert_eq!(status["bridges"][0]["lag_events"], 10);
    let shown = both(&site.run(&["bridge", "show", "hq"]).await);
    let is_unknown = |line: &str| line.contains("import") && line.contains("unknown");
    assert!(shown.lines().any(is_unknown), "{shown}");
    assert!(details(&status)["last_error_ms"].is_u64(), "{status:#}");
    assert!(site.logs().lines().any(|line| line.contains("hq") && line.contains("connecting")));
}

/// Serves CONNECT requests with these credentials for the name `hub.invalid`, which leads to `target`.
async fn serve_as_http_proxy(listener: TcpListener, target: String) {
    while let Ok((stream, _)) = listener.accept().await {
        let target = target.clone();
        tokio::spawn(async move {
            let (mut client, mut head) = (BufReader::new(stream), String::new());
            while client.read_line(&mut head).await? > 2 {}
            let is_admitted = head.starts_with("CONNECT hub.invalid:7400 HTTP/1.1\r\n")
                && head.contains("Proxy-Authorization: Basic dXNlcjpzZWNyZXQ=\r\n");
            if !is_admitted {
                return client.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
            }
            let mut server = TcpStream::connect(target).await?;
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
        });
    }
}

#[tokio::test]
async fn a_bridge_dials_through_an_http_proxy_and_keeps_its_password_secret() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://user:secret@{}", listener.local_addr().unwrap());
    let settings = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&settings, format!("bridge_http_proxy = {url:?}")).unwrap();
    let site = cluster(1, &["--config", settings.path().to_str().unwrap()]).await;
    let hub = crate::support::cluster_beside(1).await;
    let proxy = tokio::spawn(serve_as_http_proxy(listener, hub.servers()));
    add(&site, "forbidden.invalid", &["--export", "default"]).await;
    site.lines(&["pub", "default", "hello"]).await;
    let refused =
        |b: &Value| b["last_error"].as_str().is_some_and(|why| why.contains("must allow CONNECT"));
    let bridge = until_bridge(&site, "the proxy refuses", refused).await;
    site.lines(&["bridge", "set", "hq", "--to", "hub.invalid"]).await;
    until_accepted(&hub, 1).await;
    assert!(!format!("{bridge}{}", site.logs()).contains("secret"));
    proxy.abort();
}
