//! The JSON event format of CloudEvents.

use std::fmt;

use base64::prelude::*;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use super::attributes::{Attributes, CONTENT_TYPE};
use super::data::{self, Data};
use super::{CloudDefaults, CloudEventError, invalid};
use crate::{Event, Value, limits};

const DATA: &str = "data";
const DATA_BASE64: &str = "data_base64";
/// No event has room for more attributes. The limit keeps a large input from taking much more memory.
const MEMBERS_MAX: usize = limits::EVENT_HEADER_BYTES_MAX;
/// Stands for a string in an error. serde would quote all of it, in up to six times its bytes.
const A_STRING: Unexpected<'static> = Unexpected::Other("a string");

impl Event {
    /// Parses a CloudEvent in the JSON event format ("structured mode"). A leading byte order mark
    /// is ignored. JSON `data` becomes the body byte for byte.
    ///
    /// `type` becomes [`Header::kind`](crate::Header::kind), `subject` the event's name, and
    /// the extension `partitionkey` its ordering key. `source` and `id` together form its
    /// [`DedupKey`](crate::DedupKey). Other extensions become filterable fields, except
    /// `domain` and those that Aqueduct writes itself (`aqpriority`, for example).
    pub fn from_cloud_event(json: &[u8]) -> Result<Event, CloudEventError> {
        let members = serde_json::from_slice::<Members>(without_mark(json));
        members.map_err(|error| CloudEventError::NotJson(error.to_string()))?.into_event()
    }

    /// Parses a JSON array of CloudEvents ("batch mode") in one pass, and gives `each` every event
    /// as [`Event::from_cloud_event`] reads it, until `each` returns false.
    ///
    /// # Errors
    /// The input is not an array of objects, or `each` has returned false.
    pub fn read_cloud_event_batch(
        json: &[u8],
        each: &mut dyn FnMut(Result<Event, CloudEventError>) -> bool,
    ) -> Result<(), serde_json::Error> {
        let mut parser = serde_json::Deserializer::from_slice(without_mark(json));
        parser.deserialize_any(Batch(each))?;
        parser.end()
    }

    /// Formats the event as a CloudEvent in the JSON event format, on one line without a line
    /// ending. `defaults` supplies missing required attributes. JSON data is written as stored,
    /// without its line breaks.
    pub fn to_cloud_event_json(&self, defaults: CloudDefaults) -> String {
        let (members, data) = self.cloud_event_members(defaults);
        let mut text = Json::Object(members).to_string();
        if let Data::Json(json) = data {
            // Reopen the object. It is never empty, because some attributes are required.
            text.pop();
            text.push_str(",\"data\":");
            // Valid JSON has line breaks only between tokens.
            text.extend(json.split(['\n', '\r']));
            text.push('}');
        }
        text
    }

    /// Converts the event to a CloudEvent as a parsed JSON object. Parsing rounds long numbers and
    /// sorts keys, so use [`Event::to_cloud_event_json`] to forward an event unchanged.
    pub fn to_cloud_event(&self, defaults: CloudDefaults) -> Map<String, Json> {
        let (mut members, data) = self.cloud_event_members(defaults);
        if let Data::Json(json) = data {
            match serde_json::from_str(json) {
                Ok(parsed) => members.insert(DATA.into(), parsed),
                // Such as a number beyond the range of a float.
                Err(_) => members.insert(DATA_BASE64.into(), BASE64_STANDARD.encode(json).into()),
            };
        }
        members
    }

    /// All members except data that is JSON, and the data.
    fn cloud_event_members(&self, defaults: CloudDefaults) -> (Map<String, Json>, Data<'_>) {
        let (mut members, data) = split_cloud_event(self, defaults);
        members.extend(match data {
            Data::Absent | Data::Json(_) => None,
            Data::Text(text) => Some((DATA.into(), text.into())),
            Data::Binary(bytes) => Some((DATA_BASE64.into(), BASE64_STANDARD.encode(bytes).into())),
        });
        (members, data)
    }
}

/// The attributes of an event in the JSON event format, and its data, which is not encoded yet.
pub fn split_cloud_event(event: &Event, defaults: CloudDefaults) -> (Map<String, Json>, Data<'_>) {
    let written = data::write(event);
    let mut attributes = Attributes::of(event, defaults, written.form_entry).0;
    if written.implies_type {
        attributes.remove(CONTENT_TYPE);
    }
    let member = |(name, value)| match value {
        Value::Bool(truth) => (name, Json::from(truth)),
        Value::Int(number) => (name, number.into()),
        Value::Float(number) => (name, number.into()),
        Value::Text(text) => (name, text.into()),
    };
    (attributes.into_iter().map(member).collect(), written.data)
}

/// Strips a byte order mark.
fn without_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json)
}

/// The value of an attribute; `None` for `null`, which means unset.
fn attribute_value(name: &str, json: &RawValue) -> Result<Option<Value>, CloudEventError> {
    // A list or an object is refused unparsed, because it can take a hundred times the memory of its text.
    let scalar = Some(json.get()).filter(|json| !json.starts_with(['[', '{']));
    Ok(match scalar.map(serde_json::from_str::<Json>) {
        Some(Ok(Json::Null)) => None,
        Some(Ok(Json::Bool(truth))) => Some(Value::Bool(truth)),
        Some(Ok(Json::String(text))) => Some(Value::Text(text)),
        Some(Ok(Json::Number(number))) => {
            number.as_i64().map(Value::Int).or(number.as_f64().map(Value::Float))
        }
        _ => return Err(invalid(name, "must be a string, a number or a boolean")),
    })
}

/// The members of a JSON object, unparsed. A map would hide a name that appears twice.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl Members<'_> {
    fn into_event(mut self) -> Result<Event, CloudEventError> {
        self.0.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        if let Some(pair) = self.0.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(invalid(&pair[0].0, "appears twice"));
        }
        let (mut attributes, mut data, mut base64) = (Attributes::default(), None, None);
        for (name, json) in self.0 {
            match name.as_str() {
                DATA => data = Some(json),
                DATA_BASE64 => base64 = Some(json),
                _ => attributes.0.extend(attribute_value(&name, json)?.map(|value| (name, value))),
            }
        }
        let mut event = attributes.into_event()?;
        data::read(&mut event, data, base64)?;
        Ok(event)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one CloudEvent")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Self, E> {
        Err(E::invalid_type(A_STRING, &self))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            if self.0.len() == MEMBERS_MAX {
                return Err(A::Error::custom(format_args!("more than {MEMBERS_MAX} members")));
            }
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Passes on the events of a JSON array.
struct Batch<'a>(&'a mut dyn FnMut(Result<Event, CloudEventError>) -> bool);

impl<'de> Visitor<'de> for Batch<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of CloudEvents")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Err(E::invalid_type(A_STRING, &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(members) = list.next_element::<Members>()? {
            if !(self.0)(members.into_event()) {
                return Err(A::Error::custom("an event was refused"));
            }
        }
        Ok(())
    }
}
