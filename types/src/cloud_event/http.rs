//! The HTTP protocol binding of CloudEvents 1.0.2: content modes, and attributes as headers.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt::Write;

use bytes::Bytes;

use super::attributes::{Attributes, CONTENT_TYPE, header_text};
use super::{CloudDefaults, CloudEventError, data, invalid};
use crate::{Event, Header, Value};

/// What the name of an attribute's header begins with.
const PREFIX: &str = "ce-";
const CONTENT_TYPE_HEADER: &str = "content-type";
/// What the media types of the structured and the batch mode begin with.
const FORMATS: &str = "application/cloudevents";
const STRUCTURED: &str = "application/cloudevents+json; charset=utf-8";
/// The attributes that tell events apart. A second encoding could make two of their values one.
const KEYS: [&str; 3] = ["id", "source", "partitionkey"];
const NOT_UTF_8: &str =
    "is not UTF-8 text: percent-encode its UTF-8, as in M%C3%BCller, or use the structured mode";

impl Event {
    /// Reads a CloudEvent in the binary mode of HTTP: the attributes are in the `ce-` headers and
    /// in `Content-Type`, and `body` is the data. Other headers are ignored, and so is the case of
    /// names. Every extension becomes a text, because headers have no types.
    ///
    /// A value that is not UTF-8 is read as Latin-1, which several SDKs send. It is refused in
    /// `id`, `source` and `partitionkey`.
    pub fn from_binary_message<'a>(
        headers: impl IntoIterator<Item = (&'a str, &'a [u8])>,
        body: Bytes,
    ) -> Result<Event, CloudEventError> {
        let mut attributes = Attributes::default();
        for (header, value) in headers {
            let Some((name, text)) = read_header(header, value.trim_ascii())? else { continue };
            if attributes.0.contains_key(&name) {
                return Err(invalid(&name, "appears twice"));
            }
            attributes.0.insert(name, Value::Text(text));
        }
        Ok(Event { body, ..attributes.into_event()? })
    }

    /// Writes the event as the headers and the body of an HTTP message. Names are in lower case,
    /// and values have only visible ASCII characters and spaces. `defaults` supplies missing
    /// required attributes.
    ///
    /// The mode is binary. It is structured if the event's media type cannot be a `Content-Type`,
    /// or would make the receiver take the data for the event.
    pub fn to_http_message(&self, defaults: CloudDefaults) -> (Vec<(String, String)>, Bytes) {
        if header_text(&self.header, CONTENT_TYPE).is_some_and(|media| !is_binary_type(media)) {
            let headers = vec![(CONTENT_TYPE_HEADER.into(), STRUCTURED.into())];
            return (headers, self.to_cloud_event_json(defaults).into());
        }
        let attributes = Attributes::of(self, defaults, data::form_entry(self)).0;
        let header = |(name, value): (String, Value)| {
            let text = match value {
                Value::Text(text) => text,
                Value::Bool(truth) => truth.to_string(),
                Value::Int(number) => number.to_string(),
                Value::Float(number) => number.to_string(),
            };
            match name == CONTENT_TYPE {
                true => (CONTENT_TYPE_HEADER.into(), text),
                false => ([PREFIX, &name].concat(), percent_encode(text)),
            }
        };
        (attributes.into_iter().map(header).collect(), self.body.clone())
    }
}

/// Whether a media type can be the `Content-Type` of a message in binary mode.
fn is_binary_type(media: &str) -> bool {
    media.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
        && media.trim() == media
        && strip_prefix(media, FORMATS).is_none()
}

/// Strips a prefix in any case.
fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// The name and the value of the attribute in a header, if it holds one.
fn read_header(header: &str, value: &[u8]) -> Result<Option<(String, String)>, CloudEventError> {
    let utf8 =
        |name: &str, bytes: Vec<u8>| String::from_utf8(bytes).map_err(|_| invalid(name, NOT_UTF_8));
    if header.eq_ignore_ascii_case(CONTENT_TYPE_HEADER) && !value.is_empty() {
        return Ok(Some((CONTENT_TYPE.into(), utf8(CONTENT_TYPE, value.into())?)));
    }
    let Some(name) = strip_prefix(header, PREFIX) else { return Ok(None) };
    let name = name.to_ascii_lowercase();
    match name.as_str() {
        CONTENT_TYPE => return Err(invalid(header, "is not allowed: send Content-Type instead")),
        "data" => return Err(invalid(header, "is not allowed: the data is the body")),
        _ => {}
    }
    let mut value = unquote(value).map_or(Cow::Borrowed(value), Cow::Owned);
    if str::from_utf8(&value).is_err() && !KEYS.contains(&name.as_str()) {
        value = value.iter().copied().map(char::from).collect::<String>().into_bytes().into();
    }
    let text = utf8(&name, percent_decode(&value))?;
    // Several SDKs send a URI as it is. Its own escapes stay if it would be no URI without them.
    if text.len() < value.len() && !Header::is_valid_attribute(&name, &text) {
        let text = utf8(&name, value.into_owned())?;
        return Ok(Some((name, text)));
    }
    Ok(Some((name, text)))
}

/// The content of a value that is one quoted string (RFC 7230, 3.2.6).
fn unquote(value: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = value.strip_prefix(b"\"")?.strip_suffix(b"\"")?.iter();
    let mut content = Vec::with_capacity(value.len());
    while let Some(byte) = bytes.next() {
        content.push(match byte {
            b'"' => return None,
            b'\\' => *bytes.next()?,
            _ => *byte,
        });
    }
    Some(content)
}

/// One round of percent-decoding. A `%` that begins no escape stays.
fn percent_decode(mut rest: &[u8]) -> Vec<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let mut decoded = Vec::with_capacity(rest.len());
    while let [byte, after @ ..] = rest {
        rest = after;
        if let (b'%', [high, low, after @ ..]) = (byte, after)
            && let (Some(high), Some(low)) = (digit(high), digit(low))
        {
            decoded.push((high * 16 + low) as u8);
            rest = after;
        } else {
            decoded.push(*byte);
        }
    }
    decoded
}

/// Escapes spaces, quotes, percent signs and all that is not visible ASCII.
fn percent_encode(text: String) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'%';
    if text.bytes().all(is_plain) {
        return text;
    }
    let mut encoded = String::with_capacity(text.len() * 2);
    for byte in text.bytes() {
        if is_plain(byte) {
            encoded.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}
