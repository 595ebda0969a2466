//! Every kind of caller against every kind of node, and what each side is told.

use std::io::ErrorKind;
use std::sync::Arc;

use futures::FutureExt;
use rcgen::date_time_ymd;
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;

use super::*;
use crate::transport::{Dialer, Dialing, FrameError, TcpNet};
use aqueduct_client::unstable::tls::{Connector, Pem, Trust, describe, provider};

/// Presents a certificate that a node would refuse to load.
#[derive(Debug)]
struct Presenting(Connector);

impl Dialer for Presenting {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(self.0.connect(addr))
    }
}

fn presenting(files: &TlsFiles, trusted: &Ca) -> Network {
    let pem = |path: &Option<PathBuf>| Pem::read("the file", path.as_ref().unwrap()).unwrap();
    let (chain, key) = (pem(&files.cert).certificates().unwrap(), pem(&files.key).key().unwrap());
    let identity = Arc::new(CertifiedKey::from_der(chain, key, &provider()).unwrap());
    let trust = Trust::of(&pem(&Some(trusted.path("ca.pem")))).unwrap();
    Network::with_dialer(Arc::new(Presenting(
        Connector::new(trust, "").presenting(identity, |_, _| ()),
    )))
}

/// An expected text is an adapter, or parts of an error that `|` separates.
fn assert_call(what: &str, call: &Call, caller: &str, node: &str) {
    let fits = |text: &str, expected: &str| match expected {
        "tls" | "tcp" => text == expected,
        _ => expected.split('|').all(|part| text.contains(part)),
    };
    assert!(fits(&call.caller, caller) && fits(&call.node, node), "{what}: {call:?}");
}

#[tokio::test]
async fn clients_are_served_or_told_why_not() {
    let (ca, other, namesake) = (Ca::new("ours"), Ca::new("theirs"), Ca::new("ours"));
    let [off, optional, required] =
        [TlsMode::Off, TlsMode::Optional, TlsMode::Required].map(|mode| ca.node(mode));
    let named = ca.issue("named", |params| {
        *params = CertificateParams::new(["node1.example".into(), "::1".into()]).unwrap();
    });
    let named = NodeTls::new(&named).unwrap();
    let (ours, system, bridge) = (ca.client(), Network::default(), off.bridge_network(None));
    let (unknown, distrusted) = ("not issued by a CA|--ca-file", "does not trust the CA");
    let misnamed = "not valid for 127.0.0.1: it names node1.example, ::1";
    for (what, network, scheme, node, at_caller, at_node) in [
        ("CA file", &ours, "", &required, "tls", "tls"),
        ("scheme", &ours, "TLS://", &optional, "tls", "tls"),
        ("plain by scheme", &ours, "tcp://", &optional, "tcp", "tcp"),
        ("plain by default", &system, "", &off, "tcp", "tcp"),
        ("bridge", &bridge, "tls://", &required, "tls", "tls"),
        ("plain bridge", &bridge, "", &optional, "tcp", "tcp"),
        (
            "foreign bridge",
            &bridge,
            "tls://",
            &other.node(TlsMode::Required),
            "tls_bridge_ca_file",
            distrusted,
        ),
        ("system CAs", &system, "tls://", &required, unknown, distrusted),
        ("another CA", &other.client(), "", &required, unknown, distrusted),
        ("a CA of the same name", &namesake.client(), "", &required, unknown, distrusted),
        ("host name", &ours, "", &named, misnamed, "host name"),
        ("TLS to plain", &ours, "", &off, "does not speak TLS|no certificate|with tcp://", ""),
        ("plain to TLS", &system, "", &required, "", "takes only TLS|tls://HOST"),
    ] {
        let call = call(network, &format!("{scheme}127.0.0.1:PORT"), node, Port::Client).await;
        assert_call(what, &call, at_caller, at_node);
    }
}

