//! Message attributes, to and from the header of an event.
//!
//! An attribute is a field, so that filters see it: a number as a number, and bytes in base64. Where the
//! field alone would not give the attribute back, the variable header has `sqs.type.NAME` with its data
//! type, or `sqs.text.NAME` with a number as it was written.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use super::error::{Error, Kind};
use super::{Result, hex};
use crate::types::{Event, Header, Value};

/// Attributes by name.
pub type MessageAttributes = BTreeMap<String, Attribute>;

const ATTRIBUTES_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 256;
const TYPE_PREFIX: &str = "sqs.type.";
const TEXT_PREFIX: &str = "sqs.text.";
const STRING: &str = "String";
const NUMBER: &str = "Number";
const BINARY: &str = "Binary";
/// The attributes that stand for an event's type, name and priority, by their names in CloudEvents.
const EVENT_TYPE: &str = "ce-type";
const SUBJECT: &str = "ce-subject";
const PRIORITY: &str = "aqpriority";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Attribute {
    #[serde(default)]
    data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub string_value: Option<String>,
    /// In base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
}

impl Attribute {
    pub fn string(text: impl Into<String>) -> Attribute {
        Attribute { data_type: STRING.into(), string_value: Some(text.into()), binary_value: None }
    }

    /// The data type without its custom label.
    fn base_type(&self) -> &str {
        self.data_type.split('.').next().unwrap_or_default()
    }

    /// The value as sizes and checksums count it. Empty if it is missing or malformed.
    fn bytes(&self) -> Vec<u8> {
        match self.base_type() {
            BINARY => BASE64_STANDARD
                .decode(self.binary_value.as_deref().unwrap_or_default())
                .unwrap_or_default(),
            _ => self.string_value.clone().unwrap_or_default().into_bytes(),
        }
    }

    /// The attribute for a field that has no entries in the variable header.
    fn of_value(value: &Value) -> Attribute {
        let (data_type, text) = match value {
            Value::Text(text) => (STRING, text.clone()),
            Value::Int(number) => (NUMBER, number.to_string()),
            Value::Float(number) if number.is_finite() => (NUMBER, number.to_string()),
            Value::Float(number) => (STRING, number.to_string()),
            Value::Bool(truth) => ("String.boolean", truth.to_string()),
        };
        Attribute { data_type: data_type.into(), ..Attribute::string(text) }
    }

    /// The value of the attribute's field.
    fn to_value(&self, name: &str) -> Result<Value> {
        let text = self.string_value.as_deref().unwrap_or_default();
        match self.base_type() {
            base if ![STRING, NUMBER, BINARY].contains(&base)
                || self.data_type.len() > NAME_BYTES_MAX =>
            {
                Err(refusal(
                    name,
                    "has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and String",
                ))
            }
            base if self.bytes().is_empty() => {
                Err(refusal(name, &format!("must have a value of type {base} that is not empty")))
            }
            BINARY => Ok(Value::Text(self.binary_value.clone().unwrap_or_default())),
            NUMBER => {
                let float = || {
                    text.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Float)
                };
                text.parse()
                    .ok()
                    .map(Value::Int)
                    .or_else(float)
                    .ok_or_else(|| refusal(name, "is not a number"))
            }
            _ => check_text(text).map(|()| Value::Text(text.into())),
        }
    }
}

fn refusal(name: &str, why: &str) -> Error {
    Kind::InvalidValue.says(format!("The message attribute '{name}' {why}."))
}

/// Refuses the characters that SQS does not carry: those that XML 1.0 lacks.
pub fn check_text(text: &str) -> Result<()> {
    let is_allowed = |c: &char| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    let Some(found) = text.chars().find(|c| !is_allowed(c)) else { return Ok(()) };
    let code = u32::from(found);
    Err(Kind::MessageContents
        .says(format!("SQS does not take the character #x{code:X}. Send it in base64.")))
}

fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    if !name.bytes().all(is_allowed) {
        return Err(Kind::InvalidValue.says(format!(
            "The message attribute name '{name}' is invalid. Attribute name can contain A-Z, a-z, 0-9, \
             underscore (_), hyphen (-), and period (.) characters."
        )));
    }
    let lower = name.to_ascii_lowercase();
    let is_reserved = ["aws.", "amazon."].iter().any(|prefix| lower.starts_with(prefix));
    if name.len() > NAME_BYTES_MAX || name.split('.').any(str::is_empty) || is_reserved {
        return Err(refusal(
            name,
            "must have a name of 1 to 256 characters that has periods only between others, and does not begin with AWS. or Amazon",
        ));
    }
    Ok(())
}

/// The bytes that count towards the size of a message.
pub fn size(attributes: &MessageAttributes) -> usize {
    attributes
        .iter()
        .map(|(name, attribute)| name.len() + attribute.data_type.len() + attribute.bytes().len())
        .sum()
}

/// The checksum that the SDKs compare. `None` if there are no attributes.
pub fn md5(attributes: &MessageAttributes) -> Option<String> {
    let prefixed = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut digest = Md5::new();
    for (name, attribute) in attributes {
        digest.update(prefixed(name.as_bytes()));
        digest.update(prefixed(attribute.data_type.as_bytes()));
        digest.update([if attribute.base_type() == BINARY { 2 } else { 1 }]);
        digest.update(prefixed(&attribute.bytes()));
    }
    (!attributes.is_empty()).then(|| hex(&digest.finalize()))
}

