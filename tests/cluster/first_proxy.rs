//! Events wait for a channel's first proxy, on every way in.

use std::fs;

use aqueduct::client::{Client, Options, SubscribeOptions};
use aqueduct::types::Name;
use serde_json::json;

use crate::filters::steps::{fails, ledger, run};
use crate::http::client::Http;
use crate::support::{both, cluster};

#[tokio::test]
async fn the_first_proxy_gets_the_earlier_events_however_it_is_created() {
    let cluster = cluster(1, &[]).await;
    for channel in ["created", "attached", "library", "http", "applied", "given"] {
        run(&cluster, &format!("channel create {channel}")).await;
        run(&cluster, &format!("pub {channel} x --count 3 --quiet")).await;
    }
    run(&cluster, "proxy create created a").await;
    assert_eq!(run(&cluster, "sub attached --name a --max 3").await.len(), 3);
    let name = |text| Name::new(text).unwrap();
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    client.puller(name("library"), SubscribeOptions::durable(name("a"))).await.unwrap();
    let http = Http::new(cluster.local.nodes[0].ready.http_addr.clone());
    http.json("PUT", "/v1/channels/http/proxies/a", json!({})).await.json(201);
    let file = cluster.path("proxies.toml");
    // The bridge's peer never answers, so its events stay pending.
    let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let definitions = format!(
        "[channels.applied.proxies.a]\n[channels.applied.proxies.b]\n[channels.new.proxies.a]\n\
         [bridges.hq]\nto = ['{}']\nexport = ['applied', 'new']\n",
        peer.local_addr().unwrap()
    );
    fs::write(&file, definitions).unwrap();
    cluster.lines(&["apply", file.to_str().unwrap()]).await;
    run(&cluster, "proxy create given a --from new").await;
    run(&cluster, "proxy create created b").await;
    for (channel, proxy, pending) in [
        ("created", "a", 3),
        ("created", "b", 0),
        ("library", "a", 3),
        ("http", "a", 3),
        ("applied", "a", 3),
        ("applied", "b", 3),
        ("applied", "bridge.hq", 3),
        ("new", "bridge.hq", 0),
        ("given", "a", 0),
    ] {
        ledger(&cluster, channel, proxy, json!({"pending": pending})).await;
    }
}

#[tokio::test]
async fn a_later_proxy_is_told_of_the_events_that_the_first_did_not_select_and_can_get_them() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "pub default x --type b --count 10050 --quiet").await;
    run(&cluster, "proxy create default pa --type a").await;
    ledger(&cluster, "default", "pa", json!({"filtered": 10050})).await;
    let create = async |name: &str, kind: &str| {
        both(&cluster.run(&["proxy", "create", "default", name, "--type", kind]).await)
    };
    let said = create("pb", "b").await;
    assert!(said.contains("--from all"), "{said}");
    assert!(said.contains("`aqueduct proxy seek default pb --from seq:1`"), "{said}");
    let said = create("pc", "c").await;
    assert!(!said.contains("--from all"), "{said}");
    run(&cluster, "proxy seek default pb --from seq:1").await;
    ledger(&cluster, "default", "pb", json!({"pending": 10050})).await;
}

#[tokio::test]
async fn status_names_a_channel_without_a_proxy_before_it_is_full_and_a_retention_ends_the_refusal()
{
    let cluster = cluster(1, &[]).await;
    run(&cluster, "qos set default max_queue_length=20").await;
    run(&cluster, "pub default x --count 2 --quiet").await;
    let status = both(&cluster.run(&["status"]).await);
    assert!(
        status.contains("channel 'default' has no proxy") && status.contains("10 %"),
        "{status}"
    );
    let shown = both(&cluster.run(&["channel", "show", "default"]).await);
    assert!(shown.contains("\npending ") && !shown.contains("pending      0 B"), "{shown}");
    run(&cluster, "pub default x --count 18 --quiet").await;
    fails(&cluster, "pub default x --timeout 1", 3, "retention=1d").await;
    run(&cluster, "qos set default retention=1d --yes").await;
    run(&cluster, "pub default x").await;
    assert!(!both(&cluster.run(&["status"]).await).contains("has no proxy"));
}

#[tokio::test]
async fn status_names_a_quota_and_the_limits_on_types_and_subjects_before_they_refuse() {
    let cluster = cluster(1, &[]).await;
    let status = async || both(&cluster.run(&["status"]).await);
    run(&cluster, "quota set t --channels t.* --max-bytes 100000").await;
    run(&cluster, "channel create t.kept --retention 7d").await;
    run(&cluster, "channel create t.waits").await;
    run(&cluster, "channel create last --qos keep_last=true,max_subjects=1").await;
    let before = status().await;
    assert!(!before.contains("quota 't'") && !before.contains("max_subjects"), "{before}");

    run(&cluster, "pub t.kept --size 85000 --count 1 --quiet").await;
    // These are 2 % of the quota, and more than 5 % of what the other channel leaves.
    run(&cluster, "pub t.waits --size 2000 --count 1 --quiet").await;
    run(&cluster, "pub last x --event-name s").await;
    let event = |n: u32| {
        let name = format!("t{n}");
        json!({"specversion": "1.0", "id": name, "source": "/s", "type": name}).to_string()
    };
    let lines: Vec<String> = (0..8000).map(event).collect();
    let file = cluster.path("types.jsonl");
    fs::write(&file, lines.join("\n")).unwrap();
    let file = file.to_str().unwrap();
    cluster.lines(&["pub", "default", "--cloud-event", "--file", file, "--quiet"]).await;
    let after = status().await;
    for wanted in [
        "quota 't' holds 87 %",
        "channel 't.kept' has the most",
        "channel 't.waits' has no proxy",
        "channel 'last' uses 100 % of its max_subjects",
        "channel 'default' have 8000 types",
        "`aqueduct proxy create default",
    ] {
        assert!(after.contains(wanted), "{wanted}: {after}");
    }
}
