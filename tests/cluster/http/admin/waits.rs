//! Requests that wait for a job or a subject.

use std::time::Duration;

use futures::future::join_all;

use super::script::run;
use super::{follower, node};
use crate::http::client::{Answer, Http};
use crate::support::{Cluster, SOON, cluster};

const WAITS: usize = 40;
/// Less than a follower waits without asking the leader, so that only a wake-up is in time.
const WOKEN_WITHIN: Duration = Duration::from_secs(8);

/// Completes when all requests wait at this node, which then has no admin connection.
async fn until_idle(http: &Http) {
    let waiting = format!("\naqueduct_waiting_requests {WAITS}.0\n");
    let is_idle = |page: &str| {
        page.contains(&waiting) && page.contains("\naqueduct_connections{kind=\"admin\"} 0.0\n")
    };
    let idle = async {
        while !is_idle(&String::from_utf8_lossy(&http.get("/metrics").await.body)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, idle).await.expect("the requests wait without a connection");
}

/// The answers to requests for `path` that were waiting when the script `change` ran.
async fn woken_by(http: &Http, path: &str, change: &str) -> Vec<Answer> {
    let path = format!("/v1/channels/c/{path}wait_ms=60000");
    let mut answers = Box::pin(join_all((0..WAITS).map(|_| http.get(&path))));
    tokio::select! {
        early = &mut answers => panic!("they did not wait: {early:?}"),
        () = until_idle(http) => {}
    }
    run(http, change).await;
    tokio::time::timeout(WOKEN_WITHIN, answers).await.expect("the requests are woken")
}

async fn check_wake_ups(cluster: &Cluster, http: &Http) {
    for line in [
        "channel create c",
        "qos set c keep_last=true",
        "proxy create c w",
        "pub c one",
        "pub c two",
    ] {
        cluster.lines(&Vec::from_iter(line.split(' '))).await;
    }
    let publish = "POST /channels/c/events?subject=a three -> 200";
    for answer in woken_by(http, "subjects/a?", publish).await {
        assert_eq!(answer.json(200)["seq"], 3);
    }
    let cancel = r#"POST /channels/c/proxies/w/jobs/cancel {"seqs":[1]} -> 200"#;
    for answer in woken_by(http, "proxies/w/jobs/status?id=1&seq=1&", cancel).await {
        assert_eq!(answer.json(200)["phase"], "cancelled");
    }
    let delete = "DELETE /channels/c/proxies/w -> 200";
    for answer in woken_by(http, "proxies/w/jobs/status?id=2&seq=2&", delete).await {
        assert_eq!(answer.json(404)["error"]["code"], "unknown_proxy");
    }
    for answer in woken_by(http, "subjects/b?", "DELETE /channels/c -> 200").await {
        assert_eq!(answer.json(404)["error"]["code"], "unknown_channel");
    }
}

#[tokio::test]
async fn waits_hold_no_connection_and_are_woken_by_their_event_or_by_a_deletion() {
    let cluster = cluster(1, &[]).await;
    check_wake_ups(&cluster, &node(&cluster, 1)).await;
}

#[tokio::test]
async fn a_follower_wakes_its_own_waits() {
    let cluster = cluster(3, &[]).await;
    check_wake_ups(&cluster, &follower(&cluster).await).await;
}
