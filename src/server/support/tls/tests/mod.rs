//! Tests of TLS over loopback, and what they share.

mod files;
mod handshakes;
mod issuing;
mod openssl;

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{AcceptError, NodeTls, Port, TlsError, TlsFiles, TlsMode};
use crate::transport::{FrameOut, Net, Network, Stream, split};
use crate::wire::Greeting;

const HOST: &str = "127.0.0.1";
const GREETING: &[u8] = b"more bytes than a frame's header";

/// Fails instead of hanging.
async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), work).await.expect("within twenty seconds")
}

/// A CA in a directory of its own.
struct Ca {
    dir: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Ca {
    fn new(name: &str) -> Ca {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let ca = Ca { dir: tempfile::tempdir().unwrap(), issuer };
        ca.write("ca.pem", ca.issuer.pem());
        ca.write("ca.key", ca.issuer.key().serialize_pem());
        ca
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), contents).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Writes `NAME.pem` and `NAME.key` for [`HOST`], and returns the settings that use them.
    fn issue(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> TlsFiles {
        let mut params = CertificateParams::new([HOST.to_string()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let (cert_file, key_file) = (format!("{name}.pem"), format!("{name}.key"));
        self.write(&cert_file, params.signed_by(&key, &self.issuer).unwrap().pem());
        self.write(&key_file, key.serialize_pem());
        files(self.dir.path(), &cert_file, &key_file, "ca.pem")
    }

    fn node(&self, mode: TlsMode) -> NodeTls {
        NodeTls::new(&TlsFiles { mode, ..self.issue("node", |_| ()) }).unwrap()
    }

    fn client(&self) -> Network {
        Network::with_ca_file(self.path("ca.pem")).unwrap()
    }
}

/// Settings that require TLS. An empty name leaves a setting out.
fn files(dir: &Path, cert: &str, key: &str, ca: &str) -> TlsFiles {
    let [cert, key, ca] = [cert, key, ca].map(|name| (!name.is_empty()).then(|| dir.join(name)));
    TlsFiles { cert, key, ca, mode: TlsMode::Required, ..TlsFiles::default() }
}

/// How one call ended at both ends: the adapter, or the error's text.
#[derive(Debug)]
struct Call {
    caller: String,
    node: String,
}

/// Dials `address`, in which `PORT` is the port of a node on [`HOST`], and has a greeting echoed.
async fn call(network: &Network, address: &str, node: &NodeTls, port: Port) -> Call {
    call_at(TcpListener::bind((HOST, 0)).await.unwrap(), network, address, node, port).await
}

async fn call_at(
    listener: TcpListener,
    network: &Network,
    address: &str,
    node: &NodeTls,
    port: Port,
) -> Call {
    let address = address.replace("PORT", &listener.local_addr().unwrap().port().to_string());
    let (results, mut result) = tokio::sync::mpsc::channel(4);
    let node = node.clone();
    let serving = tokio::spawn(async move {
        loop {
            let text = echo(node.accept(listener.accept().await.unwrap().0, port).await).await;
            if let Some(text) = text {
                results.send(text).await.unwrap();
            }
        }
    });
    let caller = match within(greet(network, &address)).await {
        Ok(adapter) => adapter.to_string(),
        Err(error) => TlsError::of(&error).map_or(format!("I/O: {error}"), TlsError::to_string),
    };
    let heard_nothing = caller.contains("does not speak TLS");
    let node = if heard_nothing { String::new() } else { within(result.recv()).await.unwrap() };
    serving.abort();
    Call { caller, node }
}

async fn greet(network: &Network, address: &str) -> io::Result<&'static str> {
    let mut stream = network.dial(address).await?;
    stream.write_all(GREETING).await?;
    stream.flush().await?;
    let mut answer = [0; GREETING.len()];
    stream.read_exact(&mut answer).await?;
    assert_eq!(answer, GREETING);
    Ok(stream.adapter())
}

/// Echoes the greeting. Anything else gets a refusal and no result, as a listener gives a TLS
/// handshake that it takes for a frame.
async fn echo(accepted: Result<Stream, AcceptError>) -> Option<String> {
    let mut stream = match accepted {
        Ok(stream) => stream,
        Err(AcceptError::Plain { rejection, .. }) => {
            return Some(format!("{rejection}; {}", rejection.hint));
        }
        Err(error) => return Some(error.to_string()),
    };
    let (adapter, mut bytes) = (stream.adapter(), vec![0; 4096]);
    let read = stream.read(&mut bytes).await.unwrap();
    if &bytes[..read] != GREETING {
        let rejection = TlsError::new("the first frame is malformed", "").rejection();
        let refusal = FrameOut::from(Greeting::Refused(rejection).encode());
        split(stream, 4096).1.write([refusal]).await.unwrap();
        return None;
    }
    stream.write_all(GREETING).await.unwrap();
    stream.flush().await.unwrap();
    Some(adapter.into())
}

/// Asserts that a client with the node's CA file, and the node as a peer, can call the node.
async fn assert_works(what: &str, files: &TlsFiles) {
    let node = NodeTls::new(files).unwrap_or_else(|error| panic!("{what}: {error}"));
    let ca = files.ca.as_ref().or(files.cert.as_ref()).unwrap();
    let client = Network::with_ca_file(ca).unwrap();
    for (network, port) in [(client, Port::Client), (node.peer_network(), Port::Peer)] {
        let call = call(&network, "127.0.0.1:PORT", &node, port).await;
        assert!(call.caller == "tls" && call.node == "tls", "{what}, {port:?}: {call:?}");
    }
}

/// Asserts that the files are refused with an error that has all `parts`.
fn assert_refused(files: &TlsFiles, parts: &[&str]) -> TlsError {
    let error = NodeTls::new(files).expect_err(&format!("{parts:?}"));
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "{parts:?}: {error}");
    assert!(!error.hint.is_empty());
    error
}
