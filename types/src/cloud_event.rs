//! Conversion between CloudEvents 1.0 and Aqueduct's structured events.
//!
//! | CloudEvents | structured event |
//! |---|---|
//! | `type` | type |
//! | `subject` | name |
//! | extension `domain` | domain |
//! | `id`, `source`, `time`, `datacontenttype`, `dataschema` | variable header, by the same names |
//! | extension `partitionkey` | variable header `key`: the ordering key |
//! | other extensions | filterable fields, by the same names |
//! | `data` or `data_base64` | body |
//!
//! What CloudEvents cannot express travels in the extensions `aqpriority`, `aqtimeoutms`,
//! `aqstartms`, `aqstopms`, `aqheader` and `aqfields`. So a structured event comes back as it was,
//! except for the order of its fields and the whitespace around and line breaks in a JSON body.
//!
//! - `attributes` maps context attributes to and from an event, whatever the format.
//! - `syntax` checks timestamps and URIs.
//! - `data` maps `data` and `data_base64` to and from a body.
//! - `fields` sets and reads the usual attributes and JSON data of an event.
//! - `json` reads and writes the JSON event format.
//! - `http` reads and writes the binary mode of HTTP.
//!
//! Source: CloudEvents 1.0.2: the specification, its JSON event format and its HTTP binding.

pub(crate) mod attributes;
pub(crate) mod data;
mod fields;
mod http;
pub(crate) mod json;
mod syntax;
#[cfg(test)]
mod tests;

use thiserror::Error;

use super::shortened::shortened;
use super::{Event, Seq, Value};

/// Values for the required CloudEvents attributes, used when an event lacks them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudDefaults {
    /// The default `id`.
    pub id: String,
    /// The default `source`: a URI reference.
    pub source: String,
    /// The default `type`.
    pub kind: String,
}

impl CloudDefaults {
    /// Follows a channel's source for events that have an `id` of their own, which could equal the
    /// sequence of another event.
    #[doc(hidden)]
    pub const OWN_ID_SUFFIX: &str = "/ids";

    /// The defaults that the cluster uses for the event `seq` of a channel with this source.
    pub fn in_channel(event: &Event, seq: Seq, source: &str) -> CloudDefaults {
        let has_id = event.header.variable.iter().any(|(name, value)| {
            name == "id" && matches!(value, Value::Text(text) if !text.is_empty())
        });
        let source = [source, if has_id { Self::OWN_ID_SUFFIX } else { "" }].concat();
        CloudDefaults { id: seq.to_string(), source, kind: "event".into() }
    }
}

/// The error for input that is not a valid CloudEvent.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CloudEventError {
    /// The input is not a JSON object. Holds the parser's message.
    #[error("it is not a JSON object: {0}")]
    NotJson(String),
    /// The named required attribute is missing.
    #[error("it has no '{0}', which every CloudEvent has")]
    Missing(&'static str),
    /// `specversion` is not `1.0`.
    #[error("'specversion' is '{}': this build knows 1.0", .0.escape_debug())]
    Version(String),
    /// The attribute `name` is invalid, for the reason in `why`.
    #[error("'{}' {why}", .name.escape_debug())]
    Attribute { name: String, why: &'static str },
}

fn invalid(name: &str, why: &'static str) -> CloudEventError {
    CloudEventError::Attribute { name: shortened(name), why }
}
