//! Nodes that start on copies of data directories, and nodes that have really moved.

use std::time::Duration;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::types::NodeId;
use aqueduct::unstable::client::dial_admin;
use aqueduct::unstable::transport::{Net, TcpNet, exchange};
use aqueduct::unstable::wire::{Hello, Service};
use aqueduct::wire::admin::Member;
use rustix::process::Signal;

use super::hosts::{Host, three};
use super::{assert_kept, form, form_in_order, publish};
use crate::support::{SOON, both};

const IS_COPY: &str = "this node is a copy of node";

fn start_rejoining(host: &mut Host, flags: &[&str]) {
    let mut node = host.node(flags);
    node.env("AQUEDUCT_REJOIN", "auto");
    host.run(node);
}

/// Checks that nodes 1 to 3 are healthy at these hosts.
async fn assert_members(hosts: &[Host; 3]) {
    for host in hosts {
        host.ready().await;
    }
    assert_eq!(hosts[0].cluster().await.1, [1, 2, 3]);
    let listed = hosts[0].lines(&["cluster"]).await;
    assert!(hosts.iter().all(|host| format!("{listed:?}").contains(&host.peer())), "{listed:?}");
}

async fn assert_refuses_clients(copy: &Host) {
    let output = copy.ask(&["pub", "default", "staging", "--timeout", "1"]).await;
    assert!(!output.status.success() && both(&output).contains("copy"), "{}", both(&output));
}

#[tokio::test]
async fn a_clone_of_all_nodes_serves_nobody_also_while_the_originals_are_down() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    publish(&hosts[0]).await;
    let mut copies = [hosts[0].image().await, hosts[1].image().await, hosts[2].image().await];
    let cloned = copies.each_ref().map(Host::peer).join(",");
    copies.iter_mut().for_each(|copy| start_rejoining(copy, &["--initial-cluster", &cloned]));
    for copy in &copies {
        copy.waits("--as-copy").await;
        assert_refuses_clients(copy).await;
    }
    assert_members(&hosts).await;
    let (production, _) = hosts[0].cluster().await;

    for host in hosts.iter_mut().chain(&mut copies) {
        host.kill().await;
    }
    for copy in &mut copies {
        start_rejoining(copy, &["--initial-cluster", &cloned]);
        copy.waits(IS_COPY).await;
    }
    form(&mut hosts, &list).await;

    let staging = &mut copies[0];
    staging.kill().await;
    let volume = staging.volume().display().to_string();
    staging.lines(&["recover", &volume, "--yes-data-may-be-lost"]).await;
    staging.start(&[]);
    staging.ready().await;
    assert_ne!(staging.cluster().await.0, production);
    assert_members(&hosts).await;
}

#[tokio::test]
async fn a_copy_waits_while_its_original_hangs_and_restarts() {
    let ([mut original, ..], _, _slot) = three().await;
    original.start(&["--bootstrap"]);
    original.ready().await;
    let mut copy = original.image().await;
    original.signal(Signal::STOP);
    copy.start(&[]);
    copy.waits("may be a copy").await;
    assert_refuses_clients(&copy).await;
    original.kill().await;
    assert_refuses_clients(&copy).await;
    original.start(&[]);
    copy.waits(IS_COPY).await;
    original.ready().await;
}

#[tokio::test]
async fn old_and_damaged_copies_do_not_replace_an_original_that_restarts() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    let mut old = hosts[2].image().await;
    let mut damaged = hosts[2].image().await;
    for slot in ["vote.a", "vote.b"] {
        std::fs::write(damaged.volume().join(slot), "nothing").expect("damage the vote");
    }
    hosts[0].lines(&["cluster", "transfer", "1"]).await;
    publish(&hosts[0]).await;
    hosts[0].lines(&["audit"]).await;
    hosts[2].kill().await;
    start_rejoining(&mut old, &[]);
    old.waits("has confirmed later entries").await;
    start_rejoining(&mut damaged, &["--join", &hosts[0].peer()]);
    damaged.waits("quarantined").await;
    hosts[2].start(&[]);
    damaged.waits(IS_COPY).await;
    assert_members(&hosts).await;
}

