//! A certificate with its key, checked for the mistakes that a handshake would report badly.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;

use super::chain::{Issuer, issuers};
use super::read_pem;
use crate::transport::TlsError;
use aqueduct_client::unstable::tls::{
    Certificate, Pem, Trust, date, describe, provider, server_name,
};

use crate::types::advice;

const MAKE_ONE: &str = concat!("issue one with ", advice!(cert_init_host));
const USABLE_KEYS: &str = "use RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, or \
                           Ed25519, as `openssl genpkey` writes them";
/// A certificate that expires within this time gets a warning.
const EXPIRY_WARNING_S: u64 = 30 * 24 * 60 * 60;

/// A certificate that a node uses.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateInfo {
    /// The setting that names its file.
    pub setting: &'static str,
    pub path: PathBuf,
    /// The start of its validity, in seconds since 1970.
    pub not_before: u64,
    /// When it expires, or an issuer does that is in its file or in `tls_ca_file`, in seconds since
    /// 1970.
    pub not_after: u64,
    /// The host names and IP addresses that it is for.
    pub names: Vec<String>,
    /// Names the issuer that expires first, if that is before the certificate itself.
    ends_with: Option<String>,
    der: CertificateDer<'static>,
}

impl CertificateInfo {
    /// `None` if the certificate is malformed.
    pub(super) fn of(
        setting: &'static str,
        path: &Path,
        der: &CertificateDer<'static>,
        issuers: &[Issuer<'_>],
    ) -> Option<CertificateInfo> {
        let Certificate { not_before, not_after, names, .. } = Certificate::parse(der)?;
        let earlier = issuers.iter().filter(|issuer| issuer.read.not_after < not_after);
        let first = earlier.min_by_key(|issuer| issuer.read.not_after);
        let not_after = first.map_or(not_after, |issuer| issuer.read.not_after);
        let ends_with = first.map(|Issuer { read, is_trusted, .. }| {
            let name = read.common_name().map(|name| format!(" '{name}'")).unwrap_or_default();
            format!("the CA{name} in {}", if *is_trusted { "tls_ca_file" } else { "that file" })
        });
        let (path, der) = (path.into(), der.clone());
        Some(CertificateInfo { setting, path, not_before, not_after, names, ends_with, der })
    }

    /// The time of `not_after`, and the issuer that it is due to.
    pub(crate) fn end(&self) -> String {
        let with = self.ends_with.as_ref().map(|issuer| format!(", with {issuer}"));
        date(self.not_after) + &with.unwrap_or_default()
    }

    /// The warning for a certificate that expires soon after `now`, or has expired.
    pub(crate) fn expiry_warning(&self, now: u64) -> Option<String> {
        let verb = if self.not_after < now { "expired" } else { "expires" };
        let what = if self.ends_with.is_some() { "that CA" } else { "it" };
        (self.not_after < now + EXPIRY_WARNING_S)
            .then(|| format!("{} {verb} at {}: renew {what}", self.path.display(), self.end()))
    }

    /// Whether a caller that dials `host`, a name or an IP address without a port, finds it in the
    /// certificate. Wildcards count.
    pub fn names_host(&self, host: &str) -> bool {
        let both = ParsedCertificate::try_from(&self.der).ok().zip(server_name(host).ok());
        both.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }
}

/// A certificate chain and the key of its first certificate.
#[derive(Clone)]
pub(super) struct Identity {
    pub key: Arc<CertifiedKey>,
    pub info: CertificateInfo,
}

impl Identity {
    /// Reads the files of two settings. Without a file of its own, the key is in the certificate's.
    /// `trusted` are the CAs that its chain may end in.
    pub fn read(
        (setting, path): (&'static str, &Path),
        (key_setting, key_path): (&'static str, Option<&Path>),
        trusted: &[CertificateDer<'static>],
    ) -> Result<Identity, TlsError> {
        let pem = read_pem(setting, path)?;
        let mut chain = pem.certificates()?;
        let key_pem = key_path.map(|path| read_pem(key_setting, path)).transpose()?;
        let key = key_pem.as_ref().unwrap_or(&pem).key().map_err(|error| match key_path {
            None => TlsError::new(error.message, format!("set {key_setting}")),
            Some(_) => error.about(key_setting),
        })?;
        let key_pem = key_pem.as_ref().unwrap_or(&pem);
        let of_key = if key_path.is_some() { key_setting } else { setting };
        let mut all = chain.iter().map(|der| Certificate::parse(der));
        let likely = all.position(|read| read.is_some_and(|read| !read.is_ca)).unwrap_or(0);
        let key = provider().key_provider.load_private_key(key).map_err(|_| {
            let kind = Certificate::parse(&chain[likely]).map(|read| read.key_kind());
            let kind = kind.map(|kind| format!(" (the certificate is for {kind})"));
            let problem = "holds a key that is damaged, or of a kind that is not supported";
            key_pem
                .error(&format!("{problem}{}", kind.unwrap_or_default()), USABLE_KEYS)
                .about(of_key)
        })?;
        let has_key = |der: &CertificateDer<'static>| {
            CertifiedKey::new(vec![der.clone()], key.clone()).keys_match().is_ok()
        };
        // Some CAs list a chain from the root down.
        let own = chain.iter().position(has_key);
        chain[..=own.unwrap_or(likely)].rotate_right(1);
        let malformed =
            || pem.error("holds a certificate that is malformed", "copy the file again");
        check(&pem, &Certificate::parse(&chain[0]).ok_or_else(malformed)?)?;
        // No key matches a certificate that rustls cannot read.
        if let Err(Error::InvalidCertificate(why)) = ParsedCertificate::try_from(&chain[0]) {
            return Err(describe(&why, pem.source(), &Trust::system(), MAKE_ONE));
        }
        if own.is_none() {
            let problem = format!("is not the key of the certificate in {}", pem.source());
            return Err(key_pem
                .error(&problem, "use the two files that were made together")
                .about(of_key));
        }
        let info = CertificateInfo::of(setting, path, &chain[0], &issuers(&chain, trusted));
        let info = info.ok_or_else(malformed)?;
        Ok(Identity { key: Arc::new(CertifiedKey::new(chain, key)), info })
    }
}

fn check(pem: &Pem, certificate: &Certificate<'_>) -> Result<(), TlsError> {
    let Certificate { not_before, not_after, is_ca, names, issuer, subject, .. } = certificate;
    let now = UnixTime::now().as_secs();
    // A self-signed certificate that names hosts works for callers that list it as their CA.
    let (problem, hint) = if *is_ca && (names.is_empty() || issuer != subject) {
        let hint = concat!(
            "name a certificate that this CA has issued, such as node.pem of ",
            advice!(cert_init),
            "; a self-signed one needs `-addext subjectAltName=DNS:NAME`"
        );
        ("holds the certificate of a CA, not of a node".into(), hint)
    } else if names.is_empty() {
        (
            "names no host: it has no subjectAltName, and a common name does not count".into(),
            MAKE_ONE,
        )
    } else if now > *not_after {
        let hint =
            concat!("renew it (", advice!(cert_init), " keeps the CA), or correct the clock");
        (format!("expired at {}", date(*not_after)), hint)
    } else if now < *not_before {
        let hint = "check the clocks of this machine and of the one that issued it";
        (format!("is not valid before {}", date(*not_before)), hint)
    } else if !certificate.allows_server {
        ("lacks the extended key usage serverAuth".into(), MAKE_ONE)
    } else {
        return Ok(());
    };
    Err(pem.error(&problem, hint))
}
