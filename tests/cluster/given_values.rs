//! A value that would not be obeyed is refused, on every way in.

use crate::http::client::Http;
use crate::support::{both, cluster};

#[tokio::test]
async fn the_command_line_refuses_what_would_have_no_effect() {
    let cluster = cluster(1, &[]).await;
    for (line, refusal) in [
        ("channel create a --qos start_delay=2s,timeout=1s", ""),
        ("qos set a timeout=1m", ""),
        ("proxy create a w --qos timeout=1h", "timeout of 60000 ms is shorter"),
        ("sub a --name w --qos timeout=1h --max 1", "timeout of 60000 ms is shorter"),
        ("proxy create a w --qos timeout=1s", ""),
        ("pub a x --event-timeout 2s", "expire undelivered"),
        ("qos set a --proxy w scheduling_weight=9", "scheduling_policy is not weighted"),
        ("qos set a scheduling_policy=weighted", ""),
        ("qos set a --proxy w scheduling_weight=9", ""),
        ("qos set a scheduling_policy=round_robin", ""),
        ("qos set a --proxy w scheduling_weight=9", ""),
        ("admin create a group --qos scheduling_priority=1", "scheduling_policy is not priority"),
        ("channel create b --qos event_reliability=best_effort,index_keys=true", "best_effort"),
        ("channel create u --qos timeout=60", "write the unit, as in 60s"),
        ("channel create u --qos timeout=60ms,history_age=0,ack_wait=5000", ""),
        ("qos set u ack_wait=30", "write the unit"),
        ("qos set u redelivery_delay=30", "write the unit"),
        ("qos set u KeepLastAge=3600", "write the unit"),
        ("channel create v --history-age 60", "history_age=60 has no unit"),
        ("pub u x --ttl 3600", "write the unit"),
        ("proxy create a typed --type order.%", "write * for any text: 'order.*'"),
        ("admin create a typed --type order.#", "write * for any text"),
        ("proxy subscribe a w order.>", "write * for any text"),
        ("sub a --type order.% --max 1", "write * for any text"),
        ("sub a --name typed --type order.% --max 1", "write * for any text"),
        ("bridge add far --to 127.0.0.1:1 --export a:order.%", "write * for any text"),
    ] {
        let output = cluster.run(&line.split(' ').collect::<Vec<_>>()).await;
        let said = both(&output);
        assert!(
            output.status.success() == refusal.is_empty() && said.contains(refusal),
            "{line}: {said}"
        );
    }
    cluster.lines(&["qos", "set", "a", "--proxy", "w", "timeout=1m"]).await;
    cluster.lines(&["qos", "set", "a", "timeout=30s", "--yes"]).await;
    let values = cluster.lines(&["qos", "get", "a", "--proxy", "w"]).await.remove(0);
    let mut properties = values["properties"].as_array().unwrap().iter();
    let timeout = properties.find(|entry| entry["property"] == "timeout").unwrap();
    assert_eq!(
        (&timeout["effective"], &timeout["effective_from"]),
        (&30_000.into(), &"channel".into())
    );
}

#[tokio::test]
async fn the_http_api_refuses_what_would_have_no_effect_and_reads_numbers_as_milliseconds() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]).header("content-type", "application/json");
    for (method, path, body, status, says) in [
        ("PUT", "a", r#"{"qos":{"start_delay":"2s","timeout":"1s"}}"#, 201, ""),
        ("PUT", "a/proxies/w", r#"{"qos":{"scheduling_weight":9}}"#, 400, "is not weighted"),
        ("PUT", "a/proxies/w", "{}", 201, ""),
        ("PATCH", "a/proxies/w/qos", r#"{"timeout":"1h"}"#, 400, "is shorter"),
        ("POST", "a/events?timeout_ms=1500", "1", 400, "expire undelivered"),
        ("PUT", "u", r#"{"qos":{"timeout":60}}"#, 201, "no unit"),
        ("PUT", "u/proxies/w", r#"{"qos":{"inactivity_expiry":86400.0}}"#, 201, "no unit"),
    ] {
        let answer = http.send(method, &format!("/v1/channels/{path}"), body.to_string()).await;
        let answer = answer.json(status).to_string();
        assert!(answer.contains(says), "{method} {path}: {answer}");
    }
}
