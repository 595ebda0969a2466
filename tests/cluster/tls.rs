//! TLS on every port, the change to it in a running cluster, and reloads by SIGHUP.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aqueduct::client::{Client, ConnectionEvent, LaneChoice, Options};
use aqueduct::transport::{Net, Network};
use aqueduct::types::{Event, Name};
use aqueduct::unstable::env::TokioRuntime;
use aqueduct::unstable::node::{HANDSHAKE_TIME_MAX, HANDSHAKES_MAX};
use aqueduct::unstable::tls::init_certificates;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::task::JoinHandle;

use crate::support::{
    CLIENT_TOKEN, CLUSTER_TOKEN, Cluster, SOON, binary, both, command, finish, nothing_lost,
    secured_cluster, tls_cluster,
};

const RELOADED: &str = "aqueduct_last_reload_successful";
const EXPIRY: &str = "aqueduct_certificate_expiry_timestamp_seconds{setting=\"tls_cert_file\"}";

async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds().await {
        assert!(Instant::now() < deadline, "not within {SOON:?}: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Issues a certificate for 127.0.0.1, by the CA in `dir` or a new one. Returns its settings.
fn issue(dir: &Path, days: u32) -> String {
    init_certificates(dir, &["127.0.0.1".into()], days).unwrap();
    let files = [("cert", "node.pem"), ("key", "node.key"), ("ca", "ca.pem")];
    files.map(|(key, name)| format!("tls_{key}_file = {:?}\n", dir.join(name))).concat()
}

fn trusting(cluster: &Cluster) -> Network {
    Network::with_ca_file(cluster.path("certs/ca.pem")).unwrap()
}

async fn get(network: &Network, addr: &str, path: &str, token: &str) -> String {
    let mut stream = network.dial(addr).await.unwrap();
    let request = format!(
        "GET {path} HTTP/1.1\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// The value of one series at each node, read over HTTPS.
async fn metric(cluster: &Cluster, series: &str) -> Vec<f64> {
    metric_for(CLIENT_TOKEN, cluster, series).await
}

async fn metric_for(token: &str, cluster: &Cluster, series: &str) -> Vec<f64> {
    let mut values = Vec::new();
    for node in &cluster.local.nodes {
        let text = get(&trusting(cluster), &node.ready.http_addr, "/metrics", token).await;
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        values.push(value.unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap());
    }
    values
}

/// Sends SIGHUP to one node after the other, and waits until each has logged `outcome`.
async fn hang_up(cluster: &Cluster, outcome: &str) {
    for node in &cluster.local.nodes {
        let before = cluster.logs().matches(outcome).count();
        node.signal(Signal::HUP).unwrap();
        eventually(outcome, async || cluster.logs().matches(outcome).count() > before).await;
    }
}

async fn reload(cluster: &Cluster, settings: &str) {
    std::fs::write(cluster.path("node.toml"), settings).unwrap();
    hang_up(cluster, "certificates reloaded").await;
}

fn settings(cluster: &Cluster) -> String {
    std::fs::read_to_string(cluster.path("node.toml")).unwrap()
}

/// A client that publishes one event after the other.
struct Supplier {
    task: JoinHandle<usize>,
    acked: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Supplier {
    async fn start(cluster: &Cluster, network: Network) -> Supplier {
        Supplier::with_token(cluster, network, CLIENT_TOKEN).await
    }

    async fn with_token(cluster: &Cluster, network: Network, token: &str) -> Supplier {
        let options = Options::new(cluster.local.servers()).token(token);
        let client = Client::connect_with(network, TokioRuntime::new(), options).await.unwrap();
        let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
        let (acked, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (count, stopped, mut events) = (acked.clone(), stop.clone(), client.observe());
        let task = tokio::spawn(async move {
            let _client = client;
            while !stopped.load(Ordering::Relaxed) {
                publisher.publish(&Event::of_body("x")).await.unwrap();
                count.fetch_add(1, Ordering::Relaxed);
            }
            let events = std::iter::from_fn(|| events.try_recv().ok());
            events.filter(|event| matches!(event, ConnectionEvent::Reconnecting { .. })).count()
        });
        Supplier { task, acked, stop }
    }

    /// Waits for some more acknowledgements, and returns the number of lost connections.
    async fn finish(self) -> usize {
        let wanted = self.acked.load(Ordering::Relaxed) + 20;
        let goes_on =
            async || self.acked.load(Ordering::Relaxed) >= wanted || self.task.is_finished();
        eventually("publishing goes on", goes_on).await;
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn an_encrypted_cluster_relays_fails_over_and_reports() {
    let mut cluster = tls_cluster(3, "").await;
    cluster.consumer("default", "all").await;
    for node in &cluster.local.nodes {
        let mut publish = command(&node.ready.client_addr, &["pub", "default", "through any node"]);
        publish.arg("--ca-file").arg(cluster.path("certs/ca.pem"));
        publish.arg("--token-file").arg(cluster.path("client.token"));
        let output = publish.output().await.unwrap();
        assert!(output.status.success(), "{}", both(&output));
    }
    let publisher = cluster.publisher("default", "lane", 20_000);
    cluster
        .until("publishing has begun", |s| s["channels"][0]["accepted"].as_u64() > Some(3))
        .await;
    cluster.replace_leader().await;
    nothing_lost(&finish(publisher).await, &cluster.drain("default", "all", "2").await);
    cluster.audit().await;

    let peers = |by: &str| format!("aqueduct_port_connections{{port=\"peer\",adapter=\"{by}\"}}");
    assert_eq!(metric(&cluster, &peers("tcp")).await, [0.0; 3]);
    assert!(metric(&cluster, &peers("tls")).await.iter().sum::<f64>() >= 2.0);
    let plain =
        get(&Network::default(), &cluster.local.nodes[0].ready.http_addr, "/metrics", "").await;
    assert!(plain.starts_with("HTTP/1.1 400") && plain.contains("https://"), "{plain}");
    assert!(![CLIENT_TOKEN, CLUSTER_TOKEN].iter().any(|token| cluster.logs().contains(token)));
}

#[tokio::test]
async fn a_bridge_verifies_its_peer_and_needs_no_port_at_home() {
    // One test must not wait for a second slot, so the other cluster is started by hand.
    let here = tls_cluster(1, "").await;
    let config = here.path("there.toml");
    std::fs::write(&config, issue(&here.path("there"), 90)).unwrap();
    let flags = ["--config", config.to_str().unwrap()];
    let there =
        aqueduct::unstable::cli::local::LocalCluster::start(binary(), &here.path("t"), 1, &flags)
            .await
            .unwrap();
    let to = format!("tls://{}", there.servers()[0]);
    here.lines(&["bridge", "add", "hq", "--to", &to, "--import", "default"]).await;
    let names_the_setting =
        |s: &serde_json::Value| s["bridges"][0].to_string().contains("tls_bridge_ca_file");
    here.until("the bridge reports the foreign certificate", names_the_setting).await;

    let ca = here.path("there/ca.pem");
    reload(&here, &format!("{}tls_bridge_ca_file = {ca:?}\n", settings(&here))).await;
    here.until("the bridge runs", |s| s["bridges"][0]["state"] == "running").await;
    let mut publish = command(&to, &["pub", "default", "from there"]);
    assert!(publish.arg("--ca-file").arg(&ca).output().await.unwrap().status.success());
    here.until("the event has crossed", |s| s["channels"][0]["accepted"] == 1).await;
    let local = "aqueduct_port_connections{port=\"client\",adapter=\"local\"}";
    assert_eq!(metric(&here, local).await, [1.0]);
    let removed = here.lines(&["bridge", "rm", "hq"]).await;
    assert_eq!(removed[0]["left_at_peer"], serde_json::json!([]), "{removed:?}");
}

#[tokio::test]
async fn a_running_cluster_changes_from_plain_to_tls() {
    let cluster = secured_cluster(3, "").await;
    let with_tls = settings(&cluster) + &issue(&cluster.path("certs"), 90);
    let plain = Supplier::start(&cluster, Network::default()).await;
    reload(&cluster, &format!("{with_tls}tls_mode = \"optional\"\n")).await;
    let encrypted = Supplier::start(&cluster, trusting(&cluster)).await;
    assert_eq!(plain.finish().await, 0);

    let mut subscriber = cluster.command(&["sub", "default"]);
    subscriber.stdout(Stdio::null()).stderr(Stdio::null());
    let _subscriber = subscriber.kill_on_drop(true).spawn().unwrap();
    let consumers = async || metric(&cluster, "aqueduct_consumers").await.contains(&1.0);
    eventually("the plain subscriber is attached", consumers).await;
    let term = metric(&cluster, "aqueduct_term").await;
    reload(&cluster, &with_tls).await;
    assert_eq!(encrypted.finish().await, 0);
    let is_refused = async || cluster.logs().contains("only TLS");
    eventually("the plain subscriber is refused when it reconnects", is_refused).await;
    assert_eq!(metric(&cluster, "aqueduct_consumers").await, [0.0; 3]);
    let refused = cluster.run(&["status"]).await;
    assert!(!refused.status.success() && both(&refused).contains("tls://"), "{}", both(&refused));

    let plain_peers = "aqueduct_port_connections{port=\"peer\",adapter=\"tcp\"}";
    assert_eq!(metric(&cluster, plain_peers).await, [0.0; 3]);
    let mut audit = cluster.command(&["audit"]);
    let audit = audit.arg("--ca-file").arg(cluster.path("certs/ca.pem")).output().await.unwrap();
    assert!(audit.status.success(), "{}", both(&audit));
    assert_eq!(metric(&cluster, "aqueduct_term").await, term, "there was an election");
}

#[tokio::test]
async fn sighup_takes_good_files_and_keeps_the_old_ones_over_bad() {
    let cluster = tls_cluster(1, "").await;
    // A user, because root's connections end with its token.
    let shop = cluster.add_user("shop", &["--publish", "default"]).await;
    let supplier = Supplier::with_token(&cluster, trusting(&cluster), &shop).await;
    let (first_expiry, key) = (metric(&cluster, EXPIRY).await, cluster.path("certs/node.key"));
    let (original, new_token) = (settings(&cluster), "the-second-client-token");
    let admits = async |token| cluster.run_as(token, &["status"]).await.status.success();

    std::fs::write(cluster.path("client.token"), new_token).unwrap();
    std::fs::write(&key, "half a key").unwrap();
    hang_up(&cluster, "stay in force").await;
    assert!(cluster.logs().contains("node.key"));
    std::fs::write(cluster.path("node.toml"), "log = ").unwrap();
    hang_up(&cluster, "not valid TOML").await;
    assert_eq!(metric(&cluster, RELOADED).await, [0.0]);
    assert!(admits(CLIENT_TOKEN).await && !admits(new_token).await);

    issue(&cluster.path("certs"), 10);
    assert!(!cluster.logs().contains("DEBUG"));
    reload(&cluster, &format!("{original}log = \"info,aqueduct::node=debug\"\nballast = 0\n"))
        .await;
    assert_eq!(metric_for(new_token, &cluster, RELOADED).await, [1.0]);
    assert!(metric_for(new_token, &cluster, EXPIRY).await < first_expiry);
    assert!(admits(new_token).await && !admits(CLIENT_TOKEN).await);
    let logs = cluster.logs();
    assert!(
        logs.lines().any(|line| line.contains("restart") && line.contains("ballast")),
        "{logs}"
    );
    assert!(
        logs.contains("expires at") && logs.contains("a new certificate is in force"),
        "{logs}"
    );
    assert_eq!(supplier.finish().await, 0);
    eventually("the log has debug lines", async || cluster.logs().contains("DEBUG")).await;
}

#[tokio::test]
async fn the_cluster_token_changes_node_by_node() {
    let mut cluster = tls_cluster(3, "").await;
    let (original, also) = (settings(&cluster), cluster.path("also.token"));
    let with_both = format!("{original}cluster_token_also_file = {also:?}\n");
    std::fs::write(&also, "the-second-cluster-token").unwrap();
    reload(&cluster, &with_both).await;
    std::fs::rename(&also, cluster.path("cluster.token")).unwrap();
    std::fs::write(&also, CLUSTER_TOKEN).unwrap();
    reload(&cluster, &with_both).await;
    reload(&cluster, &original).await;
    // The election, the next leader's links and the audit all need new connections.
    cluster.replace_leader().await;
    cluster.lines(&["pub", "default", "with the new token"]).await;
    cluster.audit().await;
    assert!(!cluster.logs().contains("wrong token"), "{}", cluster.logs());
}

#[tokio::test]
async fn a_node_with_a_foreign_certificate_cannot_join() {
    let cluster = tls_cluster(1, "").await;
    let foreign = issue(&cluster.path("foreign"), 90);
    // It trusts the cluster and has its token, so only its own certificate is wrong.
    let ca = |dir: &str| std::fs::read_to_string(cluster.path(dir).join("ca.pem")).unwrap();
    std::fs::write(cluster.path("foreign/ca.pem"), ca("foreign") + &ca("certs")).unwrap();
    for (settings, its_error, our_log) in
        [(foreign.as_str(), "certificate", "the caller's certificate"), ("", "TLS", "only TLS")]
    {
        std::fs::write(cluster.path("joiner.toml"), settings).unwrap();
        let mut joiner = Command::new(binary());
        joiner.args(["node", "--join", &cluster.local.nodes[0].ready.peer_addr]);
        for port in ["--listen", "--peer", "--admin", "--http"] {
            joiner.args([port, "127.0.0.1:0"]);
        }
        for (flag, name) in [
            ("--config", "joiner.toml"),
            ("--data-dir", "joiner"),
            ("--cluster-token-file", "cluster.token"),
        ] {
            joiner.arg(flag).arg(cluster.path(name));
        }
        let ended = tokio::time::timeout(SOON, joiner.kill_on_drop(true).output()).await;
        let said = both(&ended.unwrap().unwrap());
        assert!(said.contains("cannot join") && said.contains(its_error), "{said}");
        eventually(our_log, async || cluster.logs().contains(our_log)).await;
    }
    assert_eq!(cluster.status().await.unwrap()["nodes"].as_array().unwrap().len(), 1);
    assert!(metric(&cluster, "aqueduct_access_refusals_total").await[0] >= 2.0);
}

#[tokio::test]
async fn stalled_handshakes_keep_nobody_out() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let cluster = tls_cluster(1, "").await;
    let ready = &cluster.local.nodes[0].ready;
    let open_files = async || metric(&cluster, "aqueduct_process_open_fds").await[0] as usize;
    let before = open_files().await;
    for addr in [&ready.client_addr, &ready.http_addr] {
        let mut stalled = Vec::new();
        for number in 0..HANDSHAKES_MAX + 100 {
            let mut socket = TcpStream::connect(addr).await.unwrap();
            // Every other one stops within its first TLS record.
            socket.write_all(&[0x16, 3, 1][..number % 2 * 3]).await.unwrap();
            stalled.push(socket);
        }
        cluster.lines(&["pub", "default", "let in"]).await;
        assert!(open_files().await < before + HANDSHAKES_MAX + 20);
        let all_closed = async {
            for socket in &mut stalled {
                let _ = socket.read_to_end(&mut Vec::new()).await;
            }
        };
        tokio::time::timeout(HANDSHAKE_TIME_MAX * 3, all_closed).await.unwrap();
    }
    assert!(cluster.logs().contains("too many unfinished handshakes"));
}
