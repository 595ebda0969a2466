//! Requests that wait for a job or a subject.

use std::time::Duration;

use futures::future::join_all;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;

use super::script::run;
use super::{follower, node};
use crate::http::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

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

/// Creates the channel `c` with this property, and its proxy `w`.
async fn create_channel(cluster: &Cluster, property: &str) {
    for line in ["channel create c", &format!("qos set c {property}"), "proxy create c w"] {
        cluster.lines(&Vec::from_iter(line.split(' '))).await;
    }
}

async fn check_wake_ups(cluster: &Cluster, http: &Http) {
    create_channel(cluster, "keep_last=true").await;
    for data in ["one", "two"] {
        cluster.lines(&["pub", "c", data]).await;
    }
    let publish = "POST /channels/c/events?subject=a three -> 200";
    for answer in woken_by(http, "subjects/a?", publish).await {
        assert_eq!(answer.json(200)["seq"], 3);
    }
    let cancel = r#"POST /channels/c/proxies/w/jobs/cancel {"seqs":[1]} -> 200"#;
    for answer in woken_by(http, "proxies/w/jobs/status?id=1&seq=1&", cancel).await {
        assert_eq!(answer.json(200)["phase"], "cancelled");
    }
    let publish_and_cancel = r#"
        POST /channels/c/events four -> 200 {"accepted":[{"seq":4}]}
        POST /channels/c/proxies/w/jobs/cancel {"seqs":[4]} -> 200"#;
    for answer in woken_by(http, "proxies/w/jobs/status?id=4&", publish_and_cancel).await {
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

#[tokio::test]
async fn the_end_of_a_best_effort_job_wakes_its_waits() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    create_channel(&cluster, "event_reliability=best_effort").await;
    let published = run(&http, "POST /channels/c/events one -> 200").await;
    let seq = &published["accepted"][0]["seq"];
    let status = format!("proxies/w/jobs/status?id={seq}&seq={seq}&");
    let cancel = format!(r#"POST /channels/c/proxies/w/jobs/cancel {{"seqs":[{seq}]}} -> 200"#);
    for answer in woken_by(&http, &status, &cancel).await {
        assert_eq!(answer.json(200)["phase"], "cancelled");
    }
}

#[tokio::test]
async fn a_cancellation_of_pending_events_is_woken_by_their_skip_or_their_lease() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    create_channel(&cluster, "on_same_subject=keep_latest").await;
    // Each cancellation that is not woken takes a second.
    let count = WOKEN_WITHIN.as_secs() + 1;
    let waiting = (1..=count).map(|seq| {
        format!(
            r#"POST /channels/c/events?subject={seq} job -> 200
            DELETE /channels/c/subjects/{seq} {{"pending":true}} -> 200 {{"pending":[]}}"#
        )
    });
    let running = (count + 1..=2 * count).map(|seq| {
        format!(
            r#"POST /channels/c/events?subject={seq} job -> 200
            POST /channels/c/proxies/w/pull {{"wait_ms":20000}} -> 200 {{"deliveries":[{{"seq":{seq}}}]}}
            DELETE /channels/c/subjects/{seq} {{"pending":true}} -> 200 {{"pending":[{seq}]}}"#
        )
    });
    for scripts in [Vec::from_iter(waiting), Vec::from_iter(running)] {
        let script = scripts.join("\n");
        tokio::time::timeout(WOKEN_WITHIN, run(&http, &script)).await.expect("they are woken");
    }
}

/// The rest of the answer to a request for `path`, after two heartbeats.
async fn after_heartbeats(http: &Http, path: &str) -> Incoming {
    let path = format!("/v1/channels/c/{path}wait_ms=100");
    let answer = http.header("prefer", "keep-waiting=99000").open("GET", &path, "").await.unwrap();
    assert_eq!(answer.status(), 200);
    assert_eq!(answer.headers()["preference-applied"], "keep-waiting=60000");
    assert_eq!(answer.headers()["x-accel-buffering"], "no");
    let (mut body, mut heartbeats) = (answer.into_body(), Vec::new());
    while heartbeats.len() < 2 {
        let frame = tokio::time::timeout(WOKEN_WITHIN, body.frame()).await.expect("a heartbeat");
        heartbeats.extend(frame.unwrap().unwrap().into_data().unwrap());
    }
    assert!(heartbeats.iter().all(|byte| *byte == b'\n'), "{heartbeats:?}");
    body
}

async fn json_at_end(body: Incoming) -> Value {
    let rest = tokio::time::timeout(WOKEN_WITHIN, body.collect()).await.expect("the answer ends");
    serde_json::from_slice(&rest.unwrap().to_bytes()).unwrap()
}

#[tokio::test]
async fn a_request_that_keeps_waiting_gets_heartbeats_and_then_its_answer() {
    let cluster = cluster(3, &[]).await;
    create_channel(&cluster, "keep_last=true").await;
    let nodes = [node(&cluster, cluster.leader().await), follower(&cluster).await];
    for (seq, http) in (1..).zip(nodes) {
        let subject = after_heartbeats(&http, &format!("subjects/{seq}?")).await;
        // The answer has several pieces, and takes room.
        let data = "x".repeat(300_000);
        let events = format!("/v1/channels/c/events?subject={seq}");
        http.header("content-type", "text/plain")
            .send("POST", &events, data.clone())
            .await
            .json(200);
        assert_eq!(json_at_end(subject).await["event"]["data"], data);

        let job =
            after_heartbeats(&http, &format!("proxies/w/jobs/status?id={seq}&seq={seq}&")).await;
        let cancel = format!(r#"POST /channels/c/proxies/w/jobs/cancel {{"seqs":[{seq}]}} -> 200"#);
        run(&http, &cancel).await;
        assert_eq!(json_at_end(job).await["phase"], "cancelled");
    }
}

#[tokio::test]
async fn a_wait_for_a_job_can_also_end_with_a_result_that_another_has_stored() {
    let cluster = cluster(1, &[]).await;
    create_channel(&cluster, "keep_last=true").await;
    cluster.lines(&["pub", "c", "job"]).await;
    let http = node(&cluster, 1);
    run(&http, "POST /channels/c/events?subject=1 earlier -> 200").await;
    let path = "/v1/channels/c/proxies/w/jobs/status?id=1&seq=1&results=c&wait_ms=100";
    let waiter = http.header("prefer", "keep-waiting=60000, until-result=2");
    let answer = waiter.open("GET", path, "").await.unwrap();
    assert_eq!(answer.headers()["preference-applied"], "keep-waiting=60000");
    run(&http, "POST /channels/c/events?subject=1 result -> 200").await;
    assert_eq!(json_at_end(answer.into_body()).await["phase"], "waiting");
}

#[tokio::test]
async fn a_request_keeps_waiting_only_for_as_long_as_it_prefers() {
    let cluster = cluster(1, &[]).await;
    create_channel(&cluster, "keep_last=true").await;
    cluster.lines(&["pub", "c", "one"]).await;
    let http = node(&cluster, 1).header("prefer", "keep-waiting=3000");
    let (job, subject) = tokio::join!(
        http.get("/v1/channels/c/proxies/w/jobs/status?id=1&seq=1&wait_ms=100"),
        http.get("/v1/channels/c/subjects/a?wait_ms=100"),
    );
    assert!(job.body.starts_with(b"\n"), "{job:?}");
    assert_eq!(job.json(200)["phase"], "waiting");
    assert_eq!(subject.json(200), Value::Null);
    // No heartbeat comes before these answers, so they keep their status.
    let script = r#"
        GET /channels/c/subjects/a -> 404 {"error":{"code":"not_found"}}
        GET /channels/c/subjects/a?wait_ms=3000 -> 404 {"error":{"code":"not_found"}}
        GET /channels/d/subjects/a?wait_ms=100 -> 404 {"error":{"code":"unknown_channel"}}"#;
    run(&http, script).await;
    let unknown = http.get("/v1/channels/c/proxies/w/jobs/status?id=x&wait_ms=100").await;
    assert!(!unknown.headers.contains_key("preference-applied"), "{unknown:?}");
    assert_eq!(unknown.json(200)["phase"], "unknown");
}

#[tokio::test]
async fn an_error_after_a_heartbeat_ends_the_answer_with_null() {
    let cluster = secured_cluster(1, "").await;
    create_channel(&cluster, "keep_last=true").await;
    let root = node(&cluster, 1).token(CLIENT_TOKEN);
    let user = node(&cluster, 1).token(&cluster.add_user("shop", &["--consume", "c"]).await);
    for (http, change) in
        [(&user, "DELETE /users/shop -> 200"), (&root, "DELETE /channels/c -> 200")]
    {
        let answer = after_heartbeats(http, "subjects/a?").await;
        run(&root, change).await;
        assert_eq!(json_at_end(answer).await, Value::Null, "{change}");
    }
}
