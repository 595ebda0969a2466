//! Endpoints that refuse, ask to wait, hang or are gone.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::receiver::{Post, Receiver, Reply, status};
use super::{acked, answered, calling_cluster, create, in_state, publish, shown};
use crate::support::{Cluster, SOON, both};

/// Waits until a proxy has nothing pending, and returns the dead letters of all proxies.
async fn letters(cluster: &Cluster, name: &str) -> Vec<Value> {
    shown(cluster, name, |proxy| proxy["pending"] == 0).await;
    cluster.lines(&["dead", "ls", "default"]).await[0]["letters"].as_array().unwrap().clone()
}

#[tokio::test]
async fn a_refused_event_backs_off_and_ends_as_a_dead_letter_with_the_last_answer() {
    let cluster = calling_cluster(1).await;
    let receiver = Receiver::start(|post, _| match post.seq() {
        1 => Reply { body: "no such\n\x1b[31mcustomer", ..status(422) },
        _ => status(200),
    })
    .await;
    create(&cluster, "hook", &receiver.url, &["--max-deliveries", "3"]).await;
    publish(&cluster, 3).await;
    let [letter] = &letters(&cluster, "hook").await[..] else { panic!("not one dead letter") };
    let reason = "terminated by consumer: HTTP 422 Unprocessable Entity: no such [31mcustomer";
    assert_eq!((&letter["reason"], &letter["attempts"]), (&json!(reason), &json!(3)));
    let tries: Vec<Post> = receiver.posts().into_iter().filter(|post| post.seq() == 1).collect();
    let numbers: Vec<_> = tries.iter().map(|post| post.header("aqueduct-delivery")).collect();
    assert_eq!(numbers, ["1", "2", "3"]);
    assert!(tries[2].at - tries[0].at > Duration::from_secs(1), "it did not back off");
    acked(&cluster, "hook", 2).await;
}

#[tokio::test]
async fn a_redirect_is_a_failure_that_explain_shows() {
    let (cluster, elsewhere) = (calling_cluster(1).await, Receiver::accepting().await);
    let url = elsewhere.url.clone();
    let redirect =
        move |_: &Post, _| Reply { header: Some(("location", url.clone())), ..status(307) };
    let receiver = Receiver::start(redirect).await;
    create(&cluster, "hook", &receiver.url, &[]).await;
    publish(&cluster, 1).await;
    answered(&cluster, "hook", "redirects are not followed").await;
    let explained = both(&cluster.run(&["explain", "default", "1"]).await);
    assert!(explained.contains("HTTP 307"), "{explained}");
    assert!(elsewhere.posts().is_empty());
    cluster.lines(&["webhook", "set", "default", "hook", "--url", &elsewhere.url]).await;
    acked(&cluster, "hook", 1).await;
}

#[tokio::test]
async fn retry_after_stops_all_requests_and_uses_up_no_attempt() {
    let cluster = calling_cluster(1).await;
    let receiver = Receiver::start(|_, earlier| match earlier {
        0 => Reply { header: Some(("retry-after", "3600".into())), ..status(429) },
        1 => Reply { header: Some(("retry-after", "2".into())), ..status(429) },
        _ => status(200),
    })
    .await;
    create(&cluster, "hook", &receiver.url, &["--max-deliveries", "1"]).await;
    publish(&cluster, 1).await;
    in_state(&cluster, "hook", "waiting").await;
    publish(&cluster, 9).await;
    shown(&cluster, "hook", |proxy| proxy["pending"] == 10).await;
    assert_eq!(receiver.posts().len(), 1);

    // A new URL ends the wait.
    let url = format!("{}/2", receiver.url);
    cluster.lines(&["proxy", "purge", "default", "hook", "--yes"]).await;
    cluster.lines(&["webhook", "set", "default", "hook", "--url", &url]).await;
    publish(&cluster, 1).await;
    receiver.after(2).await;
    publish(&cluster, 4).await;
    acked(&cluster, "hook", 5).await;
    let posts = receiver.posts();
    assert!(posts[2].at - posts[1].at >= Duration::from_secs(2));
    assert!(posts[1..].iter().all(|post| post.seq() > 10), "a purged event was posted");
}

