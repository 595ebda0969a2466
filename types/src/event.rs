//! Structured events (OMG Notification Service 1.1, §2.2) and their bytes.
//!
//! An event is encoded once, by its supplier, and stays those bytes through socket, log, segment
//! and delivery. Layout, little endian:
//!
//! ```text
//! 0  u8   version: 2 if it has a start or stop time, else 1
//! 1  u8   flags: 1 if it has a dedup key, 2 a route, 4 an ordering key; the others are 0
//! 2  i16  priority
//! 4  u32  timeout in milliseconds (0: none)
//! 8  u32  length H of the header section
//!         version 2 only:
//! 12 u64  start time in milliseconds since the Unix epoch (0: none)
//! 20 u64  stop time, likewise
//!
//!         with an ordering key only:
//! .. u32  digest of the key: see [`OrderKey`]
//!
//!         with a dedup key only:
//! .. u128 dedup key
//!
//!         with a route only:
//! ..      route: see [`Route`]
//!
//!    H    header section: postcard of `Header`, empty when all of it is default
//!    ..   body, opaque
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::event_type::TypeRef;
use super::{Code, DedupKey, LaneId, OrderKey, Rejection, Route, Timestamp, limits};

const PLAIN: u8 = 1;
const TIMED: u8 = 2;
const PLAIN_BYTES: usize = 12;
const TIMED_BYTES: usize = 28;
const KEYED: u8 = 1;
const ROUTED: u8 = 2;
const ORDERED: u8 = 4;
const KEY_BYTES: usize = 16;
const ORDER_BYTES: usize = 4;
/// The first bytes of most events: version 1, no flags, no priority and no timeout.
const ORDINARY: [u8; 8] = [PLAIN, 0, 0, 0, 0, 0, 0, 0];

/// The value of a variable header entry or a filterable field.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// A boolean.
    Bool(bool),
    /// A signed integer.
    Int(i64),
    /// A floating-point number.
    Float(f64),
    /// A UTF-8 string.
    Text(String),
}

/// The metadata of an [`Event`]: its type, name, variable header and filterable fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    /// The application or industry that defines the event type (OMG `domain_name`).
    pub domain: String,
    /// The event type within its domain (OMG `type_name`).
    pub kind: String,
    /// The name of this particular event (OMG `event_name`), which is its CloudEvents `subject`.
    pub name: String,
    /// Named values that affect how the event is handled (OMG variable header). The entry `key` is
    /// the event's [ordering key](OrderKey).
    pub variable: Vec<(String, Value)>,
    /// Named application values (OMG filterable body).
    pub fields: Vec<(String, Value)>,
}

/// A structured event in decoded form: an opaque body with optional metadata.
///
/// Create one with [`Event::of_body`], and set further fields with struct update syntax.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Event {
    /// The priority, from −32767 to 32767; greater is more urgent. 0 inherits the lane's priority.
    pub priority: i16,
    /// The event expires this many milliseconds after acceptance; 0 sets no timeout of its own.
    pub timeout_ms: u32,
    /// The earliest delivery time in milliseconds since the Unix epoch (OMG StartTime); 0 means
    /// none.
    pub start_ms: u64,
    /// The expiry time in milliseconds since the Unix epoch (OMG StopTime); 0 means none.
    pub stop_ms: u64,
    /// The key by which the channel detects a duplicate of this event on any lane.
    pub dedup: Option<DedupKey>,
    /// The clusters that the event has passed through, if it came over a bridge.
    pub route: Option<Route>,
    /// The event's type, name and named values.
    pub header: Header,
    /// The payload, which the cluster does not interpret.
    pub body: Bytes,
}

/// The QoS values in an event's own header. 0 means that a value is not set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EventQos {
    /// The priority; greater is more urgent.
    pub priority: i16,
    /// The time from acceptance to expiry, in milliseconds.
    pub timeout_ms: u32,
    /// The earliest delivery time, in milliseconds since the Unix epoch.
    pub start_ms: u64,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub stop_ms: u64,
}

/// The offset of the ordering key's digest, if the event has one.
fn order_start(event: &[u8]) -> usize {
    if event.first() == Some(&TIMED) { TIMED_BYTES } else { PLAIN_BYTES }
}

