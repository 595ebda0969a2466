//! The guards of the `quic` and `rpc` listeners.

use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::*;
use crate::node::Settings;
use crate::support::env::WatchSender;
use crate::support::tls::{TlsMode, init_certificates};
use crate::transport::Network;

const SOON: Duration = Duration::from_secs(30);
const TOKEN: &str = "the client token";

/// A client port with both adapters.
struct Served {
    dir: TempDir,
    settings: Settings,
    credentials: Credentials,
    tcp: String,
    quic: String,
    rpc: String,
    closing: WatchSender<bool>,
    task: JoinHandle<()>,
}

async fn start(mode: TlsMode, connections_max: usize) -> Served {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| Some(dir.path().join(name));
    init_certificates(dir.path(), &["127.0.0.1".into()], 90).unwrap();
    std::fs::write(dir.path().join("token"), TOKEN).unwrap();
    let mut settings = Settings::default();
    (settings.data_dir, settings.client_token_file) = (dir.path().into(), path("token"));
    (settings.tls_cert_file, settings.tls_key_file) = (path("node.pem"), path("node.key"));
    settings.tls_mode = Some(mode);
    let credentials = Credentials::new(settings.clone()).unwrap();
    let config = ListenerConfig {
        name: CLIENT,
        services: &[Service::Data],
        requires: Requires::ClientToken,
        ports: Ports::new(credentials.clone(), connections_max),
        version_max: PROTOCOL_VERSION,
        connections_max,
    };
    let any = "127.0.0.1:0";
    let listener = TcpNet.listen(any).await.unwrap();
    let carriers = bind(any, any).await.unwrap();
    let [quic, rpc] = [0, 1].map(|at| carriers[at].1.address().unwrap().to_string());
    let (tcp, (closing, closed)) = (Listener::local_addr(&listener), watch(false));
    let task = tokio::spawn(serve(listener, carriers, config, Arc::new(WelcomeAll), closed));
    Served { dir, settings, credentials, tcp, quic, rpc, closing, task }
}

async fn bind(quic: &str, rpc: &str) -> std::io::Result<Vec<(Serves, Socket)>> {
    let quic = Socket::Udp(tokio::net::UdpSocket::bind(quic).await?);
    Ok(vec![(Serves::Quic, quic), (Serves::Rpc, Socket::Tcp(TcpNet.listen(rpc).await?))])
}

impl Served {
    fn trusting(&self) -> Network {
        Network::with_ca_file(self.dir.path().join("ca.pem")).unwrap()
    }

    fn adapters(&self) -> [String; 2] {
        [format!("quic://{}", self.quic), format!("rpc://{}", self.rpc)]
    }
}

/// The welcomed connection, or the text of the error.
async fn connect(net: &Network, addr: &str, token: &str) -> Result<Reader<Stream>, String> {
    let hello = Hello { token: token.into(), ..Hello::new(Service::Data, "test") };
    let stream = net.dial(addr).await.map_err(|error| error.to_string())?;
    let answered = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
    let (frame, reader, _) = answered.map_err(|error| error.to_string())?;
    let greeting = Greeting::decode(frame.kind, frame.body).unwrap();
    greeting.into_result().map(|_| reader).map_err(|why| format!("{why}; {}", why.hint))
}

