//! A rolling upgrade: nodes that speak two protocol versions side by side, and a way back.

use serde_json::Value;

use crate::support::{Cluster, both, cluster, finish, nothing_lost};

/// The newest version that each node speaks, by id.
fn protocols(status: &Value) -> Vec<u64> {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["protocol"].as_u64()).collect()
}

fn all_healthy(status: &Value) -> bool {
    status["nodes"].as_array().is_some_and(|n| n.iter().all(|n| n["state"] == "healthy"))
}

/// Starts a node again with this newest version; the status once it is back.
async fn restart_with(cluster: &mut Cluster, id: u64, version: &str) -> Value {
    let node = cluster.local.node(id).expect("a member");
    assert_eq!(node.terminate().await.expect("terminate"), Some(0), "SIGTERM ends well");
    let flag = node.extra.iter().position(|word| word == "--protocol-version-max");
    node.extra[flag.expect("the flag it was started with") + 1] = version.to_string();
    cluster.restart(id).await;
    let wanted: u64 = version.parse().expect("a number");
    cluster
        .until("it is back", |s| {
            all_healthy(s) && protocols(s).get(id as usize - 1) == Some(&wanted)
        })
        .await
}

#[tokio::test]
async fn nodes_are_upgraded_one_by_one_under_load_and_can_go_back() {
    let mut cluster = cluster(3, &["--protocol-version-max", "9"]).await;
    cluster.until("all speak version 9", |s| protocols(s) == [9, 9, 9]).await;
    cluster.consumer("default", "all").await;
    let bridge = ["bridge", "add", "up", "--to", "127.0.0.1:1", "--export", "default"];
    let refused = cluster.run(&bridge).await;
    assert!(!refused.status.success(), "there are no bridges before version 10");
    assert!(both(&refused).contains("protocol version 10"), "{}", both(&refused));

    let mut acks = Vec::new();
    let steps = [(1, "10"), (2, "10"), (2, "9"), (3, "10"), (2, "10")];
    let mut seen = Vec::new();
    for (step, (id, version)) in steps.into_iter().enumerate() {
        let publisher = cluster.publisher("default", &format!("step{step}"), 4_000);
        let status = restart_with(&mut cluster, id, version).await;
        seen.push(protocols(&status));
        if step == 1 {
            // An upgraded client may know no other door than an upgraded follower of an older leader.
            cluster.lines(&["cluster", "transfer", "3"]).await;
            let door = cluster.local.node(1).expect("three nodes").ready.client_addr.clone();
            let words = ["pub", "default", "--count", "10", "--lane", "door", "--servers", &door];
            acks.extend(cluster.lines(&words).await);
        }
        acks.extend(finish(publisher).await);
        cluster.audit().await;
    }
    assert_eq!(seen, [[10, 9, 9], [10, 10, 9], [10, 9, 9], [10, 9, 10], [10, 10, 10]]);
    assert!(cluster.run(&bridge).await.status.success(), "now there are");
    let deliveries = cluster.drain("default", "all", "3").await;
    nothing_lost(&acks, &deliveries);
}

/// Before version 12 the log counts lanes for `max_suppliers`, used or not: that tells which it got.
#[tokio::test]
async fn an_upgraded_leader_writes_nothing_that_a_member_cannot_read() {
    let mut cluster = cluster(2, &["--protocol-version-max", "11"]).await;
    cluster.lines(&["qos", "set", "default", "max_suppliers=1"]).await;
    cluster.lines(&["pub", "default", "first"]).await;
    for (id, exit) in [(1, 3), (2, 0)] {
        restart_with(&mut cluster, id, "12").await;
        cluster.lines(&["cluster", "transfer", "1"]).await;
        let output = cluster.run(&["pub", "default", "next"]).await;
        assert_eq!(output.status.code(), Some(exit), "{}", both(&output));
    }
}
