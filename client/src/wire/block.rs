//! The events of a publish, concatenated: each is its length (`u32`, little endian) followed by its
//! bytes. The log stores the same bytes.

use bytes::{BufMut, Bytes, BytesMut};

use super::codec::WireError;
use crate::types::{EventBytes, EventError, limits};

const LEN_BYTES: usize = 4;

/// The validated events of one [`Publish`](super::Publish): each is its length (`u32`, little
/// endian) followed by its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventsBlock {
    count: u32,
    routed: bool,
    stops: bool,
    bytes: Bytes,
}

impl EventsBlock {
    /// Validates an untrusted block. It must hold exactly `count` well-formed events whose bodies have at most
    /// `event_bytes_max` bytes each, and `count` must be 1 to [`limits::FRAME_EVENTS_MAX`].
    pub fn check(
        bytes: Bytes,
        count: u32,
        event_bytes_max: usize,
    ) -> Result<EventsBlock, WireError> {
        let kind = <super::Publish as super::Payload>::KIND;
        if count as usize > limits::FRAME_EVENTS_MAX {
            let (found, max) = (count as usize, limits::FRAME_EVENTS_MAX);
            return Err(WireError::TooMany { kind, what: "events", found, max });
        }
        let (mut found, mut routed, mut stops) = (0u32, false, false);
        for event in events(&bytes, event_bytes_max) {
            let event = event?;
            routed |= event.is_routed();
            stops |= event.has_stop_time();
            found += 1;
        }
        if found != count || count == 0 {
            let why = format!("{count} events are announced and {found} follow");
            return Err(WireError::Malformed { kind, why });
        }
        Ok(EventsBlock { count, routed, stops, bytes })
    }

    /// The number of events.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Whether any event came over a bridge.
    pub fn is_routed(&self) -> bool {
        self.routed
    }

    /// Whether any event has a stop time.
    pub fn has_stop_times(&self) -> bool {
        self.stops
    }

    /// The events, sharing the block's bytes.
    pub fn events(&self) -> impl Iterator<Item = EventBytes> + '_ {
        events(&self.bytes, limits::EVENT_BYTES_CEILING).map_while(Result::ok)
    }

    /// The block of the first `count` events, which shares this one's bytes.
    pub fn first(&self, count: u32) -> EventsBlock {
        let (mut end, mut routed, mut stops) = (0, false, false);
        for event in self.events().take(count as usize) {
            (end, routed) = (end + LEN_BYTES + event.len(), routed || event.is_routed());
            stops |= event.has_stop_time();
        }
        EventsBlock { count: count.min(self.count), routed, stops, bytes: self.bytes.slice(..end) }
    }

    /// The bytes of the block.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Converts the block into its bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }
}

/// Iterates over the events of a block, and ends after the first error.
fn events(block: &Bytes, max: usize) -> impl Iterator<Item = Result<EventBytes, WireError>> + '_ {
    let mut at = 0;
    let mut position = 0;
    std::iter::from_fn(move || {
        if at >= block.len() {
            return None;
        }
        let event = event_at(block, at, max, position);
        at = match &event {
            Ok(event) => at + LEN_BYTES + event.len(),
            Err(_) => block.len(),
        };
        position += 1;
        Some(event)
    })
}

fn event_at(
    block: &Bytes,
    at: usize,
    max: usize,
    position: usize,
) -> Result<EventBytes, WireError> {
    let cut = WireError::Block { position };
    let len =
        block.get(at..).and_then(|rest| rest.first_chunk::<LEN_BYTES>()).ok_or(cut.clone())?;
    let start = at + LEN_BYTES;
    let end = start + u32::from_le_bytes(*len) as usize;
    if end > block.len() {
        return Err(cut);
    }
    let refused = |error| WireError::Event { position, error };
    let event =
        EventBytes::check(block.slice(start..end), limits::EVENT_BYTES_CEILING).map_err(refused)?;
    if !event.fits(max) {
        return Err(refused(EventError::TooLarge { bytes: event.body().len(), max }));
    }
    Ok(event)
}

/// Collects events into a block.
#[derive(Debug, Default)]
pub struct EventsBlockBuilder {
    count: u32,
    routed: bool,
    stops: bool,
    bytes: BytesMut,
}

impl EventsBlockBuilder {
    /// Creates an empty builder.
    pub fn new() -> EventsBlockBuilder {
        EventsBlockBuilder::default()
    }

