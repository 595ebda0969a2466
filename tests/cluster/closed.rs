//! What a node with a client token keeps closed: its metrics, its peer port, and the connections of a
//! replaced token.

use std::fs;
use std::process::Stdio;

use http_body_util::BodyExt;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::agent::process::until;
use crate::http::client::Http;
use crate::support::{
    CLIENT_TOKEN, SOON, binary, both, cluster, output_in_time, secured_cluster, unasked_cluster,
};

#[tokio::test]
async fn only_a_monitor_reads_the_metrics_also_without_a_leader_and_in_quarantine() {
    let mut cluster = secured_cluster(2, "").await;
    let monitor = cluster.add_user("prometheus", &["--role", "monitor"]).await;
    let shop = cluster.add_user("shop", &["--publish", "default"]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let metrics = async |token: &str| {
        let answer = http.token(token).try_send("GET", "/metrics", "").await.ok()?;
        Some((answer.status, String::from_utf8_lossy(&answer.body).into_owned()))
    };
    let shows = async |line: &str| {
        let has_it = |found: &Option<(u16, String)>| {
            found.as_ref().is_some_and(|(status, text)| *status == 200 && text.contains(line))
        };
        until(line, async || metrics(&monitor).await, has_it).await;
    };
    http.get("/metrics").await.json(401);
    let unknown = format!("aqu_{}", "0".repeat(64));
    for (token, status) in
        [(CLIENT_TOKEN, 200), (monitor.as_str(), 200), (&shop, 403), (&unknown, 401), ("x", 401)]
    {
        assert_eq!(metrics(token).await.unwrap().0, status);
    }

    cluster.local.nodes[1].kill().await.unwrap();
    shows("\naqueduct_ready 0").await;

    let node = &mut cluster.local.nodes[0];
    let dir = node.data_dir.clone();
    until("the monitors are saved", async || dir.join("monitors").exists(), |is| *is).await;
    node.kill().await.unwrap();
    for slot in ["vote.a", "vote.b"] {
        let mut bytes = fs::read(dir.join(slot)).unwrap();
        bytes[20] ^= 1;
        fs::write(dir.join(slot), bytes).unwrap();
    }
    let ready = &node.ready;
    let (client, peer, admin) = (&ready.client_addr, &ready.peer_addr, &ready.admin_addr);
    let mut damaged = Command::new(binary());
    damaged.args(["node", "--listen", client, "--peer", peer, "--admin", admin]);
    damaged.args(["--http", &ready.http_addr]).args(&node.extra).arg("--data-dir").arg(&dir);
    damaged.stdout(Stdio::null()).stderr(Stdio::null());
    let _damaged = damaged.kill_on_drop(true).spawn().unwrap();
    shows("\naqueduct_up 0").await;
    http.get("/metrics").await.json(401);
    for (token, status) in [(CLIENT_TOKEN, 200), (shop.as_str(), 401), (&unknown, 401)] {
        assert_eq!(metrics(token).await.unwrap().0, status);
    }
}

#[tokio::test]
async fn a_node_without_a_token_shows_its_metrics_only_under_its_own_names() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    assert_eq!(http.get("/metrics").await.status, 200);
    http.header("host", "page.example").get("/metrics").await.json(403);
}

#[tokio::test]
async fn a_node_with_only_a_client_token_admits_no_peer() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    fs::write(&token, CLIENT_TOKEN).unwrap();
    let cluster = unasked_cluster(1, &["--client-token-file", token.to_str().unwrap()]).await;
    assert!(cluster.run_as(CLIENT_TOKEN, &["pub", "default", "x"]).await.status.success());
    assert!(!cluster.logs().contains("connect to the peer port"), "{}", cluster.logs());
    let mut joiner = Command::new(binary());
    joiner.args(["node", "--join", &cluster.local.nodes[0].ready.peer_addr]);
    for port in ["--listen", "--peer", "--admin", "--http"] {
        joiner.args([port, "127.0.0.1:0"]);
    }
    joiner.arg("--data-dir").arg(dir.path().join("joiner")).kill_on_drop(true);
    let said = both(&output_in_time(joiner).await);
    assert!(said.contains("cannot join") && said.contains("no cluster token"), "{said}");
}

#[tokio::test]
async fn connections_end_with_their_client_token_unless_it_is_still_accepted() {
    const NEW: &str = "the-second-client-token";
    let dir = tempfile::tempdir().unwrap();
    let also = dir.path().join("also.token");
    fs::write(&also, CLIENT_TOKEN).unwrap();
    let cluster = secured_cluster(1, &format!("client_token_also_file = {also:?}\n")).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let reader = http.token(CLIENT_TOKEN).header("accept", "text/event-stream");
    let stream = reader.open("GET", "/v1/channels/default/events", "").await.unwrap();
    let mut sub = cluster.command_as(CLIENT_TOKEN, &["sub", "default", "--from", "all", "--raw"]);
    // It waits so long for a new token in its file.
    sub.args(["--timeout", "5"]);
    let mut sub = sub.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(sub.stdout.take().unwrap()).lines();
    let mut next = async || tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
    let publishes = async |token, body| cluster.run_as(token, &["pub", "default", body]).await;
    assert!(publishes(CLIENT_TOKEN, "before").await.status.success());
    assert_eq!(next().await.unwrap(), "before");

    fs::write(cluster.path("client.token"), NEW).unwrap();
    until("the new token", async || publishes(NEW, "overlap").await, |o| o.status.success()).await;
    assert_eq!(next().await.unwrap(), "overlap");

    fs::write(&also, NEW).unwrap();
    assert_eq!(next().await, None);
    assert_eq!(sub.wait().await.unwrap().code(), Some(3));
    let text = tokio::time::timeout(SOON, stream.into_body().collect()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&text.to_bytes()).into_owned();
    assert!(text.contains("\"seq\":2") && text.contains("client token was replaced"), "{text}");
}
