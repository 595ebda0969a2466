//! The listener on real sockets, with a handler that welcomes everybody.

#[cfg(all(feature = "quic", feature = "rpc"))]
mod adapters;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::node::Settings;
use crate::node::credentials::Credentials;
use crate::support::env::watch;
use crate::transport::{FrameOut, FrameReader, Net, TcpNet, exchange};
use crate::types::NodeId;
use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Welcome};

const OURS: ClusterId = ClusterId(7);

/// Welcomes every connection.
#[derive(Clone)]
struct WelcomeAll;

impl ConnectionHandler for WelcomeAll {
    fn cluster(&self) -> Option<ClusterId> {
        Some(OURS)
    }

    fn receive(&self, mut connection: Connection<Stream>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let welcome = Welcome {
                version: connection.hello.version(),
                cluster: OURS,
                node: NodeId(1),
                incarnation: 1,
                leader: true,
                event_bytes_max: 1,
                lane_in_flight_max: 1,
                newest: PROTOCOL_VERSION,
            };
            let _ = connection.writer.write([Greeting::Welcome(welcome).encode().into()]).await;
            // Until the caller leaves.
            let _ = connection.reader.read().await;
        })
    }
}

async fn listen(connections_max: usize) -> (String, tokio::task::JoinHandle<()>) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "the secret of this cluster").unwrap();
    let settings = Settings {
        data_dir: dir.path().into(),
        cluster_token_file: Some(file),
        ..Settings::default()
    };
    let config = ListenerConfig {
        name: PEER,
        services: &[Service::Peer, Service::Admin],
        requires: Requires::ClusterToken,
        ports: Ports::new(Credentials::new(settings).unwrap(), connections_max),
        version_max: PROTOCOL_VERSION,
        connections_max,
    };
    let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
    let addr = Listener::local_addr(&listener);
    let (publisher, closing) = watch(false);
    // Never closed: the listener ends with the test.
    std::mem::forget(publisher);
    (addr, tokio::spawn(serve(listener, Vec::new(), config, Arc::new(WelcomeAll), closing)))
}

fn hello(change: impl FnOnce(&mut Hello)) -> FrameOut {
    let mut hello = Hello::new(Service::Peer, "test");
    hello.token = "the secret of this cluster".into();
    change(&mut hello);
    hello.encode().into()
}

async fn greet(addr: &str, hello: FrameOut) -> Result<Welcome, Rejection> {
    let stream = TcpNet.dial(addr).await.unwrap();
    let (frame, _reader, _writer) =
        exchange(stream, hello, limits::HANDSHAKE_BYTES_MAX).await.unwrap();
    Greeting::decode(frame.kind, frame.body).unwrap().into_result()
}

#[tokio::test]
async fn hellos_are_checked() {
    let (addr, _listener) = listen(8).await;
    let other_magic = || {
        let mut frame: FrameOut = hello(|_| ());
        let mut bytes = frame.parts.concat();
        bytes[0] = b'X';
        frame.parts = vec![Bytes::from(bytes)];
        frame
    };
    let cases: Vec<(&str, FrameOut, Result<(), Code>)> = vec![
        ("welcome", hello(|_| ()), Ok(())),
        ("same cluster", hello(|h| h.cluster = Some(OURS)), Ok(())),
        ("no token", hello(|h| h.token.clear()), Err(Code::Unauthorized)),
        ("wrong token", hello(|h| h.token.push('!')), Err(Code::Unauthorized)),
        ("long token", hello(|h| h.token = "x".repeat(500)), Err(Code::Unauthorized)),
        ("service", hello(|h| h.service = Service::Data), Err(Code::NotAllowed)),
        ("cluster", hello(|h| h.cluster = Some(ClusterId(8))), Err(Code::WrongCluster)),
        (
            "version",
            hello(|h| (h.version_min, h.version_max) = (90, 99)),
            Err(Code::VersionMismatch),
        ),
        (
            "old version",
            hello(|h| (h.version_min, h.version_max) = (9, PROTOCOL_VERSION_MIN - 1)),
            Err(Code::VersionMismatch),
        ),
        ("magic", other_magic(), Err(Code::BadRequest)),
        ("kind", FrameOut::new(0x77, vec![]), Err(Code::BadRequest)),
        ("empty", FrameOut::new(0x01, vec![]), Err(Code::BadRequest)),
    ];
    for (what, hello, wanted) in cases {
        let got = greet(&addr, hello).await;
        assert_eq!(got.map(|_| ()).map_err(|r| r.code), wanted, "{what}");
    }
}

#[tokio::test]
async fn callers_of_another_version_hear_both_ranges_whatever_they_want() {
    let (addr, _listener) = listen(8).await;
    for service in
        [Service::Data, Service::Admin, Service::Peer, Service::RelayData, Service::RelayAdmin]
    {
        let newer = hello(|h| (h.service, h.version_min, h.version_max) = (service, 90, 99));
        let refused = greet(&addr, newer).await.unwrap_err();
        assert_eq!(refused.code, Code::VersionMismatch, "{service:?}");
        let ours = format!("{PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}");
        for part in ["90 to 99", &ours] {
            assert!(refused.message.contains(part), "{service:?}: {refused}");
        }
        assert!(!refused.hint.is_empty() && !refused.code.retryable());
        // A version in common is found in any range that has one.
        if service == Service::Peer {
            let wide = hello(|h| (h.version_min, h.version_max) = (1, 99));
            assert_eq!(greet(&addr, wide).await.unwrap().version, PROTOCOL_VERSION);
        }
    }
}