#[tokio::test]
async fn peers_verify_each_other_and_are_plain_only_with_one_that_has_no_tls() {
    let (ca, other) = (Ca::new("ours"), Ca::new("theirs"));
    let [off, optional, required] =
        [TlsMode::Off, TlsMode::Optional, TlsMode::Required].map(|mode| ca.node(mode));
    let stranger = other.node(TlsMode::Optional);
    let alone = NodeTls::new(&TlsFiles { ca: None, ..ca.issue("alone", |_| ()) }).unwrap();
    let foreign = presenting(&other.issue("foreign", |_| ()), &ca);
    let expired = presenting(&ca.issue("old", |p| p.not_after = date_time_ymd(2001, 2, 3)), &ca);
    let refuses = "refuses this node's certificate";
    for (what, network, node, at_caller, at_node) in [
        ("both required", required.peer_network(), &required, "tls", "tls"),
        ("both optional", optional.peer_network(), &optional, "tls", "tls"),
        ("optional to off", optional.peer_network(), &off, "tcp", "tcp"),
        ("off to optional", off.peer_network(), &optional, "tcp", "tcp"),
        ("required to off", required.peer_network(), &off, "does not speak TLS|optional", ""),
        ("off to required", off.peer_network(), &required, "", "takes only TLS|tls_cert_file"),
        ("another CA", optional.peer_network(), &stranger, "not issued|tls_ca_file", refuses),
        ("no certificate", ca.client(), &optional, "demands a certificate", "no certificate"),
        ("foreign", foreign, &optional, "refuses this node's|tls_ca_file", "not issued|ca.pem"),
        ("expired", expired, &required, "refuses this node's|expired", "expired at 2001-02-03"),
        ("no CA file", required.peer_network(), &alone, refuses, "sets no tls_ca_file"),
    ] {
        let call = call(&network, "127.0.0.1:PORT", node, Port::Peer).await;
        assert_call(what, &call, at_caller, at_node);
    }
}

#[tokio::test]
async fn names_and_addresses_of_both_families_are_verified() {
    let ca = Ca::new("ours");
    let names = ["localhost".to_string(), "::1".to_string()];
    let named = ca.issue("named", |params| *params = CertificateParams::new(names).unwrap());
    let (named, unnamed) = (NodeTls::new(&named).unwrap(), ca.node(TlsMode::Required));
    for host in ["localhost", "LocalHost", "[::1]"] {
        for (node, expected) in [(&named, "tls"), (&unnamed, "it names 127.0.0.1")] {
            let Ok(listener) = TcpListener::bind(format!("{host}:0")).await else {
                let note = format!("skipped: this machine cannot listen on {host}\n");
                assert!(std::env::var_os("AQUEDUCT_REQUIRE_TOOLS").is_none(), "{note}");
                // The test harness hides what `eprintln!` writes in a test that passes.
                let _ = std::io::Write::write_all(&mut std::io::stderr(), note.as_bytes());
                break;
            };
            let address = format!("tls://{host}:PORT");
            let call = call_at(listener, &ca.client(), &address, node, Port::Client).await;
            assert_call(host, &call, expected, "");
        }
    }
}

#[test]
fn a_certificate_is_refused_outside_its_validity_even_if_it_is_listed() {
    let ca = Ca::new("ours");
    ca.issue("node", |params| params.not_after = date_time_ymd(2001, 2, 3));
    let pem = |name| Pem::read("the file", &ca.path(name)).unwrap();
    let der = pem("node.pem").certificates().unwrap().remove(0);
    let early = UnixTime::since_unix_epoch(Duration::from_secs(1));
    for trust in ["ca.pem", "node.pem"].map(|name| Trust::of(&pem(name)).unwrap()) {
        for (now, expected) in [(UnixTime::now(), "expired at 2001"), (early, "not valid before")] {
            let verdict = trust.verify_chain(&der, &[], now);
            let Err(rustls::Error::InvalidCertificate(why)) = verdict else {
                panic!("{verdict:?}")
            };
            assert!(describe(&why, "it", &trust, "").message.contains(expected), "{why}");
        }
    }
}

