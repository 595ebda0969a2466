//! Messages as events, and events as messages.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use super::attributes::{
    CONTENT_DEDUPLICATION, DEDUPLICATION_SCOPE, DELAY, DELAY_S_MAX, MESSAGE_BYTES_MAX, MESSAGE_SIZE,
};
use super::error::{Kind, in_range, invalid, missing};
use super::message_attributes::{self, Attribute, MessageAttributes, check_text, entry};
use super::queue::Queue;
use super::{Call, Result, hex, now_ms, sha256_hex};
use crate::client::Delivery;
use crate::core::access::random_bytes;
use crate::types::{DedupKey, Event, EventBytes, OrderKey, Provenance, Seq, Timestamp, Value};

/// Entries of the variable header.
const ID: &str = "id";
const DEDUPLICATION_ID: &str = "sqs.deduplication";
const TRACE: &str = "sqs.trace";
/// The one system attribute that a sender can set.
const TRACE_HEADER: &str = "AWSTraceHeader";
/// The attribute that marks a body in base64.
const ENCODING: &str = "aq-encoding";
const GROUP_BYTES_MAX: usize = 128;

/// The parameters of SendMessage, and an entry of its batch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Outgoing {
    pub queue_url: Option<String>,
    message_body: Option<String>,
    delay_seconds: Option<i64>,
    message_attributes: Option<MessageAttributes>,
    message_system_attributes: Option<MessageAttributes>,
    message_group_id: Option<String>,
    message_deduplication_id: Option<String>,
    #[serde(skip)]
    request_trace: Option<String>,
}

/// The answer for a message that was accepted.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Sent {
    message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    body_md5: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_md5: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    system_attributes_md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence_number: Option<String>,
}

impl Outgoing {
    /// Adds the trace header of the request, which applies if the message has none of its own.
    pub fn traced(self, request_trace: Option<String>) -> Outgoing {
        Outgoing { request_trace, ..self }
    }

    /// The bytes that count towards the limits.
    pub fn size(&self) -> u64 {
        let attributes = self.message_attributes.as_ref().map_or(0, message_attributes::size);
        (self.message_body.as_ref().map_or(0, String::len) + attributes) as u64
    }

    /// Refuses a body beyond the nodes' limit. The connection's limit is higher, because protocol 18 counts the header.
    pub fn check_body(&self, event_bytes_max: usize) -> Result<()> {
        let bytes = self.message_body.as_ref().map_or(0, String::len);
        if bytes > event_bytes_max {
            return Err(Kind::InvalidValue.says(format!(
                "The message body has {bytes} bytes, and event_bytes_max is {event_bytes_max}. \
                 Send a reference to the data, or raise that setting of the nodes."
            )));
        }
        Ok(())
    }

    /// Checks what a FIFO queue requires. A failure refuses a whole batch, as in SQS.
    pub fn check_fifo(&self, queue: &Queue) -> Result<()> {
        if queue.is_fifo() && self.message_group_id.is_none() {
            return Err(missing("MessageGroupId"));
        }
        let by_content = || queue.text(CONTENT_DEDUPLICATION) == "true";
        if queue.is_fifo() && self.message_deduplication_id.is_none() && !by_content() {
            return Err(Kind::InvalidValue.says(
                "The queue should either have ContentBasedDeduplication enabled or \
                 MessageDeduplicationId provided explicitly",
            ));
        }
        Ok(())
    }

