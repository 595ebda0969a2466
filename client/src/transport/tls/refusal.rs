//! Says in words why a certificate is refused. The errors of rustls print identifiers as bytes.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};

use super::{Certificate, Trust, algorithm, date, provider};
use crate::transport::TlsError;
use crate::transport::tls_error::Cause;
use crate::types::advice;

/// The most names of a certificate that an error lists.
const NAMES_SHOWN: usize = 8;

const USE_KEYS: &str = concat!(
    "issue the chain again with keys of RSA (2048 bits or more), ECDSA P-256 or P-384, or \
     Ed25519, as ",
    advice!(cert_init),
    " does"
);
const USE_SIGNATURES: &str = "have it signed by a key of ECDSA P-256 or P-384 with SHA-256 or \
                              SHA-384, of RSA with SHA-256 to SHA-512, or of Ed25519";
const ISSUE_AGAIN: &str =
    concat!("issue an X.509 v3 certificate that is not a CA's, as ", advice!(cert_init), " does");

/// The errors that rustls passes on from webpki, with the problem and the hint of each.
const OF_WEBPKI: &[(webpki::Error, &str, &str)] = &[
    (
        webpki::Error::UnsupportedCertVersion,
        "is of X.509 version 1, or has such a certificate in its chain",
        "issue it with extensions: a subjectAltName for a node, basicConstraints for a CA",
    ),
    (
        webpki::Error::UnsupportedCriticalExtension,
        "has a critical extension in its chain that is not supported, such as certificatePolicies",
        "issue it without marking that extension as critical",
    ),
    (webpki::Error::CaUsedAsEndEntity, "is the certificate of a CA", ISSUE_AGAIN),
    (
        webpki::Error::EndEntityUsedAsCa,
        "is issued by a certificate that is not a CA's",
        "issue the intermediate certificate with basicConstraints=CA:TRUE",
    ),
    (
        webpki::Error::NameConstraintViolation,
        "has a name that the name constraints of its CA do not allow, or they limit a kind of name \
         other than hosts and IP addresses",
        "issue it for allowed names, or by another CA",
    ),
    (
        webpki::Error::PathLenConstraintViolated,
        "has more intermediate certificates than its CA allows",
        "issue it by a CA that is nearer to the root",
    ),
];

/// A key whose signatures fail because of its size or form, and not because they are wrong.
#[derive(Debug, thiserror::Error)]
#[error("has a key in its chain that is not supported: {0}")]
struct UnsupportedKey(String);

/// Replaces the error "bad signature" if one of `signers` has a key that no signature passes with.
pub(super) fn blame_key<'a>(error: Error, signers: impl Iterator<Item = Certificate<'a>>) -> Error {
    let is_bad = matches!(error, Error::InvalidCertificate(CertificateError::BadSignature));
    let Some(signer) = signers.take_while(|_| is_bad).find(Certificate::has_unusable_key) else {
        return error;
    };
    CertificateError::Other(OtherError(Arc::new(UnsupportedKey(signer.key_kind())))).into()
}

/// Explains why `trust` refused the certificate called `whose`. `ca_advice` is the hint for an
/// unknown CA.
pub fn describe(error: &CertificateError, whose: &str, trust: &Trust, ca_advice: &str) -> TlsError {
    use CertificateError as E;
    if has_other_issuer(error) {
        let message = format!("{whose} is not issued by a CA that {} has", trust.source);
        return TlsError::new(message, ca_advice).caused_by(Cause::UnknownIssuer);
    }
    let (problem, hint) = match error {
        E::ExpiredContext { not_after, .. } => (
            format!("expired at {}", date(not_after.as_secs())),
            "renew it and its intermediate certificates, or correct this machine's clock",
        ),
        E::NotValidYetContext { not_before, .. } => (
            format!("is not valid before {}", date(not_before.as_secs())),
            "check the clocks of this machine and of the one that issued it",
        ),
        E::NotValidForNameContext { expected, presented } => (
            format!("is not valid for {}: it names {}", expected.to_str(), listed(presented)),
            concat!(
                "connect by a name that it has, or issue one with this name (",
                advice!(cert_init_host),
                ")"
            ),
        ),
        E::InvalidPurposeContext { required: rustls::ExtendedKeyPurpose::ClientAuth, .. } => (
            "lacks the extended key usage clientAuth, which nodes need to connect to each other"
                .into(),
            "issue it with serverAuth and clientAuth, or set tls_peer_cert_file and \
             tls_peer_key_file to a certificate that has both",
        ),
        E::InvalidPurposeContext { .. } => {
            ("lacks the extended key usage serverAuth".into(), "issue it with serverAuth")
        }
        E::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
            let (name, hint) = match algorithm::name(signature_algorithm_id) {
                name if name == "RSA-PSS" => (
                    "RSA-PSS with these parameters".into(),
                    "sign with SHA-256 to SHA-512 and a salt as long as the digest (`-sigopt \
                     rsa_pss_saltlen:digest`), by an ordinary RSA key",
                ),
                name => (name, USE_SIGNATURES),
            };
            (format!("has a signature in its chain that is not supported: {name}"), hint)
        }
        E::UnsupportedSignatureAlgorithmForPublicKeyContext { public_key_algorithm_id, .. } => {
            (UnsupportedKey(algorithm::name(public_key_algorithm_id)).to_string(), USE_KEYS)
        }
        E::BadEncoding => ("is not encoded as X.509 demands".into(), ISSUE_AGAIN),
        E::Other(OtherError(key)) if key.is::<UnsupportedKey>() => (key.to_string(), USE_KEYS),
        E::Other(OtherError(other)) => {
            match OF_WEBPKI.iter().find(|(known, ..)| other.downcast_ref() == Some(known)) {
                Some((_, problem, hint)) => (problem.to_string(), *hint),
                None => (format!("is not accepted: {other}"), ISSUE_AGAIN),
            }
        }
        other => (format!("is not accepted: {other}"), ISSUE_AGAIN),
    };
    TlsError::new(format!("{whose} {problem}"), hint)
}

/// A CA of the same name with another key gives a bad signature, or one that its kind of key does not make.
fn has_other_issuer(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => true,
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            public_key_algorithm_id: key,
            ..
        } => {
            let supported = provider().signature_verification_algorithms.all;
            supported.iter().any(|known| known.public_key_alg_id()[..] == key[..])
        }
        _ => false,
    }
}

fn listed(names: &[String]) -> String {
    match names.len() {
        0 => "no host (it has no subjectAltName)".into(),
        1..=NAMES_SHOWN => names.join(", "),
        all => format!("{} and {} more", names[..NAMES_SHOWN].join(", "), all - NAMES_SHOWN),
    }
}
