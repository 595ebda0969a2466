//! Admin values for reading retained events without consuming them.

use base64::Engine;
use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::{
    ChannelId, ClusterId, EventBytes, FilterErrors, LaneId, Name, Payload, Seq, SeqRanges, Start,
    Tenure, Timestamp, TypePattern, limits,
};
use crate::wire::{DeadLetter, Delivery};

/// Selects retained events of a channel. The default selects all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EventQuery {
    /// The position or time at which to begin.
    pub from: Start,
    /// Only events below this sequence. `None` means those that exist when the query arrives.
    pub end: Option<Seq>,
    /// The most events to return. `None` means no limit but that of a page.
    pub max: Option<u64>,
    /// A page reads no further than the event that brings it to this many bytes. `None` means the
    /// server's own limit, and a leader of protocol 18 knows no other.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page_bytes: Option<u64>,
    /// Only events whose type matches one of these patterns; empty means all.
    pub types: Vec<TypePattern>,
    /// Only events that pass this filter.
    pub filter: Option<String>,
    /// Only events that are pending for this durable proxy and match its subscription.
    pub proxy: Option<Name>,
}

impl Default for EventQuery {
    fn default() -> EventQuery {
        EventQuery {
            from: Start::All,
            end: None,
            max: None,
            page_bytes: None,
            types: Vec::new(),
            filter: None,
            proxy: None,
        }
    }
}

impl EventQuery {
    /// The query for the page after `page`, or `None` if that was the last one.
    pub fn after(&self, page: &EventPage) -> Option<EventQuery> {
        let max = self.max.map(|max| max.saturating_sub(page.events.len() as u64));
        let (from, end) = (Start::Seq(page.next), Some(page.end));
        (page.next < page.end && max != Some(0)).then(|| EventQuery {
            from,
            end,
            max,
            ..self.clone()
        })
    }
}

/// The result of `events`. The work of one request is bounded, so a page may be empty although
/// later events match: continue with [`EventQuery::after`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventPage {
    pub channel: Name,
    /// With `cluster_id`, the default `source` of the events as CloudEvents.
    pub channel_id: ChannelId,
    pub cluster_id: ClusterId,
    /// The clusters that this one was restored from, oldest first, each after the last sequence that it
    /// accepted. They take the place of `cluster_id` for those events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub predecessors: Vec<(Seq, ClusterId)>,
    /// The matching events, ascending.
    pub events: Vec<RetainedEvent>,
    /// Events that may match, but cannot be read.
    pub unreadable: Vec<UnreadableEvent>,
    /// The events of the history that this page has passed, and that were given up as lost.
    #[serde(default, skip_serializing_if = "SeqRanges::is_empty")]
    pub lost: SeqRanges,
    /// Where the channel's history begins, if the node says so. Before it, only some events are retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_start: Option<Seq>,
    /// The events for which the query's filter failed. They are not in `events`.
    pub filter_errors: FilterErrors,
    /// The sequence of the oldest retained event.
    pub first_retained: Seq,
    /// The sequence at which the next page begins.
    pub next: Seq,
    /// The query covers the events below this sequence.
    pub end: Seq,
}

impl EventPage {
    /// An empty last page.
    pub fn new(cluster_id: ClusterId, channel: Name, channel_id: ChannelId) -> EventPage {
        EventPage {
            channel,
            channel_id,
            cluster_id,
            predecessors: Vec::new(),
            events: Vec::new(),
            unreadable: Vec::new(),
            lost: SeqRanges::new(),
            history_start: None,
            filter_errors: FilterErrors::default(),
            first_retained: 0,
            next: 0,
            end: 0,
        }
    }
}

/// An event that a channel retains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RetainedEvent {
    /// The event's sequence in the channel.
    pub seq: Seq,
    /// The lane that the event was published on.
    pub lane: LaneId,
    /// The event's sequence on that lane.
    pub sequence: u64,
    /// When the channel accepted the event, in microseconds since the Unix epoch.
    pub accepted_us: u64,
    /// The event's origin, if this is a dead-letter channel.
    pub dead_letter: Option<DeadLetter>,
    /// The sequence of the original, if this is the replay of a dead letter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_of: Option<Seq>,
    /// The encoded event; Base64 in JSON.
    #[serde(rename = "event_base64", serialize_with = "encode", deserialize_with = "decode")]
    pub event: EventBytes,
}

impl RetainedEvent {
    /// The event `seq` with this payload.
    pub fn new(seq: Seq, payload: Payload) -> RetainedEvent {
        let Payload { lane, sequence, accepted, event } = payload;
        RetainedEvent {
            seq,
            lane,
            sequence,
            accepted_us: accepted.0,
            dead_letter: None,
            replay_of: None,
            event,
        }
    }

    /// The id that the event's worker sees.
    #[doc(hidden)]
    pub fn job_id(&self) -> String {
        let own = self.event.decode().ok().and_then(|event| event.id().map(String::from));
        let seq = self.dead_letter.as_ref().map_or(self.seq, |letter| letter.seq);
        own.filter(|id| !id.is_empty()).unwrap_or_else(|| seq.to_string())
    }

    /// The event as a first delivery, for code that handles deliveries. It cannot be settled.
    pub fn into_delivery(self) -> Delivery {
        Delivery {
            seq: self.seq,
            tenure: Tenure(0),
            lane: self.lane,
            sequence: self.sequence,
            delivery: 1,
            maybe_redelivered: false,
            fencing: 0,
            accepted: Timestamp(self.accepted_us),
            dead_letter: self.dead_letter.map(Box::new),
            settled_below: 0,
            pending: 0,
            now: Timestamp(0),
            event: self.event,
        }
    }
}

pub(super) fn encode<S: Serializer>(event: &EventBytes, serializer: S) -> Result<S::Ok, S::Error> {
    // In pieces, so that the transport finds that an answer is long without encoding all of it.
    serializer.collect_str(&Base64Display::new(event.as_bytes(), &BASE64_STANDARD))
}

pub(super) fn decode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<EventBytes, D::Error> {
    let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
    let bytes = bytes.map_err(de::Error::custom)?;
    EventBytes::check(bytes.into(), limits::FRAME_BYTES_MAX).map_err(de::Error::custom)
}

/// A retained event whose payload cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnreadableEvent {
    pub seq: Seq,
    /// The last event that is left out, if this entry stands for the rest of a sealed page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<Seq>,
    /// Why it cannot be read.
    pub reason: String,
}

impl UnreadableEvent {
    /// The event `seq`, which cannot be read for this reason.
    pub fn new(seq: Seq, reason: String) -> UnreadableEvent {
        UnreadableEvent { seq, last: None, reason }
    }
}
