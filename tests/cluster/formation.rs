//! Nodes that form a cluster by themselves, lose their disks, and say whether they are ready.

mod addresses;
mod copies;
mod hosts;
mod hung_disk;
mod memory;
#[cfg(target_os = "linux")]
mod mounts;
mod removed;
mod restored;
mod reverted;
mod slow_names;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::unstable::transport::{Listener, Net, TcpNet, split};
use aqueduct::unstable::types::{ClusterId, NodeId, limits};
use aqueduct::unstable::wire::{Greeting, PROTOCOL_VERSION, Welcome};
use tokio::process::Command;

use self::hosts::{Host, three};
use crate::real_clients::tools;
use crate::support::{SOON, binary, both, slot, tls_cluster};

async fn form(hosts: &mut [Host; 3], list: &str) {
    hosts.iter_mut().rev().for_each(|host| host.start(&["--initial-cluster", list]));
    for host in &*hosts {
        host.ready().await;
    }
}

/// Starts a node that does not hand over because the machine is busy, and waits until it is ready.
async fn start_staying(host: &mut Host, flags: &[&str]) {
    let mut node = host.node(flags);
    node.env("AQUEDUCT_STAY_IF_OVERLOADED", "true");
    host.run(node);
    host.ready().await;
}

/// Forms a cluster of the nodes 1 to 3 in this order, which node 1 leads.
async fn form_in_order([first, second, third]: &mut [Host; 3]) {
    start_staying(first, &["--bootstrap"]).await;
    for host in [second, third] {
        start_staying(host, &["--join", &first.peer()]).await;
    }
    first.lines(&["cluster", "transfer", "1"]).await;
}

/// Gives the cluster an event that a consumer waits for.
async fn publish(host: &Host) {
    host.lines(&["proxy", "create", "default", "worker"]).await;
    host.lines(&["pub", "default", "kept"]).await;
}

async fn assert_kept(host: &Host) {
    let pulled = host.lines(&["pull", "default", "--name", "worker", "--wait", "10"]).await;
    assert_eq!(pulled[0]["body_base64"], "a2VwdA==");
}

#[tokio::test]
async fn one_founder_that_is_held_back_keeps_a_new_cluster_at_the_older_protocol() {
    let (mut hosts, list, _slot) = three().await;
    // The first address of the sorted list founds the cluster.
    let last = hosts.iter().map(Host::peer).max().unwrap();
    for host in &mut hosts {
        let version = if host.peer() == last { "18" } else { "19" };
        host.start(&["--initial-cluster", &list, "--protocol-version-max", version]);
    }
    for host in &hosts {
        host.ready().await;
    }
    assert_eq!(hosts[0].lines(&["status"]).await[0]["unfinished_upgrade"]["protocol"], 18);
}

#[tokio::test]
async fn nodes_with_the_same_list_wait_for_each_other_and_replace_their_lost_disks() {
    let (mut hosts, list, _slot) = three().await;
    let flags = ["--initial-cluster", &list];
    let last = hosts[2].peer();
    for host in &mut hosts[..2] {
        host.start(&flags);
    }
    for host in &hosts[..2] {
        host.waits(&format!("waiting for {last} (")).await;
        assert_eq!(host.health(&[]).await.0, Some(0), "a node that waits is live");
    }
    let refused = both(&hosts[0].ask(&["status", "--timeout", "1"]).await);
    assert!(refused.contains(&format!("waiting for {last}")), "{refused}");
    hosts[2].start(&flags);
    for host in &hosts {
        host.ready().await;
    }
    assert!(hosts[0].lines(&["status"]).await[0]["unfinished_upgrade"].is_null());
    publish(&hosts[1]).await;
    let (cluster, _) = hosts[0].cluster().await;
    for host in &mut hosts {
        host.wipe().await;
        host.start(&flags);
        host.ready().await;
    }
    assert_eq!(hosts[0].cluster().await, (cluster, vec![4, 5, 6]));
    assert_kept(&hosts[0]).await;
}

