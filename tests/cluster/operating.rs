//! What docs/reference/nodes.md promises: new addresses, signals, permissions, tokens, exit codes.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions, Client, Options, PublishOptions};
use aqueduct::transport::TcpNet;
use aqueduct::types::{BridgeSpec, Code, Event, Name, NodeId, Rejection};
use aqueduct::unstable::cli::local::{LocalCluster, LocalNode};
use aqueduct::unstable::client::{DialError, dial_admin};
use aqueduct::unstable::wire::{Hello, Service};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::support::{Cluster, SOON, binary, both, cluster, nothing_lost};

const ANY_PORT: &str = "127.0.0.1:0";

/// Kills all nodes so that node `shortest` lacks a committed entry, and only node `longest` has the last
/// entry. Returns the acknowledgements.
async fn kill_with_unequal_logs(cluster: &mut Cluster, longest: u64, shortest: u64) -> Vec<Value> {
    cluster.lines(&["cluster", "transfer", &longest.to_string()]).await;
    cluster.until("the chosen node leads", |s| s["leader"] == longest).await;
    cluster.local.node(shortest).unwrap().kill().await.unwrap();
    let acks = cluster.lines(&["pub", "default", "committed"]).await;

    let leader = cluster.local.node(longest).unwrap().ready.client_addr.clone();
    let client = Client::connect(Options::new([leader])).await.unwrap();
    let options = PublishOptions { deadline: Duration::from_millis(500), ..Default::default() };
    let publisher = client.publisher(Name::default_channel(), options).await.unwrap();
    for node in &cluster.local.nodes {
        if ![longest, shortest].contains(&node.ready.node_id) {
            node.signal(Signal::STOP).unwrap();
        }
    }
    // The leader appends it, and no follower reads it.
    let _ = publisher.publish(&Event::of_body("uncommitted")).await;
    client.close();
    for node in &mut cluster.local.nodes {
        if node.running() {
            node.kill().await.unwrap();
        }
    }
    acks
}

async fn restart_elsewhere(node: &mut LocalNode, join: Option<&String>) {
    let ready = &mut node.ready;
    for addr in
        [&mut ready.client_addr, &mut ready.peer_addr, &mut ready.admin_addr, &mut ready.http_addr]
    {
        *addr = ANY_PORT.into();
    }
    node.extra = join.map(|addr| vec!["--join".into(), addr.clone()]).unwrap_or_default();
    node.restart().await.unwrap();
}

/// All nodes come back at new addresses; the others name node 1 in `join`.
async fn all_move(nodes: usize, longest: u64, shortest: u64) {
    let mut cluster = cluster(nodes, &[]).await;
    cluster.consumer("default", "all").await;
    let mut acks = kill_with_unequal_logs(&mut cluster, longest, shortest).await;

    // Another cluster has taken over one of the old addresses.
    let dir = cluster.local.dir.join("other");
    let mut other = LocalCluster::start(binary(), &dir, 1, &[]).await.unwrap();
    other.nodes[0].kill().await.unwrap();
    other.nodes[0].ready.peer_addr = cluster.local.nodes[nodes - 1].ready.peer_addr.clone();
    other.nodes[0].restart().await.unwrap();

    let mut first = None;
    for node in &mut cluster.local.nodes {
        restart_elsewhere(node, first.as_ref()).await;
        first.get_or_insert_with(|| node.ready.peer_addr.clone());
    }
    acks.extend(cluster.lines(&["pub", "default", "moved", "--timeout", "60"]).await);

    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    let deadline = Instant::now() + SOON;
    loop {
        let members = admin.cluster().await.unwrap().value.members;
        if members.iter().map(|member| &member.addr).eq(&cluster.local.servers()) {
            break;
        }
        assert!(Instant::now() < deadline, "the new addresses are not recorded: {members:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.audit().await;
    nothing_lost(&acks, &cluster.drain("default", "all", "1").await);
    let untouched = AdminClient::new(AdminOptions::new(other.servers())).cluster().await.unwrap();
    assert_eq!(untouched.value.members[0].addr, other.servers()[0]);
}

#[tokio::test]
async fn all_nodes_move_and_the_first_has_the_longest_log() {
    all_move(3, 1, 2).await;
}

#[tokio::test]
async fn all_nodes_move_and_the_second_has_the_longest_log() {
    all_move(3, 2, 1).await;
}

#[tokio::test]
async fn all_nodes_move_and_the_third_has_the_longest_log() {
    all_move(3, 3, 1).await;
}

/// The vote of node 1 is not enough here: the others must learn of each other through it.
#[tokio::test]
async fn five_nodes_move_and_the_one_that_all_name_has_the_shortest_log() {
    all_move(5, 4, 1).await;
}

#[tokio::test]
async fn sighup_is_logged_and_the_node_goes_on() {
    let mut cluster = cluster(1, &[]).await;
    let log = cluster.local.nodes[0].data_dir.with_extension("log");
    let deadline = Instant::now() + SOON;
    for sent in 1..=2 {
        cluster.local.nodes[0].signal(Signal::HUP).unwrap();
        while std::fs::read_to_string(&log).unwrap().matches("SIGHUP").count() < sent {
            assert!(cluster.local.nodes[0].running() && Instant::now() < deadline);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    cluster.lines(&["pub", "default", "still here"]).await;
    assert_eq!(cluster.local.nodes[0].terminate().await.unwrap(), Some(0));
}

fn assert_private(path: &Path) {
    let mode = path.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "{} has mode {mode:o}", path.display());
    for entry in path.read_dir().into_iter().flatten() {
        assert_private(&entry.unwrap().path());
    }
}

fn open_to_all(path: &Path) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777)).unwrap();
}

