//! HAProxy, with the configuration of `docs/operate/hosts.md`, in front of three web servers.

mod web_host;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::Ordering::Relaxed;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use self::web_host::WebHost;
use crate::agent::process::{AGENT, Agent, host, until};
use crate::real_clients::tools;
use crate::support::{Cluster, cluster, secured_cluster};

const NAMES: [&str; 3] = ["web1", "web2", "web3"];
/// The requests of one sample.
const REQUESTS: usize = 60;

struct Haproxy {
    socket: PathBuf,
    /// Takes an operator's commands.
    control: PathBuf,
    _child: Child,
}

impl Haproxy {
    /// Starts the documented configuration, with the addresses of this test.
    async fn start(program: &Path, cluster: &Cluster, hosts: &[WebHost], agent: &Agent) -> Haproxy {
        let (_, rest) =
            include_str!("../../docs/operate/hosts.md").split_once("```haproxy\n").unwrap();
        let id = fastrand::u32(..);
        let [socket, control, file] =
            ["www", "control", "cfg"].map(|name| cluster.path(&format!("{id:x}.{name}")));
        let port = agent.agent_check_addr.rsplit(':').next().unwrap();
        let mut config = rest.split("```").next().unwrap().to_string();
        config = config.replace("agent-port 7410", &format!("agent-port {port}"));
        config = config.replace("bind :80\n", &format!("bind unix@{}\n", socket.display()));
        for (at, host) in hosts.iter().enumerate() {
            config = config.replace(&format!("10.0.1.{}:8080", at + 1), &host.addr);
        }
        for documented in [" 10.", "bind :", " 7410"] {
            assert!(!config.contains(documented), "an address that is not ours in:\n{config}");
        }
        let global = format!("global\n    stats socket {} level admin\n", control.display());
        std::fs::write(&file, global + &config).unwrap();
        let mut command = Command::new(program);
        command.args(["-db", "-q", "-n", "100", "-f"]).arg(file).stdin(Stdio::null());
        let child = command.kill_on_drop(true).spawn().unwrap();
        until("HAProxy listens", async || UnixStream::connect(&socket).await, Result::is_ok)
            .await
            .unwrap();
        Haproxy { socket, control, _child: child }
    }

