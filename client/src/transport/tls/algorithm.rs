//! The names of the algorithms in certificates, for errors about those that are not supported.

use aqueduct_types::unstable::shorten;
use x509_parser::asn1_rs::{Any, FromDer, Oid};
use x509_parser::oid_registry::OID_KEY_TYPE_EC_PUBLIC_KEY;
use x509_parser::x509::AlgorithmIdentifier;

/// Names by object identifier. One that ends in a dot stands for all below it.
const NAMES: &[(&str, &str)] = &[
    ("1.2.840.113549.1.1.1", "RSA"),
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

/// Reads an `AlgorithmIdentifier` as rustls gives it, which is without the header of its sequence.
pub(super) fn parse(contents: &[u8]) -> Option<AlgorithmIdentifier<'_>> {
    let (rest, id) = Oid::from_der(contents).ok()?;
    Some(AlgorithmIdentifier::new(id, Any::from_der(rest).ok().map(|(_, parameters)| parameters)))
}

/// Names an algorithm that rustls gives, of a key or of a signature.
pub(super) fn name(contents: &[u8]) -> String {
    parse(contents).map_or_else(|| "a malformed algorithm".into(), |parsed| name_of(&parsed))
}

pub(super) fn name_of(identifier: &AlgorithmIdentifier<'_>) -> String {
    if identifier.algorithm != OID_KEY_TYPE_EC_PUBLIC_KEY {
        return known(&identifier.algorithm);
    }
    match identifier.parameters.as_ref().and_then(|curve| curve.as_oid().ok()) {
        Some(curve) => format!("ECDSA {}", known(&curve)),
        None => "ECDSA with explicit curve parameters".into(),
    }
}

fn known(id: &Oid<'_>) -> String {
    let id = id.to_id_string();
    let covers = |listed: &str| listed == id || listed.ends_with('.') && id.starts_with(listed);
    let found = NAMES.iter().find(|(listed, _)| covers(listed));
    // A peer's certificate can have an identifier of any length.
    found.map_or_else(|| format!("OID {}", shorten(&id, 64)), |(_, name)| name.to_string())
}
