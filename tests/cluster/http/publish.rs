//! Publishing over HTTP.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use aqueduct::unstable::http::limits::WAIT_MAX;
use base64::prelude::*;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::client::{Answer, Http};
use crate::support::{Cluster, cluster};

const EVENTS: &str = "/v1/channels/default/events";
const STRUCTURED: &str = "application/cloudevents+json";
const BATCH: &str = "application/cloudevents-batch+json";
const BINARY: [(&str, &str); 4] =
    [("ce-specversion", "1.0"), ("CE-ID", "1"), ("ce-source", "/shop"), ("ce-type", "paid")];

fn address(cluster: &Cluster, id: u64) -> String {
    cluster.local.http_addrs()[id as usize - 1].clone()
}

fn node(cluster: &Cluster, id: u64) -> Http {
    Http::new(address(cluster, id))
}

fn with(http: &Http, headers: &[(&str, &str)]) -> Http {
    headers.iter().fold(http.clone(), |http, (name, value)| http.header(name, value))
}

fn event(id: impl ToString) -> Value {
    json!({"specversion": "1.0", "id": id.to_string(), "source": "/shop", "type": "paid"})
}

/// `event` with more members.
fn and(mut event: Value, more: Value) -> Value {
    event.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    event
}

async fn batch(http: &Http, events: impl IntoIterator<Item = Value>) -> Answer {
    let body = Value::from_iter(events).to_string();
    http.header("content-type", BATCH).send("POST", EVENTS, body).await
}

fn accepted(each: &[(u64, bool)]) -> Value {
    let each = each.iter().map(|(seq, duplicate)| json!({"seq": seq, "duplicate": duplicate}));
    Value::from_iter(each)
}

async fn count(cluster: &Cluster) -> u64 {
    cluster.lines(&["channel", "show", "default"]).await[0]["accepted"].as_u64().unwrap()
}

/// The channel's events as CloudEvents, by sequence.
async fn stored(http: &Http) -> BTreeMap<u64, Value> {
    let mut events = BTreeMap::new();
    loop {
        let from = events.last_key_value().map_or(1, |(seq, _)| seq + 1);
        let page = http.get(&format!("{EVENTS}?from={from}")).await.json(200);
        let page = page["events"].as_array().unwrap();
        if page.is_empty() {
            return events;
        }
        events.extend(
            page.iter().map(|entry| (entry["seq"].as_u64().unwrap(), entry["event"].clone())),
        );
    }
}

#[tokio::test]
async fn a_cloud_event_is_the_same_in_every_mode() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    let more = json!({"subject": "a \"€\"", "datacontenttype": "application/json", "data": [1]});
    let full = |id| and(event(id), more.clone());
    let headers = [("ce-subject", r#""a \"%E2%82%AC\"""#), ("content-type", "application/json")];
    let binary = with(&with(&http, &BINARY), &headers);
    assert_eq!(
        binary.send("POST", EVENTS, "[1]").await.json(200)["accepted"],
        accepted(&[(1, false)])
    );

    // In structured mode the body counts, whatever the headers say.
    let media = "Application/CloudEvents+JSON ; charset=UTF-8";
    let structured = with(&http, &[("content-type", media), ("ce-id", "other")]);
    let saved = format!("\u{feff}{:#}\r\n", full(2));
    assert_eq!(
        structured.send("POST", EVENTS, saved).await.json(200)["accepted"],
        accepted(&[(2, false)])
    );

    let answer = batch(&http, [1, 3, 3].map(full)).await;
    assert_eq!(answer.json(200)["accepted"], accepted(&[(1, true), (3, false), (3, true)]));
    // Data is stored and compared byte for byte, and that of this event had line breaks.
    assert_eq!(batch(&http, [full(2)]).await.json(409)["error"]["code"], "id_conflict");
    assert_eq!(batch(&http, []).await.json(200)["accepted"], accepted(&[]));
    assert_eq!(stored(&http).await, [1, 2, 3].map(|id| (id, full(id))).into());
}

#[tokio::test]
async fn a_plain_body_keeps_its_bytes_and_takes_attributes_from_the_request() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    let marked = "\u{feff}{}".as_bytes();
    let form = "application/x-www-form-urlencoded";
    for (media, body) in
        [(form, &b"a=1&b=%20"[..]), ("application/json", marked), ("", b"\xff\0"), ("", b"")]
    {
        http.header("content-type", media).send("POST", EVENTS, body).await.json(200);
    }
    let keyed = http.header("idempotency-key", "\"order 17\"");
    let path = format!("{EVENTS}?type=paid&subject=a%20b&source=/shop&key=k&domain=d&priority=3");
    for duplicate in [false, true] {
        assert_eq!(
            keyed.send("POST", &path, "").await.json(200)["accepted"],
            accepted(&[(5, duplicate)])
        );
    }
    // Without a source it is another id: that of the command line.
    cluster.lines(&["pub", "default", "x", "--id", "order 17"]).await;
    assert_eq!(keyed.send("POST", EVENTS, "x").await.json(200)["accepted"], accepted(&[(6, true)]));

    let events = stored(&http).await;
    assert_eq!([&events[&1]["data"], &events[&1]["datacontenttype"]], ["a=1&b=%20", form]);
    assert_eq!(events[&2]["data_base64"], BASE64_STANDARD.encode(marked));
    assert_eq!(events[&3]["data_base64"], "/wA=");
    assert_eq!([events[&4].get("data"), events[&4].get("data_base64")], [None, None]);
    let more = json!({"subject": "a b", "partitionkey": "k", "domain": "d", "aqpriority": 3});
    assert_eq!(events[&5], and(event("order 17"), more));
}

