//! Ordering keys, which make related events be delivered one at a time.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::Value;
use super::event::header_section;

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

/// A [`Value`] that borrows its text.
#[derive(Deserialize)]
pub(super) enum ValueRef<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a str),
}

/// Reads the key of an encoded event as text, without decoding the rest of its header.
pub fn read_key(event: &[u8]) -> Option<Cow<'_, str>> {
    let ((_names, entries), mut rest) =
        postcard::take_from_bytes::<([&str; 3], usize)>(header_section(event)).ok()?;
    for _ in 0..entries {
        let ((name, value), after) = postcard::take_from_bytes::<(&str, ValueRef)>(rest).ok()?;
        if name == OrderKey::HEADER {
            return Some(match value {
                ValueRef::Text(text) => text.into(),
                ValueRef::Int(number) => number.to_string().into(),
                ValueRef::Float(number) => number.to_string().into(),
                ValueRef::Bool(truth) => truth.to_string().into(),
            });
        }
        rest = after;
    }
    None
}

/// Reads the subject of an encoded event, and the id that its supplier gave, without decoding the rest of its header.
pub fn read_subject_and_id(event: &[u8]) -> Option<(&str, Option<&str>)> {
    let (([_, _, subject], entries), mut rest) =
        postcard::take_from_bytes::<([&str; 3], usize)>(header_section(event)).ok()?;
    for _ in 0..entries {
        let entry: (&str, ValueRef);
        (entry, rest) = postcard::take_from_bytes(rest).ok()?;
        if let ("id", ValueRef::Text(id)) = entry
            && !id.is_empty()
        {
            return Some((subject, Some(id)));
        }
    }
    Some((subject, None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Event;

    #[test]
    fn the_text_of_a_key_has_the_hash_that_its_event_carries() {
        for (value, text) in [
            (Value::Text("Müller".into()), "Müller"),
            (Value::Int(-7), "-7"),
            (Value::Float(1.5), "1.5"),
            (Value::Bool(true), "true"),
        ] {
            let mut event = Event::of_body("x").with_subject("s");
            event.header.variable = vec![("a".into(), Value::Float(2.0)), ("key".into(), value)];
            let bytes = event.encode().unwrap();
            assert_eq!(read_key(bytes.as_bytes()).as_deref(), Some(text));
            assert_eq!(OrderKey::read(bytes.as_bytes()), OrderKey::of(text));
        }
        assert_eq!(read_key(Event::of_body("key").encode().unwrap().as_bytes()), None);
    }
}
