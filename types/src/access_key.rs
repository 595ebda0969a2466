//! Access keys, with which the clients of Amazon SQS sign their requests.

use std::fmt;

use serde::{Deserialize, Serialize};

const ID_PREFIX: &str = "AQ";
/// Letters and digits that need no quoting anywhere. A random byte picks one without bias.
const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// An access key of a user. The cluster stores the secret, because it must compute the same signatures.
///
/// `Debug` hides the secret. It is serialized in full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessKey {
    /// Names the key in requests, listings and logs.
    pub access_key_id: String,
    /// Signs requests.
    pub secret_access_key: String,
}

impl AccessKey {
    /// The key made of these bytes, which the caller takes from a secure random source. Its parts are as
    /// long as those of AWS: 20 and 40 characters.
    pub fn of_random(random: [u8; 58]) -> AccessKey {
        let letter = |byte: &u8| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]);
        let (id, secret) = random.split_at(18);
        AccessKey {
            access_key_id: ID_PREFIX.chars().chain(id.iter().map(letter)).collect(),
            secret_access_key: secret.iter().map(letter).collect(),
        }
    }

    /// Whether it has the form that [`AccessKey::of_random`] gives.
    #[doc(hidden)]
    pub fn is_well_formed(&self) -> bool {
        let has = |text: &str, length| {
            text.len() == length && text.bytes().all(|byte| ALPHABET.contains(&byte))
        };
        has(&self.access_key_id, 20) && has(&self.secret_access_key, 40)
    }
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccessKey({}, <redacted>)", self.access_key_id)
    }
}
