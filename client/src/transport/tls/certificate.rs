//! Reads the few fields of an X.509 certificate that errors and metrics name. Whom to trust is left
//! to rustls. The reader does not recurse, and allocates only for the names.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use super::{algorithm, provider};

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];

/// The sizes of the RSA keys whose signatures can be verified.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The last second of the year 9999, and of what a certificate can state.
const SECONDS_MAX: u64 = 253_402_300_799;

/// What a certificate says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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
    /// The part that the signature covers.
    signed: &'a [u8],
    signature: Bits<'a>,
    key: Bits<'a>,
}

/// A key or a signature.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Bits<'a> {
    algorithm: &'a [u8],
    value: &'a [u8],
}

impl<'a> Bits<'a> {
    fn read(mut fields: Der<'a>) -> Option<Bits<'a>> {
        let algorithm = fields.enter(SEQUENCE)?.0;
        // The first byte counts the unused bits.
        Some(Bits { algorithm, value: fields.enter(BIT_STRING)?.0.get(1..)? })
    }
}

impl<'a> Certificate<'a> {
    /// Reads a certificate in DER. `None` if it is malformed.
    pub fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let all = Der(der).enter(SEQUENCE)?.0;
        let mut rest = Der(all);
        let mut fields = rest.enter(SEQUENCE)?;
        fields.enter(VERSION);
        let (_serial, _algorithm) = (fields.next()?, fields.next()?);
        let issuer = fields.enter(SEQUENCE)?.0;
        let mut validity = fields.enter(SEQUENCE)?;
        let mut certificate = Certificate {
            issuer,
            subject: fields.enter(SEQUENCE)?.0,
            not_before: seconds(validity.next()?)?,
            not_after: seconds(validity.next()?)?,
            names: Vec::new(),
            is_ca: false,
            allows_server: true,
            signed: &all[..all.len() - rest.0.len()],
            signature: Bits::read(rest)?,
            key: Bits::read(fields.enter(SEQUENCE)?)?,
        };
        if let Some((_, extensions)) = fields.find(|(tag, _)| *tag == EXTENSIONS) {
            for (_, extension) in Der(extensions).enter(SEQUENCE)? {
                certificate.read_extension(Der(extension))?;
            }
        }
        Some(certificate)
    }

    /// The subject's common name, safe to print.
    pub fn common_name(&self) -> Option<String> {
        let mut attributes = Der(self.subject).flat_map(|(_, set)| Der(set));
        attributes.find_map(|(_, attribute)| {
            let mut fields = Der(attribute);
            fields.enter(OID).filter(|id| id.0 == COMMON_NAME)?;
            Some(String::from_utf8_lossy(fields.next()?.1).escape_debug().to_string())
        })
    }

    /// Whether `ca` has the issuer's name and the key that signed. With an algorithm that is not
    /// supported, the name decides.
    pub fn is_issued_by(&self, ca: &Certificate<'_>) -> bool {
        let (signature, key) = (&self.signature, &ca.key);
        let verifies = || {
            let all = provider().signature_verification_algorithms.all;
            let found = all.iter().find(|known| {
                *known.signature_alg_id() == *signature.algorithm
                    && *known.public_key_alg_id() == *key.algorithm
            });
            found.is_none_or(|known| {
                known.verify_signature(key.value, self.signed, signature.value).is_ok()
            })
        };
        self.issuer == ca.subject && verifies()
    }

    /// The kind of its key, such as "ECDSA P-521" or "RSA with 1024 bits".
    pub fn key_kind(&self) -> String {
        let name = algorithm::name(self.key.algorithm);
        match self.rsa_bits() {
            Some(bits) => format!("{name} with {bits} bits"),
            None if self.has_compressed_key() => format!("{name} in compressed form"),
            None => name,
        }
    }

    /// Whether its key has a size or form that is not supported, whatever its algorithm is.
    pub(super) fn has_unusable_key(&self) -> bool {
        self.rsa_bits().is_some_and(|bits| !RSA_BITS.contains(&bits)) || self.has_compressed_key()
    }

    fn rsa_bits(&self) -> Option<usize> {
        let is_rsa = algorithm::name(self.key.algorithm) == algorithm::RSA;
        let modulus = Der(self.key.value).enter(SEQUENCE).filter(|_| is_rsa)?.enter(INTEGER)?.0;
        Some(modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8)
    }

    fn has_compressed_key(&self) -> bool {
        matches!(self.key.value, [2 | 3, ..])
            && algorithm::name(self.key.algorithm).starts_with("ECDSA")
    }

    fn read_extension(&mut self, mut extension: Der<'_>) -> Option<()> {
        let id = extension.enter(OID)?.0;
        let _critical = extension.enter(BOOLEAN);
        let value = extension.enter(OCTET_STRING)?.enter(SEQUENCE);
        match id {
            SUBJECT_ALT_NAME => self.names = value?.filter_map(name).collect(),
            BASIC_CONSTRAINTS => self.is_ca = value?.enter(BOOLEAN).is_some_and(|ca| ca.0 != [0]),
            EXTENDED_KEY_USAGE => self.allows_server = value?.any(|(_, id)| id == SERVER_AUTH),
            _ => {}
        }
        Some(())
    }
}

/// Formats seconds since 1970 as an RFC 3339 time.
pub fn date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(SECONDS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

fn name((tag, value): (u8, &[u8])) -> Option<String> {
    let ip = match tag {
        DNS_NAME => return Some(value.escape_ascii().to_string()),
        IP_ADDRESS if value.len() == 4 => IpAddr::from(<[u8; 4]>::try_from(value).ok()?),
        IP_ADDRESS => IpAddr::from(<[u8; 16]>::try_from(value).ok()?),
        _ => return None,
    };
    Some(ip.to_string())
}

/// Reads `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`. A time before 1970 is 0.
fn seconds((tag, value): (u8, &[u8])) -> Option<u64> {
    let digits = value.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
    let digits = std::str::from_utf8(digits).ok()?;
    let full = match (tag, digits.len()) {
        (UTC_TIME, 12) => format!("{}{digits}", if digits < "50" { "20" } else { "19" }),
        (GENERALIZED_TIME, 14) => digits.to_string(),
        _ => return None,
    };
    let year = &full[..4];
    if year < "1970" {
        return Some(0);
    }
    let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| &full[at..at + 2]);
    let time = humantime::parse_rfc3339(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z"));
    Some(time.ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Consecutive DER values. Iteration yields the tag and contents of each, up to a malformed one.
pub(super) struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    /// Takes the next value if it has this tag, and returns its contents.
    pub fn enter(&mut self, tag: u8) -> Option<Der<'a>> {
        if self.0.first() != Some(&tag) {
            return None;
        }
        self.next().map(|(_, contents)| Der(contents))
    }
}

impl<'a> Iterator for Der<'a> {
    type Item = (u8, &'a [u8]);

    fn next(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x83 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
                (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, contents))
    }
}