/// Repeats `attempt` until it succeeds.
async fn until_ok<T, E>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + SOON;
    loop {
        if let Ok(value) = attempt().await {
            return value;
        }
        assert!(Instant::now() < deadline, "no attempt succeeded");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn each_mistake_is_named() {
    let (strict, off) = (start(TlsMode::Required, 8).await, start(TlsMode::Off, 8).await);
    let (ours, foreign, system) = (strict.trusting(), off.trusting(), Network::default());
    let [quic, rpc] = strict.adapters();
    let plain_rpc = format!("rpc://{}", off.rpc);
    for (net, addr, token, wanted) in [
        (&ours, &quic, TOKEN, ""),
        (&ours, &rpc, TOKEN, ""),
        (&system, &plain_rpc, TOKEN, ""),
        (&ours, &quic, "other", "a wrong token"),
        (&ours, &rpc, "", "no token"),
        (&foreign, &quic, TOKEN, "is not issued by a CA"),
        (&foreign, &rpc, TOKEN, "is not issued by a CA"),
        (&system, &quic, TOKEN, "--ca-file"),
        (&system, &rpc, TOKEN, "takes only TLS"),
        (&system, &format!("rpc+tls://{}", strict.rpc), TOKEN, "is not issued by a CA"),
        (&foreign, &plain_rpc, TOKEN, "does not speak TLS"),
        (&ours, &format!("rpc://{}", strict.tcp), TOKEN, "is not a node's rpc port"),
        (&system, &format!("rpc://{}", off.tcp), TOKEN, "is not a node's rpc port"),
        (&ours, &strict.rpc, TOKEN, "write the address as rpc://"),
        (&system, &off.rpc, TOKEN, "write the address as rpc://"),
    ] {
        let error = connect(net, addr, token).await.err().unwrap_or_default();
        assert!(error.contains(wanted) && error.is_empty() == wanted.is_empty(), "{addr}: {error}");
    }
}

#[tokio::test]
async fn the_adapters_share_the_limit_of_the_client_port() {
    let served = start(TlsMode::Required, 1).await;
    let (net, [quic, rpc]) = (served.trusting(), served.adapters());
    let all = [quic, rpc, served.tcp.clone()];
    for holder in &all {
        let _held = until_ok(async || connect(&net, holder, TOKEN).await).await;
        for addr in &all {
            let error = connect(&net, addr, TOKEN).await.unwrap_err();
            assert!(error.contains("limit of 1 connections"), "{holder}, {addr}: {error}");
        }
    }
}

#[tokio::test]
async fn stalled_handshakes_are_dropped_and_keep_nobody_out() {
    let served = start(TlsMode::Required, 8).await;
    let (net, mut stalled) = (served.trusting(), Vec::new());
    for addr in served.adapters() {
        // More than the port has places for.
        for _ in 0..12 {
            stalled.push(net.dial(&addr).await.unwrap());
        }
        connect(&net, &addr, TOKEN).await.unwrap();
    }
    for mut stream in stalled {
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(2 * HANDSHAKE_TIME_MAX, stream.read_to_end(&mut rest));
        drop(ended.await.expect("the node closes the connection"));
    }
}

#[tokio::test]
async fn a_reload_changes_the_certificate_and_ends_plain_calls() {
    let served = start(TlsMode::Optional, 8).await;
    let (net, [quic, rpc]) = (served.trusting(), served.adapters());
    let mut plain = connect(&Network::default(), &rpc, TOKEN).await.unwrap();
    let other = served.dir.path().join("other");
    init_certificates(&other, &["127.0.0.1".into()], 90).unwrap();
    let mut settings = served.settings.clone();
    (settings.tls_cert_file, settings.tls_key_file, settings.tls_mode) =
        (Some(other.join("node.pem")), Some(other.join("node.key")), Some(TlsMode::Required));
    served.credentials.reloader().reload(&settings).unwrap();

    assert!(matches!(tokio::time::timeout(SOON, plain.read()).await, Ok(Ok(None))));
    for addr in [quic, rpc] {
        assert!(connect(&net, &addr, TOKEN).await.unwrap_err().contains("not issued by"));
        connect(&Network::with_ca_file(other.join("ca.pem")).unwrap(), &addr, TOKEN).await.unwrap();
    }
}

#[tokio::test]
async fn the_ports_are_free_after_a_stop_and_after_an_abort() {
    for is_graceful in [true, false] {
        let served = start(TlsMode::Required, 8).await;
        let (net, mut open) = (served.trusting(), Vec::new());
        for addr in served.adapters() {
            open.push(connect(&net, &addr, TOKEN).await.unwrap());
        }
        if is_graceful {
            served.closing.set(true);
            for addr in served.adapters() {
                until_ok(async || connect(&net, &addr, TOKEN).await.err().ok_or(())).await;
            }
            assert!(!served.task.is_finished(), "it waits for the open connections");
            open.clear();
            tokio::time::timeout(SOON, served.task).await.unwrap().unwrap();
        } else {
            served.task.abort();
        }
        for reader in &mut open {
            let ended = tokio::time::timeout(HANDSHAKE_TIME_MAX, reader.read()).await;
            assert!(ended.is_ok(), "the client is told");
        }
        until_ok(async || bind(&served.quic, &served.rpc).await).await;
    }
}
