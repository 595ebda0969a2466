//! The context attributes of a CloudEvent, to and from a structured event.

use std::collections::BTreeMap;

use base64::prelude::*;

use super::{CloudDefaults, CloudEventError, invalid, syntax};
use crate::shortened::shortened;
use crate::{DedupKey, Event, Header, OrderKey, Value, limits};

/// The attribute that holds the media type of the data.
pub(super) const CONTENT_TYPE: &str = "datacontenttype";
/// Attributes that the variable header keeps under their own names.
const IN_HEADER: [&str; 5] = ["id", "source", "time", CONTENT_TYPE, "dataschema"];
const DOMAIN: &str = "domain";
/// The extension of CloudEvents that is our ordering key.
const PARTITION: &str = "partitionkey";
const PRIORITY: &str = "aqpriority";
const TIMEOUT: &str = "aqtimeoutms";
const START: &str = "aqstartms";
const STOP: &str = "aqstopms";
/// The rest of the variable header and of the fields: base64 of their postcard form.
const HEADER: &str = "aqheader";
const FIELDS: &str = "aqfields";
/// Names under which no field appears, besides those of [`IN_HEADER`].
const RESERVED: [&str; 11] = [
    "specversion",
    "type",
    "subject",
    "data",
    PARTITION,
    PRIORITY,
    TIMEOUT,
    START,
    STOP,
    HEADER,
    FIELDS,
];

/// Context attributes by name. Those that are unset are absent.
#[derive(Debug, Default)]
pub(super) struct Attributes(pub BTreeMap<String, Value>);

impl Attributes {
    /// Checks the attributes, and makes an event without a body of them.
    pub fn into_event(mut self) -> Result<Event, CloudEventError> {
        let version = self.take_required("specversion")?;
        if version != "1.0" {
            return Err(CloudEventError::Version(shortened(version)));
        }
        let mut header = Header {
            kind: self.take_required("type")?,
            name: self.take_text("subject")?.unwrap_or_default(),
            ..Header::default()
        };
        for name in IN_HEADER {
            let text = match name {
                "id" | "source" => Some(self.take_required(name)?),
                _ => self.take_text(name)?,
            };
            if let Some(text) = text {
                check_syntax(name, &text)?;
                header.variable.push((name.into(), Value::Text(text)));
            }
        }
        if let Some(key) = self.0.remove(PARTITION) {
            header.variable.push((OrderKey::HEADER.into(), check_extension(PARTITION, key)?));
        }
        let mut event = Event {
            priority: self.take_number(PRIORITY, "must be a number up to 32767")?,
            timeout_ms: self.take_number(TIMEOUT, MILLISECONDS)?,
            start_ms: self.take_number(START, MILLISECONDS)?,
            stop_ms: self.take_number(STOP, MILLISECONDS)?,
            dedup: identity(&header),
            header,
            ..Event::default()
        };
        let (variable, fields) = (self.take_packed(HEADER)?, self.take_packed(FIELDS)?);
        for (name, value) in self.0 {
            match check_extension(&name, value)? {
                Value::Text(text) if name == DOMAIN && is_domain(&text) => {
                    event.header.domain = text;
                }
                value => event.header.fields.push((name, value)),
            }
        }
        event.header.variable.extend(variable);
        event.header.fields.extend(fields);
        Ok(event)
    }

    /// The attributes of an event, with `defaults` for missing required ones. The variable header
    /// entry at index `omit` is left out.
    pub fn of(event: &Event, defaults: CloudDefaults, omit: Option<usize>) -> Attributes {
        let Header { domain, kind, name, variable, fields } = &event.header;
        let mut out = Attributes::default();
        for (name, text) in [("type", kind), (DOMAIN, domain), ("subject", name)] {
            if !text.is_empty() {
                out.put(name, Value::Text(text.clone()));
            }
        }
        if event.priority != 0 {
            out.put(PRIORITY, Value::Int(event.priority.into()));
        }
        // Written as strings, because an integer attribute has only 32 bits.
        let timeout = u64::from(event.timeout_ms);
        for (name, millis) in [(TIMEOUT, timeout), (START, event.start_ms), (STOP, event.stop_ms)] {
            if millis != 0 {
                out.put(name, Value::Text(millis.to_string()));
            }
        }
        // Earlier builds stored CloudEvents without checking their syntax: those stay as they are.
        let was_cloud_event = event.dedup.is_some() && event.dedup == identity(&event.header);
        let mut rest = Vec::new();
        for (_, entry) in variable.iter().enumerate().filter(|(at, _)| Some(*at) != omit) {
            let (name, value) = entry;
            let is_placed = match value {
                _ if name == OrderKey::HEADER => {
                    is_attribute_value(value) && out.put(PARTITION, value.clone())
                }
                Value::Text(text) if IN_HEADER.contains(&name.as_str()) && !text.is_empty() => {
                    (was_cloud_event || check_syntax(name, text).is_ok())
                        && out.put(name, value.clone())
                }
                _ => false,
            };
            if !is_placed {
                rest.push(entry);
            }
        }
        out.put_packed(HEADER, &rest);
        let rest: Vec<_> = fields
            .iter()
            .filter(|(name, value)| !(is_extension(name, value) && out.put(name, value.clone())))
            .collect();
        out.put_packed(FIELDS, &rest);
        let CloudDefaults { id, source, kind } = defaults;
        let required =
            [("specversion", "1.0".into()), ("id", id), ("source", source), ("type", kind)];
        for (name, text) in required {
            out.put(name, Value::Text(text));
        }
        out
    }

