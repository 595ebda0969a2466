//! How a body or a record of input becomes an event.

use super::records::{Framing, Place, Record, too_large};
use super::times;
use crate::cli::args::Publish;
use crate::cli::support::exit::Failure;
use crate::cli::support::output;
use crate::types::{DedupKey, Event, EventBytes, Header, Name, OrderKey, Recipients, Value};

/// An event, and where it was in the input.
pub struct Item {
    pub place: Place,
    pub event: EventBytes,
}

/// How a body becomes an event.
#[derive(Clone)]
pub enum Form {
    /// It is the body of events like this one.
    Body(Box<Event>),
    /// It is a CloudEvent.
    CloudEvent,
}

impl Form {
    /// It is the body of an event that says nothing else.
    pub fn plain() -> Form {
        Form::Body(Box::default())
    }

    /// The form that the flags of `pub` describe.
    pub fn of(flags: &Publish) -> Result<Form, Failure> {
        if flags.cloud_event {
            return Ok(Form::CloudEvent);
        }
        let (start_ms, stop_ms) = (flags.start_time.unwrap_or(0), flags.stop_time.unwrap_or(0));
        times::check_flags(start_ms, stop_ms)?;
        if flags.id.is_some() && flags.body.is_none() && flags.file.is_none() {
            return Err(Failure::usage("--id identifies one event: give its body, or --file"));
        }
        if !flags.domain.is_empty() && flags.kind.contains("::") {
            let full = format!("{}::{}", flags.domain, flags.kind);
            eprintln!(
                "note: with --domain, consumers select these events as '{}'",
                output::escape(&full)
            );
        }
        let to: Vec<&str> = flags.to.iter().map(Name::as_str).collect();
        let to = (!to.is_empty()).then(|| to.join(","));
        let named = [("id", &flags.id), (OrderKey::HEADER, &flags.key), (Recipients::HEADER, &to)];
        let named = named.into_iter().filter_map(|(name, text)| {
            text.clone().map(|text| (name.to_string(), Value::Text(text)))
        });
        let header = Header {
            domain: flags.domain.clone(),
            kind: flags.kind.clone(),
            name: flags.event_name.clone(),
            variable: named.chain(flags.header.iter().cloned()).collect(),
            fields: flags.field.clone(),
        };
        Ok(Form::Body(Box::new(Event {
            priority: flags.priority.unwrap_or(0),
            timeout_ms: flags.event_timeout.unwrap_or(0),
            start_ms,
            stop_ms,
            dedup: flags.id.as_ref().map(|id| DedupKey::of("", id)),
            header,
            ..Event::default()
        })))
    }

    /// What separates events of this form in a stream.
    pub fn framing(&self) -> Framing {
        match self {
            Form::Body(_) => Framing::Lines,
            Form::CloudEvent => Framing::Json,
        }
    }

    /// The event of a body, or why it is none.
    pub fn event(&self, body: Vec<u8>) -> Result<EventBytes, String> {
        let event = match self {
            Form::Body(like) => Event { body: body.into(), ..(**like).clone() },
            Form::CloudEvent => Event::from_cloud_event(&body)
                .map_err(|why| format!("this is no CloudEvent 1.0: {why}"))?,
        };
        event.encode().map_err(|why| why.to_string())
    }

    /// The event of a record, if it has at most `max` bytes.
    pub fn item(&self, Record { place, bytes, .. }: Record, max: usize) -> Result<Item, Failure> {
        let event = self.event(bytes).map_err(|why| place.invalid(why))?;
        if event.len() > max {
            return Err(too_large(place, max));
        }
        Ok(Item { place, event })
    }
}
