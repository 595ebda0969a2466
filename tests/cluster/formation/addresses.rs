//! Nodes in a network of their own, whose addresses appear late or are of both IP versions.

#![cfg(target_os = "linux")]

use tokio::process::Command;

use crate::support::{Slot, binary, both, output_in_time};

/// Runs a script in a network that has only loopback. `start FLAGS` starts a node, `logged TEXT` waits for its
/// log, and `ready` for its probe.
async fn in_own_network(script: &str) {
    const FUNCTIONS: &str = r#"
        ip link set lo up
        echo the-token-of-the-cluster >cluster.token
        echo the-token-of-the-clients >client.token
        export AQUEDUCT_BALLAST=0 AQUEDUCT_TLS_MODE=off AQUEDUCT_CLUSTER_TOKEN_FILE=cluster.token
        export AQUEDUCT_CLIENT_TOKEN_FILE=client.token AQUEDUCT_TOKEN_FILE=client.token
        start() { "$0" node --data-dir node --bootstrap "$@" >log 2>&1 & node=$!; }
        logged() { until grep -q "$1" log; do kill -0 $node; sleep 0.1; done; }
        ready() { until "$0" health --ready; do kill -0 $node; sleep 0.1; done; }
        trap 'cat log; kill -9 $node 2>/dev/null || :' EXIT
    "#;
    let probe = Command::new("unshare").args(["-rn", "ip", "link"]).output().await;
    if !probe.is_ok_and(|probe| probe.status.success()) {
        assert!(std::env::var_os("AQUEDUCT_REQUIRE_TOOLS").is_none(), "unshare or ip fails");
        return eprintln!("skipped: it needs unshare, ip and a network namespace");
    }
    let (_slot, dir) = (Slot::take(1).await, tempfile::tempdir().unwrap());
    let mut shell = Command::new("unshare");
    // The namespace of processes ends the node with the shell.
    shell.args(["-rnp", "--kill-child", "sh", "-exc", &format!("{FUNCTIONS}{script}")]);
    shell.arg(binary()).current_dir(&dir).kill_on_drop(true);
    let output = output_in_time(shell).await;
    assert!(output.status.success(), "{}", both(&output));
}

#[tokio::test]
async fn a_node_waits_for_its_address_and_can_be_stopped_meanwhile() {
    in_own_network(
        r#"
        start --peer 192.0.2.5:7401
        logged 'peer: this machine does not have'
        if "$0" health; then exit 1; fi
        kill $node; wait $node
        : >log
        start --peer 192.0.2.5:7401
        logged 'peer: this machine does not have'
        ip address add 192.0.2.5/32 dev lo
        ready
        "#,
    )
    .await;
}

#[tokio::test]
async fn a_node_on_all_addresses_serves_both_versions_and_needs_no_ipv6() {
    in_own_network(
        r#"
        export AQUEDUCT_LISTEN='[::]:7400' AQUEDUCT_PEER='[::]:7401' AQUEDUCT_HTTP='[::]:7403'
        export AQUEDUCT_ADVERTISE_HOST=localhost
        echo 1 >/proc/sys/net/ipv6/bindv6only
        start
        ready
        "$0" pub default x --servers '[::1]:7400'
        "$0" connections ls --servers 127.0.0.1:7400 --output jsonl >listed
        grep '"127.0.0.1:' listed
        ip address del ::1/128 dev lo
        "$0" health --ready
        "#,
    )
    .await;
}
