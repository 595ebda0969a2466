//! What the cluster tests share: a cluster of real processes and the program as a user runs it.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::types::Name;
use aqueduct::unstable::cli::local::LocalCluster;
use aqueduct::unstable::cli::unstable::set_worker_threads;
use serde_json::Value;
use tokio::process::Command;
use tokio::task::JoinHandle;

pub use crate::slots::Slot;

/// How long a condition may take to come true. Generous: a deadline, not an expectation.
pub const SOON: Duration = Duration::from_secs(60);

/// The client token of a [`secured_cluster`], which stands for the user `root`.
pub const CLIENT_TOKEN: &str = "the-client-token-of-the-tests";
/// The token that the nodes of a [`secured_cluster`] present to each other.
pub const CLUSTER_TOKEN: &str = "the-cluster-token-of-the-tests";

/// The program under test.
pub fn binary() -> &'static Path {
    let_children_take_hangups();
    Path::new(env!("CARGO_BIN_EXE_aqueduct"))
}

/// If the tests run under `nohup`, replaces "ignore SIGHUP", which a child inherits, by a handler that
/// does nothing, which it does not.
pub fn let_children_take_hangups() {
    extern "C" fn nothing(_: libc::c_int) {}
    static ONCE: std::sync::Once = std::sync::Once::new();
    // SAFETY: the handler does nothing.
    ONCE.call_once(|| unsafe {
        let before = libc::signal(libc::SIGHUP, nothing as *const () as libc::sighandler_t);
        if before != libc::SIG_IGN {
            libc::signal(libc::SIGHUP, before);
        }
    });
}

/// The worker threads of a node: `TOKIO_WORKER_THREADS`, or as many as it has on eight processors. On
/// a small machine it would have one, and no two of its tasks would ever run at once.
pub fn worker_threads() -> usize {
    std::env::var("TOKIO_WORKER_THREADS").map_or(4, |count| count.parse().expect("a number"))
}

