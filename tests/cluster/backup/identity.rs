//! The events of a backup keep their `source`, `id` and `webhook-id`.

use serde_json::{Value, json};

use super::copies::{back_up, restore_into};
use crate::bridge::{caught_up, until_bridge};
use crate::http::client::Http;
use crate::support::{Cluster, both, cluster, cluster_beside, json_lines};
use crate::webhooks::receiver::{Receiver, status};

fn http(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.nodes[0].ready.http_addr)
}

fn events(items: &Value) -> Vec<Value> {
    items.as_array().expect("a list").iter().map(|item| item["event"].clone()).collect()
}

async fn listed(cluster: &Cluster, channel: &str) -> Vec<Value> {
    events(&http(cluster).get(&format!("/v1/channels/{channel}/events")).await.json(200)["events"])
}

async fn replace_by_restore(cluster: &mut Cluster) {
    let file = back_up(cluster).await;
    restore_into(cluster, &file, &[]).await;
}

#[tokio::test]
async fn every_way_out_keeps_the_ids_through_two_restores_and_a_recovery() {
    let mut cluster = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let hub = cluster_beside(1).await;
    let receiver = Receiver::accepting().await;
    cluster.lines(&["proxy", "create", "default", "hook", "--webhook", &receiver.url]).await;
    cluster.lines(&["proxy", "create", "default", "pulled"]).await;
    cluster.lines(&["bridge", "add", "hq", "--to", &hub.servers(), "--export", "default"]).await;
    cluster.lines(&["bridge", "pause", "hq"]).await;

    // Each of four clusters accepts and posts one event.
    let mut first = Vec::new();
    for round in 1..=4 {
        cluster.lines(&["pub", "default", "parcel"]).await;
        let is_posted = |proxy: &Value| proxy["name"] == "hook" && proxy["acked"] == round;
        cluster
            .until("it is posted", |s| {
                s["channels"][0]["proxies"].as_array().is_some_and(|all| all.iter().any(is_posted))
            })
            .await;
        let post = receiver.posts().pop().expect("a request");
        let id = &cluster.local.nodes[0].ready.cluster_id;
        assert_eq!(post.json()["source"], format!("/clusters/{id}/channels/default/1"));
        first.push(post);
        if round < 3 {
            replace_by_restore(&mut cluster).await;
        } else if round == 3 {
            cluster.local.nodes[0].kill().await.expect("kill");
            let dir = cluster.local.nodes[0].data_dir.display().to_string();
            cluster.lines(&["recover", &dir, "--yes-data-may-be-lost"]).await;
            cluster.local.nodes[0].restart().await.expect("start");
            cluster.lines(&["cluster", "release", "--yes"]).await;
        }
    }
    let wanted: Vec<Value> = first.iter().map(|post| post.json()).collect();
    cluster.local.grow().await.expect("join");
    cluster.audit().await;

    assert_eq!(listed(&cluster, "default").await, wanted);
    let pull = json!({"wait_ms": 20_000});
    let pulled =
        http(&cluster).json("POST", "/v1/channels/default/proxies/pulled/pull", pull).await;
    assert_eq!(events(&pulled.json(200)["deliveries"]), wanted);
    let sub = ["sub", "default", "--from", "all", "--cloud-events", "--idle-exit", "20", "--max"];
    let all = cluster.run(&[&sub[..], &["4"]].concat()).await;
    assert_eq!(json_lines(&all), wanted, "{}", both(&all));
    let native = cluster.lines(&["sub", "default", "--from", "all", "--max", "4"]).await;
    assert_eq!(native[0]["header"], native[3]["header"], "a restore changes no event");
    let filter = format!("source = '{}'", wanted[1]["source"].as_str().expect("a source"));
    let selected = cluster.run(&[&sub[..], &["1", "--filter", &filter]].concat()).await;
    assert_eq!(json_lines(&selected), wanted[1..2], "{}", both(&selected));

    let again = Receiver::accepting().await;
    cluster
        .lines(&["proxy", "create", "default", "again", "--from", "all", "--webhook", &again.url])
        .await;
    for post in again.after(4).await {
        let first = &first[post.seq() as usize - 1];
        assert_eq!(
            (post.header("webhook-id"), &post.body),
            (first.header("webhook-id"), &first.body)
        );
    }

    cluster.lines(&["bridge", "reseed", "hq"]).await;
    cluster.lines(&["bridge", "resume", "hq"]).await;
    until_bridge(&cluster, "all have crossed", |b| caught_up(b) && b["settled"] == 4).await;
    assert_eq!(listed(&hub, "default").await, wanted);
}

#[tokio::test]
async fn a_dead_letter_of_the_backup_and_its_replay_keep_their_ids() {
    let mut cluster = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let receiver = Receiver::start(|_, _| status(422)).await;
    let create =
        ["proxy", "create", "default", "hook", "--max-deliveries", "1", "--webhook", &receiver.url];
    cluster.lines(&create).await;
    cluster.lines(&["pub", "default", "parcel"]).await;
    cluster
        .until("it is a dead letter", |s| s["channels"][0]["proxies"][0]["dead_lettered"] == 1)
        .await;
    let letters = listed(&cluster, "default.dead").await;

    replace_by_restore(&mut cluster).await;
    assert_eq!(listed(&cluster, "default.dead").await, letters);
    let shown = http(&cluster).get("/v1/channels/default/dead-letters/1").await.json(200);
    assert_eq!(shown["event"], letters[0]);
    cluster.lines(&["dead", "replay", "default", "--all"]).await;
    let posts = receiver.after(2).await;
    assert_eq!(posts[1].header("webhook-id"), posts[0].header("webhook-id"));
    assert_eq!(posts[1].body, posts[0].body);
}
