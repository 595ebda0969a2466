//! When the client library gives up on a failure of TLS, and when it goes on.

use std::path::Path;
use std::time::Duration;

use aqueduct::client::{AdminClient, AdminError, AdminOptions, Client, ConnectionEvent, Options};
use aqueduct::types::{ClusterId, Code, NodeId, Rejection};
use aqueduct::unstable::env::TokioRuntime;
use aqueduct::unstable::tls::{NodeTls, Port, TlsFiles, TlsMode, init_certificates};
use aqueduct::unstable::transport::{Network, split};
use aqueduct::unstable::wire::{Greeting, PROTOCOL_VERSION, Welcome};
use tokio::net::{TcpListener, TcpSocket};

/// Longer than a test may take, so a client that waits for it fails the test.
const FOR_EVER: Duration = Duration::from_secs(3600);

async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), work).await.expect("within thirty seconds")
}

fn certificates(dir: &Path) -> TlsFiles {
    let made = init_certificates(dir, &[], 1).unwrap();
    let [cert, key, ca] = [made.cert_file, made.key_file, made.ca_file].map(Some);
    TlsFiles { cert, key, ca, mode: TlsMode::Required, ..TlsFiles::default() }
}

/// A server that welcomes each caller and hangs up.
async fn serve(tls: NodeTls) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("tls://{}", listener.local_addr().unwrap());
    let welcome = Welcome {
        version: PROTOCOL_VERSION,
        cluster: ClusterId(1),
        node: NodeId(1),
        incarnation: 1,
        leader: true,
        event_bytes_max: 1,
        lane_in_flight_max: 1,
        newest: PROTOCOL_VERSION,
    };
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let Ok(stream) = tls.accept(tcp, Port::Client).await else { continue };
            let (mut reader, mut writer) = split(stream, 4096);
            let _ = reader.read().await;
            let _ = writer.write([Greeting::Welcome(welcome).encode().into()]).await;
        }
    });
    addr
}

async fn connect(network: &Network, servers: &[&String]) -> Result<Client, Rejection> {
    let options = Options { connect_timeout: FOR_EVER, ..Options::new(servers.iter().copied()) };
    within(Client::connect_with(network.clone(), TokioRuntime::new(), options)).await
}

#[tokio::test]
async fn a_new_client_gives_up_at_once_unless_another_server_works() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| certificates(&dir.path().join(name)));
    let network = Network::with_ca_file(ours.ca.as_ref().unwrap()).unwrap();
    let good = serve(NodeTls::new(&ours).unwrap()).await;
    let foreign = serve(NodeTls::new(&theirs).unwrap()).await;
    let plain = serve(NodeTls::default()).await;
    let bound = TcpSocket::new_v4().unwrap();
    bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let down = bound.local_addr().unwrap().to_string();
    let unknown = format!("ftp://{down}");
    for (servers, code, part) in [
        (&[&foreign][..], Code::Unauthorized, "--ca-file"),
        (&[&down, &foreign, &down], Code::Unauthorized, "--ca-file"),
        (&[&plain], Code::Unauthorized, "with tcp://"),
        (&[&unknown], Code::BadRequest, "tls:// and tcp://"),
    ] {
        let options =
            AdminOptions { patience: FOR_EVER, ..AdminOptions::new(servers.iter().copied()) };
        let admin = within(AdminClient::over(network.clone(), options).node_status()).await;
        let Err(AdminError::Refused(admin)) = admin else { panic!("{servers:?}: {admin:?}") };
        for rejection in [admin, connect(&network, servers).await.err().unwrap()] {
            assert_eq!(rejection.code, code, "{rejection}");
            assert!(format!("{rejection} {}", rejection.hint).contains(part), "{rejection:?}");
        }
    }
    assert!(connect(&network, &[&foreign, &plain, &down, &good]).await.is_ok());

    let only_tcp = within(AdminClient::new(AdminOptions::new([&good])).node_status()).await;
    assert!(matches!(only_tcp, Err(AdminError::Refused(why)) if why.hint.contains("by_scheme")));
}

#[tokio::test]
async fn a_running_client_outlasts_a_wrong_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| certificates(&dir.path().join(name)));
    let network = Network::with_ca_file(ours.ca.as_ref().unwrap()).unwrap();
    let tls = NodeTls::new(&ours).unwrap();
    let client = connect(&network, &[&serve(tls.clone()).await]).await.unwrap();
    let mut events = client.observe();
    tls.reload(&theirs).unwrap();
    let refused = |event| matches!(event, ConnectionEvent::Reconnecting { reason, .. } if reason.contains("not issued"));
    for _ in 0..2 {
        while !refused(within(events.recv()).await.unwrap()) {}
    }
    tls.reload(&ours).unwrap();
    while !matches!(within(events.recv()).await.unwrap(), ConnectionEvent::Connected { .. }) {}
}
