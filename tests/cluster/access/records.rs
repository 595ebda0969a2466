//! What the log says about refusals and changes, and that nothing shows a token.

use std::time::{Duration, Instant};

use aqueduct::unstable::types::{TokenDigest, limits};
use aqueduct::unstable::wire::LaneTarget;

use super::connections::{Wire, leader_and_follower, open_lane};
use crate::support::{CLIENT_TOKEN, CLUSTER_TOKEN, Cluster, SOON, both, secured_cluster};

/// Waits for a line of the log that has all these parts.
pub async fn logged(cluster: &Cluster, parts: &[&str]) {
    let deadline = Instant::now() + SOON;
    while !cluster.logs().lines().any(|line| parts.iter().all(|part| line.contains(part))) {
        assert!(Instant::now() < deadline, "no line has {parts:?}:\n{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn refusals_and_changes_are_logged_with_user_and_address() {
    let cluster = secured_cluster(2, "").await;
    let ann = cluster.add_user("ann", &["--manage", "shop.*"]).await;
    logged(&cluster, &["changed", "\"root\"", "127.0.0.1:", "AddUser name=ann"]).await;

    for (number, addr) in leader_and_follower(&cluster).await.iter().enumerate() {
        let mut wire = Wire::open(addr, &ann).await.expect("connect");
        wire.lane(open_lane("default", LaneTarget::Fresh)).await.expect_err("it may not publish");
        // The client's own address, also behind a relay.
        logged(&cluster, &["refused", "\"ann\"", &wire.from, "`publish`"]).await;

        for (verdict, channel) in [("changed", "shop."), ("refused", "bank.")] {
            let channel = format!("{channel}{number}");
            let mut command = crate::support::command(addr, &["channel", "create", &channel]);
            std::fs::write(cluster.path("ann.token"), &ann).expect("write the token");
            command.arg("--token-file").arg(cluster.path("ann.token")).output().await.expect("run");
            let what = format!("CreateChannel name={channel}");
            logged(&cluster, &[verdict, "\"ann\"", "127.0.0.1:", &what]).await;
        }
    }
    cluster.run_as("not-the-token", &["status"]).await;
    logged(&cluster, &["refused", "127.0.0.1:", "wrong token"]).await;
    cluster.run_as(&TokenDigest::of_new_user([5; 32]).0, &["status"]).await;
    logged(&cluster, &["refused", "127.0.0.1:", "no user has this token"]).await;
}

#[tokio::test]
async fn many_refusals_make_few_lines_and_hide_no_change() {
    let cluster = secured_cluster(1, "").await;
    let ann = cluster.add_user("ann", &[]).await;
    let mut wire = Wire::open(&cluster.servers(), &ann).await.expect("connect");
    let began = Instant::now();
    for _ in 0..1000 {
        wire.lane(open_lane("default", LaneTarget::Fresh)).await.expect_err("it may not publish");
    }
    let seconds = began.elapsed().as_secs() + 1;
    cluster.lines(&["channel", "create", "meanwhile"]).await;
    logged(&cluster, &["changed", "CreateChannel name=meanwhile"]).await;
    logged(&cluster, &["were not logged", "omitted"]).await;
    let lines = cluster.logs().matches("lacks the right").count() as u64;
    assert!((1..=seconds * limits::REFUSALS_LOGGED_MAX).contains(&lines), "{lines} in {seconds} s");
}

#[tokio::test]
async fn no_token_is_in_a_log_a_report_a_dump_or_an_error() {
    let mut cluster =
        secured_cluster(2, "log = \"aqueduct=trace,aqueduct_client=trace,debug\"\n").await;
    let token =
        |lines: Vec<serde_json::Value>| lines[0]["token"].as_str().expect("a token").to_string();
    let first = cluster.add_user("ann", &["--role", "monitor"]).await;
    let second = token(cluster.lines(&["user", "rotate", "ann"]).await);
    let member = token(cluster.lines(&["clusters", "add", "eu", "--consume", "default"]).await);
    let (wrong, unknown) = ("a-mistyped-secret", TokenDigest::of_new_user([5; 32]).0);
    // The bridge's peer is this cluster, which refuses its token.
    let (of_bridge, file) = ("the-secret-of-the-bridge", cluster.path("bridge.token"));
    std::fs::write(&file, of_bridge).expect("write the token");
    let (file, peer) = (file.to_str().expect("UTF-8"), cluster.servers());
    cluster
        .lines(&[
            "bridge",
            "add",
            "up",
            "--to",
            &peer,
            "--export",
            "default",
            "--peer-token-file",
            file,
        ])
        .await;

    let presented = [CLIENT_TOKEN, CLUSTER_TOKEN, &first, &second, &member, wrong, &unknown];
    let mut said = String::new();
    for token in presented {
        for words in [&["pub", "default", "x"][..], &["status"]] {
            said += &both(&cluster.run_as(token, &[words, &["--log", "trace"]].concat()).await);
        }
    }
    for words in [&["user", "ls"][..], &["clusters"], &["bridge", "ls"], &["connections", "ls"]] {
        said.extend(cluster.lines(words).await.iter().map(|line| format!("{line}\n")));
    }
    for node in &mut cluster.local.nodes {
        node.terminate().await.expect("stop the node");
    }
    let dir = cluster.local.nodes[0].data_dir.to_str().expect("UTF-8");
    for what in ["log", "snapshot"] {
        said.extend(
            cluster.lines(&[what, "dump", dir]).await.iter().map(|line| format!("{line}\n")),
        );
    }
    said += &cluster.logs();

    assert!(said.contains("AddUser") && said.contains("DEBUG"), "the output is not detailed");
    for secret in presented.into_iter().chain([of_bridge]) {
        let line = said.lines().find(|line| line.contains(secret));
        assert_eq!(line, None, "a token is shown");
    }
}