#[tokio::test]
async fn gone_suspends_the_proxy_and_keeps_its_events() {
    let cluster = calling_cluster(1).await;
    let receiver = Receiver::start(|_, earlier| status(if earlier == 0 { 410 } else { 200 })).await;
    create(&cluster, "hook", &receiver.url, &["--max-deliveries", "1"]).await;
    publish(&cluster, 1).await;
    let proxy = in_state(&cluster, "hook", "suspended").await;
    assert_eq!(proxy["webhook"]["last_answer"]["status"], 410);
    publish(&cluster, 2).await;
    assert_eq!(receiver.posts().len(), 1);
    cluster.lines(&["proxy", "resume", "default", "hook"]).await;
    acked(&cluster, "hook", 3).await;
}

#[tokio::test]
async fn ack_wait_limits_a_request_and_the_lease_outlasts_it() {
    let cluster = calling_cluster(1).await;
    let receiver = Receiver::start(|_, _| Reply { after: SOON, ..status(200) }).await;
    create(&cluster, "hook", &receiver.url, &["--qos", "ack_wait=2s,max_deliveries=1"]).await;
    publish(&cluster, 1).await;
    let letters = letters(&cluster, "hook").await;
    assert_eq!(letters[0]["reason"], "terminated by consumer: no answer within 2s");
    assert_eq!(receiver.posts().len(), 1);
}

#[tokio::test]
async fn endpoints_that_are_down_get_few_requests_and_hold_up_no_other() {
    const EVENTS: usize = 2000;
    let (cluster, healthy) = (calling_cluster(1).await, Receiver::accepting().await);
    let down = Receiver::start(|_, _| status(503)).await;
    let hung = Receiver::start(|_, _| Reply { after: SOON * 2, ..status(200) }).await;
    // Bound but not listening, so that the port refuses connections and stays ours.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed_url = format!("http://{}/", closed.local_addr().unwrap());
    let impatient = ["--qos", "redelivery_delay=0,max_deliveries=2"];
    create(&cluster, "down", &down.url, &impatient).await;
    create(&cluster, "closed", &closed_url, &impatient).await;
    create(&cluster, "hung", &hung.url, &["--qos", "ack_wait=10m"]).await;
    create(&cluster, "healthy", &healthy.url, &[]).await;
    let start = Instant::now();
    publish(&cluster, EVENTS).await;
    acked(&cluster, "healthy", EVENTS).await;

    down.after(14).await;
    let refused = answered(&cluster, "closed", "cannot connect").await;
    let few = 20 + 2 * start.elapsed().as_secs();
    assert!(down.posts().len() as u64 <= few, "{} requests", down.posts().len());
    assert!(refused["pending"].as_u64().unwrap() >= EVENTS as u64 - few, "{refused:#}");
    assert_eq!(hung.posts().len(), 8);

    cluster.lines(&["webhook", "set", "default", "hung", "--url", &healthy.url]).await;
    acked(&cluster, "hung", EVENTS).await;
}

#[tokio::test]
async fn refused_events_hold_up_no_new_one_and_are_not_repeated_in_a_tight_loop() {
    const REFUSED: usize = 200;
    let cluster = calling_cluster(1).await;
    let mut hooks = Vec::new();
    for (name, refusal, flags) in [
        ("invalid", 422, &[][..]),
        ("crashing", 500, &[]),
        ("impatient", 422, &["--qos", "redelivery_delay=0"]),
    ] {
        let script =
            move |post: &Post, _| status(if post.seq() > REFUSED as u64 { 200 } else { refusal });
        let receiver = Receiver::start(script).await;
        create(&cluster, name, &receiver.url, flags).await;
        hooks.push((name, receiver));
    }
    let start = Instant::now();
    publish(&cluster, REFUSED).await;
    for (_, receiver) in &hooks {
        receiver.after(3 * REFUSED).await;
    }
    for (name, receiver) in &hooks {
        // Each event twice, and then less than once a second.
        let (posts, few) = (receiver.posts().len(), 3 + start.elapsed().as_secs() as usize);
        assert!(posts <= few * REFUSED, "{name} got {posts} requests");
    }

    publish(&cluster, 1).await;
    let published = Instant::now();
    for (name, receiver) in &hooks {
        shown(&cluster, name, |proxy| proxy["acked"] == 1 && proxy["pending"] == REFUSED).await;
        let new = receiver.posts().into_iter().find(|post| post.seq() > REFUSED as u64).unwrap();
        let waited = new.at.saturating_duration_since(published);
        assert!(waited < Duration::from_secs(5), "{name} got the new event after {waited:?}");
    }
}