    /// Creates a builder with capacity for as many of `events` as fit a frame, to avoid
    /// reallocation.
    pub fn sized_for<'a>(events: impl Iterator<Item = &'a EventBytes>) -> EventsBlockBuilder {
        let sizes = events.take(limits::FRAME_EVENTS_MAX).map(|event| LEN_BYTES + event.len());
        let bytes = BytesMut::with_capacity(sizes.sum::<usize>().min(limits::FRAME_BYTES_TARGET));
        EventsBlockBuilder { bytes, ..EventsBlockBuilder::default() }
    }

    /// Whether one more event keeps the block within the limits of a frame. An empty block takes
    /// any event.
    pub fn has_room(&self, event: &EventBytes) -> bool {
        self.count == 0
            || (self.count as usize) < limits::FRAME_EVENTS_MAX
                && self.bytes.len() + LEN_BYTES + event.len() <= limits::FRAME_BYTES_TARGET
    }

    /// Appends an event. Check [`EventsBlockBuilder::has_room`] first.
    pub fn push(&mut self, event: &EventBytes) {
        self.bytes.reserve(LEN_BYTES + event.len());
        self.bytes.put_u32_le(event.len() as u32);
        self.bytes.put_slice(event.as_bytes());
        self.count += 1;
        self.routed |= event.is_routed();
        self.stops |= event.has_stop_time();
    }

    /// The number of events so far.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Bytes of the block so far.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the block has no events.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the block and resets the builder.
    pub fn finish(&mut self) -> EventsBlock {
        let (count, routed) = (std::mem::take(&mut self.count), std::mem::take(&mut self.routed));
        let stops = std::mem::take(&mut self.stops);
        EventsBlock { count, routed, stops, bytes: self.bytes.split().freeze() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Event;

    fn event(bytes: usize) -> EventBytes {
        Event::of_body(vec![7; bytes - 12]).encode().unwrap()
    }

    fn block_of(sizes: &[usize]) -> EventsBlock {
        let mut builder = EventsBlockBuilder::new();
        sizes.iter().for_each(|&bytes| builder.push(&event(bytes)));
        builder.finish()
    }

    #[test]
    fn what_is_pushed_comes_back() {
        let block = block_of(&[12, 13, 300]);
        let checked = EventsBlock::check(block.as_bytes().clone(), 3, 300).unwrap();
        assert_eq!(checked, block);
        assert_eq!(checked.events().map(|e| e.len()).collect::<Vec<_>>(), [12, 13, 300]);
    }

    #[test]
    fn a_builder_starts_afresh_and_knows_its_limits() {
        let mut builder = EventsBlockBuilder::new();
        assert!(builder.has_room(&event(limits::FRAME_BYTES_TARGET * 2)), "empty takes any");
        builder.push(&event(100));
        assert!(builder.has_room(&event(100)));
        assert!(!builder.has_room(&event(limits::FRAME_BYTES_TARGET - 104)), "by bytes");
        assert_eq!((builder.count(), builder.len()), (1, 104));
        assert_eq!(builder.finish().count(), 1);
        assert!(builder.is_empty());
        (0..limits::FRAME_EVENTS_MAX).for_each(|_| builder.push(&event(12)));
        assert!(!builder.has_room(&event(12)), "by count");
    }

    #[test]
    fn bad_blocks_are_named() {
        let good = block_of(&[20, 30]).into_bytes();
        let check = |bytes: Bytes, count| EventsBlock::check(bytes, count, 30).unwrap_err();
        let malformed = |e| matches!(e, WireError::Malformed { .. });
        assert!(malformed(check(good.clone(), 1)), "more than announced");
        assert!(malformed(check(good.clone(), 3)), "fewer than announced");
        assert!(malformed(check(Bytes::new(), 0)), "none");
        assert_eq!(check(good.slice(..good.len() - 1), 2), WireError::Block { position: 1 });
        assert_eq!(check(good.slice(..good.len() - 32), 2), WireError::Block { position: 1 });
        assert!(matches!(check(good, u32::MAX), WireError::TooMany { .. }));
        assert_eq!(
            check(block_of(&[12 + 30, 12 + 31]).into_bytes(), 2),
            WireError::Event { position: 1, error: EventError::TooLarge { bytes: 31, max: 30 } }
        );
        assert_eq!(
            check(Bytes::from_static(&[1, 0, 0, 0, 9]), 1),
            WireError::Event { position: 0, error: EventError::Short(1) }
        );
    }
}