#[tokio::test]
async fn bad_requests_name_their_cause_and_publish_nothing() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    let list = |events: &[Value]| json!(events).to_string();
    let (structured, batched) = ([("content-type", STRUCTURED)], [("content-type", BATCH)]);
    let large = and(event(2), json!({"data": "x".repeat((1 << 20) + 1)}));
    let wide = and(event(2), json!({"note": "x".repeat(64 << 10)}));
    let long_type = format!("?type={}", "t".repeat(300));
    let cases: [(&[_], _, String, _, _); _] = [
        (&[("content-type", "application/cloudevents+avro")], "", "x".into(), 415, "event format"),
        (&[("content-encoding", "br")], "", "x".into(), 415, "Content-Encoding 'br'"),
        (&[("content-encoding", "gzip")], "", "x".into(), 400, "not valid gzip"),
        (&[("transfer-encoding", "compress, chunked")], "", "x".into(), 415, "'compress'"),
        (&BINARY[1..], "", "x".into(), 400, "no 'specversion'"),
        (&BINARY, "?type=t", "x".into(), 400, "only to a plain body"),
        (&[], "?key=%FF", "x".into(), 400, "'key' is not valid: it is not UTF-8"),
        (&[], "?type=a&type=b", "x".into(), 400, "twice"),
        (&[], "?keep_headers=a,Authorization", "x".into(), 400, "never kept"),
        (&[], "?id_header=cookie", "x".into(), 400, "never kept"),
        (&[], "?keep_headers=x-a-b,x-ab", "x".into(), 400, "both give the attribute 'xab'"),
        (&[], "?field.id=1", "x".into(), 400, "cannot give the attribute 'id'"),
        (
            &structured,
            "?field.n=1",
            and(event(1), json!({"n": "2"})).to_string(),
            400,
            "another 'n'",
        ),
        (&[], "?source=a%20b", "x".into(), 400, "URI reference"),
        (&[], long_type.as_str(), "x".into(), 400, "too long"),
        (&[("idempotency-key", "")], "", "x".into(), 400, "is empty"),
        (&[("idempotency-key", "a"), ("idempotency-key", "b")], "", "x".into(), 400, "twice"),
        (&[], "", "x".repeat((1 << 20) + 1), 413, "body is larger than the limit of 1048576 bytes"),
        (&structured, "", large.to_string(), 413, "event_bytes_max is 1048576"),
        (&structured, "", String::new(), 400, "not a CloudEvent"),
        (&structured, "", list(&[event(1)]), 400, "not a CloudEvent"),
        (&structured, "", wide.to_string(), 413, "attributes"),
        (&batched, "", event(1).to_string(), 400, "an array of CloudEvents"),
        (&batched, "", list(&[event(1)]) + "]", 400, "trailing"),
        (&batched, "", list(&[event(1), json!({"id": "2"})]), 400, "event 2 of the batch"),
        (&batched, "", list(&[event(1), large]), 413, "event 2 of the batch"),
        (&batched, "", list(&Vec::from_iter((0..1001).map(event))), 413, "more than 1000"),
    ];
    for (headers, query, body, status, said) in cases {
        let answer = with(&http, headers).send("POST", &format!("{EVENTS}{query}"), body).await;
        let message = answer.json(status)["error"]["message"].to_string();
        assert!(message.contains(said), "{headers:?} {query}: {message}");
    }
    assert_eq!(count(&cluster).await, 0);
    batch(&http, (0..1000).map(event)).await.json(200);
}

#[tokio::test]
async fn a_channel_without_room_refuses_at_once_and_says_what_it_took() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    cluster.consumer("default", "slow").await;
    cluster.lines(&["qos", "set", "default", "max_queue_length=2"]).await;
    let began = Instant::now();
    let part = batch(&http, [1, 2, 3].map(event)).await.json(504);
    assert_eq!(part["error"]["code"], "partly_accepted");
    assert_eq!(part["results"][1], json!({"seq": 2, "duplicate": false}));
    assert_eq!(part["results"][2]["error"]["code"], "channel_full");
    let answers = (0..50).map(|_| http.send("POST", EVENTS, "x"));
    for answer in futures::future::join_all(answers).await {
        assert_eq!(answer.json(429)["error"]["code"], "channel_full");
        assert!(answer.headers.contains_key("retry-after"));
    }
    assert!(began.elapsed() < WAIT_MAX);

    cluster.lines(&["qos", "set", "default", "max_queue_length=0"]).await;
    cluster.lines(&["admin", "suspend", "default", "default", "--supplier"]).await;
    assert_eq!(http.send("POST", EVENTS, "x").await.json(429)["error"]["code"], "suspended");
    cluster.lines(&["admin", "resume", "default", "default", "--supplier"]).await;
    let whole = batch(&http, [1, 2, 3].map(event)).await.json(200);
    assert_eq!(whole["accepted"], accepted(&[(1, true), (2, true), (3, false)]));
    assert_eq!(count(&cluster).await, 3);
}

