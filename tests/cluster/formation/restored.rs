//! Several clusters or leaders under one set of addresses.

use std::process::Output;

use rustix::process::Signal;

use super::hosts::{Host, three};
use super::{assert_kept, publish};
use crate::agent::process::until;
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
async fn of_nodes_that_were_each_restored_and_start_together_only_one_serves() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts).await;
    let flags = ["--initial-cluster", &list];
    // A hung peer keeps the other two in their checks for long enough to meet.
    hosts[2].start(&flags);
    hosts[2].ready().await;
    hosts[2].signal(Signal::STOP);
    hosts[..2].iter_mut().for_each(|host| host.start(&flags));
    hosts[0].ready().await;
    hosts[1].waits(GIVES_WAY).await;
    hosts[2].signal(Signal::CONT);
    assert_checks_fail(&hosts, "different clusters").await;

    // The first event decides between the two that serve.
    hosts[0].lines(&["pub", "default", "new"]).await;
    hosts[2].waits(GIVES_WAY).await;
    for host in &hosts[1..] {
        let (event, change) = tokio::join!(
            host.ask(&["pub", "default", "lost", "--timeout", "1"]),
            host.ask(&["channel", "create", "lost", "--timeout", "1"])
        );
        assert!(!event.status.success() && !change.status.success());
    }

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

async fn assert_has_new_event(host: &Host) {
    let events = host.lines(&["pull", "default", "--name", "worker", "--batch", "9"]).await;
    assert!(events.iter().any(|event| event["body_base64"] == "bmV3"), "{events:?}");
}

#[tokio::test]
async fn a_spare_stays_out_while_the_node_that_serves_hangs_or_is_down() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts[..2]).await;
    let flags = ["--initial-cluster", &list];
    let [spare, serving, empty] = &mut hosts;
    serving.start(&flags);
    serving.ready().await;
    serving.lines(&["pub", "default", "new"]).await;
    spare.start(&flags);
    spare.waits(GIVES_WAY).await;

    serving.signal(Signal::STOP);
    empty.start(&flags);
    empty.waits("waiting for").await;
    serving.kill().await;
    spare.kill().await;
    spare.start(&flags);
    spare.waits("delete the file 'other-cluster'").await;

    serving.start(&flags);
    empty.ready().await;
    assert_has_new_event(empty).await;
}

#[tokio::test]
async fn a_node_with_new_events_does_not_give_way_to_a_cluster_that_grew_while_it_was_down() {
    let (mut hosts, list, _slot) = three().await;
    restore(&hosts[..2]).await;
    let flags = ["--initial-cluster", &list];
    let [spare, serving, empty] = &mut hosts;
    serving.start(&flags);
    serving.ready().await;
    serving.lines(&["pub", "default", "new"]).await;
    serving.kill().await;
    spare.start(&flags);
    empty.start(&flags);
    empty.ready().await;

    serving.start(&flags);
    serving.ready().await;
    until("it names the other", async || serving.log(), |log| log.contains("serves although"))
        .await;
    assert_has_new_event(serving).await;

    // Once both have events, the cluster with several members goes on.
    spare.lines(&["pub", "default", "other"]).await;
    serving.waits(GIVES_WAY).await;
}

#[tokio::test]
async fn a_recovered_node_gives_way_to_a_peer_that_does_not_know_it_until_its_mark_is_deleted() {
    let (mut hosts, _, _slot) = three().await;
    restore(&hosts[..2]).await;
    let [low, high, _] = &mut hosts;
    let volume = low.volume().display().to_string();
    low.lines(&["recover", &volume, "--yes-data-may-be-lost"]).await;
    low.start(&["--join", &high.peer()]);
    low.ready().await;
    high.start(&["--bootstrap"]);
    high.ready().await;
    high.lines(&["pub", "default", "new"]).await;
    low.waits(GIVES_WAY).await;
    high.kill().await;
    low.stop().await;
    std::fs::remove_file(low.volume().join("other-cluster")).expect("delete the mark");
    low.start(&["--join", &high.peer()]);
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
