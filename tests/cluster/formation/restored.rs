//! Several clusters or leaders under one set of addresses.

use std::process::Output;

use rustix::process::Signal;

use super::hosts::{Host, three};
use super::{assert_kept, publish};
use crate::support::{both, command};

const GIVES_WAY: &str = "belongs to another cluster";

/// Restores one backup on each of these machines.
async fn restore(hosts: &[Host]) {
    let mut old = Host::new();
    old.start(&["--bootstrap"]);
    old.ready().await;
    publish(&old).await;
    let file = old.volume().with_file_name("saved").display().to_string();
    old.lines(&["backup", &file]).await;
    for host in hosts {
        let volume = host.volume().display().to_string();
        old.lines(&["restore", &file, "--data-dir", &volume]).await;
    }
}

async fn ask_all(hosts: &[Host], word: &str) -> Output {
    let servers: Vec<_> = hosts.iter().map(Host::client).collect();
    command(&servers.join(","), &[word]).output().await.expect("run the program")
}

async fn assert_checks_fail(hosts: &[Host], why: &str) {
    let outputs = tokio::join!(ask_all(hosts, "status"), ask_all(hosts, "audit"));
    for output in [outputs.0, outputs.1] {
        assert!(output.status.code() == Some(1) && both(&output).contains(why), "{output:?}");
    }
}

#[tokio::test]
async fn of_nodes_that_were_each_restored_only_the_lowest_serves() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts).await;
    let flags = ["--initial-cluster", &list];
    for first in [2, 0] {
        hosts[first].start(&flags);
        hosts[first].ready().await;
    }
    assert_eq!(hosts[2].health(&["--ready"]).await.0, Some(1), "it has stopped serving first");
    hosts[1].start(&flags);
    for host in &hosts[1..] {
        let (event, change) = tokio::join!(
            host.ask(&["pub", "default", "lost", "--timeout", "1"]),
            host.ask(&["channel", "create", "lost", "--timeout", "1"])
        );
        assert!(!event.status.success() && !change.status.success());
        host.waits(GIVES_WAY).await;
    }
    assert_checks_fail(&hosts, "different clusters").await;

    hosts[1].signal(Signal::STOP);
    hosts[2].wipe().await;
    for word in ["status", "audit"] {
        let output = ask_all(&hosts, word).await;
        assert!(output.status.success(), "a hung or dead address is left out: {output:?}");
    }
    hosts[1].wipe().await;
    hosts[1].start(&flags);
    hosts[1].ready().await;
    assert_kept(&hosts[1]).await;
}

#[tokio::test]
async fn a_recovered_node_gives_way_to_a_peer_that_does_not_know_it() {
    let (mut hosts, _, _slot) = three().await;
    restore(&hosts[..2]).await;
    let [low, high, _] = &mut hosts;
    let volume = low.volume().display().to_string();
    low.lines(&["recover", &volume, "--yes-data-may-be-lost"]).await;
    low.start(&["--join", &high.peer()]);
    low.ready().await;
    high.start(&["--bootstrap"]);
    low.waits(GIVES_WAY).await;
    high.ready().await;
    high.kill().await;
    low.ready().await;
    assert_kept(low).await;
}

#[tokio::test]
async fn status_and_audit_fail_while_two_nodes_lead_one_cluster() {
    let ([mut original, ..], _, _slot) = three().await;
    original.start(&["--bootstrap"]);
    original.ready().await;
    original.kill().await;
    // The clone counts as moved, and the original never learns of it.
    let mut hosts = [original.image().await, original];
    for host in &mut hosts {
        host.start(&["--bootstrap"]);
        host.ready().await;
    }
    assert_checks_fail(&hosts, "more than one leader").await;
}
