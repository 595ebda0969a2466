//! Serde adapter for `u64` values in hand-edited JSON. Tools that use floating point (jq 1.6) round
//! values above 2^53, so those are written as strings. Both forms are accepted.

use serde::{Deserialize, Deserializer, Serializer};

/// The limit up to which floating point represents all integers exactly.
const SAFE: u64 = 1 << 53;

#[derive(Deserialize)]
#[serde(untagged, expecting = "a whole number of at most 64 bits, or a string of one")]
enum Either {
    Number(u64),
    Text(String),
}

pub fn serialize<S: Serializer>(value: &u64, to: S) -> Result<S::Ok, S::Error> {
    if *value < SAFE { to.serialize_u64(*value) } else { to.collect_str(value) }
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    match Either::deserialize(from)? {
        Either::Number(number) => Ok(number),
        Either::Text(text) => text.parse().map_err(|_| {
            serde::de::Error::custom(format!("'{text}' is not a whole number of 64 bits"))
        }),
    }
}