/// Both ends of a connection to the client port.
async fn connected(network: &Network, node: &NodeTls) -> (Stream, Stream) {
    let listener = TcpListener::bind((HOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let accepting = async { node.accept(listener.accept().await.unwrap().0, Port::Client).await };
    let (here, there) = within(async { tokio::join!(network.dial(&addr), accepting) }).await;
    (here.unwrap(), there.unwrap())
}

#[tokio::test]
async fn a_hello_whose_length_begins_like_tls_is_plain_and_loses_no_byte() {
    let node = Ca::new("ours").node(TlsMode::Optional);
    let listener = TcpListener::bind((HOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    for bytes in [&[0x16, 0x03, 0, 0, 7][..], &[0x16, 0, 0, 0], &[0x16, 0x03], &[0x16], b"GET /"] {
        let calling = async {
            let mut stream = TcpNet.dial(&addr).await.unwrap();
            for byte in bytes {
                stream.write_u8(*byte).await.unwrap();
                tokio::task::yield_now().await;
            }
        };
        let reading = async {
            let tcp = listener.accept().await.unwrap().0;
            let (mut stream, mut read) =
                (node.accept(tcp, Port::Client).await.unwrap(), Vec::new());
            stream.read_to_end(&mut read).await.unwrap();
            (stream.adapter(), read)
        };
        let ((), read) = within(async { tokio::join!(calling, reading) }).await;
        assert_eq!(read, ("tcp", bytes.to_vec()));
    }
}

#[tokio::test]
async fn a_process_that_dies_looks_as_it_does_without_tls() {
    let ca = Ca::new("ours");
    let node = ca.node(TlsMode::Optional);
    let (here, there) = connected(&ca.client(), &node).await;
    drop(there);
    assert!(matches!(within(split(here, 64).0.read()).await, Ok(None)));

    let (here, mut there) = connected(&ca.client(), &node).await;
    there.write_all(&[1, 0, 0]).await.unwrap();
    drop(there);
    assert!(matches!(within(split(here, 64).0.read()).await, Err(FrameError::Truncated { .. })));

    // Closing with unread bytes resets the connection.
    for (reads, expected) in [(1, ErrorKind::ConnectionReset), (4096, ErrorKind::ConnectionAborted)]
    {
        let listener = TcpListener::bind((HOST, 0)).await.unwrap();
        let (addr, peers) = (listener.local_addr().unwrap().to_string(), node.peer_network());
        let dying = async { listener.accept().await.unwrap().0.read(&mut vec![0; reads]).await };
        let (dialled, _) = within(async { tokio::join!(peers.dial(&addr), dying) }).await;
        assert_eq!(dialled.unwrap_err().kind(), expected);
    }
    let bound = tokio::net::TcpSocket::new_v4().unwrap();
    bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let dialled = node.peer_network().dial(&bound.local_addr().unwrap().to_string()).await;
    assert_eq!(dialled.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn all_bytes_arrive_if_a_writer_is_flushed_only_while_it_reports_some() {
    let ca = Ca::new("ours");
    let (here, there) = connected(&ca.client(), &ca.node(TlsMode::Required)).await;
    let ((_, mut writer), (mut reader, _writer)) = (split(here, 1 << 20), split(there, 1 << 20));
    let body = bytes::Bytes::from_iter((0..20_000).map(|at| (at % 251) as u8));
    // Until the socket is full, which first leaves bytes within TLS.
    let mut frames = 0;
    while writer.pending_bytes() == 0 {
        writer.feed(FrameOut::new(1, vec![body.clone()])).unwrap();
        tokio::task::unconstrained(writer.flush()).now_or_never().transpose().unwrap();
        frames += 1;
    }
    assert_eq!(writer.pending_bytes(), 1);
    let reading = async {
        for _ in 0..frames {
            assert_eq!(reader.read().await.unwrap().unwrap().body, body);
        }
    };
    within(async { tokio::join!(writer.flush(), reading) }).await.0.unwrap();
    assert_eq!(writer.pending_bytes(), 0);
}
