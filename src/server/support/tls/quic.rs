//! The TLS of the `quic` listener.

use std::io;
use std::sync::Arc;

use quinn::ConnectionError;
use quinn::crypto::rustls::QuicServerConfig;
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{AlertDescription, Error};

use super::accept::explain;
use super::load::server_config;
use super::{NodeTls, TlsError};
use aqueduct_client::unstable::quic::ALPN;

/// QUIC reports a TLS alert as this error code plus the alert's number.
const ALERT_CODES_START: u64 = 0x100;

/// Gives each handshake the certificate of that moment.
#[derive(Debug)]
struct CurrentCertificate(NodeTls);

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current().endpoints.as_ref()?.own.clone())
    }
}

impl NodeTls {
    /// The TLS settings of a QUIC endpoint. They follow reloads.
    pub(crate) fn quic_config(&self) -> io::Result<QuicServerConfig> {
        let certificate = Arc::new(CurrentCertificate(self.clone()));
        let mut config =
            server_config(certificate, Arc::new(NoClientAuth)).map_err(io::Error::other)?;
        config.alpn_protocols = vec![ALPN.into()];
        QuicServerConfig::try_from(config).map_err(io::Error::other)
    }

    /// Words a failed QUIC handshake. `None` if the caller merely left.
    pub(crate) fn explain_quic(&self, error: &ConnectionError) -> Option<TlsError> {
        match error {
            ConnectionError::ConnectionClosed(close) => {
                let alert = u64::from(close.error_code).checked_sub(ALERT_CODES_START)?;
                let alert = AlertDescription::from(u8::try_from(alert).ok()?);
                let trust = &self.current().endpoints.as_ref()?.peer_trust.clone();
                explain(&io::Error::other(Error::AlertReceived(alert)), trust)
            }
            ConnectionError::TransportError(error) => Some(TlsError::new(
                format!("the QUIC handshake failed: {}", error.reason.escape_debug()),
                "the caller must be an Aqueduct client, and this node must have a certificate",
            )),
            _ => None,
        }
    }
}
