//! Clusters with tokens of their own: what they may through any node, and what is known of them.

use aqueduct::client::{AdminClient, AdminError, AdminOptions, Client, Options, PublishOptions};
use aqueduct::types::{ClusterId, Code, Event, Name, NodeId, ProxyId, Route, Timestamp};
use aqueduct::wire::admin::{BridgeLag, ClusterNode, ClusterReport};
use serde_json::{Value, json};

use crate::support::{Cluster, both, command, json_lines, unasked_cluster};

/// A cluster that asks for tokens, and where they lie.
struct Global {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Global {
    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().expect("UTF-8").to_string()
    }

    /// Runs the program with a token, through one node.
    async fn run(&self, node: usize, token: &str, words: &[&str]) -> std::process::Output {
        let server = &self.cluster.local.nodes[node].ready.client_addr;
        let mut command = command(server, words);
        command.args(["--output", "jsonl", "--token-file", &self.file(token)]);
        command.output().await.expect("run the program")
    }

    /// The same as an operator, who is not refused.
    async fn ask(&self, words: &[&str]) -> Vec<Value> {
        let output = self.run(0, "client", words).await;
        assert!(output.status.success(), "{words:?} failed:\n{}", both(&output));
        json_lines(&output)
    }

    async fn refused(&self, node: usize, words: &[&str], code: &str) {
        let output = self.run(node, "eu", words).await;
        let told = both(&output);
        assert_eq!(output.status.code(), Some(3), "{words:?} through node {node}: {told}");
        assert!(told.contains(code), "{words:?} through node {node}: {told}");
    }
}

async fn global() -> Global {
    let dir = tempfile::tempdir().expect("make a directory");
    let file = |name: &str| dir.path().join(name).to_str().expect("UTF-8").to_string();
    for (name, token) in [("peers", "p-secret-1"), ("client", "c-secret-1")] {
        std::fs::write(file(name), token).expect("write a token file");
    }
    let tokens = ["--cluster-token-file", &file("peers"), "--client-token-file", &file("client")];
    let cluster = unasked_cluster(3, &tokens).await;
    Global { cluster, dir }
}

pub fn report(cluster: u64) -> ClusterReport {
    ClusterReport {
        cluster: ClusterId(cluster),
        name: Name::new("self").expect("a name"),
        version: "0.1.0".into(),
        leader: Some(NodeId(2)),
        nodes: vec![ClusterNode {
            id: NodeId(2),
            state: "healthy".into(),
            version: "0.1.1".into(),
        }],
        bridges: vec![BridgeLag {
            name: Name::default_channel(),
            state: "running".into(),
            lag_events: 5,
            lag_s: 1,
        }],
    }
}

/// An event as a bridge of cluster `sender` publishes it.
fn routed(sender: u64, seq: u64) -> Event {
    let route = Route {
        path: vec![ClusterId(sender)],
        proxy: ProxyId(4),
        seq,
        floor: 1,
        accepted: Timestamp(0),
        first: None,
    };
    Event { route: Some(route), ..Event::of_body("over the bridge") }
}