/// The offset of the route, if the event has one.
fn route_start(event: &[u8]) -> usize {
    let flags = event.get(1).copied().unwrap_or(0);
    let order = if flags & ORDERED != 0 { ORDER_BYTES } else { 0 };
    order_start(event) + order + (if flags & KEYED != 0 { KEY_BYTES } else { 0 })
}

/// The length of the fixed part: everything before the header section.
fn fixed_len(event: &[u8]) -> usize {
    let start = route_start(event);
    match event.get(1) {
        Some(flags) if flags & ROUTED != 0 => {
            start + event.get(start).and_then(|first| Route::len_of(*first)).unwrap_or(1)
        }
        _ => start,
    }
}

impl Route {
    /// Reads the route of an encoded event. Returns `None` if it has none or is malformed.
    pub fn read(event: &[u8]) -> Option<Route> {
        let is_event = matches!(event.first(), Some(&(PLAIN | TIMED)));
        if !is_event || event.get(1)? & ROUTED == 0 {
            return None;
        }
        Route::parse(event.get(route_start(event)..)?)
    }
}

impl DedupKey {
    /// Reads the dedup key of an encoded event. Returns `None` if it has none or is malformed.
    pub fn read(event: &[u8]) -> Option<DedupKey> {
        let is_event = matches!(event.first(), Some(&(PLAIN | TIMED)));
        if !is_event || event.get(1)? & KEYED == 0 {
            return None;
        }
        let end = route_start(event);
        let bytes = event.get(end - KEY_BYTES..end)?.try_into().ok()?;
        Some(DedupKey(u128::from_le_bytes(bytes)))
    }
}

impl OrderKey {
    /// Reads the ordering key of an encoded event. Returns the empty key if it has none or is
    /// malformed.
    pub fn read(event: &[u8]) -> OrderKey {
        let is_event = matches!(event.first(), Some(&(PLAIN | TIMED)));
        if !is_event || event.get(1).is_none_or(|flags| flags & ORDERED == 0) {
            return OrderKey::default();
        }
        let digest = event.get(order_start(event)..).and_then(|rest| rest.first_chunk());
        OrderKey(digest.map_or(0, |bytes| u32::from_le_bytes(*bytes)))
    }
}

impl EventQos {
    /// Reads the QoS values of an encoded event. Malformed bytes yield the defaults, so validate
    /// untrusted input with [`EventBytes::check`] first.
    pub fn read(event: &[u8]) -> EventQos {
        let is_event = matches!(event.first(), Some(&(PLAIN | TIMED)));
        if event.starts_with(&ORDINARY) || !is_event {
            return EventQos::default();
        }
        let at = |place: usize| event.get(place..place + 8).and_then(|b| b.try_into().ok());
        let timed = |place| match event.first() {
            Some(&TIMED) => at(place).map_or(0, u64::from_le_bytes),
            _ => 0,
        };
        let first: [u8; 8] = at(0).unwrap_or_default();
        EventQos {
            priority: i16::from_le_bytes([first[2], first[3]]),
            timeout_ms: u32::from_le_bytes([first[4], first[5], first[6], first[7]]),
            start_ms: timed(12),
            stop_ms: timed(20),
        }
    }
}

/// The header section of an encoded event; empty if the bytes are malformed.
pub(super) fn header_section(event: &[u8]) -> &[u8] {
    if !matches!(event.first(), Some(&(PLAIN | TIMED))) {
        return &[];
    }
    let fixed = fixed_len(event);
    let length = event.get(8..12).and_then(|b| b.try_into().ok()).map_or(0, u32::from_le_bytes);
    event.get(fixed..).and_then(|rest| rest.get(..length as usize)).unwrap_or_default()
}

/// The body of an encoded event; empty if the bytes end before it.
pub(super) fn body_of(event: &[u8]) -> &[u8] {
    event.get(fixed_len(event) + header_section(event).len()..).unwrap_or_default()
}

/// Refuses a domain or type name that is too long.
fn check_type(of: TypeRef) -> Result<(), EventError> {
    let longest = of.domain.len().max(of.kind.len());
    if of.fits() { Ok(()) } else { Err(EventError::TypeName(longest)) }
}