    /// Runs an operator's command, and returns its answer.
    async fn tell(&self, command: &str) -> String {
        let mut socket = UnixStream::connect(&self.control).await.unwrap();
        socket.write_all(format!("{command}\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        answer.trim().into()
    }

    /// Waits until the agent's answer has given a host the weight 0, or another.
    async fn until_drained(&self, name: &str, is_drained: bool) {
        let weight = async || self.tell(&format!("get weight web/{name}")).await;
        until("the weight follows", weight, |weight| weight.starts_with("0 ") == is_drained).await;
    }

    /// Sends [`REQUESTS`] requests, and counts the answers of each host.
    async fn sample(&self) -> [usize; 3] {
        let mut counts = [0; 3];
        for _ in 0..REQUESTS {
            let mut socket = UnixStream::connect(&self.socket).await.unwrap();
            socket.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
            let mut answer = String::new();
            socket.read_to_string(&mut answer).await.unwrap();
            let at = NAMES.iter().position(|name| answer.ends_with(name));
            counts[at.unwrap_or_else(|| panic!("a request failed: {answer}"))] += 1;
        }
        counts
    }

    async fn until(&self, what: &str, wanted: fn([usize; 3]) -> bool) {
        until(what, async || self.sample().await, |counts| wanted(*counts)).await;
    }
}

fn is_even(counts: [usize; 3]) -> bool {
    counts.iter().all(|count| *count >= REQUESTS / 4)
}

#[tokio::test]
async fn requests_leave_a_loaded_a_drained_and_a_dead_host_and_come_back() {
    let Some(program) = tools::on_path("haproxy") else { return };
    let mut cluster = cluster(3, &[]).await;
    let mut hosts = futures::future::join_all(NAMES.map(|n| WebHost::start(&cluster, n))).await;
    let balancer = Agent::start(cluster.command(&AGENT), "--no-report --pool web").await;
    let haproxy = Haproxy::start(&program, &cluster, &hosts, &balancer).await;
    haproxy.until("all hosts serve", is_even).await;

    hosts[0].cpu.store(98, Relaxed);
    haproxy.until("the loaded host is spared", |[a, b, c]| 4 * a < b.min(c)).await;
    assert_eq!(host(&cluster, "web1").await["cpu"], 98);
    hosts[0].cpu.store(0, Relaxed);

    // The web server of the dead host stays, to count the requests that still reach it.
    cluster.lines(&["hosts", "drain", "web2"]).await;
    hosts[2].agent.child.kill().await.unwrap();
    haproxy.until("the drained and the dead host get nothing", |[a, ..]| a == REQUESTS).await;
    assert_eq!(hosts[1].agent.ask("").await, "up 0% #drained\n");
    let peer = &hosts[0].agent;
    until("a peer knows too", async || peer.ask("web3\n").await, |line| line == "down\n").await;
    cluster.lines(&["hosts", "resume", "web2"]).await;
    hosts[2].restart_agent(&cluster).await;
    haproxy.until("all hosts are back", is_even).await;

    hosts[1].is_healthy.store(false, Relaxed);
    haproxy.until("the unhealthy host gets nothing", |[_, b, _]| b == 0).await;
    assert!(host(&cluster, "web2").await["reason"].as_str().unwrap().contains("503"));

    // Two changes of health take as long as a host may be silent.
    let leader = cluster.kill_leader().await;
    cluster.local.node(leader % 3 + 1).unwrap().kill().await.unwrap();
    for (is_healthy, word) in [(false, "down"), (true, "up ")] {
        hosts[0].is_healthy.store(is_healthy, Relaxed);
        let own = async || hosts[0].agent.ask("").await;
        until("the own check counts without a leader", own, |line| line.starts_with(word)).await;
    }
    let [a, b, c] = haproxy.sample().await;
    assert!(b == 0 && a.min(c) >= REQUESTS / 3, "the last weights hold: {a} {b} {c}");
    hosts[1].is_healthy.store(true, Relaxed);
    cluster.restart(leader).await;
    haproxy.until("all hosts are back under a new leader", is_even).await;
}

#[tokio::test]
async fn a_drain_ends_in_every_haproxy_and_a_maintenance_that_was_set_in_one_stays() {
    let Some(program) = tools::on_path("haproxy") else { return };
    let cluster = cluster(1, &[]).await;
    let hosts = futures::future::join_all(NAMES.map(|n| WebHost::start(&cluster, n))).await;
    let mut balancer = Agent::start(cluster.command(&AGENT), "--no-report --pool web").await;
    let first = Haproxy::start(&program, &cluster, &hosts, &balancer).await;
    let second = Haproxy::start(&program, &cluster, &hosts, &balancer).await;
    for state in ["web/web1 state maint", "web/web2 state drain"] {
        assert_eq!(first.tell(&format!("set server {state}")).await, "");
    }
    let follow = async |is_drained| {
        // A server in maintenance takes no weight.
        for (haproxy, name) in [(&first, "web2"), (&second, "web1"), (&second, "web2")] {
            haproxy.until_drained(name, is_drained).await;
        }
    };
    for name in &NAMES[..2] {
        cluster.lines(&["hosts", "drain", name]).await;
    }
    follow(true).await;
    assert_eq!(second.sample().await, [0, 0, REQUESTS]);

    // The next agent has never heard of the drains.
    balancer.terminate().await;
    for name in &NAMES[..2] {
        cluster.lines(&["hosts", "resume", name]).await;
    }
    let again = [&AGENT[..4], &[balancer.agent_check_addr.as_str()]].concat();
    let _balancer = Agent::start(cluster.command(&again), "--no-report --pool web").await;
    follow(false).await;
    second.until("all hosts are back", is_even).await;
    assert_eq!(first.sample().await, [0, 0, REQUESTS]);
}

#[tokio::test]
async fn no_request_fails_when_the_token_all_agents_and_the_cluster_are_lost_in_turn() {
    let Some(program) = tools::on_path("haproxy") else { return };
    let mut cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("fleet", &["--host", "web*"]).await;
    let mut hosts = futures::future::join_all(NAMES.map(|n| WebHost::start(&cluster, n))).await;
    for host in &mut hosts {
        host.use_token(&cluster, &token).await;
    }
    let balancer = Agent::start(cluster.command(&AGENT), "--no-report --pool web").await;
    let haproxy = Haproxy::start(&program, &cluster, &hosts, &balancer).await;
    // A sample panics if a request fails.
    let until_held = async |cluster: &Cluster, count: usize| {
        let held = async || {
            let listed = cluster.lines(&["hosts", "ls"]).await.remove(0);
            let hosts = listed["hosts"].as_array().unwrap().iter();
            (hosts.filter(|host| host["held_weight"].is_u64()).count(), haproxy.sample().await)
        };
        until("all hosts serve", held, |(held, counts)| *held == count && is_even(*counts)).await;
    };
    until_held(&cluster, 0).await;

    let rotated = cluster.lines(&["user", "rotate", "fleet", "--overlap", "0"]).await.remove(0);
    until_held(&cluster, 3).await;
    let warnings = cluster.status().await.unwrap()["host_warnings"].to_string();
    assert!(warnings.contains("pool 'web' is held"), "{warnings}");
    for host in &mut hosts {
        host.use_token(&cluster, rotated["token"].as_str().unwrap()).await;
    }
    until_held(&cluster, 0).await;

    hosts[0].agent.child.kill().await.unwrap();
    hosts[1].agent.terminate().await;
    hosts[2].agent.terminate().await;
    until_held(&cluster, 3).await;
    let killed = cluster.kill_leader().await;
    assert!(is_even(haproxy.sample().await));
    cluster.restart(killed).await;
    until_held(&cluster, 3).await;

    cluster.kill_leader().await;
    hosts.pop();
    haproxy.until("the dead host gets nothing", |[a, b, c]| c == 0 && a.min(b) > 0).await;
}
