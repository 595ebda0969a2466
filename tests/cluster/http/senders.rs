//! Senders that cannot be changed: they take only a URL, and send what they send.

use std::io::Write;

use base64::prelude::*;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

const EVENTS: &str = "/v1/channels/default/events";
const PULL: &str = "/v1/channels/default/proxies/work/pull";

fn node(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.http_addrs()[0])
}

async fn event(http: &Http, seq: u64) -> Value {
    http.get(&format!("{EVENTS}/{seq}")).await.json(200)["event"].take()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Sends a request and closes the sending side. Returns all that comes back.
async fn half_closed(cluster: &Cluster, line: &str, headers: &[u8], body: &[u8]) -> String {
    let mut socket = TcpStream::connect(&cluster.local.http_addrs()[0]).await.unwrap();
    let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n", body.len());
    socket.write_all(&[head.as_bytes(), headers, b"\r\n", body].concat()).await.unwrap();
    socket.shutdown().await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(SOON / 2, socket.read_to_string(&mut answer)).await.unwrap().unwrap();
    answer
}

#[tokio::test]
async fn a_token_in_a_url_publishes_and_streams_and_shows_nowhere() {
    let cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("shop", &["--publish", "*", "--consume", "*"]).await;
    let (http, query) = (node(&cluster), format!("?access_token={token}"));
    let basic = |pair: String| {
        http.header("authorization", &format!("Basic {}", BASE64_STANDARD.encode(pair)))
    };
    let mut seen = String::new();
    for (sender, query) in [
        (basic(format!("any:{token}")), ""),
        (basic(format!("{token}:")), ""),
        (http.clone(), &query),
        (http.token("the sender's own"), &query),
    ] {
        let path = format!("{EVENTS}{query}");
        sender.send("POST", &path, "x").await.json(200);
        let reader = sender.header("accept", "text/event-stream");
        assert_eq!(reader.open("GET", &path, "").await.unwrap().status(), 200);
        for (method, path) in [("GET", EVENTS), ("POST", PULL), ("GET", "/v1/whoami")] {
            let answer = sender.send(method, &format!("{path}{query}"), "").await;
            assert_eq!(answer.headers["www-authenticate"], "Bearer");
            seen += &answer.json(401).to_string();
        }
    }
    assert!(seen.contains("only for publishing and streams"), "{seen}");

    let copying = http.header("x-uri", &query).header("x-token", &token).header("x-kind", "a");
    let path = format!("{EVENTS}{query}&keep_headers=x-uri,x-token,x-kind&type_header=x-token");
    seen += &copying.send("POST", &path, "x").await.json(200).to_string();
    seen +=
        &http.send("POST", &format!("{EVENTS}&{}", &query[1..]), "").await.json(404).to_string();
    let repeating = format!("{EVENTS}{query}&subject=hook{query}");
    seen += &http.send("POST", &repeating, "").await.json(400).to_string();
    let root = http.token(CLIENT_TOKEN);
    assert_eq!(event(&root, 5).await["xkind"], "a");
    seen += &root.get(EVENTS).await.json(200).to_string();
    seen += &root.get("/v1/channels/@system/events").await.json(200).to_string();
    assert!(!(seen + &cluster.logs()).contains(&token));
}

#[tokio::test]
async fn chosen_headers_become_attributes_beside_the_exact_body() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster);
    let proxy = json!({"filter": "xsignature = 'a, b' AND team = '7'", "types": ["push"]});
    http.json("PUT", "/v1/channels/default/proxies/work", proxy).await.json(201);
    let query = "type_header=X-Kind&id_header=x-id&keep_headers=X-Signature,x-absent&field.team=7";
    let (path, body) = (format!("{EVENTS}?{query}&type=other"), "{\r\n \"n\": 1\r\n}\n");
    let headers = [("x-kind", "push"), ("x-id", "72"), ("x-signature", "a"), ("x-signature", "b")];
    let sender = headers.iter().fold(http.clone(), |http, (name, text)| http.header(name, text));
    let sender = sender.header("content-type", "application/json").header("x-other", "1");
    for duplicate in [false, true] {
        let answer = sender.send("POST", &path, body).await.json(200);
        assert_eq!(answer, json!({"accepted": [{"seq": 1, "duplicate": duplicate}]}));
    }
    let pull = json!({"wait_ms": 20_000, "body_base64": true});
    let delivery = http.json("POST", PULL, pull).await.json(200)["deliveries"][0].take();
    assert_eq!(delivery["body_base64"], BASE64_STANDARD.encode(body));
    assert_eq!(
        [&delivery["event"]["id"], &delivery["event"]["xother"]],
        [&json!("72"), &Value::Null]
    );

    let answer = http.send("POST", &format!("{path}&own=%FF"), "").await.json(200);
    for said in ["'own' is ignored", "no header x-id", "no header x-kind"] {
        assert!(answer["warnings"].to_string().contains(said), "{answer}");
    }
    assert_eq!(event(&http, 2).await["type"], "other");
}

