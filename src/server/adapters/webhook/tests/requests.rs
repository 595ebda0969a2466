//! Single requests to servers on loopback. Names are resolved by the tests, never by DNS.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::adapters::webhook::endpoint::Endpoint;
use crate::adapters::webhook::limits::ANSWER_HEAD_BYTES_MAX;
use crate::adapters::webhook::message::{Message, signature};
use crate::adapters::webhook::outcome::Kind;
use crate::adapters::webhook::resolve::Resolver;
use crate::adapters::webhook::{AllowList, Policy};
use crate::types::{Name, Webhook, WebhookSecret};

const LONG: Duration = Duration::from_secs(60);
const BODY: &[u8] = b"the body";

fn message() -> Message {
    let (id, headers) = ("msg_1".into(), Vec::new());
    Message { id, seq: 1, delivery: 1, maybe_redelivered: false, headers, body: BODY.into() }
}

/// A server, and an endpoint whose name resolves to it.
async fn endpoint(allow: &str) -> (TcpListener, Endpoint) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://shop.test:{}/hook", listener.local_addr().unwrap().port());
    let secret = WebhookSecret::from_key([7; 32]);
    let webhook = Arc::new(Webhook::new(url.parse().unwrap(), secret, Name::new("root").unwrap()));
    let policy = Arc::new(Policy::new(AllowList::parse(&[allow]).unwrap(), None).unwrap());
    let resolver = Resolver::asking(|_| Ok(vec![(Ipv4Addr::LOCALHOST, 0).into()]));
    (listener, Endpoint { webhook, policy, resolver })
}

async fn read_request(socket: &mut TcpStream) -> String {
    let mut request = Vec::new();
    while !request.ends_with(BODY) {
        request.push(socket.read_u8().await.unwrap());
    }
    String::from_utf8(request).unwrap()
}

/// Answers one request, and leaves its connection open.
async fn answer(listener: &TcpListener, answer: &str) -> TcpStream {
    let (mut socket, _) = listener.accept().await.unwrap();
    read_request(&mut socket).await;
    // The client may hang up on a long answer.
    let _ = socket.write_all(answer.as_bytes()).await;
    socket
}

#[test]
fn the_signature_is_that_of_the_standard() {
    // Computed with `openssl dgst -sha256 -hmac KEY -binary | base64`.
    let signed = signature(b"a key of twenty-four b..", "msg_1", 1_700_000_000, br#"{"a":1}"#);
    assert_eq!(signed, "v1,c5xoldzdbEwp01QrUWpuCfgWx2bFEM86wF4q9CdYTL4=");
}

#[tokio::test]
async fn an_odd_answer_is_read_within_limits() {
    let long = "x".repeat(2 * ANSWER_HEAD_BYTES_MAX);
    let cookies = format!("set-cookie: a={}\r\n", "x".repeat(50)).repeat(1500);
    for (said, kind, text, is_kept) in [
        ("HTTP/1.1 204 OK\r\n\r\n".into(), Kind::Accepted, "HTTP 204", true),
        (format!("HTTP/1.1 204 OK\r\n{cookies}\r\n"), Kind::Accepted, "204", true),
        ("HTTP/1.1 204\r\na : 1\r\n 2\r\nb c\r\n\r\n".into(), Kind::Accepted, "204", true),
        ("HTTP/1.1 100 Go\r\n\r\nHTTP/1.1 204 OK\r\n\r\n".into(), Kind::Accepted, "204", true),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nx".into(), Kind::Accepted, "200", false),
        (format!("HTTP/1.1 500 No\r\n\r\n{long}"), Kind::Refused, "Error: xxx", false),
        (format!("HTTP/1.1 200 OK\r\na: {long}{long}"), Kind::Unavailable, "too large", false),
        ("220 mail ready\r\n".into(), Kind::Unavailable, "no valid answer", false),
    ] {
        let ((listener, endpoint), message) = (endpoint("127.0.0.1").await, message());
        let ((outcome, kept), _socket) =
            tokio::join!(endpoint.post(&message, None, LONG), answer(&listener, &said));
        assert_eq!((outcome.kind, kept.is_some()), (kind, is_kept), "{outcome:?}");
        assert!(outcome.text.contains(text), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_kept_connection_that_the_endpoint_closes_is_no_failure_and_the_repeat_is_marked() {
    const OK: &str = "HTTP/1.1 204 OK\r\n\r\n";
    let ((listener, endpoint), message) = (endpoint("127.0.0.1").await, message());
    let ((_, kept), mut socket) =
        tokio::join!(endpoint.post(&message, None, LONG), answer(&listener, OK));
    let close_and_answer = async {
        let first = read_request(&mut socket).await;
        drop(socket);
        let (mut socket, _) = listener.accept().await.unwrap();
        let second = read_request(&mut socket).await;
        socket.write_all(OK.as_bytes()).await.unwrap();
        (first, second, socket)
    };
    let ((outcome, _), (first, second, _socket)) =
        tokio::join!(endpoint.post(&message, kept, LONG), close_and_answer);
    assert_eq!(outcome.kind, Kind::Accepted);
    assert!(first.contains("aqueduct-maybe-redelivered: false\r\n"), "{first}");
    assert!(second.contains("aqueduct-maybe-redelivered: true\r\n"), "{second}");
}

#[tokio::test]
async fn a_listed_name_that_resolves_to_loopback_is_not_dialled() {
    let (listener, endpoint) = endpoint("shop.test").await;
    let (outcome, _) = endpoint.post(&message(), None, LONG).await;
    assert_eq!(outcome.kind, Kind::NotAllowed, "{outcome:?}");
    assert!(listener.into_std().unwrap().accept().is_err(), "it has connected");
}

#[tokio::test]
async fn a_slow_name_is_looked_up_once_and_delays_no_other() {
    let (lookups, end) = (Arc::new(AtomicUsize::new(0)), Arc::new(Barrier::new(2)));
    let (counted, ended) = (lookups.clone(), end.clone());
    let resolver = Resolver::asking(move |host| {
        if host == "shop.test" {
            counted.fetch_add(1, Ordering::Relaxed);
            ended.wait();
        }
        Ok(vec![(Ipv4Addr::LOCALHOST, 0).into()])
    });
    let (_listener, endpoint) = endpoint("127.0.0.1").await;
    let endpoint = Endpoint { resolver: resolver.clone(), ..endpoint };
    for _ in 0..3 {
        let (outcome, _) = endpoint.post(&message(), None, Duration::from_millis(10)).await;
        assert_eq!(outcome.text, "no address from DNS within 10ms");
    }
    assert!(resolver.fresh("other.test").await.is_ok());
    end.wait();
    assert_eq!(lookups.load(Ordering::Relaxed), 1);
}
