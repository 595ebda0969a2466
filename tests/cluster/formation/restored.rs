//! Several clusters or leaders under one set of addresses.

use std::process::Output;

use super::hosts::{Host, three};
use super::{assert_kept, publish};
use crate::support::{both, command};

const WAITS: &str = "until a majority of initial_cluster has joined";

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
async fn of_nodes_that_were_each_restored_only_the_one_with_a_majority_serves() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts).await;
    let flags = ["--initial-cluster", &list];
    hosts[..2].iter_mut().for_each(|host| host.start(&flags));
    for host in &hosts[..2] {
        host.waits(WAITS).await;
        let (event, change, release) = tokio::join!(
            host.ask(&["pub", "default", "lost", "--timeout", "1"]),
            host.ask(&["channel", "create", "lost", "--timeout", "1"]),
            host.ask(&["cluster", "release", "--yes", "--timeout", "1"])
        );
        assert!([event, change, release].iter().all(|output| !output.status.success()));
    }
    assert_checks_fail(&hosts, "different clusters").await;

    hosts[1].wipe().await;
    hosts[1].start(&flags);
    for host in &hosts[..2] {
        host.ready().await;
    }
    hosts[1].lines(&["cluster", "release", "--yes"]).await;
    assert_kept(&hosts[1]).await;
    hosts[2].start(&flags);
    hosts[2].waits(WAITS).await;
}

#[tokio::test]
async fn a_restored_node_serves_alone_once_its_list_is_shortened_as_it_says() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts[..1]).await;
    let [host, ..] = &mut hosts;
    host.start(&["--initial-cluster", &list]);
    host.waits("take them out of initial_cluster").await;
    host.kill().await;
    host.start(&["--initial-cluster", &host.peer()]);
    host.ready().await;
    assert_kept(host).await;
}

#[tokio::test]
async fn a_node_that_gave_way_under_an_earlier_release_stays_out() {
    let (mut hosts, _, _slot) = three().await;
    restore(&hosts[..1]).await;
    let [host, ..] = &mut hosts;
    std::fs::write(host.volume().join("other-cluster"), "of its peer").expect("write the mark");
    host.start(&[]);
    host.waits("delete the file 'other-cluster'").await;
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
