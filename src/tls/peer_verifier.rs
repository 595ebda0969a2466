//! Verifies the certificate of a node that connects to the peer port.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::transport::tls::{Trust, provider};

/// Demands a certificate that a [`Trust`] lists or has issued. The caller's address is not compared
/// with it, because address translation may have changed that.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    trust: Trust,
    chains: Arc<dyn ClientCertVerifier>,
}

impl PeerVerifier {
    pub fn new(trust: Trust) -> Result<PeerVerifier, VerifierBuilderError> {
        let chains =
            WebPkiClientVerifier::builder_with_provider(trust.roots(), provider()).build()?;
        Ok(PeerVerifier { trust, chains })
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // A peer has only one certificate to choose from.
        &[]
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.trust.verify_alone(der, now) {
            Some(verdict) => verdict.map(|()| ClientCertVerified::assertion()),
            None => self.chains.verify_client_cert(der, intermediates, now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