#[tokio::test]
async fn a_quarantined_copy_does_not_keep_its_original_out() {
    let (mut hosts, _, _slot) = three().await;
    form_in_order(&mut hosts).await;
    let [leader, original, third] = &mut hosts;
    let mut copy = original.image().await;
    third.stop().await;
    leader.lines(&["cluster", "transfer", "1"]).await;
    publish(leader).await;
    original.stop().await;
    // Without a majority, nobody tells the copy what it is before it has shown its address.
    leader.waits("no leader").await;
    copy.start(&[]);
    copy.waits("quarantined").await;

    original.start(&[]);
    original.ready().await;
    assert_kept(leader).await;
    third.start(&[]);
    assert_members(&hosts).await;
}

#[tokio::test]
async fn a_second_name_of_a_node_is_no_copy_but_a_second_node_with_its_name_is() {
    let ([mut original, ..], _, _slot) = three().await;
    original.start(&["--bootstrap"]);
    original.ready().await;
    original.kill().await;
    // Both will have counted the same number of starts.
    let mut copy = original.image().await;
    let name = original.peer().replace("127.0.0.1", "localhost");
    let start = |host: &mut Host| {
        let mut node = host.node(&[]);
        node.env("AQUEDUCT_ADVERTISE_PEER", &name);
        host.run(node);
    };
    start(&mut original);
    original.ready().await;
    start(&mut copy);
    copy.waits(IS_COPY).await;
}

#[tokio::test]
async fn nodes_move_singly_and_together_and_a_directory_that_stayed_behind_is_a_copy() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    hosts[2].kill().await;
    let moved = hosts[2].image().await;
    let mut left = std::mem::replace(&mut hosts[2], moved);
    hosts[2].start(&[]);
    assert_members(&hosts).await;
    start_rejoining(&mut left, &[]);
    left.waits(IS_COPY).await;
    assert_members(&hosts).await;

    for host in &mut hosts {
        host.kill().await;
        *host = host.image().await;
    }
    let list = hosts.each_ref().map(Host::peer).join(",");
    form(&mut hosts, &list).await;
    assert_members(&hosts).await;
}

/// The test makes the requests of a copy that runs release 0.2.0.
#[tokio::test]
async fn members_refuse_a_copy_that_does_not_check_itself() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    let elsewhere = Host::new();
    for host in &hosts {
        let peer = host.peer();
        let hello = |service| Hello {
            node: Some(NodeId(2)),
            incarnation: 2,
            ..Hello::new(service, "copy")
        };
        for service in [Service::RelayData, Service::RelayAdmin] {
            let refusal = dial_admin(&TcpNet, &peer, &hello(service), SOON).await.err();
            assert!(refusal.expect("a refusal").to_string().contains("is a copy"));
        }
        let stream = TcpNet.dial(&peer).await.expect("connect");
        let greeted = exchange(stream, hello(Service::Peer).encode().into(), 1 << 16).await;
        let (_, mut reader, _writer) = greeted.expect("a greeting");
        let end = tokio::time::timeout(SOON, reader.read()).await;
        assert!(matches!(end, Ok(Ok(None))), "the member still listens for the copy's votes");

        let mut options = AdminOptions::new([peer]);
        options.name = "a damaged node".into();
        options.patience = Duration::from_secs(2);
        let client = AdminClient::new(options).knowing(Default::default());
        let moved = Member {
            id: NodeId(2),
            peer_addr: elsewhere.peer(),
            client_addr: elsewhere.peer(),
            admin_addr: elsewhere.peer(),
        };
        let (joined, removed) = tokio::join!(client.join(moved), client.remove(NodeId(2)));
        for refusal in [joined.err(), removed.err()] {
            let refusal = refusal.expect("a refusal").to_string();
            assert!(refusal.contains("is a copy"), "{refusal}");
        }
    }
    assert_members(&hosts).await;
}