#[tokio::test]
async fn data_directories_and_backups_are_private() {
    let mut cluster = cluster(1, &[]).await;
    cluster.lines(&["pub", "default", "confidential"]).await;
    let home = cluster.local.dir.clone();
    let path = |name: &str| home.join(name).display().to_string();
    let data = path("node1");

    // The leftover of an interrupted backup passes its mode on to nothing.
    std::fs::write(path("backup.part"), "").unwrap();
    open_to_all(&home.join("backup.part"));
    cluster.lines(&["backup", &path("backup")]).await;
    cluster.lines(&["restore", &path("backup"), "--data-dir", &path("restored")]).await;

    // A directory as an earlier release left it.
    cluster.local.nodes[0].terminate().await.unwrap();
    open_to_all(data.as_ref());
    cluster.restart(1).await;
    cluster.local.nodes[0].terminate().await.unwrap();
    assert_private(data.as_ref());

    open_to_all(data.as_ref());
    cluster.lines(&["recover", &data, "--yes-data-may-be-lost", "--into", &path("into")]).await;
    cluster.lines(&["recover", &data, "--yes-data-may-be-lost"]).await;
    for name in ["backup", "restored", "into", "node1", "node1.before-1"] {
        assert_private(&home.join(name));
    }
}

#[test]
fn debug_output_has_no_token() {
    let token = || "s3cret".to_string();
    let admin = AdminOptions { token: token(), ..AdminOptions::new(["server:1"]) };
    let servers = vec!["server:1".into()];
    for printed in [
        format!("{:?}", Options::new(["server:1"]).token(token())),
        format!("{admin:#?}"),
        format!("{:?}", AdminClient::new(admin)),
        format!("{:?}", Hello { token: token(), ..Hello::new(Service::Data, "server:1") }),
        format!("{:?}", BridgeSpec { token: token(), servers, ..BridgeSpec::default() }),
    ] {
        assert!(!printed.contains("s3cret") && printed.contains("server:1"), "{printed}");
    }
}

