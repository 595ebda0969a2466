//! [`Trust`]: the certificates that the other side's certificate is verified against.

use std::fmt;
use std::sync::{Arc, OnceLock};

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};

use super::refusal::blame_key;
use super::{Certificate, Pem, Presented, Verifier, provider};
use crate::transport::TlsError;

/// The system's CAs. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace them.
static SYSTEM: OnceLock<Trust> = OnceLock::new();

/// Trusted certificates. A certificate is accepted if it chains to one of them, or is one of them:
/// openssl marks a self-signed certificate as a CA, which no chain may end in.
#[derive(Clone)]
pub struct Trust {
    /// Names the certificates in errors.
    pub(super) source: String,
    listed: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    with_system: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Trusts the system's CAs, which are loaded at the first connection.
    pub fn system() -> Trust {
        Trust { with_system: true, ..Trust::listing("the system".into(), Vec::new()) }
    }

    /// Trusts the certificates of a file.
    pub fn of(pem: &Pem) -> Result<Trust, TlsError> {
        let trust = Trust::listing(pem.source().into(), pem.certificates()?);
        if trust.roots.is_empty() {
            return Err(pem.error("holds no valid certificate", "name the CA's certificate"));
        }
        Ok(trust)
    }

    /// Trusts the given certificates, which errors call `source`.
    pub fn listing(source: String, listed: Vec<CertificateDer<'static>>) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        let algorithms = provider().signature_verification_algorithms;
        Trust { source, listed, roots: Arc::new(roots), with_system: false, algorithms }
    }

    /// Trusts the system's CAs too.
    pub fn and_system(self) -> Trust {
        Trust { source: format!("{} or the system", self.source), with_system: true, ..self }
    }

    /// The listed certificates as roots, without the system's.
    pub fn roots(&self) -> Arc<RootCertStore> {
        self.roots.clone()
    }

    /// Loads the system's CAs if they are needed, off the runtime's threads.
    pub(super) async fn load(&self) {
        if self.with_system && SYSTEM.get().is_none() {
            // If this fails, verification loads them.
            let _ = tokio::task::spawn_blocking(system).await;
        }
    }

    /// Decides what no chain can: a listed certificate is accepted while it is valid, and another
    /// self-signed one is unknown. `None` leaves the decision to the chain.
    pub fn verify_alone(
        &self,
        der: &CertificateDer<'_>,
        now: UnixTime,
    ) -> Option<Result<(), Error>> {
        let Certificate { not_before, not_after, issuer, subject, is_ca, .. } =
            Certificate::parse(der)?;
        // A chain can end in the system's other certificates, so only this kind is looked for among them.
        let is_own_ca = is_ca && issuer == subject;
        let is_listed = self.listed.contains(der)
            || (is_own_ca && self.with_system && system().listed.contains(der));
        if !is_listed {
            return is_own_ca.then(|| Err(CertificateError::UnknownIssuer.into()));
        }
        let at = |seconds| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
        let (not_before, not_after) = (at(not_before), at(not_after));
        Some(if now < not_before {
            Err(CertificateError::NotValidYetContext { time: now, not_before }.into())
        } else if now > not_after {
            Err(CertificateError::ExpiredContext { time: now, not_after }.into())
        } else {
            Ok(())
        })
    }

    /// Demands of a calling node a certificate that is listed or issued here. The caller's address is not
    /// compared with it, because address translation may have changed that.
    pub fn peer_verifier(self) -> Result<Arc<Verifier>, VerifierBuilderError> {
        let chains =
            WebPkiClientVerifier::builder_with_provider(self.roots(), provider()).build()?;
        Ok(Verifier::new(move |&Presented { der, intermediates, now, .. }| {
            let by_chain = || chains.verify_client_cert(der, intermediates, now).map(drop);
            self.verify_alone(der, now).unwrap_or_else(by_chain)
        }))
    }

    /// Verifies a server's certificate and its name.
    pub fn verify_server(&self, presented: &Presented<'_>) -> Result<(), Error> {
        let &Presented { der, intermediates, name, now } = presented;
        self.verify_chain(der, intermediates, now)?;
        let name = name.ok_or(CertificateError::NotValidForName)?;
        verify_server_name(&ParsedCertificate::try_from(der)?, name).map_err(|_| {
            let presented = Certificate::parse(der).map(|read| read.names).unwrap_or_default();
            CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into()
        })
    }

    /// Verifies a server's certificate, except for its name.
    pub fn verify_chain(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if let Some(verdict) = self.verify_alone(der, now) {
            return verdict;
        }
        let (parsed, all) = (ParsedCertificate::try_from(der)?, self.algorithms.all);
        let against = |roots| {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)
        };
        let verdict = match against(&self.roots) {
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) if self.with_system => {
                against(&system().roots)
            }
            verdict => verdict,
        };
        verdict.map_err(|error| {
            let shown = intermediates.iter().chain([der]).filter_map(|der| Certificate::parse(der));
            let issuers: Vec<_> = shown.map(|certificate| certificate.issuer).collect();
            let known = intermediates.iter().chain(&self.listed);
            let known = known.filter_map(|der| Certificate::parse(der));
            blame_key(error, known.filter(|ca| issuers.contains(&ca.subject)))
        })
    }
}

fn system() -> &'static Trust {
    SYSTEM.get_or_init(|| {
        Trust::listing("the system".into(), rustls_native_certs::load_native_certs().certs)
    })
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Trust").field(&self.source).finish()
    }
}
