//! What an endpoint that works receives.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aqueduct::unstable::webhook::limits::CONNECTIONS_EACH_MAX;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::hmac;
use serde_json::json;

use super::receiver::{Post, Receiver, Reply, status};
use super::{acked, calling_cluster, create, publish, shown};
use crate::http::client::Http;
use crate::support::{SOON, both};

fn is_signed(post: &Post, secret: &str) -> bool {
    let key = BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap()).unwrap();
    let signature = post.header("webhook-signature").strip_prefix("v1,").unwrap();
    let head = format!("{}.{}.", post.header("webhook-id"), post.header("webhook-timestamp"));
    let (key, signed) = (hmac::Key::new(hmac::HMAC_SHA256, &key), [head.as_bytes(), &post.body]);
    hmac::verify(&key, &signed.concat(), &BASE64_STANDARD.decode(signature).unwrap()).is_ok()
}

#[tokio::test]
async fn an_event_arrives_as_a_signed_cloud_event_in_either_mode() {
    let cluster = calling_cluster(1).await;
    let (structured, binary) = (Receiver::accepting().await, Receiver::accepting().await);
    let url = structured.url.replace("://", "://ann:pw@") + "?access_token=t0ken";
    let secret = create(&cluster, "structured", &url, &[]).await;
    let other = create(&cluster, "binary", &binary.url, &["--webhook-mode", "binary"]).await;
    let note = "note=a\r\nx-added: 1";
    cluster.lines(&["pub", "default", "hello", "--type", "greeting", "--field", note]).await;

    let post = structured.after(1).await.remove(0);
    assert!(is_signed(&post, &secret) && !is_signed(&post, &other));
    assert_eq!(post.target, "/hook?access_token=t0ken");
    assert_eq!(post.header("authorization"), "Basic YW5uOnB3");
    assert_eq!(post.header("content-type"), "application/cloudevents+json; charset=utf-8");
    let printed = ["sub", "default", "--from", "all", "--max", "1", "--cloud-events"];
    assert_eq!([post.json()], cluster.lines(&printed).await[..]);

    let post = binary.after(1).await.remove(0);
    assert!(is_signed(&post, &other));
    assert_eq!((post.header("ce-type"), &post.body[..]), ("greeting", &b"hello"[..]));
    assert_eq!(post.header("content-type"), "application/octet-stream");
    assert_eq!(post.header("x-added"), "", "{post:?}");

    let proxy = acked(&cluster, "structured", 1).await;
    assert_eq!(proxy["webhook"]["last_answer"]["status"], 204);
    let metrics = Http::new(&cluster.local.http_addrs()[0]).get("/metrics").await.body;
    let series = r#"aqueduct_webhook_delivered_total{channel="default",consumer="structured"} 1"#;
    assert!(String::from_utf8_lossy(&metrics).contains(series));
    assert!(!cluster.logs().contains("t0ken") && !cluster.logs().contains(&secret));
}

#[tokio::test]
async fn a_repeated_creation_writes_nothing_in_place_of_the_secret() {
    let (cluster, receiver) = (calling_cluster(1).await, Receiver::accepting().await);
    create(&cluster, "hook", &receiver.url, &[]).await;
    let output =
        cluster.run(&["proxy", "create", "default", "hook", "--webhook", &receiver.url]).await;
    let said = both(&output);
    assert!(output.status.success() && output.stdout.is_empty(), "{said}");
    assert!(said.contains("--new-secret"), "{said}");
}

#[tokio::test]
async fn a_request_has_its_length_and_the_trace_context_of_its_supplier() {
    let (cluster, receiver) = (calling_cluster(1).await, Receiver::accepting().await);
    create(&cluster, "hook", &receiver.url, &["--webhook-mode", "binary"]).await;
    let [parent, own] = ["1a", "2b"].map(|id| format!("00-{}-{}-01", id.repeat(16), id.repeat(8)));
    let traced = Http::new(&cluster.local.http_addrs()[0]).header("traceparent", &parent);
    let traced = traced.header("tracestate", "a=1").header("tracestate", "b=2");
    traced.send("POST", "/v1/channels/default/events", "").await.json(200);
    let post = receiver.after(1).await.remove(0);
    let headers = ["content-length", "traceparent", "tracestate"].map(|name| post.header(name));
    assert_eq!(headers, ["0", &parent, "a=1, b=2"]);

    let event =
        json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t", "traceparent": own});
    traced.json("POST", "/v1/channels/default/events/batch", json!([event])).await.json(200);
    let post = receiver.after(2).await.remove(1);
    assert_eq!(["traceparent", "tracestate"].map(|name| post.header(name)), [&own, ""]);
}

#[tokio::test]
async fn a_backlog_goes_over_few_connections_and_follows_a_seek_and_a_removal() {
    const EVENTS: usize = 1000;
    let (cluster, receiver) = (calling_cluster(1).await, Receiver::accepting().await);
    publish(&cluster, EVENTS).await;
    create(&cluster, "hook", &receiver.url, &["--from", "all"]).await;
    acked(&cluster, "hook", EVENTS).await;
    let posts = receiver.posts();
    let ids: BTreeSet<_> = posts.iter().map(|post| post.header("webhook-id")).collect();
    let connections: BTreeSet<_> = posts.iter().map(|post| post.connection).collect();
    assert_eq!((posts.len(), ids.len()), (EVENTS, EVENTS));
    assert!((2..=CONNECTIONS_EACH_MAX).contains(&connections.len()), "{connections:?}");

    cluster.lines(&["proxy", "seek", "default", "hook", "--from", "1000", "--yes"]).await;
    let again = receiver.after(EVENTS + 1).await.remove(EVENTS);
    assert!(again.seq() == 1000 && ids.contains(again.header("webhook-id")));

    cluster.lines(&["proxy", "rm", "default", "hook"]).await;
    create(&cluster, "next", &receiver.url, &[]).await;
    publish(&cluster, 1).await;
    acked(&cluster, "next", 1).await;
    assert!(!cluster.run(&["proxy", "show", "default", "hook"]).await.status.success());
}

