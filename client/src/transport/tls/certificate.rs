//! The fields of an X.509 certificate that errors and metrics name. Whom to trust is left to rustls.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::{algorithm, provider};

/// The sizes of the RSA keys whose signatures can be verified.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The last second of the year 9999, and of what a certificate can state.
const SECONDS_MAX: u64 = 253_402_300_799;

/// What a certificate says about itself.
#[derive(Debug, Clone, PartialEq)]
pub struct Certificate<'a> {
    /// The issuer's name, encoded.
    pub issuer: &'a [u8],
    /// The subject's name, encoded.
    pub subject: &'a [u8],
    /// The start of its validity, in seconds since 1970.
    pub not_before: u64,
    /// The end of its validity, in seconds since 1970.
    pub not_after: u64,
    /// The host names and IP addresses among its subject alternative names, safe to print.
    pub names: Vec<String>,
    /// Whether it may issue certificates.
    pub is_ca: bool,
    /// Whether its extended key usage, if it has one, allows a server.
    pub allows_server: bool,
    parsed: X509Certificate<'a>,
}

impl<'a> Certificate<'a> {
    /// Reads a certificate in DER. `None` if it is malformed.
    pub fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        let alternatives = parsed.subject_alternative_name().ok()?;
        let names = alternatives.iter().flat_map(|found| &found.value.general_names);
        let usage = parsed.extended_key_usage().ok()?;
        Some(Certificate {
            issuer: parsed.issuer.as_raw(),
            subject: parsed.subject.as_raw(),
            not_before: seconds(parsed.validity.not_before),
            not_after: seconds(parsed.validity.not_after),
            names: names.filter_map(name).collect(),
            is_ca: parsed.is_ca(),
            allows_server: usage.is_none_or(|usage| usage.value.server_auth),
            parsed,
        })
    }

    /// The subject's common name, safe to print.
    pub fn common_name(&self) -> Option<String> {
        let name = self.parsed.subject.iter_common_name().next()?;
        Some(String::from_utf8_lossy(name.as_slice()).escape_debug().to_string())
    }

    /// Whether `ca` has the issuer's name and the key that signed. With an algorithm that is not
    /// supported, the name decides.
    pub fn is_issued_by(&self, ca: &Certificate<'_>) -> bool {
        let X509Certificate { tbs_certificate, signature_algorithm, signature_value, .. } =
            &self.parsed;
        let key = &ca.parsed.subject_pki;
        let verifies = || {
            let all = provider().signature_verification_algorithms.all;
            let found = all.iter().find(|known| {
                algorithm::parse(&known.signature_alg_id()).as_ref() == Some(signature_algorithm)
                    && algorithm::parse(&known.public_key_alg_id()).as_ref() == Some(&key.algorithm)
            });
            let (key, signed) = (&key.subject_public_key.data, tbs_certificate.as_ref());
            found.is_none_or(|known| {
                known.verify_signature(key, signed, &signature_value.data).is_ok()
            })
        };
        self.issuer == ca.subject && verifies()
    }

    /// The kind of its key, such as "ECDSA P-521" or "RSA with 1024 bits".
    pub fn key_kind(&self) -> String {
        let name = algorithm::name_of(&self.parsed.subject_pki.algorithm);
        match self.parsed.subject_pki.parsed() {
            Ok(PublicKey::RSA(key)) => format!("{name} with {} bits", key.key_size()),
            Ok(PublicKey::EC(point)) if is_compressed(point.data()) => {
                format!("{name} in compressed form")
            }
            _ => name,
        }
    }

    /// Whether its key has a size or form that is not supported, whatever its algorithm is.
    pub(super) fn has_unusable_key(&self) -> bool {
        match self.parsed.subject_pki.parsed() {
            Ok(PublicKey::RSA(key)) => !RSA_BITS.contains(&key.key_size()),
            Ok(PublicKey::EC(point)) => is_compressed(point.data()),
            _ => false,
        }
    }
}

/// Formats seconds since 1970 as an RFC 3339 time.
pub fn date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(SECONDS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

fn name(name: &GeneralName<'_>) -> Option<String> {
    let ip = match *name {
        GeneralName::DNSName(host) => return Some(host.as_bytes().escape_ascii().to_string()),
        GeneralName::IPAddress(&[a, b, c, d]) => IpAddr::from([a, b, c, d]),
        GeneralName::IPAddress(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
        _ => return None,
    };
    Some(ip.to_string())
}

fn is_compressed(point: &[u8]) -> bool {
    matches!(point, [2 | 3, ..])
}