/// An encoded event. It is validated once, then stored and delivered as these same bytes. Cheap to
/// clone.
///
/// [`Event::encode`] creates one. [`EventBytes::body`] reads the body without parsing the header,
/// and [`EventBytes::decode`] parses everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventBytes(Bytes);

/// An accepted event with its origin, as stored under a [`super::PayloadKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    /// The lane that the event was published on.
    pub lane: LaneId,
    /// The event's sequence on that lane.
    pub sequence: u64,
    /// The time of acceptance.
    pub accepted: Timestamp,
    /// The encoded event.
    pub event: EventBytes,
}

/// The error for an event that cannot be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EventError {
    /// The event, of this many bytes, ends inside its fixed part.
    #[error("event of {0} bytes is cut short: its fixed part has {PLAIN_BYTES} at least")]
    Short(usize),
    /// The encoding version is unknown.
    #[error("event version {0} is unknown: this build reads versions {PLAIN} and {TIMED}")]
    Version(u8),
    /// The flags byte has unknown bits.
    #[error("event flags {0:#010b} include some that this build does not know")]
    Flags(u8),
    /// The route is malformed.
    #[error("event has a route that does not parse")]
    Route,
    /// The header section, of this many bytes, exceeds its limit or the event's length.
    #[error(
        "the event's attributes have {0} bytes, which is over the limit of {max} or more than the whole event",
        max = limits::EVENT_HEADER_BYTES_MAX
    )]
    HeaderLength(usize),
    /// The header section is malformed.
    #[error("event header section does not parse: {0}")]
    Header(String),
    /// The domain or type name, of this many bytes, is too long.
    #[error("domain or type of {0} bytes is too long: use at most {max}", max = limits::TYPE_NAME_BYTES_MAX)]
    TypeName(usize),
    /// The event has `bytes` bytes, and the limit is `max`.
    #[error("event of {bytes} bytes is larger than the {max} allowed")]
    TooLarge { bytes: usize, max: usize },
}

impl Event {
    /// Creates an event with this body and no metadata.
    pub fn of_body(body: impl Into<Bytes>) -> Event {
        Event { body: body.into(), ..Event::default() }
    }

    /// Encodes the event.
    ///
    /// # Errors
    /// The header section exceeds [`limits::EVENT_HEADER_BYTES_MAX`], or the domain or type exceeds
    /// [`limits::TYPE_NAME_BYTES_MAX`].
    pub fn encode(&self) -> Result<EventBytes, EventError> {
        check_type(TypeRef { domain: &self.header.domain, kind: &self.header.kind })?;
        let header = if self.header == Header::default() {
            Vec::new()
        } else {
            postcard::to_stdvec(&self.header).map_err(|e| EventError::Header(e.to_string()))?
        };
        if header.len() > limits::EVENT_HEADER_BYTES_MAX {
            return Err(EventError::HeaderLength(header.len()));
        }
        let timed = self.start_ms > 0 || self.stop_ms > 0;
        let mut bytes = BytesMut::with_capacity(
            TIMED_BYTES + ORDER_BYTES + KEY_BYTES + header.len() + self.body.len(),
        );
        bytes.put_u8(if timed { TIMED } else { PLAIN });
        let keyed = if self.dedup.is_some() { KEYED } else { 0 };
        let routed = if self.route.is_some() { ROUTED } else { 0 };
        let order = OrderKey::in_header(&self.header.variable);
        let ordered = if order.is_none() { 0 } else { ORDERED };
        bytes.put_u8(keyed | routed | ordered);
        bytes.put_i16_le(self.priority);
        bytes.put_u32_le(self.timeout_ms);
        bytes.put_u32_le(header.len() as u32);
        if timed {
            bytes.put_u64_le(self.start_ms);
            bytes.put_u64_le(self.stop_ms);
        }
        if !order.is_none() {
            bytes.put_u32_le(order.0);
        }
        if let Some(DedupKey(key)) = self.dedup {
            bytes.put_u128_le(key);
        }
        if let Some(route) = &self.route {
            route.put(&mut bytes);
        }
        bytes.put_slice(&header);
        bytes.put_slice(&self.body);
        Ok(EventBytes(bytes.freeze()))
    }
}

