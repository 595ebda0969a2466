//! Properties and events without effect are warned of at once, and others are not.

use crate::support::{both, cluster};

#[tokio::test]
async fn the_command_line_warns_of_what_has_no_effect() {
    let cluster = cluster(1, &[]).await;
    for (line, warning) in [
        ("channel create a --qos start_delay=2s,timeout=1s", "expire undelivered"),
        ("qos set a timeout=1m", ""),
        ("proxy create a w --qos timeout=1h", "timeout of 60000 ms is shorter"),
        ("qos set a --proxy w timeout=1s", "expire undelivered"),
        ("qos set a --proxy w timeout=30s", ""),
        ("pub a x --event-timeout 2s", "expire undelivered"),
        ("qos set a --proxy w scheduling_weight=9", "scheduling_policy is not weighted"),
        ("qos set a scheduling_policy=weighted", ""),
        ("qos set a --proxy w scheduling_weight=8", ""),
        ("admin create a group --qos scheduling_priority=1", "scheduling_policy is not priority"),
        ("pub a x --priority 5", "order_policy=priority"),
        ("qos set a priority=5", "order_policy=priority"),
        ("qos set a --admin default order_policy=priority", ""),
        ("pub a x --priority 5", ""),
        ("channel create h --history-age 7d", "history_events=10000 and history_bytes=16777216"),
        ("qos set h history_events=50000", "also has history_bytes"),
        ("qos set h history_age=8d history_bytes=1GiB", ""),
        ("qos set a history_events=5", ""),
        ("channel create g --history-age 7d", "set retention in its place"),
        ("channel create r --retention 7d", ""),
        ("qos set r history_events=5000000", ""),
        ("qos set r retention=8d", "also has history_events=5000000"),
        ("channel create s --retention off", ""),
        ("qos set h dedup_window=1h", "dedup_ids=10000"),
        ("qos set h reject_new_events=false", "set max_queue_length"),
        ("qos set h max_queue_length=9 discard_policy=lifo", ""),
        ("qos set a max_queue_length=9 discard_policy=lifo", "set reject_new_events=false"),
        ("qos set a --proxy w max_events_per_consumer=20", "more than 20 come within"),
        ("qos set h max_events_per_consumer=20", ""),
        ("qos set h start_delay=1s", "count towards max_queue_length"),
        ("qos set h deletion_protection=true", ""),
        ("proxy create h idle --qos inactivity_expiry=1h", "deletes no proxy"),
        ("channel create u --qos timeout=60", "events expire after 60ms"),
        ("qos set u timeout=60ms history_age=0 ack_wait=5000", ""),
        ("qos set u ack_wait=30", "write 30s for seconds"),
        ("qos set u KeepLastAge=3600", "write 3600s for seconds"),
        ("channel create v --history-age 60", "history_age=60 has no unit"),
        ("pub u x --ttl 3600", "events expire after 3s 600ms"),
    ] {
        let output = cluster.run(&line.split(' ').collect::<Vec<_>>()).await;
        let notes = String::from_utf8_lossy(&output.stderr);
        let is_right = notes.contains(warning) && notes.is_empty() == warning.is_empty();
        assert!(output.status.success() && is_right, "{line}: {}", both(&output));
    }
    cluster.lines(&["qos", "set", "a", "--proxy", "w", "timeout=1h"]).await;
    let values = cluster.lines(&["qos", "get", "a", "--proxy", "w"]).await.remove(0);
    let mut properties = values["properties"].as_array().unwrap().iter();
    let timeout = properties.find(|entry| entry["property"] == "timeout").unwrap();
    assert_eq!(
        (&timeout["effective"], &timeout["effective_from"]),
        (&60_000.into(), &"channel".into())
    );
}

#[tokio::test]
async fn the_http_api_warns_of_what_has_no_effect() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let cluster = cluster(1, &[]).await;
    for (request, body, warning) in [
        (
            "PUT /v1/channels/a",
            r#"{"qos":{"start_delay":"2s","timeout":"1s"}}"#,
            "expire undelivered",
        ),
        ("PUT /v1/channels/h", r#"{"qos":{"history_age":"7d"}}"#, "history_events=10000"),
        ("PUT /v1/channels/a/proxies/w", r#"{"qos":{"scheduling_weight":9}}"#, "is not weighted"),
        ("PATCH /v1/channels/a/proxies/w/qos", r#"{"timeout":"1h"}"#, "is shorter"),
        ("PUT /v1/channels/a/admins/supplier/s", r#"{"qos":{"priority":1}}"#, "order_policy"),
        ("POST /v1/channels/a/events?priority=5", "1", "order_policy"),
        ("POST /v1/channels/a/events?timeout_ms=1500", "1", "expire undelivered"),
        ("PUT /v1/channels/u", r#"{"qos":{"timeout":60}}"#, "no unit"),
        // The channel exists now, as it does for most calls of `ensure_channel`.
        ("PUT /v1/channels/u", r#"{"qos":{"timeout":60}}"#, "no unit"),
        ("PATCH /v1/channels/u/qos", r#"{"keep_last_age":"3600"}"#, "no unit"),
        ("PUT /v1/channels/u/proxies/w", r#"{"qos":{"inactivity_expiry":86400.0}}"#, "no unit"),
        ("PUT /v1/channels/u/admins/consumer/a", r#"{"qos":{"timeout":9}}"#, "no unit"),
    ] {
        let addr = &cluster.local.http_addrs()[0];
        let head = format!(
            "{request} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\ncontent-type: application/json"
        );
        let mut socket = tokio::net::TcpStream::connect(addr).await.unwrap();
        let text = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        socket.write_all(text.as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        let warnings = answer.split_once("\"warnings\"").map_or("", |(_, rest)| rest);
        assert!(
            answer.starts_with("HTTP/1.1 20") && warnings.contains(warning),
            "{request}: {answer}"
        );
    }
}
