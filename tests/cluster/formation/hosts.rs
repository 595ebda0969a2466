//! Three machines as an orchestrator has them: it starts a node, and learns only what the probes say.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

use crate::http::client::Http;
use crate::support::{SOON, Slot, binary, both, command, json_lines, slot, worker_threads};

/// A machine with four reserved ports and a volume.
pub struct Host {
    /// Client, peer, admin and HTTP.
    ports: [TcpSocket; 4],
    dir: tempfile::TempDir,
    node: Option<Child>,
}

/// Three machines, sorted by their peer addresses, and those as a list.
pub async fn three() -> ([Host; 3], String, Slot) {
    let slot = slot().await;
    let mut hosts = [(); 3].map(|()| Host::new());
    hosts.sort_by_key(Host::peer);
    let list = hosts.each_ref().map(Host::peer).join(",");
    (hosts, list, slot)
}

impl Host {
    pub fn new() -> Host {
        let reserve = |()| {
            let socket = TcpSocket::new_v4().expect("make a socket");
            socket.set_reuseaddr(true).expect("let the node bind it too");
            socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).expect("reserve a port");
            socket
        };
        Host {
            ports: [(); 4].map(reserve),
            dir: tempfile::tempdir().expect("a directory"),
            node: None,
        }
    }

    fn address(&self, port: usize) -> String {
        self.ports[port].local_addr().expect("a bound port").to_string()
    }

    pub fn client(&self) -> String {
        self.address(0)
    }

    pub fn peer(&self) -> String {
        self.address(1)
    }

    pub fn http(&self) -> String {
        self.address(3)
    }

    pub fn volume(&self) -> PathBuf {
        self.dir.path().join("volume")
    }

    /// The command that starts a node here.
    pub fn node(&self, flags: &[&str]) -> Command {
        let log = std::fs::File::create(self.dir.path().join("log")).expect("make a log");
        let mut node = Command::new(binary());
        node.arg("node").arg("--data-dir").arg(self.volume()).env("AQUEDUCT_BALLAST", "0");
        node.env("TOKIO_WORKER_THREADS", worker_threads().to_string());
        for (port, key) in ["LISTEN", "PEER", "ADMIN", "HTTP"].iter().enumerate() {
            node.env(format!("AQUEDUCT_{key}"), self.address(port));
        }
        node.args(flags).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
        node
    }

    pub fn run(&mut self, mut node: Command) {
        self.node = Some(node.spawn().expect("start a node"));
    }

    pub fn start(&mut self, flags: &[&str]) {
        self.run(self.node(flags));
    }

    pub async fn kill(&mut self) {
        self.node.take().expect("a node runs").kill().await.expect("kill the node");
    }

    /// Builds the chaos tests' shim, which a process loads by `LD_PRELOAD`.
    #[cfg(target_os = "linux")]
    pub async fn shim(&self) -> PathBuf {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/shim/shim.c");
        let library = self.dir.path().join("shim.so");
        let mut build = Command::new("cc");
        build.args(["-shared", "-fPIC", source, "-ldl", "-o"]).arg(&library);
        let built = build.output().await.expect("run cc");
        assert!(built.status.success(), "{}", both(&built));
        library
    }

    /// Stops the node in order, and returns its exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        let mut node = self.node.take().expect("a node runs");
        let ended = tokio::time::timeout(SOON, node.wait()).await;
        ended.expect("the node stops in time").expect("wait for the node").code()
    }

    pub fn pid(&self) -> Pid {
        let id = self.node.as_ref().and_then(Child::id).expect("a node runs");
        Pid::from_raw(id as i32).expect("a process id")
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("signal it");
    }

    /// Another machine, with an image of this one's volume.
    pub async fn image(&self) -> Host {
        let other = Host::new();
        self.node.iter().for_each(|_| self.signal(Signal::STOP));
        let copied = Command::new("cp").arg("-a").args([self.volume(), other.volume()]).status();
        assert!(copied.await.expect("run cp").success());
        self.node.iter().for_each(|_| self.signal(Signal::CONT));
        other
    }

    pub async fn wipe(&mut self) {
        self.kill().await;
        std::fs::remove_dir_all(self.volume()).expect("wipe the volume");
    }

    /// Kills the node, and gives it the volume of `image`.
    pub async fn revert(&mut self, image: Host) {
        self.wipe().await;
        std::fs::rename(image.volume(), self.volume()).expect("move the image");
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).expect("read the log")
    }

    /// The exit code and the words of `aqueduct health`.
    pub async fn health(&self, flags: &[&str]) -> (Option<i32>, String) {
        let mut health = Command::new(binary());
        health.arg("health").args(flags).env("AQUEDUCT_HTTP", self.http());
        let output = health.output().await.expect("run the program");
        (output.status.code(), both(&output))
    }

    /// The value of a series in `/metrics`.
    #[cfg(target_os = "linux")]
    pub async fn metric(&self, name: &str) -> f64 {
        let answer = Http::new(self.http()).get("/metrics").await;
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
    }

    /// Waits until the node is not ready, for a reason that has these words.
    pub async fn waits(&self, words: &str) {
        self.until(words, |(code, said)| *code == Some(1) && said.contains(words)).await;
    }

    pub async fn ready(&self) {
        self.until("ready", |(code, _)| *code == Some(0)).await;
    }

    async fn until(&self, what: &str, wanted: impl Fn(&(Option<i32>, String)) -> bool) {
        let deadline = Instant::now() + SOON;
        loop {
            let answer = self.health(&["--ready"]).await;
            if wanted(&answer) {
                return;
            }
            assert!(Instant::now() < deadline, "not '{what}', but {answer:?}:\n{}", self.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Runs a command at this node.
    pub async fn ask(&self, words: &[&str]) -> Output {
        command(&self.address(0), words).output().await.expect("run the program")
    }

    /// The JSON lines of a command that must succeed.
    pub async fn lines(&self, words: &[&str]) -> Vec<Value> {
        let output = self.ask(&[words, &["--output", "jsonl"]].concat()).await;
        assert!(output.status.success(), "{words:?}: {}", both(&output));
        json_lines(&output)
    }

    /// The cluster's id, and those of its members. All must be healthy voters.
    pub async fn cluster(&self) -> (Value, Vec<u64>) {
        let status = self.lines(&["status"]).await.remove(0);
        let nodes = status["nodes"].as_array().expect("nodes");
        assert!(nodes.iter().all(|node| node["state"] == "healthy"), "{status:#}");
        (
            status["cluster_id"].clone(),
            nodes.iter().filter_map(|node| node["id"].as_u64()).collect(),
        )
    }
}
