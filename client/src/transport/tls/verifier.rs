//! [`Verifier`], which gives rustls a check of certificates, for either side of a handshake.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::refusal::blame_key;
use super::{Certificate, provider};

/// What the other side has presented.
pub struct Presented<'a> {
    pub der: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    /// The name that was dialled, if the other side is the server.
    pub name: Option<&'a ServerName<'a>>,
    pub now: UnixTime,
}

type Check = dyn Fn(&Presented<'_>) -> Result<(), Error> + Send + Sync;

/// Accepts the other side if its certificate passes a check and it holds that certificate's key.
pub struct Verifier {
    check: Box<Check>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(
        check: impl Fn(&Presented<'_>) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Arc<Verifier> {
        let algorithms = provider().signature_verification_algorithms;
        Arc::new(Verifier { check: Box::new(check), algorithms })
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier")
    }
}

/// The methods that both of rustls's traits have.
macro_rules! signature_methods {
    ($($version:ident)*) => {
        $(fn $version(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $version(message, der, signed, &self.algorithms)
                .map_err(|error| blame_key(error, Certificate::parse(der).into_iter()))
        })*

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.check)(&Presented { der, intermediates, name: Some(name), now })?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!(verify_tls12_signature verify_tls13_signature);
}

impl ClientCertVerifier for Verifier {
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
        (self.check)(&Presented { der, intermediates, name: None, now })?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!(verify_tls12_signature verify_tls13_signature);
}