#[tokio::test]
async fn gzip_is_unpacked_within_the_limit() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster);
    let lines = http.header("content-type", "application/x-ndjson");
    let (content, transfer) =
        (("content-encoding", "GZIP"), ("transfer-encoding", "gzip, chunked"));
    let members = [gzip(b"1\n"), gzip(b"2\n")].concat();
    for (seq, (name, coding)) in [(1, content), (2, transfer)] {
        lines.header(name, coding).send("POST", EVENTS, members.clone()).await.json(200);
        assert_eq!(event(&http, seq).await["data"], "1\n2\n");
    }
    let packed = http.header(content.0, content.1);
    let refusal = packed.send("POST", EVENTS, gzip(&vec![0; 3 << 20])).await.json(413);
    assert!(refusal.to_string().contains("event_bytes_max"), "{refusal}");
    packed.send("POST", EVENTS, members[..members.len() - 1].to_vec()).await.json(400);
    packed.send("PUT", "/v1/channels/orders", gzip(b"{}")).await.json(201);
    assert_eq!(http.get(EVENTS).await.json(200)["end"], 3);
}

#[tokio::test]
async fn bytes_in_headers_are_read_or_refused_and_keys_stay_apart() {
    let cluster = cluster(1, &[]).await;
    let line = format!("POST {EVENTS}?keep_headers=x-name");
    let binary = b"ce-specversion: 1.0\r\nce-source: /s\r\nce-type: t\r\n";
    for (headers, said) in [
        (
            &b"ce-id: 1\r\nce-subject: M\xfc\r\nx-name: M\xfc\r\n"[..],
            r#""seq":1,"duplicate":false"#,
        ),
        (b"idempotency-key: aA\r\n", r#""seq":2,"duplicate":false"#),
        (b"idempotency-key: a%41\r\n", r#""seq":3,"duplicate":false"#),
        (b"idempotency-key: \xfc\r\n", "percent-encode"),
        (b"ce-id: \xfc\r\n", "percent-encode"),
    ] {
        let answer = half_closed(&cluster, &line, &[binary, headers].concat(), b"").await;
        assert!(answer.contains(said), "{answer}");
    }
    let first = event(&node(&cluster), 1).await;
    assert_eq!([&first["subject"], &first["xname"]], ["Mü", "Mü"]);
}

#[tokio::test]
async fn a_closed_sending_side_ends_only_pulls_and_streams() {
    let cluster = cluster(1, &[]).await;
    cluster.consumer("default", "work").await;
    let stream = b"Accept: text/event-stream\r\n";
    for answer in [
        half_closed(&cluster, &format!("POST {PULL}"), b"", br#"{"wait_ms":60000}"#).await,
        half_closed(&cluster, &format!("GET {EVENTS}"), stream, b"").await,
    ] {
        assert!(answer.contains("has closed its sending side"), "{answer}");
    }
    for line in [&format!("POST {EVENTS}"), "GET /v1/status"].repeat(10) {
        let answer = half_closed(&cluster, line, b"", b"x").await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{line}: {answer}");
    }
    assert_eq!(node(&cluster).get(EVENTS).await.json(200)["end"], 11);
}
