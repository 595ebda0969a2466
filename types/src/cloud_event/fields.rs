//! Makes and reads events as the HTTP API and the other client libraries do.

use serde::{Deserialize, Serialize};

use super::attributes::{CONTENT_TYPE, header_text, identity};
use crate::{Event, OrderKey, Value};

/// The source of an event that has an id and names none, as in the other client libraries.
const SOURCE: &str = "aqueduct-client";

impl Event {
    /// Creates an event of the type `event` whose body is `data` as JSON.
    ///
    /// ```
    /// # use aqueduct_types::Event;
    /// let event = Event::of_json(&[1, 2])?.with_type("order.paid").with_id(17).with_key("ada");
    /// assert_eq!(event.json::<Vec<u8>>()?, [1, 2]);
    /// assert_eq!((event.id(), event.key()), (Some("17"), Some("ada")));
    /// # Ok::<(), serde_json::Error>(())
    /// ```
    ///
    /// # Errors
    /// JSON cannot express `data`.
    pub fn of_json(data: &(impl Serialize + ?Sized)) -> Result<Event, serde_json::Error> {
        let event = Event::of_body(serde_json::to_vec(data)?).with_type("event");
        Ok(event.with_header(CONTENT_TYPE, "application/json".into()))
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// The body is not JSON, or does not fit `T`.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.body)
    }

    /// Sets the id. A channel takes an event with the same source and id for a repeat.
    pub fn with_id(self, id: impl ToString) -> Event {
        let source = self.source().unwrap_or(SOURCE).to_string();
        self.with_header("id", id.to_string()).with_source(source)
    }

    /// Sets the source, a URI reference such as `/shop`. With an id, the default is `aqueduct-client`.
    pub fn with_source(self, source: impl Into<String>) -> Event {
        let event = self.with_header("source", source.into());
        Event { dedup: identity(&event.header).or(event.dedup), ..event }
    }

    /// Sets the type, by which consumers select events.
    pub fn with_type(mut self, event_type: impl Into<String>) -> Event {
        self.header.kind = event_type.into();
        self
    }

    /// Sets the subject.
    pub fn with_subject(mut self, subject: impl Into<String>) -> Event {
        self.header.name = subject.into();
        self
    }

    /// Sets the key. A proxy with `order_by_key` delivers the events of one key in order.
    pub fn with_key(self, key: impl ToString) -> Event {
        self.with_header(OrderKey::HEADER, key.to_string())
    }

    /// The id that the supplier gave.
    pub fn id(&self) -> Option<&str> {
        header_text(&self.header, "id")
    }

    /// The source that the supplier gave.
    pub fn source(&self) -> Option<&str> {
        header_text(&self.header, "source")
    }

    /// The type that the supplier gave.
    pub fn event_type(&self) -> Option<&str> {
        Some(self.header.kind.as_str()).filter(|text| !text.is_empty())
    }

    /// The subject.
    pub fn subject(&self) -> Option<&str> {
        Some(self.header.name.as_str()).filter(|text| !text.is_empty())
    }

    /// The key, if it is a text.
    pub fn key(&self) -> Option<&str> {
        header_text(&self.header, OrderKey::HEADER)
    }

    fn with_header(mut self, name: &str, text: String) -> Event {
        self.header.variable.retain(|(known, _)| known != name);
        self.header.variable.push((name.into(), Value::Text(text)));
        self
    }
}