/// Tells each probe that a node without data is ready to found a cluster, which it never joins.
async fn answer_as_empty_node(mut listener: impl Listener) {
    let welcome = Greeting::Welcome(Welcome {
        version: PROTOCOL_VERSION,
        cluster: ClusterId(0),
        node: NodeId(0),
        incarnation: 0,
        leader: false,
        event_bytes_max: 0,
        lane_in_flight_max: 0,
        newest: PROTOCOL_VERSION,
    });
    loop {
        let (stream, _) = listener.accept().await.expect("accept");
        let (mut reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
        if reader.read().await.is_ok() {
            // A probe that has given up is repeated.
            let _ = writer.write([welcome.encode().into()]).await;
        }
    }
}

#[tokio::test]
async fn a_new_cluster_takes_no_client_until_all_founders_vote() {
    let ([mut alone, mut second, _], _, _slot) = three().await;
    // Founders join within milliseconds, so the second one is imitated until the cluster is founded.
    let list = format!("{},{}", alone.peer(), second.peer());
    let listener = TcpNet.listen(&second.peer()).await.expect("listen");
    alone.start(&["--initial-cluster", &list]);
    let lack = format!("no clients until all its nodes have joined; it lacks {}", second.peer());
    tokio::select! {
        _ = alone.waits(&lack) => {}
        () = answer_as_empty_node(listener) => unreachable!("it answers until it is dropped"),
    }
    alone.waits("take the missing ones out of initial_cluster").await;
    for words in [&["pub", "default", "early"][..], &["channel", "create", "early"]] {
        let refused = alone.ask(&[words, &["--timeout", "1"]].concat()).await;
        assert!(!refused.status.success() && both(&refused).contains("takes no clients"));
    }
    second.start(&["--initial-cluster", &list]);
    alone.ready().await;
    // It has been complete once, which is enough from then on.
    while !alone.ask(&["channel", "show", "@system"]).await.status.success() {
        alone.ready().await;
    }
    second.lines(&["cluster", "leave"]).await;
    alone.lines(&["pub", "default", "late"]).await;
}

#[tokio::test]
async fn without_a_majority_of_disks_nobody_is_ready_until_a_recovery() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    publish(&hosts[2]).await;
    hosts[2].lines(&["audit"]).await;
    let (flags, (old, _)) = (["--initial-cluster", &list], hosts[2].cluster().await);
    hosts[2].kill().await;
    for host in &mut hosts[..2] {
        host.wipe().await;
    }
    let survivor = hosts[2].peer();
    hosts[..2].iter_mut().for_each(|host| host.start(&flags));
    for host in &hosts[..2] {
        host.waits(&format!("waiting for {survivor} (")).await;
        host.waits("`aqueduct recover DIR`").await;
    }
    hosts[2].start(&flags);
    hosts[2].waits("the majority is lost").await;
    for host in &hosts[..2] {
        host.waits("has no leader that can admit").await;
        assert!(!host.volume().exists(), "it has stored no cluster");
    }
    for host in &hosts {
        host.waits("`aqueduct recover DIR`").await;
    }

    hosts[2].kill().await;
    let volume = hosts[2].volume();
    hosts[2].lines(&["recover", volume.to_str().unwrap(), "--yes-data-may-be-lost"]).await;
    hosts[2].start(&flags);
    for host in &hosts {
        host.ready().await;
    }
    let (new, members) = hosts[0].cluster().await;
    assert!(new != old && members.len() == 3, "{new} {members:?}");
    assert_kept(&hosts[0]).await;
}

#[tokio::test]
async fn an_empty_node_at_a_new_address_waits_for_the_removal_of_the_silent_voter() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    let members = hosts[0].lines(&["cluster"]).await.remove(0);
    let is_last = |member: &&serde_json::Value| member["peer_addr"] == hosts[2].peer();
    let lost =
        members["members"].as_array().unwrap().iter().find(is_last).unwrap()["id"].to_string();
    hosts[2].wipe().await;
    let mut moved = Host::new();
    moved.start(&["--initial-cluster", &list]);
    moved.waits(&format!("`aqueduct cluster remove {lost}`")).await;
    hosts[0].lines(&["cluster", "remove", &lost]).await;
    moved.ready().await;
    assert_eq!(moved.cluster().await.1.len(), 3);
}

#[tokio::test]
async fn nodes_whose_lists_differ_found_nothing() {
    let (mut hosts, list, _slot) = three().await;
    let shorter = format!("{},{}", hosts[0].peer(), hosts[1].peer());
    for (host, list) in hosts.iter_mut().zip([&list, &shorter, &list]) {
        host.start(&["--initial-cluster", list]);
    }
    for host in &hosts {
        host.waits("has another address or list").await;
    }
}