#[tokio::test]
async fn a_member_does_what_it_may_and_nothing_else_through_any_node() {
    let global = global().await;
    global.ask(&["channel", "create", "orders"]).await;
    global.ask(&["pub", "default", "news"]).await;
    let words = ["clusters", "add", "eu", "--publish", "ord*", "--consume", "default"];
    let token = global.ask(&words).await[0]["token"].as_str().expect("a token").to_string();
    std::fs::write(global.file("eu"), &token).expect("write the token");

    for node in 0..3 {
        global.refused(node, &["status"], "unauthorized").await;
        global.refused(node, &["pub", "default", "x"], "not_allowed").await;
        global.refused(node, &["pub", "orders", "x"], "not_allowed").await;
        global.refused(node, &["sub", "orders", "--idle-exit", "1"], "not_allowed").await;
        let read = ["sub", "default", "--from", "all", "--max", "1"];
        let read = global.run(node, "eu", &read).await;
        assert!(read.status.success(), "{}", both(&read));

        // The same event through each node, by clients that know nothing of each other.
        let server = &global.cluster.local.nodes[node].ready.client_addr;
        let options = Options { token: token.clone(), ..Options::new([server]) };
        let client = Client::connect(options).await.expect("a member may connect");
        let orders = Name::new("orders").expect("a name");
        let options = PublishOptions { bridged: true, ..PublishOptions::default() };
        let lane = client.publisher(orders, options).await.expect("it may publish there");
        let ack = lane.publish(&routed(8, 1)).await.expect("it publishes for itself");
        assert_eq!(ack.duplicate, node > 0, "taken once");
        let other = lane.publish(&routed(9, 2)).await.expect_err("another cluster's name");
        assert!(other.to_string().contains("cluster_changed"), "{other}");

        let admin = AdminOptions { token: token.clone(), ..AdminOptions::new([server]) };
        let admin = AdminClient::new(admin);
        admin.report_cluster(&report(8)).await.expect("it may say how it is");
        let restored = admin.report_cluster(&report(9)).await.expect_err("it is another cluster");
        let code = if let AdminError::Refused(why) = &restored { Some(why.code) } else { None };
        assert_eq!(code, Some(Code::ClusterChanged), "{restored}");
    }

    let clusters = global.ask(&["clusters"]).await.remove(0);
    let eu = &clusters["clusters"][0];
    assert_eq!((&eu["name"], &eu["cluster_id"]), (&"eu".into(), &ClusterId(8).to_string().into()));
    assert_eq!(eu["report"]["bridges"][0]["lag_events"], 5, "{eu}");
    assert!(eu["last_seen_ms"].is_u64() && eu["refused"].as_u64() >= Some(12), "{eu}");
    assert_eq!(global.ask(&["channel", "show", "orders"]).await[0]["accepted"], 1);

    // It may read other channels from now on, with the same token.
    let set = global.ask(&["clusters", "set", "eu", "--consume", "orders"]).await.remove(0);
    let eu = &set["clusters"][0];
    assert_eq!((&eu["publish"], &eu["consume"]), (&json!(["ord*"]), &json!(["orders"])));
    global.refused(0, &["sub", "default", "--idle-exit", "1"], "not_allowed").await;
    let said = both(&global.run(0, "eu", &["sub", "default", "--idle-exit", "1"]).await);
    assert!(said.contains("aqueduct clusters set eu --consume default`"), "{said}");
    let read = global.run(1, "eu", &["sub", "orders", "--from", "all", "--max", "1"]).await;
    assert!(read.status.success(), "{}", both(&read));

    // Restored from a backup, and let in again; then removed.
    global.ask(&["clusters", "reseed", "eu"]).await;
    let servers = global.cluster.local.servers();
    let admin = AdminOptions { token: token.clone(), ..AdminOptions::new(servers) };
    let admin = AdminClient::new(admin);
    admin.report_cluster(&report(9)).await.expect("an operator accepted it");
    global.ask(&["clusters", "rm", "eu"]).await;
    for node in 0..3 {
        global.refused(node, &["sub", "default", "--idle-exit", "1"], "unknown_cluster").await;
    }
    assert!(admin.report_cluster(&report(9)).await.is_err(), "its token is void");
    assert_eq!(global.ask(&["clusters"]).await[0]["clusters"], Value::Array(Vec::new()));
}

/// Without a token of its own a cluster is known by what it says, and may what the client token allows.
/// What it said is known to whoever leads next, though it is cut off by then.
#[tokio::test]
async fn others_appear_when_they_describe_themselves_and_are_remembered() {
    let mut cluster = crate::support::cluster(3, &[]).await;
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    admin.report_cluster(&report(8)).await.expect("anybody may");
    let killed = cluster.kill_leader().await;
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
    let clusters = cluster.lines(&["clusters"]).await.remove(0);
    let entry = &clusters["clusters"][0];
    assert_eq!((&entry["name"], &entry["member"]), (&"self".into(), &false.into()), "{entry}");
    assert!(entry["last_seen_ms"].is_u64() && entry["report"]["leader"] == 2, "{entry}");
    let table = both(&cluster.run(&["clusters"]).await);
    assert!(table.contains("self (client token)") && table.contains("0.1.0, 0.1.1"), "{table}");
}
