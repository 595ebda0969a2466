//! Serializes an unset optional setting as an empty string, so that the example file can show every
//! key.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::size::ByteSize;

pub fn serialize<T: Serialize, S: Serializer>(value: &Option<T>, to: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => value.serialize(to),
        None => to.serialize_str(""),
    }
}

pub fn deserialize<'de, T: From<String>, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let text = String::deserialize(from)?;
    Ok((!text.trim().is_empty()).then(|| T::from(text)))
}

/// Like [`deserialize`], for a size, which may also be a number.
pub fn size<'de, D: Deserializer<'de>>(from: D) -> Result<Option<ByteSize>, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) if text.trim().is_empty() => Ok(None),
        value => {
            ByteSize::deserialize(value).map(Some).map_err(|why| D::Error::custom(why.message()))
        }
    }
}
