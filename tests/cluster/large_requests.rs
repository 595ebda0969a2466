//! Requests at and beyond the limits, alone and many at once, at a node with little memory.

#![cfg(target_os = "linux")]

use std::collections::BTreeMap;
use std::io::Write;

use aqueduct::unstable::http::limits::{BODY_BYTES_MAX, JSON_VALUES_MAX};
use aqueduct::unstable::transport::{FrameOut, Net, Reader, TcpNet, Writer, exchange, reunite};
use aqueduct::unstable::types::limits::{
    ADMIN_BYTES_MAX, EVENT_BYTES_MAX, FRAME_BYTES_MAX, HANDSHAKE_BYTES_MAX,
};
use aqueduct::unstable::wire::{Hello, Payload, Ping, Pong, Publish, Service, Settle};
use bytes::Bytes;
use futures::future::join_all;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::{Instant, timeout, timeout_at};

use crate::http::client::Http;
use crate::support::{Cluster, SOON, cluster};

/// The least memory that a node should have. Its peak must stay below.
const MEMORY_MIB: u64 = 256;
/// Ends a node that fails this test before it harms the machine. It counts untouched pages too.
const DATA_BYTES_MAX: u64 = 1 << 30;
/// How many requests of one kind are sent at once.
const AT_ONCE: usize = 6;
const EVENTS: &str = "/v1/channels/default/events";
const PROXY: &str = "/v1/channels/default/proxies/worker";
const QUEUE: &str = r#""QueueUrl":"jobs""#;
const CLOSED: &str = "the connection is closed";
/// The character that an error takes most bytes to quote.
const DELETE: &str = "\u{7f}";

type Socket = <TcpNet as Net>::Stream;

#[derive(Clone, Copy)]
enum Way<'a> {
    /// The method, the path and the media type.
    Http(&'a str, &'a str, &'a str),
    Sqs(&'a str),
    Admin,
}

/// A node with a proxy and a queue of SQS.
struct Node {
    cluster: Cluster,
    http: Http,
}

impl Node {
    async fn start() -> Node {
        let mut settings = tempfile::NamedTempFile::new().unwrap();
        write!(settings, "memory_bytes_max = \"{MEMORY_MIB}MiB\"").unwrap();
        let cluster = cluster(1, &["--config", settings.path().to_str().unwrap()]).await;
        let ready = &cluster.local.nodes[0].ready;
        let cap = Rlimit { current: Some(DATA_BYTES_MAX), maximum: Some(DATA_BYTES_MAX) };
        prlimit(Pid::from_raw(ready.pid as i32), Resource::Data, cap).unwrap();
        let http = Http::new(&ready.http_addr);
        http.send("PUT", PROXY, "").await.json(201);
        let create = http.header("x-amz-target", "AmazonSQS.CreateQueue");
        create.json("POST", "/", json!({"QueueName": "jobs"})).await.json(200);
        Node { cluster, http }
    }

    /// Checks that the node runs, and has never had more memory than it may.
    fn check(&self, after: &str) {
        let path = format!("/proc/{}/status", self.cluster.local.nodes[0].ready.pid);
        let status = std::fs::read_to_string(path).unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        let peak = peak.unwrap_or_else(|| panic!("{after} ends the node: {}", self.cluster.logs()));
        let peak_mib = peak.trim().parse::<u64>().unwrap() >> 10;
        assert!(peak_mib < MEMORY_MIB, "after {after}, the peak is {peak_mib} MiB");
    }

    async fn connect(&self, service: Service) -> (Reader<Socket>, Writer<Socket>) {
        let stream = TcpNet.dial(&self.cluster.servers()).await.unwrap();
        let hello = Hello::new(service, "test").encode().into();
        let (_, reader, mut writer) = exchange(stream, hello, HANDSHAKE_BYTES_MAX).await.unwrap();
        writer.set_frame_bytes_max(FRAME_BYTES_MAX);
        (reader, writer)
    }

    /// The answer as a text, after its status if it has one.
    async fn ask(&self, way: Way<'_>, body: Bytes, coding: &str) -> String {
        let (http, method, path) = match way {
            Way::Http(method, path, media) => {
                (self.http.header("content-type", media), method, path)
            }
            Way::Sqs(action) => {
                (self.http.header("x-amz-target", &format!("AmazonSQS.{action}")), "POST", "/")
            }
            Way::Admin => return self.ask_admin(&body).await.unwrap_or_else(|_| CLOSED.into()),
        };
        match http.header("content-encoding", coding).try_send(method, path, body).await {
            Ok(answer) => format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body)),
            Err(_) => CLOSED.into(),
        }
    }

    /// The answer once the node has recovered from earlier requests.
    async fn served(&self, way: Way<'_>, body: Bytes, coding: &str) -> String {
        let deadline = Instant::now() + SOON;
        loop {
            let answer = timeout_at(deadline, self.ask(way, body.clone(), coding)).await;
            let answer = answer.expect("an answer in time");
            if !answer.starts_with("503 ") || Instant::now() >= deadline {
                return answer;
            }
        }
    }

    async fn ask_admin(&self, message: &[u8]) -> std::io::Result<String> {
        let (reader, writer) = self.connect(Service::Admin).await;
        let mut stream = reunite(reader, writer).unwrap();
        let context = json!({"trace_context": tarpc::trace::Context::default()});
        let head = format!(r#"{{"Request":{{"context":{context},"id":1,"message":"#);
        stream.write_u32((head.len() + message.len() + 2) as u32).await?;
        for part in [head.as_bytes(), message, b"}}"] {
            stream.write_all(part).await?;
        }
        let mut answer = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut answer).await?;
        Ok(String::from_utf8_lossy(&answer).into())
    }
}

