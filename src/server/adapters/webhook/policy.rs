//! What a node's settings say about webhooks: whom it may call, and whose certificates it trusts.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::AllowList;
use crate::support::tls::read_pem;
use aqueduct_client::unstable::tls::{Trust, Verifier, describe, provider, server_name};

const CA_ADVICE: &str = "add its CA to webhook_ca_file";

/// The settings `webhook_allow` and `webhook_ca_file`. The default allows no host.
#[derive(Debug, Clone)]
pub struct Policy {
    pub(super) allow: AllowList,
    trust: Arc<Trust>,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy { allow: AllowList::default(), trust: Arc::new(Trust::system()) }
    }
}

impl Policy {
    /// Trusts the system's CAs and those in `ca_file`.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate.
    pub fn new(allow: AllowList, ca_file: Option<&Path>) -> Result<Policy, String> {
        let read = |path| Trust::of(&read_pem("webhook_ca_file", path)?).map(Trust::and_system);
        let trust = ca_file.map(read).transpose().map_err(|error| error.to_string())?;
        Ok(Policy { allow, trust: Arc::new(trust.unwrap_or_else(Trust::system)) })
    }

    /// Completes the TLS handshake with `host` over a connection to one of its addresses.
    pub(super) async fn encrypt(
        &self,
        host: &str,
        socket: TcpStream,
    ) -> Result<TlsStream<TcpStream>, String> {
        let name = server_name(host).map_err(|error| error.rejection().message)?;
        let config = self.client_config().map_err(|error| error.to_string())?;
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, socket);
        handshake.await.map_err(|error| self.explain(host, &error))
    }

    fn client_config(&self) -> Result<ClientConfig, rustls::Error> {
        let trust = self.trust.clone();
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Verifier::new(move |presented| {
                trust.verify_server(presented)
            }))
            .with_no_client_auth();
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    }

    fn explain(&self, host: &str, error: &io::Error) -> String {
        match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(why)) => {
                let whose = format!("the certificate of {host}");
                let message = describe(why, &whose, &self.trust, CA_ADVICE).rejection().message;
                match why {
                    rustls::CertificateError::UnknownIssuer => format!("{message}; {CA_ADVICE}"),
                    _ => message,
                }
            }
            Some(rustls::Error::InvalidMessage(_)) => format!("{host} does not answer in TLS"),
            _ => format!("the TLS handshake with {host} failed: {error}"),
        }
    }
}