/// Checks the attributes of a message, and adds them to its event.
pub fn put(attributes: &MessageAttributes, event: &mut Event) -> Result<()> {
    if attributes.len() > ATTRIBUTES_MAX {
        let message = format!("A message has at most {ATTRIBUTES_MAX} attributes.");
        return Err(Kind::InvalidValue.says(message));
    }
    for (name, attribute) in attributes {
        check_name(name)?;
        let (value, header) = (attribute.to_value(name)?, &mut event.header);
        let plain = Attribute::of_value(&value);
        match (name.as_str(), value) {
            (EVENT_TYPE, Value::Text(text)) if plain == *attribute => header.kind = text,
            (SUBJECT, Value::Text(text)) if plain == *attribute => header.name = text,
            (PRIORITY, Value::Int(number)) if plain == *attribute && number != 0 => {
                let priority = i16::try_from(number).ok().filter(|priority| *priority > i16::MIN);
                event.priority =
                    priority.ok_or_else(|| refusal(name, "must be from -32767 to 32767"))?;
            }
            (_, value) => {
                let mut keep = |prefix, text: &str| {
                    header.variable.push((format!("{prefix}{name}"), Value::Text(text.into())));
                };
                if attribute.data_type != plain.data_type {
                    keep(TYPE_PREFIX, &attribute.data_type);
                }
                if attribute.base_type() == NUMBER && attribute.string_value != plain.string_value {
                    keep(TEXT_PREFIX, attribute.string_value.as_deref().unwrap_or_default());
                }
                header.fields.push((name.clone(), value));
            }
        }
    }
    Ok(())
}

/// An entry of the variable header as text.
pub fn entry(header: &Header, name: &str) -> Option<String> {
    let (_, value) = header.variable.iter().find(|(known, _)| known == name)?;
    Attribute::of_value(value).string_value
}

/// The attributes of any event. Its `id` is among them unless it is `message_id`.
pub fn of_event(event: &Event, message_id: &str) -> MessageAttributes {
    let (header, mut all) = (&event.header, MessageAttributes::new());
    for (name, value) in &header.fields {
        let mut attribute = Attribute::of_value(value);
        let kept = |prefix| entry(header, &format!("{prefix}{name}"));
        attribute.data_type = kept(TYPE_PREFIX).unwrap_or(attribute.data_type);
        attribute.string_value = kept(TEXT_PREFIX).or(attribute.string_value);
        if attribute.base_type() == BINARY {
            attribute.binary_value = attribute.string_value.take();
        }
        // A native supplier can write any header, and an SDK would fail on bytes that are not base64.
        let is_sound = attribute.binary_value.is_none() || !attribute.bytes().is_empty();
        all.entry(name.clone()).or_insert(if is_sound {
            attribute
        } else {
            Attribute::of_value(value)
        });
    }
    let context = |name| entry(header, name).unwrap_or_default();
    for (name, text) in [
        (EVENT_TYPE, header.kind.clone()),
        (SUBJECT, header.name.clone()),
        ("ce-domain", header.domain.clone()),
        ("ce-id", Some(context("id")).filter(|id| id != message_id).unwrap_or_default()),
        ("ce-source", context("source")),
        ("ce-time", context("time")),
        ("ce-datacontenttype", context("datacontenttype")),
        ("ce-dataschema", context("dataschema")),
    ] {
        if !text.is_empty() {
            all.entry(name.into()).or_insert(Attribute::string(text));
        }
    }
    if event.priority != 0 {
        all.entry(PRIORITY.into())
            .or_insert(Attribute::of_value(&Value::Int(event.priority.into())));
    }
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn attribute() -> impl Strategy<Value = Attribute> {
        let typed = |base: &'static str, text: &'static str| {
            ("(\\.[a-z]{1,3})?", text).prop_map(move |(label, text)| Attribute {
                data_type: format!("{base}{label}"),
                string_value: Some(text.clone()).filter(|_| base != BINARY),
                binary_value: Some(BASE64_STANDARD.encode(text)).filter(|_| base == BINARY),
            })
        };
        prop_oneof![
            typed(STRING, "[a-c7 é\n]{1,4}"),
            typed(NUMBER, "[+-]?[0-9]{1,3}(\\.[0-9]{1,38}|e[1-9])?"),
            typed(BINARY, "(?s).{1,4}"),
        ]
    }

    proptest! {
        #[test]
        fn attributes_come_back_as_they_were_sent(
            sent in prop::collection::btree_map("[a-bA.]{0,2}[a-b]|ce-type|ce-id|aqpriority", attribute(), 0..5),
        ) {
            let mut event = Event::default();
            match put(&sent, &mut event) {
                Ok(()) => prop_assert_eq!(of_event(&event.encode().unwrap().decode().unwrap(), ""), sent),
                Err(_) => prop_assert!(sent.keys().any(|name| name.starts_with('.') || name.contains(".."))),
            }
        }
    }

    #[test]
    fn filters_see_numbers_and_the_type() {
        let sent = json!({
            "total": {"DataType": "Number.money", "StringValue": "9.50"},
            "ce-type": {"DataType": "String", "StringValue": "order.placed"},
            "aqpriority": {"DataType": "Number", "StringValue": "-3"},
        });
        let mut event = Event::default();
        put(&serde_json::from_value(sent).unwrap(), &mut event).unwrap();
        assert_eq!(event.header.fields, [("total".into(), Value::Float(9.5))]);
        assert_eq!((event.header.kind.as_str(), event.priority), ("order.placed", -3));
    }
}
