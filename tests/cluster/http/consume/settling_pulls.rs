//! Pulls that settle the last jobs first.

use super::*;
use crate::support::assert_one_entry_each;

/// Gives the deliveries of the answer `last` a verdict, and pulls one event.
async fn next(http: &Http, id: u64, verdict: &str, last: &Value) -> Value {
    let tokens = column(&list(&last["deliveries"]), "token");
    let settle = json!({ verdict: tokens });
    let request = json!({"id": id.to_string(), "max": 1, "consumer": "w", "wait_ms": 60_000, "settle": settle});
    let answer =
        tokio::time::timeout(std::time::Duration::from_secs(50), http.json("POST", PULL, request));
    answer.await.expect("the pull does not wait").json(200)
}

async fn first(http: &Http) -> Value {
    next(http, 1, "ack", &json!({"deliveries": []})).await
}

fn seqs(answer: &Value) -> Vec<Value> {
    column(&list(&answer["deliveries"]), "seq")
}

#[tokio::test]
async fn a_job_costs_one_log_entry_at_a_follower_and_a_repeat_is_harmless() {
    let mut cluster = cluster(3, &[]).await;
    define(&cluster, "--qos max_in_flight=1 --qos ack_wait=1h").await;
    publish(&cluster, 31).await;
    let http = follower(&cluster).await;
    let mut last = first(&http).await;
    let mut indexes = Vec::new();
    for seq in 2..=30 {
        last = next(&http, seq, "ack", &last).await;
        assert_eq!(seqs(&last), [seq]);
        indexes.push(cluster.log_index().await);
    }
    assert_one_entry_each(&indexes);

    let lost = next(&http, 31, "ack", &last).await;
    assert_eq!(outcomes(&lost), ["ok"]);
    cluster.replace_leader().await;
    let repeat = next(&follower(&cluster).await, 31, "ack", &last).await;
    assert_eq!(outcomes(&repeat), ["already_settled"]);
    assert_eq!(repeat["deliveries"], lost["deliveries"]);
}

#[tokio::test]
async fn a_pull_gets_what_its_settlement_frees_and_waits_for_nothing_else() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--qos order_by_key=true,ack_wait=1h,redelivery_delay=0").await;
    run(&cluster, "pub jobs job --count 2 --key a").await;
    let http = &nodes(&cluster)[0];
    let second = next(http, 2, "ack", &first(http).await).await;
    assert_eq!(seqs(&second), [2]);
    for outcome in ["ok", "lease_ended"] {
        let again = next(http, 3, "nack", &second).await;
        assert_eq!(outcomes(&again), [outcome]);
        assert_eq!(again["deliveries"][0]["delivery"], 2);
    }
    let none = next(http, 4, "ack", &second).await;
    assert_eq!(outcomes(&none), ["ok"]);
    assert_eq!(none["deliveries"], json!([]));
}

#[tokio::test]
async fn a_settlement_is_reported_when_its_pull_fails_or_leaves() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--qos exclusive_consumer=true --qos ack_wait=1h").await;
    publish(&cluster, 1).await;
    let http = &nodes(&cluster)[0];
    let job = first(http).await;
    let nameless = json!({"settle": {"ack": [job["deliveries"][0]["token"]]}});
    http.json("POST", PULL, nameless).await.json(400);

    // A worker has one poll at a time, so the refusal of one shows that the other waits.
    let polls = [(); 2].map(|()| poll(http, json!({"consumer": "w"})));
    let (refused, _, mut waiting) = futures::future::select_all(polls).await;
    refused.unwrap().json(429);
    let answer = next(http, 2, "ack", &job).await;
    assert_eq!(outcomes(&answer), ["ok"]);
    assert_eq!(answer["pull_error"]["code"], "overloaded");

    publish(&cluster, 1).await;
    let job = waiting.remove(0).await.unwrap().json(200);
    let ack = json!({"ack": [job["deliveries"][0]["token"]]});
    let leave = json!({"consumer": "w", "leave": true, "settle": ack});
    assert_eq!(settle_at(http, PULL, leave).await, ["ok"]);
    until_proxy(&cluster, "clients", 0).await;
}