#[tokio::test]
async fn a_running_cluster_adopts_no_node_that_means_to_found_another() {
    let ([mut running, mut stranger, mut second], _, _slot) = three().await;
    let (absent, dir) = (Host::new(), tempfile::tempdir().expect("a directory"));
    let list = [running.peer(), stranger.peer(), absent.peer()].join(",");
    let token = dir.path().join("token");
    std::fs::write(&token, "the token of another cluster").expect("write a token");
    running.start(&["--bootstrap"]);
    running.ready().await;

    let mut node = stranger.node(&["--initial-cluster", &list]);
    node.env("AQUEDUCT_CLUSTER_TOKEN_FILE", &token);
    stranger.run(node);
    stranger.waits("admits no new node that has one").await;
    stranger.kill().await;
    stranger.start(&["--initial-cluster", &list]);
    stranger.waits("has founded a cluster of its own").await;
    stranger.kill().await;
    assert_eq!(running.cluster().await.1, [1]);

    second.start(&["--join", &running.peer()]);
    second.ready().await;
    stranger.start(&["--initial-cluster", &list]);
    stranger.waits("whose other voters are not in initial_cluster").await;
    assert_eq!(running.cluster().await.1, [1, 2]);
}

/// The peer port is bound to all interfaces of a network namespace that has only loopback.
#[tokio::test]
async fn beyond_loopback_a_node_that_founds_by_itself_stays_the_only_member() {
    let script = r#"
        ip link set lo up
        trap 'kill $(jobs -p)' EXIT
        export AQUEDUCT_BALLAST=0 AQUEDUCT_INSECURE_BIND=true AQUEDUCT_TLS_MODE=off
        node() {
            export AQUEDUCT_ADVERTISE_PEER="127.0.0.1:7${1}01"
            exec "$0" node --data-dir "$1" --peer "0.0.0.0:7${1}01" \
                --listen "127.0.0.1:7${1}00" --admin "127.0.0.1:7${1}02" --http "127.0.0.1:7${1}03" "${@:2}"
        }
        has() { until grep -qs "$1" "$2"; do sleep 0.05; done; }
        node 1 --bootstrap >alone 2>&1 & first=$!
        node 2 --join 127.0.0.1:7101 >second 2>&1 &
        has 'admits no second member' second
        has '"ready"' alone
        kill $first; wait $first
        node 1 --initial-cluster 127.0.0.1:7101 >itself 2>&1 & first=$!
        has '"ready"' itself
        node 3 --join 127.0.0.1:7101 >third 2>&1 & third=$!
        has 'admits no second member' third
        kill $third $first; wait $third $first
        node 1 --initial-cluster 127.0.0.1:7101,127.0.0.1:7201 >listed 2>&1 & first=$!
        has '"ready"' second
        kill $first; wait $first
        (node 1 --initial-cluster 127.0.0.1:7101)
        (node 1 --bootstrap)
    "#;
    let tried = Command::new("unshare").args(["-rn", "ip", "link"]).output().await;
    if !tried.is_ok_and(|output| output.status.success()) {
        tools::skip::<()>("this user may not create a network namespace");
        return;
    }
    let (_slot, dir) = (slot().await, tempfile::tempdir().expect("a directory"));
    let mut shell = Command::new("unshare");
    // The nodes end with the shell, which is the first process of its namespace.
    shell.args(["-rnpf", "--kill-child", "--mount-proc", "bash", "-c", script]).arg(binary());
    let ended = shell.current_dir(&dir).kill_on_drop(true).output();
    let output = tokio::time::timeout(SOON * 2, ended).await.expect("it ends").expect("run it");
    assert_eq!(output.status.code(), Some(64), "{}", both(&output));
    for advice in ["disk: list the peer addresses of all nodes", "remove `bootstrap`"] {
        assert!(both(&output).contains(advice), "{}", both(&output));
    }
}

