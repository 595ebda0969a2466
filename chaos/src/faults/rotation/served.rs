//! Finds out by handshakes which certificate a node serves, and which CAs it trusts. It uses a TLS
//! client of its own, not the product's.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use crate::testbed::NodeInfo;
use crate::testbed::certificates::{Authority, Certificates};

/// Checks that every port of the node serves the certificate that it was given last, and that its
/// peer port admits the certificates of exactly the trusted CAs.
pub async fn check(certificates: &Certificates, node: &NodeInfo) -> Result<()> {
    let expected = certificates.identity(node.host)?.certificate.der();
    for addr in node.addresses() {
        let stream = connect(certificates, node, certificates.issuing, addr).await?;
        let served = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        ensure!(served == Some(expected), "{addr} serves another certificate");
    }
    for ca in Authority::BOTH {
        let admitted = is_admitted(connect(certificates, node, ca, &node.peer_addr).await?).await?;
        let does = if admitted { "admits" } else { "refuses" };
        ensure!(admitted == certificates.trusted.contains(&ca), "it {does} peers of the {ca:?} CA");
    }
    Ok(())
}

/// Connects with a new certificate of `ca`, for the same host as the node's.
async fn connect(
    certificates: &Certificates,
    node: &NodeInfo,
    ca: Authority,
    addr: &str,
) -> Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(certificates.bundle(&Authority::BOTH).as_bytes()) {
        roots.add(root?)?;
    }
    let ours = certificates.issue(ca, &node.addresses())?;
    let key = PrivatePkcs8KeyDer::from(ours.key.serialize_der());
    let config = ClientConfig::builder_with_provider(aqueduct::unstable::client::tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![ours.certificate.der().clone()], key.into())?;
    let stream = TcpStream::connect(addr).await.with_context(|| format!("connect to {addr}"))?;
    let name = ServerName::from(stream.peer_addr()?.ip());
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    stream.with_context(|| format!("the handshake with {addr}"))
}

/// In TLS 1.3 a client learns of a refusal after its handshake, by an alert. A server that has
/// admitted it closes the connection when the client does.
async fn is_admitted(mut stream: TlsStream<TcpStream>) -> Result<bool> {
    // After a refusal this may fail; the alert can still be read.
    let _ = stream.shutdown().await;
    let Err(error) = stream.read_to_end(&mut Vec::new()).await else { return Ok(true) };
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(_)) => Ok(false),
        _ if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(true),
        _ => Err(error).context("read from the peer port"),
    }
}