    /// Checks the message, and returns its event with the answer for its acceptance.
    ///
    /// `place` names the user, the request's id and the position in that request. Equal messages in the
    /// same place are repeats, and get the same id.
    pub fn into_event(self, queue: &Queue, place: Option<&str>) -> Result<(EventBytes, Sent)> {
        let bytes_max = queue.number(MESSAGE_SIZE, MESSAGE_BYTES_MAX);
        if self.size() > bytes_max {
            return Err(Kind::InvalidValue.says(format!(
                "One or more parameters are invalid. Reason: Message must be shorter than {bytes_max} bytes."
            )));
        }
        let start_ms = self.start_ms(queue)?;
        let body = self
            .message_body
            .filter(|body| !body.is_empty())
            .ok_or_else(|| missing("MessageBody"))?;
        check_text(&body)?;
        let attributes = self.message_attributes.unwrap_or_default();
        let system = self.message_system_attributes.unwrap_or_default();
        let body_md5 = hex(&Md5::digest(&body));
        let attributes_md5 = message_attributes::md5(&attributes);
        // All nodes and releases must agree on this key. It omits the trace, which a repeat may change.
        let repeat_key = place.map(|place| {
            let content = json!([
                queue.address.channel,
                queue.address.proxy,
                body_md5,
                attributes_md5,
                self.delay_seconds,
                self.message_group_id,
                self.message_deduplication_id
            ]);
            DedupKey::of(&format!("sqs request {place}"), &content.to_string())
        });
        let bits = match repeat_key {
            Some(key) => key.0,
            None => u128::from_le_bytes(random_bytes()?),
        };
        let sent = Sent {
            message_id: uuid(bits),
            body_md5,
            attributes_md5,
            system_attributes_md5: message_attributes::md5(&system),
            sequence_number: None,
        };
        let group = self.message_group_id.map(|id| checked("MessageGroupId", id)).transpose()?;
        let deduplication = match self.message_deduplication_id {
            Some(id) => Some(checked("MessageDeduplicationId", id)?),
            None => queue.is_fifo().then(|| sha256_hex(body.as_bytes())),
        };
        let mut event = Event { start_ms, ..Event::of_body(body) };
        let own_key = deduplication.as_ref().map(|id| {
            let scope =
                group.as_deref().filter(|_| queue.text(DEDUPLICATION_SCOPE) == "messageGroup");
            // No source of a CloudEvent has a space.
            DedupKey::of(&format!("sqs {}", scope.unwrap_or_default()), id)
        });
        event.dedup = own_key.or(repeat_key);
        let id = Some(sent.message_id.clone());
        for (name, text) in [
            (ID, id),
            (OrderKey::HEADER, group),
            (DEDUPLICATION_ID, deduplication),
            (TRACE, trace(system)?.or(self.request_trace)),
        ] {
            event.header.variable.extend(text.map(|text| (name.into(), Value::Text(text))));
        }
        message_attributes::put(&attributes, &mut event)?;
        let encoded = event.encode().map_err(|why| {
            Kind::InvalidValue
                .says(format!("The message attributes are too long: {why}. They can have 64 KiB."))
        })?;
        Ok((encoded, sent))
    }

    /// The event's start time, or 0. The channel delays the messages of a FIFO queue.
    fn start_ms(&self, queue: &Queue) -> Result<u64> {
        let seconds = match in_range(DELAY, self.delay_seconds, 0, DELAY_S_MAX)? {
            Some(own @ 1..) if queue.is_fifo() => {
                let reason = "The request include parameter that is not valid for this queue type.";
                return Err(invalid(DELAY, own, reason));
            }
            own => own.unwrap_or_else(|| queue.number(DELAY, DELAY_S_MAX)),
        };
        Ok(if seconds == 0 || queue.is_fifo() { 0 } else { now_ms() + seconds * 1000 })
    }
}

/// Checks the id of a group or for deduplication.
fn checked(parameter: &str, id: String) -> Result<String> {
    match (1..=GROUP_BYTES_MAX).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_graphic())
    {
        true => Ok(id),
        false => {
            Err(invalid(parameter, id, "Use 1 to 128 ASCII letters, digits and punctuation marks."))
        }
    }
}

fn trace(mut system: MessageAttributes) -> Result<Option<String>> {
    let trace = system.remove(TRACE_HEADER).map(|attribute| attribute.string_value);
    if system.is_empty() && trace != Some(None) {
        return Ok(trace.flatten());
    }
    Err(Kind::InvalidValue
        .says(format!("The only message system attribute is the string {TRACE_HEADER}.")))
}

/// These bits as a UUID of version 4.
pub fn uuid(bits: u128) -> String {
    let mut text = format!("{:032x}", bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62);
    [8, 13, 18, 23].into_iter().for_each(|at| text.insert(at, '-'));
    text
}

fn is_uuid(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hex)
}

/// A message in the answer of ReceiveMessage.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Received {
    message_id: String,
    receipt_handle: String,
    body: String,
    #[serde(rename = "MD5OfBody")]
    body_md5: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_md5: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: MessageAttributes,
}