#[tokio::test]
async fn garbage_is_refused_and_disturbs_nobody() {
    let (addr, _listener) = listen(8).await;
    for garbage in [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        vec![0xff; 4096],
        vec![0; 12],
        hello(|_| ()).parts.concat()[..3].to_vec(),
    ] {
        let mut stream = TcpNet.dial(&addr).await.unwrap();
        stream.write_all(&garbage).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        // A reset is fine too: the listener closes with our bytes unread.
        let _ = stream.read_to_end(&mut answer).await;
        if !answer.is_empty() {
            let mut frames = FrameReader::new(&answer[..], limits::HANDSHAKE_BYTES_MAX);
            let frame = frames.read().await.unwrap().unwrap();
            let greeting = Greeting::decode(frame.kind, frame.body).unwrap();
            assert_eq!(greeting.into_result().unwrap_err().code, Code::BadRequest);
        }
    }
    assert!(greet(&addr, hello(|_| ())).await.is_ok());
}

#[tokio::test]
async fn a_tls_handshake_at_a_plain_port_is_named() {
    let handshake: [u8; 12] = [0x16, 0x03, 0x01, 0x02, 0, 0x01, 0, 0x01, 0xfc, 0x03, 0x03, 0];
    for (bytes, wanted) in [(handshake, "speaks TLS"), ([0xff; 12], "is malformed")] {
        let mut frames = FrameReader::new(&bytes[..], limits::HANDSHAKE_BYTES_MAX);
        let refusal = malformed(&frames.read().await.unwrap_err());
        assert!(refusal.message.contains(wanted), "{refusal}");
    }
}

#[tokio::test]
async fn beyond_the_limit_callers_are_turned_away() {
    let (addr, _listener) = listen(1).await;
    let stream = TcpNet.dial(&addr).await.unwrap();
    let held = exchange(stream, hello(|_| ()), limits::HANDSHAKE_BYTES_MAX).await.unwrap();
    let refused = greet(&addr, hello(|_| ())).await.unwrap_err();
    assert_eq!((refused.code, refused.code.retryable()), (Code::Overloaded, true));
    drop(held);
    // The slot is free once the listener notices the close.
    let freed = async {
        while greet(&addr, hello(|_| ())).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), freed).await.unwrap();
}

#[test]
fn the_client_token_is_root_whatever_its_form() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    let [root, user] = ["a", "b"].map(|digit| format!("aqu_{}", digit.repeat(64)));
    std::fs::write(&file, &root).unwrap();
    let settings = Settings {
        data_dir: dir.path().into(),
        client_token_file: Some(file),
        ..Settings::default()
    };
    let config = ListenerConfig {
        name: CLIENT,
        services: &[Service::Data],
        requires: Requires::ClientToken,
        ports: Ports::new(Credentials::new(settings).unwrap(), 8),
        version_max: PROTOCOL_VERSION,
        connections_max: 8,
    };
    for (token, wanted) in [
        (root.as_str(), Ok(None)),
        (user.as_str(), Ok(crate::types::TokenDigest::of_user(&user))),
        ("other", Err(Code::Unauthorized)),
        ("", Err(Code::Unauthorized)),
    ] {
        let hello = Hello { token: token.into(), ..Hello::new(Service::Data, "test") };
        let admitted = admit(hello, &config, None);
        assert_eq!(admitted.map(|hello| hello.member).map_err(|r| r.code), wanted, "{token}");
    }
}

#[test]
fn a_jwt_is_not_root_at_a_node_without_a_client_token() {
    let dir = tempfile::tempdir().unwrap();
    let settings = Settings { data_dir: dir.path().into(), ..Settings::default() };
    let ports = Ports::new(Credentials::new(settings).unwrap(), 8);
    let jwt = format!("eyJhbGciOiJSUzI1NiJ9.{}.c2ln", "e".repeat(1000));
    for (requires, token, has_digest) in [
        (Requires::ClientToken, jwt.clone(), Ok(true)),
        (Requires::Nothing, jwt.clone(), Ok(true)),
        (Requires::ClientToken, format!("Bearer {jwt}"), Ok(true)),
        (Requires::ClientToken, format!("\"{jwt}\""), Ok(true)),
        (Requires::ClusterToken, jwt, Err(Code::Unauthorized)),
        (Requires::ClientToken, "x".repeat(limits::TOKEN_BYTES_MAX + 1), Err(Code::Unauthorized)),
    ] {
        let config = ListenerConfig {
            name: CLIENT,
            services: &[Service::Data],
            requires,
            ports: ports.clone(),
            version_max: PROTOCOL_VERSION,
            connections_max: 8,
        };
        let admitted = admit(Hello { token, ..Hello::new(Service::Data, "test") }, &config, None);
        let outcome = admitted.map(|hello| hello.member.is_some()).map_err(|why| why.code);
        assert_eq!(outcome, has_digest, "{requires:?}");
    }
}
