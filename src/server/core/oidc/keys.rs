//! An issuer's public keys.

use std::sync::Arc;

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Header};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use super::limits::KEYS_MAX;

/// A key that can sign JWTs. It decides the algorithm, so that a token cannot choose a weaker one.
pub(super) struct Key {
    jwk: Jwk,
    pub algorithm: Algorithm,
    pub decoding: DecodingKey,
}

impl Key {
    /// `None` for a key that is malformed, of another kind, or for another use.
    fn parse(json: &RawValue) -> Option<Key> {
        let jwk: Jwk = serde_json::from_str(json.get()).ok()?;
        let algorithm = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => Algorithm::RS256,
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
                Algorithm::ES256
            }
            _ => return None,
        };
        let signs = matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature));
        let decoding = DecodingKey::from_jwk(&jwk).ok().filter(|_| signs)?;
        Some(Key { jwk, algorithm, decoding })
    }
}

/// The usable keys of a JWK Set. It is serialized as a list of JWKs.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Vec<Box<RawValue>>")]
pub(super) struct Keys(Vec<Arc<Key>>);

impl TryFrom<Vec<Box<RawValue>>> for Keys {
    type Error = String;

    fn try_from(listed: Vec<Box<RawValue>>) -> Result<Keys, String> {
        if listed.len() > KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} keys"));
        }
        Ok(Keys(listed.iter().filter_map(|json| Key::parse(json)).map(Arc::new).collect()))
    }
}

impl Serialize for Keys {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.0.iter().map(|key| &key.jwk))
    }
}

impl Keys {
    /// The key that the header of a token names. Without a `kid`, that is the only one for its
    /// algorithm.
    pub fn find(&self, header: &Header) -> Option<Arc<Key>> {
        let fits = |key: &&Arc<Key>| key.algorithm == header.alg;
        if header.kid.is_none() {
            let mut fitting = self.0.iter().filter(fits);
            return fitting.next().filter(|_| fitting.next().is_none()).cloned();
        }
        // Keys of different kinds may share an id.
        self.0.iter().filter(|key| key.jwk.common.key_id == header.kid).max_by_key(fits).cloned()
    }

    /// Whether the set has this key, under any id.
    pub fn contains(&self, key: &Key) -> bool {
        self.0.iter().any(|known| known.jwk.algorithm == key.jwk.algorithm)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}
