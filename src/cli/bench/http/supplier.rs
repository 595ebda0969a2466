//! Publishes CloudEvents over HTTP, each under an id of its own.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Connection, Endpoint};
use crate::bench::pace::{Position, Sender};
use crate::types::{CloudDefaults, Event, Name};

/// Stands for the id in a template, and has its length.
const ID: &str = "--------the-id-goes-here--------";

/// Events to cycle through, written out in advance. Cheap to clone.
#[derive(Clone)]
pub struct Templates {
    /// Each with the position of its id.
    events: Arc<[(Vec<u8>, usize)]>,
    is_batched: bool,
}

impl Templates {
    /// For requests with one event each, in binary mode.
    pub fn single(events: &[Event]) -> Result<Templates> {
        Templates::new(events, false, |event| {
            let (headers, body) = event.to_http_message(defaults());
            let lines = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
            let head =
                format!("{}content-length: {}\r\n\r\n", String::from_iter(lines), body.len());
            [head.as_bytes(), &body].concat()
        })
    }

    /// For requests in batch mode.
    pub fn batched(events: &[Event]) -> Result<Templates> {
        Templates::new(events, true, |event| event.to_cloud_event_json(defaults()).into())
    }

    fn new(events: &[Event], is_batched: bool, write: fn(&Event) -> Vec<u8>) -> Result<Templates> {
        let template = |event| {
            let bytes = write(event);
            let at = bytes.windows(ID.len()).position(|bytes| bytes == ID.as_bytes())?;
            Some((bytes, at))
        };
        let events = events.iter().map(template).collect::<Option<_>>();
        Ok(Templates { events: events.context("write the events for HTTP")?, is_batched })
    }
}

fn defaults() -> CloudDefaults {
    CloudDefaults { id: ID.into(), source: "/bench".into(), kind: "bench".into() }
}

/// A connection with one request at a time.
pub struct Supplier {
    endpoint: Endpoint,
    connection: Connection,
    path: String,
    request: Vec<u8>,
    /// The first half of each id. The second is `sent`.
    prefix: u64,
    sent: usize,
}

impl Supplier {
    pub async fn connect(endpoint: &Endpoint, channel: &Name) -> Result<Supplier> {
        Ok(Supplier {
            endpoint: endpoint.clone(),
            connection: endpoint.connect().await?,
            path: format!("/v1/channels/{channel}/events"),
            request: Vec::new(),
            prefix: fastrand::u64(..),
            sent: 0,
        })
    }

    /// The position of the next event.
    pub fn position(&self) -> Position {
        (Sender::Http(self.prefix), self.sent as u64)
    }

    /// The position of a CloudEvent in JSON, if a supplier has made its id.
    pub fn position_of(event: &str) -> Option<Position> {
        #[derive(serde::Deserialize)]
        struct Identified<'a> {
            id: &'a str,
        }
        let Identified { id } = serde_json::from_str(event).ok()?;
        let (prefix, number) = id.split_at_checked(ID.len() / 2)?;
        u64::from_str_radix(prefix, 16)
            .ok()
            .map(Sender::Http)
            .zip(u64::from_str_radix(number, 16).ok())
    }

    /// Publishes the next `count` events of the cycle in one request, and waits for the answer.
    pub async fn publish(&mut self, templates: &Templates, count: usize) -> Result<()> {
        let numbers = self.sent..self.sent + count;
        let template = |number: usize| &templates.events[number % templates.events.len()];
        let prefix = self.prefix;
        let write_events = |request: &mut Vec<u8>| -> std::io::Result<()> {
            if templates.is_batched {
                // Each event is followed by a comma or the closing bracket.
                let length = 1 + numbers.clone().map(|n| template(n).0.len() + 1).sum::<usize>();
                write!(request, "content-type: application/cloudevents-batch+json\r\n")?;
                write!(request, "content-length: {length}\r\n\r\n[")?;
            }
            for number in numbers.clone() {
                let (bytes, at) = template(number);
                request.extend_from_slice(&bytes[..*at]);
                write!(request, "{prefix:016x}{number:016x}")?;
                request.extend_from_slice(&bytes[at + ID.len()..]);
                if templates.is_batched {
                    request.push(if number + 1 < numbers.end { b',' } else { b']' });
                }
            }
            Ok(())
        };
        self.sent = numbers.end;
        let buffers = (&mut self.connection, &mut self.request);
        self.endpoint.post(buffers, &self.path, write_events).await.map(drop)
    }
}