/// The node that welcomes an administrator with this token, or its refusal.
async fn greet(addr: &str, token: &str) -> Result<NodeId, Rejection> {
    let hello = Hello { token: token.into(), ..Hello::new(Service::Admin, "test") };
    match dial_admin(&TcpNet, addr, &hello, SOON).await {
        Ok((_, welcome)) => Ok(welcome.node),
        Err(DialError::Refused { rejection, .. }) => Err(rejection),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_member_clusters_token_is_verified_before_the_welcome() {
    let cluster = cluster(3, &[]).await;
    let added = cluster
        .lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"])
        .await
        .remove(0);
    let token = added["token"].as_str().unwrap();
    for node in &cluster.local.nodes {
        for addr in [&node.ready.client_addr, &node.ready.admin_addr] {
            assert_eq!(greet(addr, token).await, Ok(NodeId(node.ready.node_id)));
            assert_eq!(greet(addr, "aqm_mistyped").await.unwrap_err().code, Code::UnknownCluster);
        }
    }
    cluster.lines(&["admin", "create", "default", "cluster.eu"]).await;
    cluster.lines(&["proxy", "create", "default", "to-eu", "--admin", "cluster.eu"]).await;
    for line in ["clusters set eu --consume other", "clusters rm eu"] {
        let output = cluster.run(&Vec::from_iter(line.split(' '))).await;
        let said = both(&output);
        assert!(output.status.success() && said.contains("default/to-eu (0 pending)"), "{said}");
    }
    for node in &cluster.local.nodes {
        let refused = greet(&node.ready.admin_addr, token).await.unwrap_err();
        assert_eq!(refused.code, Code::UnknownCluster);
    }
}

#[tokio::test]
async fn a_quarantined_node_tells_member_clusters_nothing_and_is_not_restarted() {
    let mut cluster = cluster(1, &[]).await;
    cluster.local.nodes[0].terminate().await.unwrap();
    let dir = &cluster.local.nodes[0].data_dir;
    for slot in ["vote.a", "vote.b"] {
        std::fs::remove_file(dir.join(slot)).unwrap();
    }
    let node = || {
        let mut command = Command::new(binary());
        command.arg("node").arg("--data-dir").arg(dir).kill_on_drop(true);
        for flag in ["--listen", "--peer", "--admin", "--http"] {
            command.args([flag, ANY_PORT]);
        }
        command
    };

    let ended = node().env("AQUEDUCT_EXIT_IF_QUARANTINED", "true").output().await.unwrap();
    assert!(both(&ended).contains("Quarantine"), "{}", both(&ended));
    let unit = include_str!("../../deploy/systemd/aqueduct.service");
    let codes = unit.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let code = ended.status.code().unwrap().to_string();
    assert!(codes.unwrap().split(' ').any(|listed| listed == code), "exit code {code}");

    let mut running = node().stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    let line: Value = serde_json::from_str(&lines.next_line().await.unwrap().unwrap()).unwrap();
    assert_eq!(line["event"], "quarantined");
    let addr = line["admin_addr"].as_str().unwrap();
    assert_eq!(greet(addr, "").await, Ok(NodeId(1)));
    let refused = greet(addr, "aqm_mistyped").await.unwrap_err();
    assert!(refused.code.retryable() && !refused.to_string().contains("quarantined"), "{refused}");
}

#[tokio::test]
async fn the_program_and_the_status_name_the_version_and_the_commit() {
    let printed = Command::new(binary()).arg("--version").output().await.unwrap().stdout;
    let printed = String::from_utf8(printed).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    let commit = printed.strip_prefix(&format!("aqueduct {version}")).expect(&printed);
    let commit = commit.trim().trim_matches(['(', ')']);
    // A copy of the sources without git has no commit to name.
    if Path::new(env!("CARGO_MANIFEST_DIR")).join(".git").exists() {
        assert!(commit.len() >= 7 && commit.chars().all(|c| c.is_ascii_hexdigit()), "{printed}");
    }

    let status = cluster(1, &[]).await.lines(&["status"]).await.remove(0);
    let release = format!("{version}+{commit}");
    assert_eq!(status["nodes"][0]["release"], release.trim_end_matches('+'), "{status}");
}

#[tokio::test]
async fn a_port_that_is_named_twice_is_refused_in_plain_words() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("node.toml"), dir.path().join("data"));
    let ports = format!("listen = '127.0.0.1:1'\nadmin = '127.0.0.1:1'\npeer = '{ANY_PORT}'");
    let rest = format!("http = '{ANY_PORT}'\nbootstrap = true\ndata_dir = '{}'", data.display());
    std::fs::write(&file, format!("{ports}\n{rest}\n")).unwrap();
    let run = async |words: &[&str]| {
        let output = Command::new(binary()).args(words).arg(&file).output().await.unwrap();
        assert!(!output.status.success());
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let said = run(&["node", "--config"]).await;
    assert!(said.contains("not usable: admin: 127.0.0.1:1 is taken by 'listen'"), "{said}");
    let said = run(&["config", "check"]).await;
    assert!(said.contains("is taken by 'listen'"), "{said}");
    assert_eq!(said.matches("listens on 127.0.0.1:1").count(), 1, "{said}");
}
