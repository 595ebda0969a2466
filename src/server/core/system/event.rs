//! Makes CloudEvents of announcements.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use super::Kind;
use crate::types::{ClusterId, EventBytes, NodeId, OrderKey, Timestamp};

/// The parts of one event.
#[derive(Debug, Clone, Copy)]
pub struct EventParts<'a> {
    pub cluster: ClusterId,
    pub id: &'a str,
    pub kind: Kind,
    pub subject: &'a str,
    pub time: Timestamp,
    pub reporter: Option<NodeId>,
    pub data: &'a Value,
}

/// The start of the year 10000, which RFC 3339 cannot write, in seconds since 1970.
const TIME_END: Duration = Duration::from_secs(253_402_300_800);

impl EventParts<'_> {
    /// The encoded event, or why these parts make none.
    pub fn encode(&self) -> Result<EventBytes, String> {
        let time = Some(Duration::from_micros(self.time.0)).filter(|time| *time < TIME_END);
        let time = UNIX_EPOCH + time.ok_or("its time is out of range")?;
        let subject = attribute(self.subject);
        let mut event = json!({
            "specversion": "1.0",
            "id": self.id,
            "source": format!("/clusters/{}", self.cluster),
            "type": self.kind.as_str(),
            "subject": subject,
            "time": humantime::format_rfc3339_millis(time).to_string(),
            "partitionkey": partition_key(self.kind, &subject),
            "datacontenttype": "application/json",
            "data": self.data,
        });
        if let Some(reporter) = self.reporter {
            event["reporter"] = reporter.0.into();
        }
        let event = crate::types::Event::from_cloud_event(event.to_string().as_bytes());
        event.map_err(|why| why.to_string())?.encode().map_err(|why| why.to_string())
    }
}

/// The text as a CloudEvents attribute, which is not empty and has no control characters.
fn attribute(text: &str) -> String {
    if text.is_empty() { "unknown".into() } else { text.replace(char::is_control, " ") }
}

/// What an event is about, such as `bridge/hq`.
fn partition_key(kind: Kind, subject: &str) -> String {
    format!("{}/{subject}", kind.as_str().split('.').nth(1).unwrap_or_default())
}

/// The ordering key of the events about one subject, by which they are found without their payloads.
pub fn order_key(kind: Kind, subject: &str) -> OrderKey {
    OrderKey::of(&partition_key(kind, subject))
}
