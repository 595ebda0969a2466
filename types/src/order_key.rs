//! Ordering keys, which make related events be delivered one at a time.

use serde::{Deserialize, Serialize};

use super::Value;

/// The hash of an event's *ordering key*, which is the value of its variable header entry `key`.
///
/// A proxy with `order_by_key` delivers events with the same hash one at a time. A collision only
/// makes unrelated events wait for each other.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct OrderKey(pub u32);

impl OrderKey {
    /// The name of the variable header entry that holds the key.
    pub const HEADER: &str = "key";

    /// Hashes a key. The result is never 0, which stands for no key.
    pub fn of(key: &str) -> OrderKey {
        OrderKey(crc32fast::hash(key.as_bytes()).max(1))
    }

    /// Hashes the key in a variable header, if there is one.
    pub(super) fn in_header(variable: &[(String, Value)]) -> OrderKey {
        let key = variable.iter().find(|(name, _)| name == Self::HEADER);
        key.map_or(OrderKey::default(), |(_, value)| match value {
            Value::Text(text) => OrderKey::of(text),
            Value::Int(number) => OrderKey::of(&number.to_string()),
            Value::Float(number) => OrderKey::of(&number.to_string()),
            Value::Bool(truth) => OrderKey::of(&truth.to_string()),
        })
    }

    /// Whether the event has no ordering key.
    pub fn is_none(self) -> bool {
        self == OrderKey::default()
    }
}
