//! Self-identifying event bodies: a receiver can tell which event it got and whether it is intact.

use super::EventId;

/// The shortest body.
pub const BYTES_MIN: usize = 8;

/// The body of an event, `bytes` long: its id, followed by filler derived from the id.
pub fn make(event: EventId, bytes: usize) -> Vec<u8> {
    let mut body = event.to_le_bytes().to_vec();
    let mut filler = fastrand::Rng::with_seed(event);
    body.resize_with(bytes.max(BYTES_MIN), || filler.u8(..));
    body
}

/// The id of the event with this body.
pub fn event(body: &[u8]) -> Option<EventId> {
    body.first_chunk().map(|id| u64::from_le_bytes(*id))
}

/// The digest recorded in [`super::What::Publish`] and [`super::What::Delivered`].
pub fn digest(body: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_names_its_event() {
        let made = make(77, 100);
        assert_eq!((made.len(), event(&made)), (100, Some(77)));
        assert_eq!(event(&made[..7]), None);
        assert_ne!(digest(&made), digest(&made[..99]));
    }
}
