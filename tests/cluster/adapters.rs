//! The adapters `quic://` and `rpc://`: commands, bridges, and clients that switch between them.
#![cfg(all(feature = "quic", feature = "rpc"))]

mod switching;

use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use aqueduct::unstable::cli::local::LocalCluster;
use aqueduct::unstable::types::limits::SESSION_STALL_MS;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::{
    Cluster, SOON, binary, both, cluster, command, json_lines, nothing_lost, tls_cluster,
};

const ADAPTERS: &str = "quic = \"127.0.0.1:0\"\nrpc = \"127.0.0.1:0\"\n";

/// The addresses of all nodes for one adapter.
fn servers(local: &LocalCluster, adapter: &str) -> Vec<String> {
    match adapter {
        "quic" => local.quic_servers(),
        "rpc" => local.rpc_servers(),
        _ => local.servers().iter().map(|server| format!("{adapter}://{server}")).collect(),
    }
}

/// The program with the token and the CA of a `tls_cluster`, talking to `servers`.
fn command_at(cluster: &Cluster, servers: &str, words: &[&str]) -> Command {
    let mut command = command(servers, words);
    command.arg("--ca-file").arg(cluster.path("certs/ca.pem")).args(["-o", "jsonl"]);
    command.arg("--token-file").arg(cluster.path("client.token")).kill_on_drop(true);
    command
}

async fn succeed(mut command: Command) -> Vec<Value> {
    let output: Output = command.output().await.unwrap();
    assert!(output.status.success(), "{command:?}: {}", both(&output));
    json_lines(&output)
}

/// Waits until the listed connections satisfy `wanted`.
async fn until_listed(cluster: &Cluster, within: Duration, wanted: impl Fn(&[Value]) -> bool) {
    let deadline = Instant::now() + within;
    loop {
        let listed = cluster.run(&["connections", "ls", "-o", "json"]).await;
        let document: Value = serde_json::from_slice(&listed.stdout).unwrap_or_default();
        if document["connections"].as_array().is_some_and(|open| wanted(open)) {
            return;
        }
        assert!(Instant::now() < deadline, "{}", both(&listed));
    }
}

#[tokio::test]
async fn commands_work_over_each_adapter_and_through_each_node() {
    let cluster = tls_cluster(3, ADAPTERS).await;
    let large = cluster.path("large");
    std::fs::write(&large, "x".repeat(900_000)).unwrap();
    for adapter in ["quic", "rpc"] {
        let addresses = servers(&cluster.local, adapter);
        let at = |node: usize, words: &[&str]| command_at(&cluster, &addresses[node], words);
        succeed(at(0, &["channel", "create", adapter])).await;
        succeed(at(1, &["proxy", "create", adapter, "all"])).await;
        let mut acks = Vec::new();
        for node in 0..3 {
            acks.extend(succeed(at(node, &["pub", adapter, "--count", "500"])).await);
            let mut publish = at(node, &["pub", adapter]);
            publish.stdin(std::fs::File::open(&large).unwrap());
            acks.extend(succeed(publish).await);
        }
        let deliveries = succeed(at(2, &["sub", adapter, "--name", "all", "--max", "1503"])).await;
        nothing_lost(&acks, &deliveries);
        succeed(at(1, &["status"])).await;
        // A command that has ended leaves no connection behind, though no system closes it.
        let promptly = Duration::from_millis(SESSION_STALL_MS / 2);
        until_listed(&cluster, promptly, |open| open.iter().all(|c| c["adapter"] != adapter)).await;

        let mut subscriber = at(1, &["sub", adapter]);
        let _subscriber = subscriber.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        until_listed(&cluster, SOON, |open| open.iter().any(|c| c["adapter"] == adapter)).await;
    }
}

#[tokio::test]
async fn a_bridge_runs_over_each_adapter() {
    // One test must not wait for a second slot, so the other cluster is started by hand. It has the
    // same CA and tokens.
    let here = tls_cluster(1, ADAPTERS).await;
    let config = here.path("node.toml");
    let flags = ["--config", config.to_str().unwrap()];
    let there = LocalCluster::start(binary(), &here.path("there"), 1, &flags).await.unwrap();
    let token = here.path("client.token");
    for adapter in ["quic", "rpc"] {
        let to = servers(&there, adapter).remove(0);
        let (out, back) = (format!("{adapter}-out"), format!("{adapter}-back"));
        for channel in [&out, &back] {
            here.lines(&["channel", "create", channel]).await;
            succeed(command_at(&here, &to, &["channel", "create", channel])).await;
        }
        let add = ["bridge", "add", "hq", "--to", &to, "--export", &out, "--import", &back];
        here.lines(&[&add[..], &["--peer-token-file", token.to_str().unwrap()]].concat()).await;
        here.until("the bridge runs", |s| s["bridges"][0]["state"] == "running").await;
        let home = here.servers();
        for (from, to, channel) in [(&home, &to, &out), (&to, &home, &back)] {
            succeed(command_at(&here, from, &["pub", channel, "--count", "200"])).await;
            let receive = command_at(&here, to, &["sub", channel, "--from", "all", "--max", "200"]);
            assert_eq!(tokio::time::timeout(SOON, succeed(receive)).await.unwrap().len(), 200);
        }
        assert_eq!(here.lines(&["bridge", "rm", "hq"]).await[0]["left_at_peer"], json!([]));
    }
}

#[tokio::test]
async fn rpc_needs_no_certificate() {
    let cluster = cluster(1, &["--rpc", "127.0.0.1:0"]).await;
    let rpc = &cluster.local.rpc_servers()[0];
    let acks = succeed(command(rpc, &["pub", "default", "plain", "-o", "jsonl"])).await;
    assert_eq!(acks[0]["seq"], 1);
}