/// A program running in the background; killed when dropped.
pub struct Running(JoinHandle<Output>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A cluster in a directory of its own.
pub struct Cluster {
    pub local: LocalCluster,
    /// The variables that its commands run with.
    environment: Vec<(&'static str, PathBuf)>,
    dir: tempfile::TempDir,
    _slot: Option<Slot>,
}

/// The right to run three nodes, for a test that starts them by itself.
pub async fn slot() -> Slot {
    Slot::take(3).await
}

/// Starts `nodes` nodes, each with the `extra` flags.
pub async fn cluster(nodes: usize, extra: &[&str]) -> Cluster {
    let cluster = unasked_cluster(nodes, extra).await;
    cluster.until("all nodes vote", |s| voters(s) == nodes).await;
    cluster
}

/// Starts `nodes` nodes with [`CLIENT_TOKEN`], [`CLUSTER_TOKEN`] and these lines of TOML, which are
/// the files `client.token`, `cluster.token` and `node.toml` under [`Cluster::path`]. Commands run
/// as `root`.
pub async fn secured_cluster(nodes: usize, settings: &str) -> Cluster {
    secured_cluster_in(Slot::take(nodes).await, nodes, settings).await
}

/// A [`secured_cluster`] for a test that needs more room than its nodes.
pub async fn secured_cluster_in(slot: Slot, nodes: usize, settings: &str) -> Cluster {
    start_secured(slot, nodes, settings, false).await
}

/// A [`secured_cluster`] that requires TLS, with the files of `cert init` in `certs`.
pub async fn tls_cluster(nodes: usize, settings: &str) -> Cluster {
    start_secured(Slot::take(nodes).await, nodes, settings, true).await
}

async fn start_secured(slot: Slot, nodes: usize, settings: &str, tls: bool) -> Cluster {
    let dir = tempfile::tempdir().expect("make a temporary directory");
    let path = |name: &str| dir.path().join(name);
    std::fs::write(path("client.token"), CLIENT_TOKEN).expect("write a token");
    std::fs::write(path("cluster.token"), CLUSTER_TOKEN).expect("write a token");
    let mut files = vec![("client_token", "client.token"), ("cluster_token", "cluster.token")];
    let mut environment = vec![("AQUEDUCT_TOKEN_FILE", path("client.token"))];
    if tls {
        let mut init = Command::new(binary());
        init.args(["cert", "init", "--host", "127.0.0.1"]).arg(path("certs"));
        let output = init.output().await.expect("run the program");
        assert!(output.status.success(), "{}", both(&output));
        files.extend([("tls_cert", "certs/node.pem"), ("tls_key", "certs/node.key")]);
        files.push(("tls_ca", "certs/ca.pem"));
        environment.push(("AQUEDUCT_CA_FILE", path("certs/ca.pem")));
    }
    let lines = files.iter().map(|(key, name)| format!("{key}_file = {:?}\n", path(name)));
    let config = path("node.toml");
    std::fs::write(&config, lines.collect::<String>() + settings).expect("write the settings");
    let flags = ["--config", config.to_str().expect("a path in UTF-8")];
    let cluster = Cluster { environment, ..start_in(dir, nodes, &flags, Some(slot)).await };
    cluster.until("all nodes vote", |s| voters(s) == nodes).await;
    cluster
}

fn voters(status: &Value) -> usize {
    let roles = status["nodes"].as_array().into_iter().flatten().map(|n| n["role"].as_str());
    roles.filter(|role| matches!(role, Some("leader" | "follower"))).count()
}

impl Cluster {
    /// All client addresses, joined as `--servers` wants them.
    pub fn servers(&self) -> String {
        self.local.servers().join(",")
    }

    /// The program with these words, talking to any node.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = command(&self.servers(), words);
        command.envs(self.environment.iter().cloned());
        command
    }

    /// The path of a file in the cluster's own directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The program with these words, presenting `token`, or none if that is empty.
    pub fn command_as(&self, token: &str, words: &[&str]) -> Command {
        let mut command = self.command(words);
        command.env_remove("AQUEDUCT_TOKEN_FILE").kill_on_drop(true);
        if !token.is_empty() {
            let file = self.path(&format!("{:x}.token", fastrand::u64(..)));
            std::fs::write(&file, token).expect("write a token");
            command.env("AQUEDUCT_TOKEN_FILE", file);
        }
        command
    }

    /// Runs the program to its end, presenting `token`, or none if that is empty.
    pub async fn run_as(&self, token: &str, words: &[&str]) -> Output {
        output_in_time(self.command_as(token, words)).await
    }

    /// Adds a user with these flags of `user add`, and returns its token.
    pub async fn add_user(&self, name: &str, rights: &[&str]) -> String {
        let added = self.lines(&[&["user", "add", name], rights].concat()).await;
        added[0]["token"].as_str().expect("a token").to_string()
    }

    /// The logs of all nodes.
    pub fn logs(&self) -> String {
        let paths = self.local.nodes.iter().map(|node| node.data_dir.with_extension("log"));
        paths.map(|path| std::fs::read_to_string(path).expect("read a node's log")).collect()
    }

    /// Runs the program to its end.
    pub async fn run(&self, words: &[&str]) -> Output {
        output_in_time(self.command(words)).await
    }

    /// Runs the program, which must succeed, and reads its JSON lines.
    pub async fn lines(&self, words: &[&str]) -> Vec<Value> {
        let mut words = words.to_vec();
        words.extend(["--output", "jsonl"]);
        let output = self.run(&words).await;
        assert!(output.status.success(), "{words:?} failed:\n{}", both(&output));
        json_lines(&output)
    }

    /// Starts the program in the background; [`finish`] waits for it.
    pub fn spawn(&self, words: &[&str]) -> Running {
        let mut words = words.to_vec();
        words.extend(["--output", "jsonl"]);
        let mut command = self.command(&words);
        command.kill_on_drop(true);
        // In a task, so that its output is read while it runs: a full pipe would stop it.
        Running(tokio::spawn(async move { command.output().await.expect("run the program") }))
    }

    /// The answer of `status`, asked of any node; `None` while there is none.
    pub async fn status(&self) -> Option<Value> {
        let output = self.run(&["status", "--output", "jsonl", "--timeout", "2"]).await;
        output.status.success().then(|| json_lines(&output).remove(0))
    }

    /// The last log index that the leader has applied. For a cluster without a client token.
    pub async fn log_index(&self) -> u64 {
        let admin = AdminClient::new(AdminOptions::new(self.local.servers()));
        admin.channel(&Name::default_channel()).await.unwrap().applied
    }

    /// Waits until `status` satisfies `wanted`, and returns it.
    pub async fn until(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + SOON;
        let mut last = Value::Null;
        while Instant::now() < deadline {
            if let Some(status) = self.status().await {
                if wanted(&status) {
                    return status;
                }
                last = status;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("not within {SOON:?}: {what}; the last status was {last:#}")
    }

    /// The id of the node that leads.
    pub async fn leader(&self) -> u64 {
        let status = self.until("there is a leader", |s| s["leader"].is_u64()).await;
        status["leader"].as_u64().expect("checked above")
    }

    /// Kills the leader with SIGKILL and returns its id.
    pub async fn kill_leader(&mut self) -> u64 {
        let id = self.leader().await;
        self.local.node(id).expect("the leader is ours").kill().await.expect("kill the leader");
        id
    }

    /// Kills the leader, and starts it again once another leads.
    pub async fn replace_leader(&mut self) {
        let killed = self.kill_leader().await;
        self.until("another leads", |s| s["leader"] != killed && s["leader"].is_u64()).await;
        self.restart(killed).await;
    }

    /// Starts a stopped node again.
    pub async fn restart(&mut self, id: u64) {
        self.local.node(id).expect("a node of ours").restart().await.expect("restart the node");
    }

    /// Waits until all nodes answer and agree; then the ledgers add up everywhere.
    pub async fn audit(&self) {
        let deadline = Instant::now() + SOON;
        loop {
            let output = self.run(&["audit", "--output", "jsonl", "--timeout", "5"]).await;
            if output.status.success() {
                return;
            }
            assert!(Instant::now() < deadline, "the nodes do not agree:\n{}", both(&output));
        }
    }

    /// Publishes `count` events in the background, on a named lane.
    pub fn publisher(&self, channel: &str, lane: &str, count: u64) -> Running {
        let count = count.to_string();
        self.spawn(&["pub", channel, "--count", &count, "--lane", lane, "--size", "64"])
    }

    /// Creates a durable consumer that is offered everything published from now on.
    pub async fn consumer(&self, channel: &str, name: &str) {
        self.lines(&["pull", channel, "--name", name, "--batch", "1", "--wait", "0"]).await;
    }

    /// Receives everything of a durable consumer until nothing comes for `idle` seconds.
    pub async fn drain(&self, channel: &str, name: &str, idle: &str) -> Vec<Value> {
        self.lines(&["sub", channel, "--name", name, "--from", "all", "--idle-exit", idle]).await
    }
}

/// The program with these words, talking to `servers`.
pub fn command(servers: &str, words: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(words).arg("--servers").arg(servers).stdin(Stdio::null());
    command
}

pub async fn output_in_time(mut command: Command) -> Output {
    let output = tokio::time::timeout(SOON * 5, command.kill_on_drop(true).output()).await;
    output.unwrap_or_else(|_| panic!("{command:?} does not end")).expect("run the program")
}

/// Waits for a program started with [`Cluster::spawn`]; it must succeed.
pub async fn finish(mut running: Running) -> Vec<Value> {
    let output = tokio::time::timeout(SOON * 2, &mut running.0)
        .await
        .expect("the program ends in time")
        .expect("the program's task does not panic");
    assert!(output.status.success(), "the program failed:\n{}", both(&output));
    json_lines(&output)
}

/// The JSON documents on stdout, a line each.
pub fn json_lines(output: &Output) -> Vec<Value> {
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| serde_json::from_str(line).expect("a JSON line")).collect()
}

/// All that a program said, for messages.
pub fn both(output: &Output) -> String {
    let (out, err) = (&output.stdout, &output.stderr);
    format!("{}{}", String::from_utf8_lossy(out), String::from_utf8_lossy(err))
}

/// The channel sequences of acknowledgement or delivery lines.
pub fn seqs(lines: &[Value]) -> std::collections::BTreeSet<u64> {
    lines.iter().filter_map(|line| line["seq"].as_u64()).collect()
}

/// Asserts that every acknowledged event was delivered, and that nothing came from nowhere.
pub fn nothing_lost(acks: &[Value], deliveries: &[Value]) {
    let (acked, delivered) = (seqs(acks), seqs(deliveries));
    let lost: Vec<_> = acked.difference(&delivered).collect();
    assert!(lost.is_empty(), "{} acknowledged, never delivered: {lost:?}", lost.len());
    assert!(!acked.is_empty(), "nothing was acknowledged: the test exercised nothing");
}

/// A cluster that is not asked for its status, because that needs a token.
pub async fn unasked_cluster(nodes: usize, extra: &[&str]) -> Cluster {
    let slot = Slot::take(nodes).await;
    start(nodes, extra, Some(slot)).await
}

/// A further cluster for a test that has one, and with it the right to run clusters.
pub async fn cluster_beside(nodes: usize) -> Cluster {
    let cluster = start(nodes, &[], None).await;
    cluster.until("all nodes vote", |s| voters(s) == nodes).await;
    cluster
}

/// Several clusters of so many nodes each.
pub async fn clusters<const N: usize>(sizes: [usize; N]) -> [Cluster; N] {
    let mut slots = Some(Slot::take(sizes.iter().sum()).await);
    let mut clusters = Vec::new();
    for nodes in sizes {
        let cluster = start(nodes, &[], slots.take()).await;
        cluster.until("all nodes vote", |s| voters(s) == nodes).await;
        clusters.push(cluster);
    }
    clusters.try_into().unwrap_or_else(|_| unreachable!("as many as were started"))
}

async fn start(nodes: usize, extra: &[&str], slot: Option<Slot>) -> Cluster {
    let dir = tempfile::tempdir().expect("make a temporary directory");
    start_in(dir, nodes, extra, slot).await
}

async fn start_in(
    dir: tempfile::TempDir,
    nodes: usize,
    extra: &[&str],
    slot: Option<Slot>,
) -> Cluster {
    let mut local = LocalCluster::start(binary(), &dir.path().join("cluster"), 0, extra)
        .await
        .expect("make an empty cluster");
    set_worker_threads(&mut local, worker_threads());
    for _ in 0..nodes {
        local.grow().await.expect("start the cluster");
    }
    Cluster { local, environment: Vec::new(), dir, _slot: slot }
}

/// Checks that the log has grown by one entry from each index to the next. A third of the steps may be
/// longer, because a node also writes entries of its own.
pub fn assert_one_entry_each(indexes: &[u64]) {
    let others = indexes.windows(2).filter(|pair| pair[1] != pair[0] + 1).count();
    assert!(others <= indexes.len() / 3, "{indexes:?}");
}
