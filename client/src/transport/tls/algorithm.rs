//! The names of the algorithms in certificates, for errors about those that are not supported.

use super::certificate::{Der, OID};

const EC_KEY: &str = "1.2.840.10045.2.1";
pub(super) const RSA: &str = "RSA";
/// The most bytes of an unknown identifier that an error shows.
const OID_BYTES_SHOWN: usize = 24;

/// Names by object identifier. One that ends in a dot stands for all below it.
const NAMES: &[(&str, &str)] = &[
    ("1.2.840.113549.1.1.1", RSA),
    ("1.2.840.113549.1.1.4", "RSA with MD5"),
    ("1.2.840.113549.1.1.5", "RSA with SHA-1"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.14", "RSA with SHA-224"),
    ("1.2.840.10045.4.1", "ECDSA with SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA with SHA-224"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
    ("1.2.840.10040.4.", "DSA"),
    ("2.16.840.1.101.3.4.3.2", "DSA"),
    ("2.16.840.1.101.3.4.3.10", "ECDSA with SHA3-256"),
    ("2.16.840.1.101.3.4.3.14", "RSA with SHA3-256"),
    ("2.16.840.1.101.3.4.3.17", "ML-DSA-44"),
    ("2.16.840.1.101.3.4.3.18", "ML-DSA-65"),
    ("2.16.840.1.101.3.4.3.19", "ML-DSA-87"),
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
    ("1.2.840.10045.3.1.7", "P-256"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.132.0.34", "P-384"),
    ("1.3.132.0.35", "P-521"),
    ("1.3.36.3.3.2.8.1.1.", "Brainpool"),
    ("1.2.156.10197.1.", "SM2"),
];

/// Names the contents of an `AlgorithmIdentifier`, of a key or of a signature.
pub(super) fn name(identifier: &[u8]) -> String {
    let mut fields = Der(identifier);
    let Some(id) = fields.enter(OID).map(dotted) else { return "a malformed algorithm".into() };
    match (id == EC_KEY, fields.enter(OID)) {
        (true, Some(curve)) => format!("ECDSA {}", known(&dotted(curve))),
        (true, None) => "ECDSA with explicit curve parameters".into(),
        (false, _) => known(&id),
    }
}

fn known(id: &str) -> String {
    let covers = |listed: &str| listed == id || listed.ends_with('.') && id.starts_with(listed);
    let found = NAMES.iter().find(|(listed, _)| covers(listed));
    found.map_or_else(|| format!("OID {id}"), |(_, name)| name.to_string())
}

/// An object identifier as people write it. Each number is in base 128, and the first holds two.
fn dotted(oid: Der<'_>) -> String {
    let shown = &oid.0[..oid.0.len().min(OID_BYTES_SHOWN)];
    let numbers = shown.split_inclusive(|byte| *byte < 0x80).enumerate().map(|(at, digits)| {
        let number = digits.iter().fold(0, |sum, digit| sum << 7 | u64::from(digit & 0x7f));
        let top = (number / 40).min(2);
        if at == 0 { format!("{top}.{}", number - 40 * top) } else { format!(".{number}") }
    });
    numbers.collect()
}
