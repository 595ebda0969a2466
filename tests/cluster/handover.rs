//! A leader that is starved of processor time hands over, and says why.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, secured_cluster};

const OVERLOADED: &str = "aqueduct_leader_overloaded{cause=\"scheduling\"} 1.0";
const HANDED_OVER: &str = "aqueduct_overload_handovers_total{cause=\"scheduling\"} 1.0";

async fn metrics(cluster: &Cluster, id: u64) -> String {
    let http = Http::new(&cluster.local.nodes[id as usize - 1].ready.http_addr).token(CLIENT_TOKEN);
    String::from_utf8_lossy(&http.get("/metrics").await.body).into_owned()
}

/// Lets node 1 lead with a sixth of its processor time, until its metrics have this line.
async fn starve_until(cluster: &Cluster, line: &str) {
    let node = &cluster.local.nodes[0];
    let starve = async {
        for (signal, ms) in [(Signal::STOP, 125), (Signal::CONT, 25)].into_iter().cycle() {
            node.signal(signal).expect("signal the node");
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    };
    let watch = async {
        let deadline = Instant::now() + 2 * SOON;
        loop {
            let metrics = metrics(cluster, 1).await;
            if metrics.contains(line) {
                return;
            }
            assert!(Instant::now() < deadline, "no {line} in:\n{metrics}\n{}", cluster.logs());
            // On a busy machine it can lose an election first.
            if metrics.contains("aqueduct_leader 0.0") && !cluster.logs().contains("handing over") {
                cluster.run(&["cluster", "transfer", "1"]).await;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        () = starve => {}
        () = watch => {}
    }
    node.signal(Signal::CONT).expect("continue the node");
}

#[tokio::test]
async fn a_starved_leader_hands_over_unless_a_setting_says_to_stay() {
    let cluster = secured_cluster(3, "stay_if_overloaded = true\n").await;
    starve_until(&cluster, OVERLOADED).await;
    assert!(cluster.logs().contains("it stays, because stay_if_overloaded is set"));
    assert!(!cluster.logs().contains("handing over"));

    let settings = std::fs::read_to_string(cluster.path("node.toml")).expect("read the settings");
    let settings = settings.replace("overloaded = true", "overloaded = false");
    std::fs::write(cluster.path("node.toml"), settings).expect("write the settings");
    cluster.local.nodes[0].signal(Signal::HUP).expect("reload");
    starve_until(&cluster, HANDED_OVER).await;
    assert_ne!(cluster.leader().await, 1);
    assert!(cluster.logs().contains("ms for a processor"), "{}", cluster.logs());
    assert!(!metrics(&cluster, 1).await.contains(OVERLOADED));

    let http = Http::new(&cluster.local.nodes[1].ready.http_addr).token(CLIENT_TOKEN);
    let path = "/v1/channels/@system/events?from=all&type=aqueduct.leader.overloaded";
    let deadline = Instant::now() + SOON;
    let event = loop {
        let listed: Value = serde_json::from_slice(&http.get(path).await.body).expect("JSON");
        if let Some(first) = listed["events"].get(0) {
            break first["event"].clone();
        }
        assert!(Instant::now() < deadline, "it is not announced: {listed}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(event["subject"], "1", "{event}");
    let data = &event["data"];
    assert_eq!(data["cause"], "scheduling", "{data}");
    assert_ne!(data["successor"], 1, "{data}");
    let delay = |key: &str| data[key].as_f64().expect("a number");
    assert!(delay("delay_ms") > 3.0 * delay("successor_delay_ms"), "{data}");
}