#[tokio::test]
async fn a_supplier_filter_refuses_only_the_events_that_fail_it() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    cluster
        .lines(&["filter", "set", "default", "type = 'paid'", "--supplier-admin", "default"])
        .await;
    let other = and(event(2), json!({"type": "other"}));
    let part = batch(&http, [event(1), other, event(3)]).await.json(409);
    assert_eq!(part["results"][1]["error"]["code"], "bad_request");
    assert_eq!(part["results"][2]["seq"], 2);

    let cases = [("paid", 200), ("other", 400)].into_iter().cycle().take(40);
    let send = async |(kind, status)| {
        http.send("POST", &format!("{EVENTS}?type={kind}"), "x").await.json(status);
    };
    futures::future::join_all(cases.map(send)).await;
    assert_eq!(count(&cluster).await, 22);
}

#[tokio::test]
async fn publishing_follows_a_channel_that_is_removed_and_created_again() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1).header("idempotency-key", "1");
    let send = || http.send("POST", "/v1/channels/orders/events", "x");
    assert_eq!(send().await.json(404)["error"]["code"], "unknown_channel");
    for reliability in ["persistent", "persistent", "best_effort", "persistent"] {
        let qos = format!("event_reliability={reliability}");
        cluster.lines(&["channel", "create", "orders", "--qos", &qos]).await;
        let answer = send().await.json(200);
        assert_eq!(answer["accepted"][0]["duplicate"], false);
        assert_eq!(answer["best_effort"] == true, reliability == "best_effort");
        cluster.lines(&["channel", "rm", "orders", "--yes"]).await;
    }
    assert_eq!(send().await.json(404)["error"]["code"], "unknown_channel");
}

#[tokio::test]
async fn clients_that_hang_up_leave_the_shared_lane_intact() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    for round in 0..60 {
        let body = json!(Vec::from_iter((0..10).map(|n| event(round * 10 + n)))).to_string();
        let request = format!(
            "POST {EVENTS} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {BATCH}\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        let mut socket = TcpStream::connect(address(&cluster, 1)).await.unwrap();
        socket.write_all(&request.as_bytes()[..request.len() - round % 2]).await.unwrap();
    }
    batch(&http, (0..600).map(event)).await.json(200);
    assert_eq!(count(&cluster).await, 600);
}

#[tokio::test]
async fn requests_wait_through_a_failover_and_repeats_are_known_at_every_node() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "keeper").await;
    let leader = cluster.leader().await;
    let survivors = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|id| node(&cluster, id));
    let first = node(&cluster, leader).header("idempotency-key", "first");
    assert_eq!(first.send("POST", EVENTS, "").await.json(200)["accepted"], accepted(&[(1, false)]));

    let stop = Arc::new(AtomicBool::new(false));
    let supply = |supplier: usize| {
        let (http, stop) =
            (survivors[supplier % 2].header("content-type", "text/plain"), stop.clone());
        tokio::spawn(async move {
            let mut answered = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let body = format!("{supplier}-{}", answered.len());
                let answer = http.send("POST", EVENTS, body.clone()).await.json(200);
                assert_eq!(answer["accepted"][0]["duplicate"], false);
                answered.push((answer["accepted"][0]["seq"].as_u64().unwrap(), body));
            }
            answered
        })
    };
    let suppliers: Vec<_> = (0..8).map(supply).collect();
    let grown = async |cluster: &Cluster| {
        let wanted = count(cluster).await + 100;
        while count(cluster).await < wanted {
            assert!(!suppliers.iter().any(|supplier| supplier.is_finished()), "a request failed");
        }
    };
    grown(&cluster).await;
    cluster.local.node(leader).unwrap().kill().await.unwrap();
    grown(&cluster).await;
    stop.store(true, Ordering::Relaxed);
    let answered = futures::future::try_join_all(suppliers).await.unwrap().concat();

    for http in &survivors {
        let repeat = http.header("idempotency-key", "first").send("POST", EVENTS, "").await;
        assert_eq!(repeat.json(200)["accepted"], accepted(&[(1, true)]));
    }
    let events = stored(&survivors[0]).await;
    assert_eq!(events.len(), answered.len() + 1);
    assert!(answered.iter().all(|(seq, body)| events[seq]["data"] == *body));
}