    /// Sets an attribute unless it is already set. Returns whether it was set now.
    fn put(&mut self, name: &str, value: Value) -> bool {
        !self.0.contains_key(name) && self.0.insert(name.into(), value).is_none()
    }

    fn put_packed(&mut self, name: &str, entries: &[&(String, Value)]) {
        // Serializing these types cannot fail.
        if !entries.is_empty()
            && let Ok(bytes) = postcard::to_stdvec(entries)
        {
            self.put(name, Value::Text(BASE64_STANDARD.encode(bytes)));
        }
    }

    fn take_text(&mut self, name: &str) -> Result<Option<String>, CloudEventError> {
        match self.0.remove(name) {
            None => Ok(None),
            Some(Value::Text(text)) if !text.is_empty() => Ok(Some(text)),
            Some(_) => Err(invalid(name, "must be a non-empty string")),
        }
    }

    fn take_required(&mut self, name: &'static str) -> Result<String, CloudEventError> {
        self.take_text(name)?.ok_or(CloudEventError::Missing(name))
    }

    /// Takes a number, which may be written as a text; 0 if it is absent.
    fn take_number<T: std::str::FromStr + Default>(
        &mut self,
        name: &str,
        why: &'static str,
    ) -> Result<T, CloudEventError> {
        let number = match self.0.remove(name) {
            None => Some(T::default()),
            Some(Value::Text(text)) => text.parse().ok(),
            Some(Value::Int(number)) => number.to_string().parse().ok(),
            Some(_) => None,
        };
        number.ok_or_else(|| invalid(name, why))
    }

    fn take_packed(&mut self, name: &str) -> Result<Vec<(String, Value)>, CloudEventError> {
        let Some(text) = self.take_text(name)? else { return Ok(Vec::new()) };
        // Three bytes make an entry, which takes twenty times as much memory.
        if text.len() > limits::EVENT_HEADER_BYTES_MAX.div_ceil(3) * 4 {
            return Err(invalid(name, "is longer than all attributes of an event may be"));
        }
        let bytes = BASE64_STANDARD.decode(text).ok();
        let entries = bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        entries.ok_or_else(|| invalid(name, "is not what Aqueduct writes there"))
    }
}

const MILLISECONDS: &str = "must be a number of milliseconds";

/// The first entry of this name in the variable header that is a text and not empty.
pub(super) fn header_text<'a>(header: &'a Header, name: &str) -> Option<&'a str> {
    header.variable.iter().find_map(|(known, value)| match value {
        Value::Text(text) if known == name && !text.is_empty() => Some(text.as_str()),
        _ => None,
    })
}

/// The digest of `source` and `id`, which together identify a CloudEvent.
pub(super) fn identity(header: &Header) -> Option<DedupKey> {
    Some(DedupKey::of(header_text(header, "source")?, header_text(header, "id")?))
}

impl Header {
    /// Whether a text has the syntax that CloudEvents requires of the attribute `name`.
    #[doc(hidden)]
    pub fn is_valid_attribute(name: &str, text: &str) -> bool {
        check_syntax(name, text).is_ok()
    }
}

fn check_syntax(name: &str, text: &str) -> Result<(), CloudEventError> {
    let why = match name {
        "time" if !syntax::is_timestamp(text) => {
            "must be an RFC 3339 date and time with 'T' and a zone, such as 2027-01-31T12:00:00+01:00"
        }
        "source" if !syntax::is_uri_reference(text) => {
            "must be a URI reference, such as /shop/orders; percent-encode other characters (%20)"
        }
        "dataschema" if !syntax::is_uri(text) => {
            "must be a URI with a scheme, such as https://example.com/order.json"
        }
        _ => return Ok(()),
    };
    Err(invalid(name, why))
}

fn check_extension(name: &str, value: Value) -> Result<Value, CloudEventError> {
    if !is_attribute_name(name) {
        return Err(invalid(
            name,
            "is not a valid extension name: use lower-case letters and digits",
        ));
    }
    if !is_attribute_value(&value) {
        return Err(invalid(name, "must be a whole number of 32 bits"));
    }
    Ok(value)
}

fn is_attribute_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

fn is_attribute_value(value: &Value) -> bool {
    match value {
        Value::Bool(_) | Value::Text(_) => true,
        Value::Int(number) => i32::try_from(*number).is_ok(),
        Value::Float(_) => false,
    }
}

/// Whether an extension `domain` with this value is the event's domain. Otherwise it is a field.
fn is_domain(text: &str) -> bool {
    (1..=limits::TYPE_NAME_BYTES_MAX).contains(&text.len())
}

/// Whether CloudEvents or this mapping give the attribute `name` a meaning of its own.
pub fn is_reserved_attribute(name: &str) -> bool {
    name == DOMAIN || RESERVED.contains(&name) || IN_HEADER.contains(&name)
}

/// Whether a field can be written as an extension, and is read back as that field.
fn is_extension(name: &str, value: &Value) -> bool {
    is_attribute_name(name)
        && is_attribute_value(value)
        && !RESERVED.contains(&name)
        && !IN_HEADER.contains(&name)
        && !matches!(value, Value::Text(text) if name == DOMAIN && is_domain(text))
}