impl EventBytes {
    /// Validates untrusted bytes as an event of at most `max` bytes. Checks the fixed part and the
    /// lengths of domain and type; the rest of the header section is parsed on demand.
    pub fn check(bytes: Bytes, max: usize) -> Result<EventBytes, EventError> {
        if bytes.len() > max {
            return Err(EventError::TooLarge { bytes: bytes.len(), max });
        }
        if bytes.len() < PLAIN_BYTES {
            return Err(EventError::Short(bytes.len()));
        }
        if bytes[0] != PLAIN && bytes[0] != TIMED {
            return Err(EventError::Version(bytes[0]));
        }
        if bytes[1] & !(KEYED | ROUTED | ORDERED) != 0 {
            return Err(EventError::Flags(bytes[1]));
        }
        let event = EventBytes(bytes);
        if event.0.len() < event.fixed_len() {
            return Err(EventError::Short(event.0.len()));
        }
        if event.0[1] & ROUTED != 0 && event.route().is_none() {
            return Err(EventError::Route);
        }
        let header = event.header_len();
        if header > limits::EVENT_HEADER_BYTES_MAX || event.fixed_len() + header > event.0.len() {
            return Err(EventError::HeaderLength(header));
        }
        if let Some(of) = TypeRef::of_section(header_section(&event.0)) {
            check_type(of)?;
        }
        Ok(event)
    }

    fn fixed_len(&self) -> usize {
        fixed_len(&self.0)
    }

    /// Whether a node with this `event_bytes_max` takes the event. Only its body counts, because bridges and
    /// rescues add to the rest, and the largest events must still reach a cluster with the same limit.
    #[doc(hidden)]
    pub fn fits(&self, event_bytes_max: usize) -> bool {
        self.body().len() <= event_bytes_max && self.len() <= limits::EVENT_BYTES_CEILING
    }

    /// Refuses an event that does not [fit](Self::fits), and names the limit that it exceeds.
    #[doc(hidden)]
    pub fn check_size(&self, event_bytes_max: usize) -> Result<(), Rejection> {
        if self.fits(event_bytes_max) {
            return Ok(());
        }
        let (body, whole, ceiling) = (self.body().len(), self.len(), limits::EVENT_BYTES_CEILING);
        let (message, hint) = if body > event_bytes_max {
            (
                format!(
                    "the event's body has {body} bytes, and event_bytes_max is {event_bytes_max}"
                ),
                "publish a reference to the data, or raise the nodes' event_bytes_max",
            )
        } else {
            (
                format!(
                    "the event has {whole} bytes with its attributes, and the limit is {ceiling}"
                ),
                "publish a reference to the data",
            )
        };
        Err(Rejection::new(Code::EventTooLarge, message).hint(hint))
    }

    /// Whether an encoded event has a dedup key or a route, by which duplicates are detected.
    pub fn tells_repeats(event: &[u8]) -> bool {
        matches!(event, [PLAIN | TIMED, flags, ..] if *flags & (KEYED | ROUTED) != 0)
    }

    /// The event's dedup key, if it has one.
    pub fn dedup_key(&self) -> Option<DedupKey> {
        DedupKey::read(&self.0)
    }

    /// Whether the event came over a bridge.
    pub fn is_routed(&self) -> bool {
        self.0[1] & ROUTED != 0
    }

    /// The event's route, if it came over a bridge.
    pub fn route(&self) -> Option<Route> {
        Route::read(&self.0)
    }

    /// Returns a copy with `route` as its route, for the next hop.
    pub fn routed(&self, route: &Route) -> EventBytes {
        let (start, end) = (route_start(&self.0), self.fixed_len());
        let mut bytes = BytesMut::with_capacity(self.0.len() + 64 + 8 * limits::HOPS_MAX);
        bytes.put_slice(&self.0[..start]);
        bytes[1] |= ROUTED;
        route.put(&mut bytes);
        bytes.put_slice(&self.0[end..]);
        EventBytes(bytes.freeze())
    }

    /// Removes the dedup key.
    pub fn unkeyed(self) -> EventBytes {
        if self.dedup_key().is_none() {
            return self;
        }
        let start = route_start(&self.0);
        let mut bytes = BytesMut::from(&self.0[..start - KEY_BYTES]);
        bytes[1] &= !KEYED;
        bytes.put_slice(&self.0[start..]);
        EventBytes(bytes.freeze())
    }