#[tokio::test]
async fn with_bootstrap_a_lost_disk_stops_the_founder_and_replaces_a_follower() {
    let (mut hosts, list, _slot) = three().await;
    let (bootstrap, join) = (["--bootstrap"], ["--join", &list]);
    hosts[0].start(&bootstrap);
    for host in &mut hosts[1..] {
        host.start(&join);
        host.ready().await;
    }
    publish(&hosts[0]).await;
    hosts[2].wipe().await;
    hosts[2].start(&join);
    hosts[2].ready().await;
    let (cluster, members) = hosts[2].cluster().await;
    assert_eq!(members, [1, 2, 4]);

    // A node that claims the address of a voter that runs takes nobody's place.
    let mut claimant = Host::new();
    let mut node = claimant.node(&join);
    node.env("AQUEDUCT_ADVERTISE_PEER", hosts[1].peer());
    claimant.run(node);
    claimant.waits("still answers").await;
    claimant.kill().await;

    hosts[0].wipe().await;
    hosts[0].start(&bootstrap);
    hosts[0].waits("serves no second cluster").await;
    // It remembers that while nobody calls.
    for host in &mut hosts {
        host.kill().await;
    }
    hosts[0].start(&bootstrap);
    hosts[0].waits("serves no second cluster").await;
    assert!(!hosts[0].ask(&["pub", "default", "lost", "--timeout", "1"]).await.status.success());

    hosts[0].wipe().await;
    hosts.iter_mut().for_each(|host| host.start(&join));
    hosts[0].ready().await;
    assert_eq!(hosts[0].cluster().await, (cluster, vec![2, 4, 5]));
    assert_kept(&hosts[0]).await;
}

#[tokio::test]
async fn a_member_starts_although_its_join_address_belongs_to_another_cluster() {
    let ([mut first, mut second, _], _, _slot) = three().await;
    for host in [&mut first, &mut second] {
        host.start(&["--bootstrap"]);
        host.ready().await;
    }
    let clusters = (first.cluster().await, second.cluster().await);
    first.kill().await;
    first.start(&["--join", &second.peer()]);
    first.ready().await;
    assert_eq!((first.cluster().await, second.cluster().await), clusters);
    assert!(first.log().contains("this node stays in cluster"), "{}", first.log());
}

#[tokio::test]
async fn a_node_that_the_leader_cannot_reach_is_not_ready() {
    let (mut hosts, list, _slot) = three().await;
    form(&mut hosts, &list).await;
    hosts[2].kill().await;
    // Reserved, and nothing listens there.
    let nowhere = Host::new();
    let mut node = hosts[2].node(&["--initial-cluster", &list]);
    node.env("AQUEDUCT_ADVERTISE_PEER", nowhere.peer());
    hosts[2].run(node);
    let began = std::time::Instant::now();
    loop {
        let (code, said) = hosts[2].health(&["--ready"]).await;
        assert!(began.elapsed() < crate::support::SOON, "{said}");
        assert_eq!(code, Some(1), "it is never ready, not even for a moment");
        if said.contains("no leader is known: ") {
            break;
        }
    }
    hosts[2].waits(&format!("leads, but does not reach this node at {}", nowhere.peer())).await;
    hosts[2].kill().await;
    hosts[2].start(&["--initial-cluster", &list]);
    hosts[2].ready().await;
}

#[tokio::test]
async fn the_advertised_host_names_all_ports() {
    let ([mut host, ..], _, _slot) = three().await;
    host.start(&["--bootstrap", "--advertise-host", "localhost"]);
    host.ready().await;
    let member = host.lines(&["cluster"]).await[0]["members"][0].clone();
    let admin = AdminClient::new(AdminOptions::new([member["admin_addr"].as_str().unwrap()]));
    let link = admin.nodes().await.unwrap().value.nodes.remove(0).http_url.unwrap();
    assert!(link.starts_with("http://localhost:"), "{link}");
    for key in ["addr", "peer_addr", "admin_addr"] {
        assert!(member[key].as_str().unwrap().starts_with("localhost:"), "{member}");
    }
}

#[tokio::test]
async fn the_probe_speaks_tls_with_and_without_the_settings() {
    let cluster = tls_cluster(1, "").await;
    let (http, config) = (&cluster.local.nodes[0].ready.http_addr, cluster.path("node.toml"));
    for flags in [&[][..], &["--config", config.to_str().unwrap()]] {
        let health = cluster.lines(&[&["health", "--ready", "--http", http], flags].concat()).await;
        assert_eq!(health[0]["ok"], true);
    }
}

#[tokio::test]
async fn health_says_that_it_does_not_use_the_servers() {
    let ([mut host, other, _], _, _slot) = three().await;
    host.start(&["--bootstrap"]);
    host.ready().await;
    let (code, said) = host.health(&["--servers", &other.client()]).await;
    assert!(code == Some(0) && said.contains("does not use --servers"), "{said}");
}
