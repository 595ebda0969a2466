//! Who gets in, and the limits that all routes share.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::Http;
use crate::support::{Cluster, cluster, secured_cluster};

const EVENTS: &str = "/v1/channels/default/events";

fn address(cluster: &Cluster, id: u64) -> String {
    cluster.local.http_addrs()[id as usize - 1].clone()
}

/// Sends bytes as they are, and returns the status line of the answer.
async fn status_line(socket: &mut TcpStream, request: &[u8]) -> String {
    socket.write_all(request).await.unwrap();
    let mut line = [0; 12];
    socket.read_exact(&mut line).await.unwrap();
    String::from_utf8_lossy(&line).into()
}

#[tokio::test]
async fn web_pages_cannot_use_a_node_without_a_token() {
    let cluster = cluster(1, &[]).await;
    let addr = address(&cluster, 1);
    let http = Http::new(&addr);
    for (name, value, status) in [
        ("origin", "https://page.example", 403),
        ("host", "page.example", 403),
        ("origin", &format!("http://{addr}"), 200),
        ("host", "localhost", 200),
    ] {
        let answer = http.header(name, value).send("POST", EVENTS, "x").await;
        assert_eq!(answer.status, status, "{name}: {value}: {answer:?}");
    }
    assert_eq!(http.get(EVENTS).await.json(200)["events"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn only_pages_of_allowed_origins_are_answered() {
    let cluster = cluster(1, &["--cors-allow", "https://Shop.example/"]).await;
    for (origin, statuses) in
        [("https://shop.example", [204, 200, 404]), ("https://other.example", [403, 403, 403])]
    {
        let page = Http::new(address(&cluster, 1)).header("origin", origin);
        let asking = page.header("access-control-request-method", "POST");
        let answers = [
            asking.send("OPTIONS", EVENTS, "").await,
            page.send("POST", EVENTS, "x").await,
            page.get("/v1/channels/absent").await,
        ];
        for (answer, status) in answers.iter().zip(statuses) {
            let shared = answer.headers.get("access-control-allow-origin");
            assert_eq!(
                (answer.status, shared.is_some_and(|to| to == origin)),
                (status, status != 403)
            );
        }
    }
}

#[tokio::test]
async fn tokens_are_checked_at_each_request_on_every_node() {
    let cluster = secured_cluster(3, "").await;
    let token = cluster.add_user("shop", &["--publish", "default"]).await;
    let nodes = [1, 2, 3].map(|id| Http::new(address(&cluster, id)));
    let unknown = format!("aqu_{}", "0".repeat(64));
    for http in &nodes {
        http.token(&token).send("POST", EVENTS, "x").await.json(200);
        let refusal = http.token(&token).get(EVENTS).await.json(403);
        assert!(refusal["error"]["message"].as_str().unwrap().contains("`consume`"), "{refusal}");
        let basic = http.header("authorization", "Basic eDp5");
        for stranger in [http.clone(), http.token("wrong"), http.token(&unknown), basic] {
            let answer = stranger.send("POST", EVENTS, "x").await;
            assert_eq!(answer.json(401)["error"]["code"], "unauthorized");
            assert_eq!(answer.headers["www-authenticate"], "Bearer");
        }
    }
    cluster.lines(&["user", "rm", "shop", "--yes"]).await;
    cluster.audit().await;
    for http in &nodes {
        http.token(&token).send("POST", EVENTS, "x").await.json(401);
    }
    assert!(!cluster.logs().contains(&token));
}

#[tokio::test]
async fn a_user_has_a_limit_on_connections() {
    let cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("shop", &["--publish", "*", "--max-connections", "2"]).await;
    let request = format!(
        "POST {EVENTS} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Length: 1\r\n\r\nx"
    );
    let mut open = Vec::new();
    for status in ["HTTP/1.1 200", "HTTP/1.1 200", "HTTP/1.1 429"] {
        let mut socket = TcpStream::connect(address(&cluster, 1)).await.unwrap();
        assert_eq!(status_line(&mut socket, request.as_bytes()).await, status);
        open.push(socket);
    }
}

#[tokio::test]
async fn what_is_too_large_is_refused_unread() {
    let cluster = cluster(1, &[]).await;
    let addr = address(&cluster, 1);
    let head = |rest: &str| format!("POST {EVENTS} HTTP/1.1\r\nHost: localhost\r\n{rest}\r\n\r\n");
    let chunk = format!("100000\r\n{}\r\n", "x".repeat(1 << 20));
    for (request, status) in [
        (head("Content-Length: 99999999999"), "HTTP/1.1 413"),
        (head("Transfer-Encoding: chunked") + &chunk.repeat(17), "HTTP/1.1 413"),
        (head(&format!("X-Long: {}", "x".repeat(200_000))), "HTTP/1.1 431"),
        (head(&["X-Many: 1"; 101].join("\r\n")), "HTTP/1.1 431"),
    ] {
        let mut socket = TcpStream::connect(&addr).await.unwrap();
        assert_eq!(status_line(&mut socket, request.as_bytes()).await, status);
    }
    let http = Http::new(addr);
    // A client that sends all of its body before it reads still gets the answer.
    http.send("POST", EVENTS, vec![b'x'; 17 << 20]).await.json(413);
    assert_eq!(http.get(EVENTS).await.json(200)["events"], json!([]));
    assert_eq!(http.get("/v1/nothing").await.json(404)["error"]["code"], "not_found");
    assert!(http.send("PATCH", EVENTS, "").await.headers.contains_key("allow"));
}

#[tokio::test]
async fn idle_strangers_keep_nobody_out() {
    let cluster = cluster(1, &[]).await;
    let addr = address(&cluster, 1);
    let mut idle = Vec::new();
    for _ in 0..2 * aqueduct::unstable::types::limits::HTTP_CONNECTIONS_MAX {
        let mut socket = TcpStream::connect(&addr).await.unwrap();
        let request = b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";
        assert_eq!(status_line(&mut socket, request).await, "HTTP/1.1 200");
        idle.push(socket);
    }
    Http::new(addr).send("POST", EVENTS, "x").await.json(200);
    for mut socket in idle {
        socket.read_to_end(&mut Vec::new()).await.unwrap();
    }
}