    /// Returns a copy without a route, which a channel treats as a new event.
    pub fn unrouted(&self) -> EventBytes {
        let mut bytes = BytesMut::from(&self.0[..route_start(&self.0)]);
        bytes[1] &= !ROUTED;
        bytes.put_slice(&self.0[self.fixed_len()..]);
        EventBytes(bytes.freeze())
    }

    /// Removes the acceptance time and the position at the origin from the route.
    pub fn undated(self) -> EventBytes {
        match self.route() {
            Some(route) if route.accepted > Timestamp(0) => {
                self.routed(&Route { accepted: Timestamp(0), first: None, ..route })
            }
            _ => self,
        }
    }

    /// Replaces the priority.
    pub fn prioritized(self, priority: i16) -> EventBytes {
        let mut bytes = BytesMut::from(self.0);
        bytes[2..4].copy_from_slice(&priority.to_le_bytes());
        EventBytes(bytes.freeze())
    }

    /// Subtracts `millis` from the timeout, leaving at least 1 ms. An event without a timeout is
    /// unchanged.
    pub fn having_waited(self, millis: u64) -> EventBytes {
        let timeout = u64::from(self.qos().timeout_ms);
        if timeout == 0 || millis == 0 {
            return self;
        }
        let left = timeout.saturating_sub(millis).max(1) as u32;
        let mut bytes = BytesMut::from(self.0);
        bytes[4..8].copy_from_slice(&left.to_le_bytes());
        EventBytes(bytes.freeze())
    }

    /// Clears the timeout, start time and stop time. The length stays the same.
    pub fn untimed(self) -> EventBytes {
        let EventQos { timeout_ms, start_ms, stop_ms, .. } = self.qos();
        if (timeout_ms, start_ms, stop_ms) == (0, 0, 0) {
            return self;
        }
        let mut bytes = BytesMut::from(self.0);
        bytes[4..8].fill(0);
        if bytes[0] == TIMED {
            bytes[PLAIN_BYTES..TIMED_BYTES].fill(0);
        }
        EventBytes(bytes.freeze())
    }

    /// Whether it has a stop time. For an event without times, this reads one byte.
    #[doc(hidden)]
    pub fn has_stop_time(&self) -> bool {
        self.0[0] == TIMED && self.qos().stop_ms > 0
    }

    fn header_len(&self) -> usize {
        u32::from_le_bytes([self.0[8], self.0[9], self.0[10], self.0[11]]) as usize
    }

    /// The event's own priority, timeout, start time and stop time.
    pub fn qos(&self) -> EventQos {
        EventQos::read(&self.0)
    }

