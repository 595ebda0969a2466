//! The UDP listener, with a socket and with the programs that people send datagrams with.

use std::net::UdpSocket;
use std::process::Stdio;
use std::time::{Duration, Instant};

use aqueduct::client::{Client, Options, SubscribeOptions};
use aqueduct::types::{Event, Name, Start, Value};
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::http::client::Http;
use crate::real_clients::tools;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

const LISTENING: [&str; 4] = ["--udp", "127.0.0.1:0", "--udp-allow", "127.0.0.1"];

fn udp_addr(cluster: &Cluster, node: usize) -> String {
    cluster.local.nodes[node].adapters.get("udp").cloned().expect("the node takes datagrams")
}

/// A socket on the loopback address `ip` that sends to a node.
fn sender(ip: &str, cluster: &Cluster, node: usize) -> UdpSocket {
    let socket = UdpSocket::bind((ip, 0)).unwrap();
    socket.connect(udp_addr(cluster, node)).unwrap();
    socket
}

/// Waits until the node's series `aqueduct_datagrams_SERIES` has this value.
async fn until_counted(cluster: &Cluster, node: usize, series: &str, count: usize) {
    let http = Http::new(&cluster.local.nodes[node].ready.http_addr).token(CLIENT_TOKEN);
    let (wanted, deadline) =
        (format!("aqueduct_datagrams_{series} {count}.0"), Instant::now() + SOON);
    loop {
        let text = String::from_utf8_lossy(http.get("/metrics").await.body.as_ref()).into_owned();
        let ours: Vec<_> = text.lines().filter(|l| l.starts_with("aqueduct_datagrams")).collect();
        if ours.contains(&wanted.as_str()) {
            return;
        }
        assert!(Instant::now() < deadline, "no {wanted} in {ours:#?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The events of a channel, which must have exactly `count`.
async fn events(cluster: &Cluster, channel: &str, count: usize) -> Vec<Event> {
    let client = Client::connect(Options::new(cluster.local.servers()).token(CLIENT_TOKEN));
    let options = SubscribeOptions::default().from(Start::All);
    let client = client.await.unwrap();
    let mut subscriber = client.subscribe(Name::new(channel).unwrap(), options).await.unwrap();
    let mut events = Vec::new();
    while events.len() < count {
        let batch = tokio::time::timeout(SOON, subscriber.next_batch()).await.unwrap().unwrap();
        events.extend(batch.iter().map(|delivery| delivery.event.decode().unwrap()));
    }
    assert_eq!(cluster.lines(&["channel", "show", channel]).await[0]["last_seq"], count);
    events
}

#[tokio::test]
async fn a_datagram_of_an_allowed_sender_becomes_one_event_and_is_not_answered() {
    let cluster =
        secured_cluster(1, "udp = '127.0.0.1:0'\nudp_allow = '127.0.0.1'\nevent_bytes_max = 62000")
            .await;
    let (allowed, other) = (sender("127.0.0.1", &cluster, 0), sender("127.0.0.2", &cluster, 0));
    other.send(b"from another address").unwrap();
    allowed.send(&[0; 65_000]).unwrap();
    let bodies: [&[u8]; 4] = [b"two\nlines\n", b"", b"\xff\x00\xfe", &[b'x'; 60_000]];
    for body in bodies {
        allowed.send(body).unwrap();
    }
    for (series, count) in [
        ("published_total", 4),
        ("received_total", 6),
        ("dropped_total{reason=\"sender\"}", 1),
        ("dropped_total{reason=\"too_large\"}", 1),
        ("kernel_dropped_total", 0),
        ("waiting", 0),
    ] {
        until_counted(&cluster, 0, series, count).await;
    }
    let port = allowed.local_addr().unwrap().port().into();
    let fields = [("sender", Value::Text("127.0.0.1".into())), ("senderport", Value::Int(port))];
    let fields = fields.map(|(name, value)| (name.to_string(), value));
    for (event, body) in events(&cluster, "default", 4).await.iter().zip(bodies) {
        assert_eq!((&event.body[..], &event.header.fields[..]), (body, &fields[..]));
        let has_media_type =
            event.header.variable.iter().any(|(name, _)| name == "datacontenttype");
        assert_eq!(has_media_type, std::str::from_utf8(body).is_ok());
    }
    for socket in [allowed, other] {
        socket.set_nonblocking(true).unwrap();
        assert_eq!(socket.recv(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    }
    assert!(cluster.logs().contains("its sender 127.0.0.2 is not in udp_allow"));
}

#[tokio::test]
async fn datagrams_wait_in_order_at_a_full_quota() {
    let cluster = cluster(1, &LISTENING).await;
    cluster.consumer("default", "w").await;
    cluster.lines(&["quota", "set", "q", "--channels", "default", "--max-bytes", "1"]).await;
    let socket = sender("127.0.0.1", &cluster, 0);
    for number in 0..3 {
        socket.send(&[number]).unwrap();
    }
    until_counted(&cluster, 0, "received_total", 3).await;
    until_counted(&cluster, 0, "published_total", 1).await;
    assert_eq!(cluster.lines(&["channel", "show", "default"]).await[0]["last_seq"], 1);
    cluster.lines(&["quota", "rm", "q"]).await;
    until_counted(&cluster, 0, "published_total", 3).await;
    let events = events(&cluster, "default", 3).await;
    assert!(events.iter().map(|event| event.body[0]).eq(0..3), "{events:?}");
}

#[tokio::test]
async fn logger_and_nc_are_suppliers() {
    let (Some(logger), Some(nc)) = (tools::on_path("logger"), tools::on_path("nc")) else { return };
    let cluster = cluster(1, &LISTENING).await;
    let address = udp_addr(&cluster, 0);
    let (host, port) = address.split_once(':').unwrap();
    let words = ["--udp", "--server", host, "--port", port, "--tag", "shop", "the disk is full"];
    assert!(Command::new(logger).args(words).status().await.unwrap().success());
    let mut nc = Command::new(nc);
    let nc = nc.args(["-u", "-w1", host, port]).stdin(Stdio::piped()).kill_on_drop(true);
    let mut nc = nc.spawn().unwrap();
    nc.stdin.take().unwrap().write_all(b"hello\n").await.unwrap();
    until_counted(&cluster, 0, "published_total", 2).await;
    let events = events(&cluster, "default", 2).await;
    let line = String::from_utf8_lossy(&events[0].body);
    assert!(line.starts_with("<13>") && line.ends_with("the disk is full"), "{line}");
    assert_eq!(events[1].body, "hello\n");
}

#[tokio::test]
async fn datagrams_outlast_a_failover_and_a_stop_of_their_node() {
    const ROUND: usize = 100;
    let mut cluster = cluster(3, &LISTENING).await;
    let leader = cluster.leader().await;
    let node = cluster.local.nodes.iter().position(|n| n.ready.node_id != leader).unwrap();
    let (socket, mut sent) = (sender("127.0.0.1", &cluster, node), 0);
    // A round fits into the kernel's buffer, however slow the node is.
    let mut send_round = || {
        for _ in 0..ROUND {
            socket.send(sent.to_string().as_bytes()).unwrap();
            sent += 1;
        }
        sent
    };
    until_counted(&cluster, node, "published_total", send_round()).await;
    cluster.local.node(leader).unwrap().signal(Signal::STOP).unwrap();
    until_counted(&cluster, node, "received_total", send_round()).await;
    cluster.local.node(leader).unwrap().kill().await.unwrap();
    until_counted(&cluster, node, "published_total", send_round()).await;
    cluster.restart(leader).await;
    cluster.audit().await;

    send_round();
    assert_eq!(cluster.local.nodes[node].terminate().await.unwrap(), Some(0));
    cluster.local.nodes[node].restart().await.unwrap();
    let total = send_round();
    until_counted(&cluster, node, "published_total", ROUND).await;
    let bodies = events(&cluster, "default", total).await.into_iter().map(|event| event.body);
    assert!(bodies.eq((0..total).map(|number| number.to_string())), "each once, in order");
}

#[tokio::test]
async fn datagrams_have_the_rights_of_their_user() {
    const REFUSED: &str = "dropped_total{reason=\"refused\"}";
    let mut cluster = secured_cluster(1, "").await;
    assert_eq!(cluster.local.nodes[0].adapters.get("udp"), None);
    let file = cluster.path("udp.token");
    std::fs::write(&file, cluster.add_user("syslog", &["--publish", "other"]).await).unwrap();
    cluster.lines(&["channel", "create", "logs"]).await;
    let node = &mut cluster.local.nodes[0];
    let flags = ["--udp-channel", "logs", "--udp-token-file", file.to_str().unwrap()];
    node.extra.extend(LISTENING.iter().chain(&flags).map(|word| word.to_string()));
    node.terminate().await.unwrap();
    node.restart().await.unwrap();
    let socket = sender("127.0.0.1", &cluster, 0);

    socket.send(b"without the right").unwrap();
    until_counted(&cluster, 0, REFUSED, 1).await;
    cluster.lines(&["user", "set", "syslog", "--publish", "logs"]).await;
    socket.send(b"with the right").unwrap();
    until_counted(&cluster, 0, "published_total", 1).await;

    let rotated = cluster.lines(&["user", "rotate", "syslog", "--overlap", "0"]).await;
    std::fs::write(&file, rotated[0]["token"].as_str().unwrap()).unwrap();
    cluster.local.nodes[0].signal(Signal::HUP).unwrap();
    let deadline = Instant::now() + SOON;
    while !cluster.logs().contains("certificates reloaded") {
        assert!(Instant::now() < deadline, "the node does not reload");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    socket.send(b"with the new token").unwrap();
    until_counted(&cluster, 0, "published_total", 2).await;
    let bodies = events(&cluster, "logs", 2).await.into_iter().map(|event| event.body);
    assert!(bodies.eq(["with the right", "with the new token"]));
}