fn list(item: &str, count: usize) -> String {
    format!("[{}{item}]", format!("{item},").repeat(count - 1))
}

/// About this many bytes of the JSON that takes most memory as a value.
fn objects(bytes: usize) -> String {
    list(r#"{"a":0}"#, bytes / 8)
}

fn event(members: &str) -> String {
    format!(r#"{{"specversion":"1.0","id":"1","source":"/s","type":"t",{members}}}"#)
}

/// Many gzip members, of which the equal ones are packed only once, because packing is slow in tests.
fn gzip(text: &str) -> Bytes {
    let mut packed = BTreeMap::new();
    let mut all = Vec::new();
    for piece in text.as_bytes().chunks(48 << 10) {
        all.extend_from_slice(packed.entry(piece).or_insert_with(|| {
            let mut encoder =
                flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(piece).unwrap();
            encoder.finish().unwrap()
        }));
    }
    all.into()
}

#[tokio::test]
async fn no_request_takes_more_memory_than_the_node_has() {
    let node = Node::start().await;
    let structured = Way::Http("POST", EVENTS, "application/cloudevents+json");
    let batch = Way::Http("POST", EVENTS, "application/cloudevents-batch+json");
    let with_field = format!("{EVENTS}/batch?field.a={}", "x".repeat(16_000));
    let settle = format!("{PROXY}/settle");
    let post = |path| Way::Http("POST", path, "application/json");
    let (transaction, settle) = (post("/v1/transactions"), post(&settle));
    let channel = Way::Http("PUT", "/v1/channels/new", "application/json");
    let (most, sqs_most) = (BODY_BYTES_MAX - 200, (7 << 20) - 200);
    let data = |bytes| event(&format!(r#""data":{}"#, objects(bytes)));
    let publish = |event| format!(r#"{{"publish":[{{"channel":"default","event":{event}}}]}}"#);
    let tokens = |count| format!(r#"{{"ack":{}}}"#, list(r#""""#, count));
    let message = |members: String| format!("{{{QUEUE},{members}}}");
    let forecast =
        |count| format!(r#"{{"Forecast":{{"requests":{}}}}}"#, list(r#"{"Users":{}}"#, count));
    let properties = |count| {
        let members = Vec::from_iter((0..count).map(|n: usize| format!(r#""{n}":0"#)));
        format!(r#"{{"qos":{{{}}}}}"#, members.join(","))
    };
    let policy = json!({"Policy": objects(4 << 20)});
    let cases = [
        (structured, data(EVENT_BYTES_MAX - 200), "200 "),
        (structured, data(most), "413 "),
        (structured, data(BODY_BYTES_MAX), "413 "),
        (structured, event(&format!(r#""items":{}"#, objects(most))), "must be a string, a number"),
        (
            structured,
            event(&format!(r#""aqfields":"gICAAg{}""#, "A".repeat(most))),
            "is longer than",
        ),
        (structured, event(&format!(r#""{}":1"#, DELETE.repeat(4 << 20))), "400 "),
        (structured, format!(r#""{}""#, DELETE.repeat(most)), "invalid type: a string"),
        (batch, format!(r#"["{}"]"#, DELETE.repeat(most)), "invalid type: a string"),
        (batch, list(&event(r#""a":1"#), 100_000), "more than 1000 events"),
        (post(&with_field), list(&data(8).replace("/s", "/batch"), 1000), "accepted"),
        (post(EVENTS), " ".repeat(EVENT_BYTES_MAX + 1), "413 "),
        (transaction, publish(data(EVENT_BYTES_MAX - 200).replace("/s", "/transaction")), "200 "),
        (transaction, publish(event(&format!(r#""items":{}"#, objects(most)))), "must be a string"),
        (
            transaction,
            format!(r#"{{"ack":{}}}"#, list(r#"["a","a",""]"#, most / 13)),
            "JSON values",
        ),
        (transaction, format!(r#"{{"ack":"{}"}}"#, DELETE.repeat(most)), "bytes of memory"),
        (settle, tokens(10_000), "200 "),
        (settle, tokens(JSON_VALUES_MAX - 1), "send at most 10000"),
        (settle, tokens(JSON_VALUES_MAX), "JSON values"),
        (channel, properties(2000), "invalid_qos"),
        (channel, format!(r#"{{"qos":{{"a":{}}}}}"#, objects(1_000_000)), "JSON values"),
        (
            Way::Sqs("SendMessage"),
            message(format!(r#""MessageBody":"{}""#, "x".repeat(1 << 20))),
            "200 ",
        ),
        (
            Way::Sqs("SendMessage"),
            message(format!(r#""DelaySeconds":"{}""#, DELETE.repeat(2 << 20))),
            "cannot be read",
        ),
        (
            Way::Sqs("SendMessageBatch"),
            message(format!(r#""Entries":{}"#, list("0", sqs_most / 2))),
            "JSON values",
        ),
        (
            Way::Sqs("SetQueueAttributes"),
            message(format!(r#""Attributes":{policy}"#)),
            "at most 8192 bytes",
        ),
        (Way::Admin, forecast(10_000), r#""refusal":null"#),
        (Way::Admin, forecast(1_000_000), "bytes of memory"),
        (
            Way::Admin,
            format!(r#"{{"Announce":{{"events":[{{"data":{}}}]}}}}"#, objects(most)),
            "bytes of memory",
        ),
        (Way::Admin, format!(r#"{{"Status":{{"stale":"{}"}}}}"#, DELETE.repeat(most)), CLOSED),
        (Way::Admin, " ".repeat(ADMIN_BYTES_MAX), CLOSED),
    ];
    for (way, text, wanted) in cases {
        let name = format!("{text:.120}");
        let packed = matches!(way, Way::Http(..)).then(|| (gzip(&text), "gzip"));
        let plain = (Bytes::from(text), "identity");
        // The node does not read a body that announces too much, so sending that may fail.
        let (body, coding) = packed.unwrap_or(plain.clone());
        let answer = node.served(way, body.clone(), coding).await;
        assert!(answer.contains(wanted), "{name}: {answer:.500}");
        let forms = [(body, coding), plain].into_iter().cycle().take(AT_ONCE);
        let many = join_all(forms.map(|(body, coding)| node.ask(way, body, coding)));
        timeout(SOON, many).await.expect(&name);
        node.check(&name);
    }
}

#[tokio::test]
async fn many_large_frames_take_no_more_memory_than_the_node_has() {
    let node = Node::start().await;
    // A batch, a proxy, a fencing token, no acks, 130,000 nacks of nothing, no terms and no touches.
    let nacks = [&[1, 1, 0, 0, 0xd0, 0xf7, 0x07][..], &[0; 2 * 130_000], &[0, 0]].concat();
    let nacks = Bytes::from(nacks);
    let settle = async || {
        let (mut reader, mut writer) = node.connect(Service::Data).await;
        let frames = (0..12).map(|_| FrameOut::new(Settle::KIND, vec![nacks.clone()]));
        writer.write(frames.chain([Ping { nonce: 1 }.encode().into()])).await.unwrap();
        while reader.read().await.unwrap().expect("an open connection").kind != Pong::KIND {}
    };
    timeout(SOON, join_all((0..AT_ONCE).map(|_| settle()))).await.unwrap();
    node.check("settlements");

    let header = [&(FRAME_BYTES_MAX as u32).to_le_bytes()[..], &[0; 4], &[Publish::KIND, 0, 0, 0]];
    let unfinished = [header.concat(), vec![0; FRAME_BYTES_MAX - 1]].concat();
    let mut streams = Vec::new();
    for _ in 0..48 {
        let (reader, writer) = node.connect(Service::Data).await;
        let mut stream = reunite(reader, writer).unwrap();
        let _may_be_closed = timeout(SOON, stream.write_all(&unfinished)).await.unwrap();
        streams.push(stream);
    }
    node.http.get("/v1/channels/default").await.json(200);
    node.check("unfinished frames");
}

#[tokio::test]
async fn answers_that_nobody_reads_take_no_more_memory_than_the_node_has() {
    let node = Node::start().await;
    // JSON takes six bytes for each of these, so that an answer is more than the kernel buffers.
    let text = node.http.header("content-type", "text/plain");
    text.send("POST", EVENTS, "\u{1}".repeat(EVENT_BYTES_MAX - 200)).await.json(200);
    let head = format!("GET {EVENTS} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    let mut unread = Vec::new();
    loop {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        let addr = node.cluster.local.nodes[0].ready.http_addr.parse().unwrap();
        let (mut stream, mut status) = (socket.connect(addr).await.unwrap(), [0; 12]);
        stream.write_all(head.as_bytes()).await.unwrap();
        timeout(SOON, stream.read_exact(&mut status)).await.unwrap().unwrap();
        if &status != b"HTTP/1.1 200" {
            assert_eq!(&status, b"HTTP/1.1 503");
            break;
        }
        unread.push(stream);
        // Linux ends a connection that takes nothing for 15 s, and a busy machine needs longer for this loop.
        for stream in &mut unread {
            stream.read_exact(&mut [0; 16 << 10]).await.unwrap();
        }
        assert!(unread.len() as u64 * 6 < MEMORY_MIB / 3, "unread answers are not counted");
    }
    let reader = node.http.header("accept", "text/event-stream");
    let followed = reader.get(&format!("{EVENTS}?from=all&max=1")).await.body;
    let followed = String::from_utf8_lossy(&followed);
    assert!(followed.contains("overloaded"), "{followed:.500}");
    node.http.get("/v1/channels/default").await.json(200);
    node.check("unread answers");
    drop(unread);
    let listing =
        node.served(Way::Http("GET", EVENTS, "text/plain"), Bytes::new(), "identity").await;
    assert!(listing.starts_with("200 "), "{listing:.500}");
}
