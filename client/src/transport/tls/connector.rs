//! The dialling side of TLS, and the wording of its failures.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, InvalidMessage};
use tokio_rustls::TlsConnector;

use super::current::CurrentTrust;
use super::socket::encrypted;
use super::{Socket, Trust, Verifier, describe, provider};
use crate::transport::net::named;
use crate::transport::tls_error::Cause;
use crate::transport::{Net, Stream, TcpNet, TlsError};

/// Is told the address and the error when a server refuses this side's certificate.
type Observer = Arc<dyn Fn(&str, &TlsError) + Send + Sync>;

/// Dials with TLS. Cheap to clone.
#[derive(Clone)]
pub struct Connector {
    trust: Arc<CurrentTrust>,
    ca_advice: &'static str,
    identity: Option<(Arc<CertifiedKey>, Observer)>,
}

impl Connector {
    /// Verifies servers against `trust`. `ca_advice` is the hint for an unknown CA.
    pub fn new(trust: Trust, ca_advice: &'static str) -> Connector {
        Connector { trust: Arc::new(CurrentTrust::fixed(trust)), ca_advice, identity: None }
    }

    /// Verifies each server against what the CA file at `path` holds at that moment.
    pub(in crate::transport) fn following(
        path: &Path,
        ca_advice: &'static str,
    ) -> Result<Connector, TlsError> {
        Ok(Connector { trust: Arc::new(CurrentTrust::of_file(path)?), ca_advice, identity: None })
    }

    /// Presents a certificate to servers that ask for one. In TLS 1.3 a server's refusal arrives
    /// after the handshake, at the first read; `refused` hears of it with the server's address.
    pub fn presenting(
        self,
        identity: Arc<CertifiedKey>,
        refused: impl Fn(&str, &TlsError) + Send + Sync + 'static,
    ) -> Connector {
        Connector { identity: Some((identity, Arc::new(refused))), ..self }
    }

    /// Connects to `addr` (`HOST:PORT`) and completes the handshake. The caller applies a timeout.
    pub async fn connect(&self, addr: &str) -> io::Result<Stream> {
        self.connect_over(addr, TcpNet.dial(addr)).await
    }

    /// Like [`Connector::connect`], over the connection that `dial` makes.
    pub async fn connect_over(
        &self,
        addr: &str,
        dial: impl Future<Output = io::Result<tokio::net::TcpStream>>,
    ) -> io::Result<Stream> {
        let name = server_name(addr.rsplit_once(':').map_or(addr, |(host, _)| host))?;
        let config = self.config(Arc::default()).await.map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(config));
        let socket = Socket::new(dial.await?);
        let session = connector.connect(name, socket).await.map_err(|e| self.failed(addr, e))?;
        let (connector, addr) = (self.clone(), addr.to_string());
        Ok(encrypted(session.into(), Box::new(move |error| connector.read_failed(&addr, error))))
    }

    /// Words the refusal of the certificate of `addr`.
    pub(in crate::transport) fn explain(&self, addr: &str, why: &CertificateError) -> TlsError {
        describe(why, &format!("the certificate of {addr}"), &self.trust.get(), self.ca_advice)
    }

    /// The settings for one handshake. `refusal` learns why the server's certificate was refused, which
    /// QUIC reports only as text.
    pub(in crate::transport) async fn config(
        &self,
        refusal: Arc<OnceLock<CertificateError>>,
    ) -> Result<ClientConfig, Error> {
        self.trust.refresh().await;
        let trust = self.trust.get();
        trust.load().await;
        let verifier = Verifier::new(move |presented| {
            trust.verify_server(presented).inspect_err(|error| {
                if let Error::InvalidCertificate(why) = error {
                    refusal.get_or_init(|| why.clone());
                }
            })
        });
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.identity {
            Some((identity, _)) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone()))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// Words the error of a handshake. A connection that broke stays an ordinary I/O error, which
    /// callers retry.
    fn failed(&self, addr: &str, error: io::Error) -> io::Error {
        use InvalidMessage::{InvalidContentType, UnknownProtocolVersion};
        let explained = match cause(&error) {
            Some(Error::InvalidCertificate(why)) => Some(self.explain(addr, why)),
            Some(Error::InvalidMessage(InvalidContentType | UnknownProtocolVersion)) => {
                let hint = "the node has no certificate: set its tls_cert_file, or connect without \
                            TLS (write the address with tcp://)";
                let error = TlsError::new(format!("{addr} does not speak TLS"), hint);
                Some(error.caused_by(Cause::PlainAnswer))
            }
            Some(Error::AlertReceived(AlertDescription::HandshakeFailure)) => Some(TlsError::new(
                format!("{addr} has no certificate or cipher that this side supports"),
                "give it a certificate with a key of RSA (2048 bits or more), ECDSA P-256 or \
                 P-384, or Ed25519; P-521, Ed448 and RSA-PSS keys are not supported",
            )),
            Some(Error::AlertReceived(alert)) => refusal(addr, *alert),
            _ => None,
        };
        match explained {
            Some(explained) => explained.into(),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                let message = format!("{addr} closed the connection during the TLS handshake");
                io::Error::new(io::ErrorKind::ConnectionAborted, message)
            }
            None => named(error, "complete the TLS handshake with", addr),
        }
    }

    fn read_failed(&self, addr: &str, error: io::Error) -> io::Error {
        let Some(Error::AlertReceived(alert)) = cause(&error) else { return error };
        let Some(refusal) = refusal(addr, *alert) else { return error };
        if let Some((_, observer)) = &self.identity {
            observer(addr, &refusal);
        }
        refusal.into()
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("trust", &self.trust.get()).finish_non_exhaustive()
    }
}

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Explains an alert by which a server refuses this side's certificate.
fn refusal(addr: &str, alert: AlertDescription) -> Option<TlsError> {
    use AlertDescription as A;
    let (problem, hint) = match alert {
        A::CertificateRequired => {
            let message = format!("{addr} demands a certificate, as a node's peer port does");
            return Some(TlsError::new(message, "clients connect to the client or admin port"));
        }
        A::UnknownCA | A::DecryptError => {
            ("it does not trust the CA", "add this node's CA to the tls_ca_file of that node")
        }
        A::CertificateExpired => (
            "it has expired, or is not valid yet",
            "renew this node's certificate, and compare the clocks of both nodes",
        ),
        A::BadCertificate | A::UnsupportedCertificate | A::CertificateUnknown => {
            ("it is not usable for a peer", "that node's log has the reason")
        }
        _ => return None,
    };
    Some(TlsError::new(format!("{addr} refuses this node's certificate: {problem}"), hint))
}

/// The name that the certificate of `host` must have. An IPv6 address may have brackets and a zone.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let bare = bare.split_once('%').map_or(bare, |(ip, _zone)| ip);
    ServerName::try_from(bare.to_string()).map_err(|_| {
        let message =
            format!("'{}' is not a name that a certificate can have", host.escape_debug());
        TlsError::new(message, "use a host name or an IP address").caused_by(Cause::Address)
    })
}