    /// The event's type. Empty if it has none or the header section is malformed.
    pub fn event_type(&self) -> TypeRef<'_> {
        TypeRef::read(&self.0)
    }

    /// Parses the header section.
    pub fn header(&self) -> Result<Header, EventError> {
        let section = &self.0[self.fixed_len()..self.fixed_len() + self.header_len()];
        if section.is_empty() {
            return Ok(Header::default());
        }
        postcard::from_bytes(section).map_err(|e| EventError::Header(e.to_string()))
    }

    /// The body. It shares the event's buffer.
    pub fn body(&self) -> Bytes {
        self.0.slice(self.fixed_len() + self.header_len()..)
    }

    /// The encoded header section and the body, borrowed.
    #[doc(hidden)]
    pub fn sections(&self) -> (&[u8], &[u8]) {
        self.0[self.fixed_len()..].split_at(self.header_len())
    }

    /// Parses the whole event.
    pub fn decode(&self) -> Result<Event, EventError> {
        let EventQos { priority, timeout_ms, start_ms, stop_ms } = self.qos();
        Ok(Event {
            priority,
            timeout_ms,
            start_ms,
            stop_ms,
            dedup: self.dedup_key(),
            route: self.route(),
            header: self.header()?,
            body: self.body(),
        })
    }

    /// The complete encoding.
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// The length of the complete encoding, in bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Always false, because every event has a fixed part.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterId, ProxyId};
    use super::*;

    fn sample() -> Event {
        Event {
            priority: -7,
            timeout_ms: 1500,
            start_ms: 0,
            stop_ms: 0,
            dedup: None,
            route: None,
            header: Header {
                domain: "Telecom".into(),
                kind: "Alarm".into(),
                name: "disk".into(),
                variable: vec![("ttl".into(), Value::Int(3))],
                fields: vec![("level".into(), Value::Float(0.5)), ("on".into(), Value::Bool(true))],
            },
            body: Bytes::from_static(b"hello"),
        }
    }

    #[test]
    fn round_trip() {
        let bytes = sample().encode().unwrap();
        let back = EventBytes::check(bytes.as_bytes().clone(), 1 << 20).unwrap();
        assert_eq!(back.decode().unwrap(), sample());
        let keyed = Event { dedup: Some(DedupKey::of("here", "7")), ..sample() };
        let bytes = keyed.encode().unwrap();
        assert_eq!(bytes.dedup_key(), keyed.dedup);
        assert_eq!(bytes.event_type().kind, "Alarm");
        let back = EventBytes::check(bytes.as_bytes().clone(), 1 << 20).unwrap();
        assert_eq!(back.decode().unwrap(), keyed);
        let both = Event { start_ms: 9, ..keyed };
        assert_eq!(both.encode().unwrap().decode().unwrap(), both);
        let timed = Event { stop_ms: 7 << 40, ..sample() };
        let bytes = timed.encode().unwrap();
        let back = EventBytes::check(bytes.as_bytes().clone(), 1 << 20).unwrap();
        assert_eq!(back.decode().unwrap(), timed);
        assert_eq!(back.body(), sample().body);
    }

    #[test]
    fn golden_bytes() {
        let bytes = Event { priority: 2, timeout_ms: 3, ..Event::of_body("hi") }.encode().unwrap();
        assert_eq!(&bytes.as_bytes()[..], b"\x01\x00\x02\x00\x03\x00\x00\x00\x00\x00\x00\x00hi");
        let event = Event { start_ms: 1, stop_ms: 258, ..Event::of_body("hi") };
        let bytes = event.encode().unwrap();
        let fixed = b"\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00";
        let times = b"\x01\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0hi";
        assert_eq!(bytes.as_bytes(), &[&fixed[..], &times[..]].concat());
    }

    #[test]
    fn keys_tell_source_and_id_apart() {
        let keys = [("a", "bc"), ("ab", "c"), ("", "abc"), ("abc", "")];
        let keys: std::collections::BTreeSet<_> =
            keys.into_iter().map(|(source, id)| DedupKey::of(source, id)).collect();
        assert_eq!(keys.len(), 4);
        let event = Event { dedup: Some(DedupKey(258)), ..Event::of_body("hi") };
        let bytes = event.encode().unwrap();
        let fixed = b"\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00";
        let key = b"\x02\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0hi";
        assert_eq!(bytes.as_bytes(), &[&fixed[..], &key[..]].concat());
        // The flags announce a key, but the bytes end before it.
        let cut = bytes.as_bytes().slice(..20);
        assert_eq!(EventBytes::check(cut.clone(), 64), Err(EventError::Short(20)));
        assert_eq!(DedupKey::read(&cut), None);
    }

    #[test]
    fn the_header_named_key_is_the_ordering_key() {
        let with = |value: Value| {
            let mut event = sample();
            event.header.variable.push(("key".into(), value));
            event
        };
        let text = with(Value::Text("7".into()));
        let timed = Event { stop_ms: 5, dedup: Some(DedupKey(9)), ..text.clone() };
        for event in [&text, &with(Value::Int(7)), &timed] {
            let bytes = event.encode().unwrap();
            assert_eq!(OrderKey::read(bytes.as_bytes()), OrderKey::of("7"));
            assert_eq!(bytes.dedup_key(), event.dedup);
            let back = EventBytes::check(bytes.as_bytes().clone(), 1 << 20).unwrap();
            assert_eq!(back.decode().unwrap(), *event);
        }
        let plain = sample().encode().unwrap();
        assert!(OrderKey::read(plain.as_bytes()).is_none());
        let bytes = text.encode().unwrap();
        assert_eq!(bytes.as_bytes()[1], 4);
        // CRC-32, as gzip has it.
        assert_eq!(bytes.as_bytes()[12..16], 0x6abf_4a82_u32.to_le_bytes());
        let cut = bytes.as_bytes().slice(..15);
        assert_eq!(EventBytes::check(cut.clone(), 64), Err(EventError::Short(15)));
        assert!(OrderKey::read(&cut).is_none());
    }

    #[test]
    fn a_route_is_written_anew_on_each_hop() {
        let route = |path: &[u64], seq| Route {
            path: path.iter().copied().map(ClusterId).collect(),
            proxy: ProxyId(4),
            seq,
            floor: seq - 1,
            accepted: Timestamp(seq % 2),
            first: None,
        };
        let keyed = Event { dedup: Some(DedupKey(9)), stop_ms: 5, ..sample() };
        for event in [sample(), keyed, Event::of_body("hi")] {
            let plain = event.encode().unwrap();
            assert_eq!(plain.route(), None);
            let first = plain.routed(&route(&[1], 7));
            let second = first.routed(&route(&[1, 2, 3], 8));
            let expected = Event { route: Some(route(&[1, 2, 3], 8)), ..event };
            assert_eq!(second, expected.encode().unwrap());
            let back = EventBytes::check(second.as_bytes().clone(), 1 << 20).unwrap();
            assert_eq!(back.decode().unwrap(), expected);
            assert_eq!(first.route().map(|r| (r.origin(), r.seq)), Some((ClusterId(1), 7)));
            assert_eq!(second.unrouted(), plain);
            let undated = first.undated();
            let said = undated.route().map(|route| (route.seq, route.accepted));
            assert_eq!((said, undated.unrouted()), (Some((7, Timestamp(0))), plain));
        }
        // Truncated, too many hops, and no hops.
        let mut bytes = Event::of_body("").encode().unwrap().routed(&route(&[1], 7)).0.to_vec();
        let check = |bytes: &[u8]| EventBytes::check(Bytes::copy_from_slice(bytes), 64);
        assert_eq!(check(&bytes[..40]), Err(EventError::Short(40)));
        for hops in [0, limits::HOPS_MAX as u8 + 1, 0x80, 0x80 + limits::HOPS_MAX as u8 + 1] {
            bytes[12] = hops;
            assert_eq!(check(&bytes), Err(EventError::Route));
        }
        bytes[1] = 8;
        assert_eq!(check(&bytes), Err(EventError::Flags(8)));
    }

    #[test]
    fn bad_bytes_are_named() {
        let good = sample().encode().unwrap().as_bytes().to_vec();
        let check = |bytes: Vec<u8>| EventBytes::check(Bytes::from(bytes), 64);
        assert_eq!(check(good[..11].to_vec()), Err(EventError::Short(11)));
        assert_eq!(check(vec![0; 65]), Err(EventError::TooLarge { bytes: 65, max: 64 }));
        assert_eq!(check(vec![9; 12]), Err(EventError::Version(9)));
        let mut long = vec![0; 12];
        (long[0], long[8]) = (1, 1);
        assert_eq!(check(long), Err(EventError::HeaderLength(1)));
        let mut short = vec![0; 27];
        short[0] = 2;
        assert_eq!(check(short), Err(EventError::Short(27)));
        let mut garbled = good.clone();
        garbled[12] = 0xff;
        let parsed = EventBytes::check(Bytes::from(garbled), 1 << 20).unwrap();
        assert!(matches!(parsed.header(), Err(EventError::Header(_))));
    }

    #[test]
    fn a_refusal_for_size_names_the_bytes_that_count() {
        let ceiling = limits::EVENT_BYTES_CEILING;
        let check = |bytes, max| {
            let event = Event::of_body(vec![0; bytes]).with_subject("subject").encode().unwrap();
            event.check_size(max).map_err(|refusal| refusal.message)
        };
        assert_eq!(check(64, 64), Ok(()));
        assert_eq!(
            check(65, 64).unwrap_err(),
            "the event's body has 65 bytes, and event_bytes_max is 64"
        );
        let refusal = check(ceiling, ceiling).unwrap_err();
        assert!(refusal.ends_with(&format!("attributes, and the limit is {ceiling}")), "{refusal}");
    }
}
