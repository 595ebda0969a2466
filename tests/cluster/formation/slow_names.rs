//! Nodes and commands whose every lookup of a name takes longer than their time limits for a dial.

#![cfg(target_os = "linux")]

use std::path::PathBuf;

use tokio::process::Command;

use super::hosts::{Host, three};
use super::{assert_kept, publish};
use crate::agent::process::until;
use crate::support::{both, command, json_lines};

const SLOW_MS: u32 = 2500;
const NEVER_MS: u32 = 3_600_000;

/// A directory in which the shim finds `n0.test`, `n1.test` and `n2.test`.
struct Names {
    dir: tempfile::TempDir,
    shim: PathBuf,
}

impl Names {
    async fn new(host: &Host) -> Names {
        let dir = tempfile::tempdir().unwrap();
        for number in 0..3 {
            let name = dir.path().join(format!("n{number}.test"));
            std::os::unix::fs::symlink("127.0.0.1", name).unwrap();
        }
        Names { dir, shim: host.shim().await }
    }

    fn taking(&self, ms: u32, mut command: Command) -> Command {
        command.env("LD_PRELOAD", &self.shim).env("AQUEDUCT_SHIM_NAMES", self.dir.path());
        command.env("AQUEDUCT_SHIM_LOOKUP_MS", ms.to_string());
        command
    }
}

/// The addresses of one port of all hosts, by their names.
fn named(hosts: &[Host], port: fn(&Host) -> String) -> String {
    let by_name = |(number, host)| port(host).replace("127.0.0.1", &format!("n{number}.test"));
    hosts.iter().enumerate().map(by_name).collect::<Vec<_>>().join(",")
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_cluster_forms_restarts_and_fails_over_with_slow_lookups() {
    let (mut hosts, _, _slot) = three().await;
    let names = Names::new(&hosts[0]).await;
    let peers = named(&hosts, Host::peer);
    let servers = named(&hosts, Host::client);
    let start = |number: usize, host: &mut Host| {
        let mut node = host.node(&["--initial-cluster", &peers]);
        node.env("AQUEDUCT_ADVERTISE_HOST", format!("n{number}.test"));
        host.run(names.taking(SLOW_MS, node));
    };
    let run = async |words: &[&str]| {
        let output = names.taking(SLOW_MS, command(&servers, words)).output().await.unwrap();
        assert!(output.status.success(), "{words:?}: {}", both(&output));
        output
    };
    hosts.iter_mut().enumerate().for_each(|(number, host)| start(number, host));
    for host in &hosts {
        host.ready().await;
    }
    publish(&hosts[0]).await;

    hosts[0].kill().await;
    run(&["pub", "default", "later"]).await;
    start(0, &mut hosts[0]);
    hosts[0].ready().await;
    let (status, _) = tokio::join!(run(&["status", "-o", "jsonl"]), run(&["audit"]));
    let nodes = json_lines(&status).remove(0)["nodes"].take();
    assert!(nodes.as_array().unwrap().iter().all(|node| node["state"] == "healthy"), "{nodes}");
    assert_kept(&hosts[0]).await;
}

#[tokio::test]
async fn a_lookup_without_an_answer_is_named_and_does_not_hold_up_a_stop() {
    let (mut hosts, _, _slot) = three().await;
    let names = Names::new(&hosts[0]).await;
    let server = named(&hosts[..1], Host::client);
    for words in [&["status", "--timeout", "3"][..], &["pub", "default", "x", "--timeout", "3"]] {
        let output = names.taking(NEVER_MS, command(&server, words)).output().await.unwrap();
        let said = both(&output);
        assert!(
            said.lines().any(|line| line.starts_with("error") && line.contains("DNS")),
            "{said}"
        );
    }

    // The check of its settings waits for the name.
    let mut node = hosts[0].node(&["--bootstrap"]);
    node.env("AQUEDUCT_ADVERTISE_HOST", "n0.test");
    hosts[0].run(names.taking(NEVER_MS, node));
    let status = format!("/proc/{}/status", hosts[0].pid().as_raw_nonzero());
    let caught = async || {
        let status = std::fs::read_to_string(&status).unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap()
    };
    // Process 1 of a container gets only the signals that it catches.
    until("the node catches SIGTERM", caught, |mask| mask & (1 << (libc::SIGTERM - 1)) != 0).await;
    assert_eq!(hosts[0].stop().await, Some(0));
}