/// What a receiver wants to see of its messages.
pub struct View<'a> {
    /// The names of system attributes, and those of message attributes.
    pub system: &'a [String],
    pub own: &'a [String],
    pub is_fifo: bool,
    pub call: &'a Call,
    /// The past of the dead letters and moved messages among them.
    pub provenances: BTreeMap<Seq, Provenance>,
}

impl View<'_> {
    pub fn message(&self, receipt_handle: String, delivery: &Delivery) -> Received {
        // An event whose header is malformed must not hold up the others.
        let event =
            delivery.event.decode().unwrap_or_else(|_| Event::of_body(delivery.event.body()));
        let past = self.provenances.get(&delivery.seq);
        let own_id = entry(&event.header, ID).filter(|id| is_uuid(id));
        // A dead letter keeps its id, and a move task makes a new message.
        let was_moved = past.is_some_and(|past| past.was_moved);
        let message_id = own_id.clone().filter(|_| !was_moved).unwrap_or_else(|| {
            let Delivery { lane, sequence, accepted, .. } = delivery;
            let sent = past.map_or(*accepted, |past| past.sent);
            uuid(xxh3_128(format!("{lane} {sequence} {}", sent.0).as_bytes()))
        });
        let mut message_attributes =
            message_attributes::of_event(&event, own_id.as_ref().unwrap_or(&message_id));
        message_attributes.retain(|name, _| name == ENCODING || is_wanted(self.own, name));
        let body = std::str::from_utf8(&event.body).map(String::from).unwrap_or_else(|_| {
            message_attributes.insert(ENCODING.into(), Attribute::string("base64"));
            BASE64_STANDARD.encode(&event.body)
        });
        let attributes = self.system_attributes(&event, delivery, &message_id);
        Received {
            message_id,
            receipt_handle,
            body_md5: hex(&Md5::digest(&body)),
            body,
            attributes,
            attributes_md5: message_attributes::md5(&message_attributes),
            message_attributes,
        }
    }

    fn system_attributes(
        &self,
        event: &Event,
        delivery: &Delivery,
        message_id: &str,
    ) -> BTreeMap<&'static str, String> {
        let past = self.provenances.get(&delivery.seq);
        let failed_in = past.and_then(|past| past.failed_in.as_ref());
        let receives = delivery.delivery.saturating_add(past.map_or(0, |past| past.attempts));
        // As in SQS, the time of a FIFO letter begins anew.
        let sent = past.filter(|_| !self.is_fifo).map_or(delivery.accepted, |past| past.sent);
        let sent_ms = sent.millis_since(Timestamp(0));
        // With its first id, a letter that is sent back would be dropped as a repeat.
        let has_failed = past.is_some() || delivery.dead_letter.is_some();
        let deduplication = entry(&event.header, DEDUPLICATION_ID)
            .map(|id| if has_failed { message_id.into() } else { id });
        // The time of an earlier receive is not recorded. This is the earliest that it can have been.
        let first_ms = if receives == 1 { now_ms() } else { event.start_ms };
        let all = [
            ("ApproximateReceiveCount", Some(receives.to_string())),
            ("ApproximateFirstReceiveTimestamp", Some(first_ms.max(sent_ms).to_string())),
            ("SentTimestamp", Some(sent_ms.to_string())),
            ("SenderId", Some(self.call.account().into())),
            ("DeadLetterQueueSourceArn", failed_in.map(|queue| self.call.arn(&queue.into()))),
            ("SequenceNumber", self.is_fifo.then(|| delivery.seq.to_string())),
            ("MessageGroupId", entry(&event.header, OrderKey::HEADER)),
            ("MessageDeduplicationId", deduplication),
            (TRACE_HEADER, entry(&event.header, TRACE)),
        ];
        let wanted = all.into_iter().filter(|(name, _)| is_wanted(self.system, name));
        wanted.filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// Whether a name is among those of a request, which may say `All` or `PREFIX.*`.
fn is_wanted(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.strip_suffix(".*") {
        Some(prefix) => name.starts_with(prefix),
        None => ["All", "*", name].contains(&pattern.as_str()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_limited_by_event_bytes_max() {
        let message: Outgoing = serde_json::from_value(json!({ "MessageBody": "four" })).unwrap();
        assert!(message.check_body(4).is_ok());
        assert!(message.check_body(3).is_err());
    }
}
