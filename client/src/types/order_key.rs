//! Which events follow each other, whoever consumes them.

use serde::{Deserialize, Serialize};

use super::Value;

/// The digest of an event's *ordering key*: the text, number or truth of its header `key`. Two keys may
/// have the same: then their events wait for each other without need, and no harm is done.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct OrderKey(pub u32);

impl OrderKey {
    /// The entry of the variable header that is the key.
    pub const HEADER: &str = "key";

    /// The digest of a key.
    pub fn of(key: &str) -> OrderKey {
        OrderKey(crc32fast::hash(key.as_bytes()).max(1))
    }

    /// The digest of the key in a variable header, if there is one.
    pub(super) fn in_header(variable: &[(String, Value)]) -> OrderKey {
        let key = variable.iter().find(|(name, _)| name == Self::HEADER);
        key.map_or(OrderKey::default(), |(_, value)| match value {
            Value::Text(text) => OrderKey::of(text),
            Value::Int(number) => OrderKey::of(&number.to_string()),
            Value::Float(number) => OrderKey::of(&number.to_string()),
            Value::Bool(truth) => OrderKey::of(&truth.to_string()),
        })
    }

    /// Whether the event has no key, and follows nothing.
    pub fn is_none(self) -> bool {
        self == OrderKey::default()
    }
}