#[tokio::test]
async fn keys_stay_in_order_through_failures_and_the_death_of_the_leader() {
    const EACH: usize = 100;
    let mut cluster = calling_cluster(3).await;
    let fails = |earlier| earlier % 7 == 3;
    let receiver = Receiver::start(move |_, earlier| Reply {
        after: Duration::from_millis(20),
        ..status(if fails(earlier) { 500 } else { 200 })
    })
    .await;
    create(&cluster, "hook", &receiver.url, &["--qos", "redelivery_delay=10ms"]).await;
    cluster.lines(&["proxy", "suspend", "default", "hook"]).await;
    for key in ["a", "b", "c"] {
        cluster.lines(&["pub", "default", "--key", key, "--count", &EACH.to_string()]).await;
    }
    cluster.lines(&["proxy", "resume", "default", "hook"]).await;
    receiver.after(20).await;
    cluster.replace_leader().await;
    let proxy = acked(&cluster, "hook", 3 * EACH).await;
    assert_ne!(proxy["webhook"]["delivered"], json!(0), "the first leader had finished");

    // By key: the latest event, and whether the receiver has accepted it.
    let (mut latest, mut ids) = (BTreeMap::new(), BTreeMap::new());
    for (earlier, post) in receiver.posts().iter().enumerate() {
        let (seq, key) = (post.seq(), (post.seq() - 1) / EACH as u64);
        let (last, accepted) = latest.entry(key).or_insert((key * EACH as u64, true));
        assert!(seq == *last || (seq == *last + 1 && *accepted), "{seq} comes after {last}");
        assert!(seq != *last || post.header("aqueduct-maybe-redelivered") == "true");
        (*last, *accepted) = (seq, !fails(earlier) || (seq == *last && *accepted));
        let id = post.header("webhook-id").to_string();
        assert_eq!(*ids.entry(seq).or_insert(id.clone()), id);
    }
    assert_eq!(ids.len(), 3 * EACH);
    shown(&cluster, "hook", |proxy| proxy["webhook"]["state"] == "running").await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_dead_letter_keeps_its_ids_through_two_replays() {
    let cluster = calling_cluster(1).await;
    let refusing = Receiver::start(|_, _| status(422)).await;
    let binary = Receiver::accepting().await;
    create(&cluster, "refusing", &refusing.url, &["--max-deliveries", "1"]).await;
    create(&cluster, "binary", &binary.url, &["--webhook-mode", "binary"]).await;
    publish(&cluster, 1).await;
    for round in 1..=2 {
        shown(&cluster, "refusing", |proxy| proxy["dead_lettered"] == round).await;
        cluster.lines(&["dead", "replay", "default", "--all", "--to-all"]).await;
    }

    let posts = refusing.after(3).await;
    let (event, id) = (posts[0].json(), posts[0].header("webhook-id"));
    assert_eq!(posts.iter().map(Post::seq).collect::<Vec<_>>(), [1, 2, 3]);
    for post in &posts {
        assert_eq!((&post.json(), post.header("webhook-id")), (&event, id));
    }
    for post in binary.after(3).await {
        assert_eq!((post.header("ce-id"), post.header("webhook-id")), ("1", id));
        assert_eq!(post.header("ce-source"), event["source"]);
    }
    let http = Http::new(&cluster.local.http_addrs()[0]);
    for seq in 1..=3 {
        let browsed = http.get(&format!("/v1/channels/default/events/{seq}")).await.json(200);
        assert_eq!(browsed["event"], event);
    }
}

#[tokio::test]
async fn the_proxy_of_a_webhook_refuses_other_consumers_unless_it_is_suspended() {
    let (cluster, receiver) = (calling_cluster(1).await, Receiver::accepting().await);
    create(&cluster, "hook", &receiver.url, &[]).await;
    let pull = ["pull", "default", "--name", "hook", "--wait", "0"];
    let sub = ["sub", "default", "--name", "hook", "--max", "1"];
    for words in [pull, sub] {
        let (exit, error) = cluster.failure(&words).await;
        assert!(exit == 3 && error.to_string().contains("has a webhook"), "{error}");
    }
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let refused =
        http.json("POST", "/v1/channels/default/proxies/hook/pull", json!({})).await.json(403);
    assert!(refused.to_string().contains("has a webhook"), "{refused}");

    cluster.lines(&["proxy", "suspend", "default", "hook"]).await;
    cluster.lines(&["pub", "default", "parcel"]).await;
    assert!(cluster.lines(&pull).await.is_empty());
    let resume = async {
        while cluster.lines(&["proxy", "show", "default", "hook"]).await.remove(0)["webhook"]["other_consumers"]
            != 1
        {}
        cluster.lines(&["proxy", "resume", "default", "hook"]).await;
    };
    let (waited, resumed) = tokio::join!(cluster.run(&sub), tokio::time::timeout(SOON, resume));
    resumed.expect("the subscriber attaches");
    assert!(
        waited.stdout.is_empty() && both(&waited).contains("has a webhook"),
        "{}",
        both(&waited)
    );
    cluster.until("it is posted", |s| s["channels"][0]["proxies"][0]["acked"] == 1).await;
}
