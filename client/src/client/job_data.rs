//! The data, results and progress of jobs, as the clients of all languages pass them to each other.

use std::io::{self, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::SeqDeserializer;
use serde_json::ser::{Formatter, Serializer};

use crate::types::unstable::{CloudData, split_cloud_event};
use crate::types::{CloudDefaults, Event, Value};

const CONTENT_TYPE: &str = "datacontenttype";

/// Reads JSON as JSON, a text as a string, and anything else as bytes.
pub fn decode<T: DeserializeOwned>(event: &Event) -> Result<T, serde_json::Error> {
    let (attributes, data) = split_cloud_event(event, CloudDefaults::in_channel(event, 0, "/"));
    let media = attributes.get(CONTENT_TYPE).and_then(|media| media.as_str());
    let text = |text: &str| serde_json::from_value(text.into());
    // A body without a media type may be JSON, as that of `Event::of_body`.
    let bytes = |bytes: &[u8]| {
        let as_bytes = T::deserialize(SeqDeserializer::new(bytes.iter().copied()));
        as_bytes.or_else(|error| serde_json::from_slice(bytes).map_err(|_| error))
    };
    match data {
        CloudData::Json(json) => serde_json::from_str(json),
        CloudData::Text(data) => text(data),
        CloudData::Binary(data) => bytes(data),
        CloudData::Absent if media.is_some_and(|media| media.starts_with("text/")) => text(""),
        CloudData::Absent => serde_json::from_str("null").or_else(|_| bytes(&[])),
    }
}

/// Writes JSON, unless the whole value is bytes, such as a `Bytes`.
pub fn encode(value: &(impl Serialize + ?Sized)) -> Result<Event, serde_json::Error> {
    let mut body = Vec::new();
    let mut is_bytes = false;
    let formatter = RawBytes { is_nested: false, is_bytes: &mut is_bytes };
    value.serialize(&mut Serializer::with_formatter(&mut body, formatter))?;
    let media = if is_bytes { "application/octet-stream" } else { "application/json" };
    let mut event = Event::of_body(body);
    event.header.variable.push((CONTENT_TYPE.into(), Value::Text(media.into())));
    Ok(event)
}

/// Writes bytes as they are, unless they are a part of an array or an object.
struct RawBytes<'a> {
    is_nested: bool,
    is_bytes: &'a mut bool,
}

impl Formatter for RawBytes<'_> {
    fn begin_array<W: Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.is_nested = true;
        writer.write_all(b"[")
    }

    fn begin_object<W: Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.is_nested = true;
        writer.write_all(b"{")
    }

    fn write_byte_array<W: Write + ?Sized>(
        &mut self,
        writer: &mut W,
        bytes: &[u8],
    ) -> io::Result<()> {
        if self.is_nested {
            return serde_json::ser::CompactFormatter.write_byte_array(writer, bytes);
        }
        *self.is_bytes = true;
        writer.write_all(bytes)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn only_a_whole_value_of_bytes_is_not_json() {
        let bytes = Bytes::from_static(&[0, 255]);
        let whole = encode(&bytes).unwrap();
        assert_eq!(whole.body, bytes);
        assert_eq!(decode::<Vec<u8>>(&whole).unwrap(), bytes);
        let nested = encode(&[&bytes]).unwrap();
        assert_eq!(nested.body, "[[0,255]]");
        assert_eq!(decode::<[Bytes; 1]>(&nested).unwrap(), [bytes]);
    }

    #[test]
    fn a_text_is_read_as_a_string_even_if_it_looks_like_json() {
        for text in ["42", "", "\"a\""] {
            let mut event = Event::of_body(text);
            event.header.variable.push((CONTENT_TYPE.into(), Value::Text("text/plain".into())));
            assert_eq!(decode::<Option<String>>(&event).unwrap().as_deref(), Some(text));
            assert!(decode::<u8>(&event).is_err());
        }
    }
}
