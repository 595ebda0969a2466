//! Turns a body or an input record into an event.

use std::collections::BTreeSet;

use super::records::{Framing, InputPosition, Record, too_large};
use super::saved::Mark;
use super::times;
use crate::args::Publish;
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::{DedupKey, Event, EventBytes, Header, Name, OrderKey, Recipients, Value};

/// An event and its position in the input.
pub struct Item {
    pub position: InputPosition,
    pub event: EventBytes,
    /// Only a rescued event can have one.
    pub mark: Option<Mark>,
}

/// How input bytes become an event.
#[derive(Clone)]
pub enum EventFormat {
    /// The bytes are the body of a copy of this template.
    Body(Box<Event>),
    /// The bytes are a CloudEvent in JSON.
    CloudEvent,
    /// The same, and a source that a cluster gave it is replaced.
    Rescued,
}

impl EventFormat {
    /// The bytes are the body of an event without headers.
    pub fn plain() -> EventFormat {
        EventFormat::Body(Box::default())
    }

    /// The format that the flags of `pub` describe.
    pub fn of(flags: &Publish) -> Result<EventFormat, Failure> {
        if flags.cloud_event {
            return Ok(if flags.rescued { EventFormat::Rescued } else { EventFormat::CloudEvent });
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
        warn_of_repeats("header", &header.variable);
        warn_of_repeats("field", &header.fields);
        Ok(EventFormat::Body(Box::new(Event {
            priority: flags.priority.unwrap_or(0),
            timeout_ms: flags.event_timeout.unwrap_or(0),
            start_ms,
            stop_ms,
            dedup: flags.id.as_ref().map(|id| DedupKey::of("", id)),
            header,
            ..Event::default()
        })))
    }

    /// The framing of a stream in this format.
    pub fn framing(&self) -> Framing {
        match self {
            EventFormat::Body(_) => Framing::Lines,
            EventFormat::CloudEvent | EventFormat::Rescued => Framing::Json,
        }
    }

    /// Encodes the bytes as an event, or says why they are invalid.
    pub fn event(&self, body: Vec<u8>) -> Result<EventBytes, String> {
        self.marked_event(body).map(|(event, _)| event)
    }

    fn marked_event(&self, body: Vec<u8>) -> Result<(EventBytes, Option<Mark>), String> {
        let mut event = match self {
            EventFormat::Body(like) => Event { body: body.into(), ..(**like).clone() },
            EventFormat::CloudEvent => cloud_event(&body)?,
            EventFormat::Rescued => rescued(cloud_event(&body)?),
        };
        let mark = matches!(self, EventFormat::Rescued).then(|| Mark::take(&mut event)).flatten();
        Ok((event.encode().map_err(|why| why.to_string())?, mark))
    }

    /// Encodes a record as an event whose body has at most `max` bytes.
    pub fn item(
        &self,
        Record { position, bytes, .. }: Record,
        max: usize,
    ) -> Result<Item, Failure> {
        let (event, mark) = self.marked_event(bytes).map_err(|why| position.invalid(why))?;
        if !event.fits(max) {
            return Err(too_large(position, max));
        }
        Ok(Item { position, event, mark })
    }
}

fn cloud_event(json: &[u8]) -> Result<Event, String> {
    Event::from_cloud_event(json).map_err(|why| format!("this is not a CloudEvent 1.0: {why}"))
}

/// Replaces a default source, whose ids the live cluster has since given to other events.
fn rescued(mut event: Event) -> Event {
    let id = text_mut(&mut event.header, "id").cloned();
    if let Some(source) = text_mut(&mut event.header, "source")
        && let Some(rest) = source.strip_prefix("/clusters/")
    {
        *source = format!("/rescued/{rest}");
        event.dedup = id.map(|id| DedupKey::of(source, &id));
    }
    event
}

fn text_mut<'a>(header: &'a mut Header, wanted: &str) -> Option<&'a mut String> {
    match header.variable.iter_mut().find(|(name, _)| name == wanted) {
        Some((_, Value::Text(text))) => Some(text),
        _ => None,
    }
}

/// An event can carry a name twice, but JSON objects and environment variables cannot.
fn warn_of_repeats(kind: &str, entries: &[(String, Value)]) {
    let mut seen = BTreeSet::new();
    for (name, _) in entries.iter().filter(|(name, _)| !seen.insert(name)) {
        let name = output::escape(name);
        eprintln!("warning: {kind} '{name}' is given twice; JSON and --exec show only one value");
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Cli, Command};

    #[test]
    fn a_rescued_event_changes_only_in_a_default_source() {
        let cli = Cli::parse_from("aqueduct pub orders --cloud-event --rescued".split(' '));
        let Command::Pub(flags) = cli.command else { panic!("it is another command") };
        let format = EventFormat::of(&flags).unwrap();
        let json = |source: &str| {
            let rest = r#""data":{"source":"/clusters/1"},"specversion":"1.0","type":"t","id":"7""#;
            format!(r#"{{{rest},"source":"{source}"}}"#).into_bytes()
        };
        for (old, new) in [("/clusters/1/channels/a", "/rescued/1/channels/a"), ("/shop", "/shop")]
        {
            assert_eq!(
                format.event(json(old)).unwrap(),
                EventFormat::CloudEvent.event(json(new)).unwrap()
            );
        }
    }
}
