//! Sends a large request in parts, so that it does not hold up heartbeats on a narrow link.
//!
//! Heartbeats have their own connection, but share the network's queues with it. TCP fills those
//! queues, and openraft discards an answer that takes longer than a heartbeat interval. So only one
//! part is under way at a time, and its size is what the link carries in half of that interval.
//!
//! Each part but the last follows an empty one. The time between their answers is the part's
//! transfer time, without the latency of the network or of a busy peer, which smaller parts would
//! not reduce. On a fast link the size soon exceeds every request, and requests go whole.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::types::limits::{PEER_FRAME_BYTES_MAX, SMALL_MESSAGE_BYTES};

use super::rpc::PartHead;

/// The smallest part. A request of up to this size always goes whole. It takes about 130 ms on the
/// slowest supported link; smaller parts would starve a link with long round trips.
pub(super) const PART_BYTES_MIN: usize = 16 << 10;

/// The size of the parts on one link. It follows the measured transfer times.
#[derive(Debug)]
pub(super) struct PartSize {
    heartbeat: Duration,
    bytes: usize,
    /// The latest round trip of an empty part.
    round_trip: Duration,
    /// When a large message was last answered.
    large_at: Duration,
}

impl PartSize {
    /// For a link that heartbeats cross at this interval.
    pub fn new(heartbeat: Duration) -> PartSize {
        let (round_trip, large_at) = Default::default();
        PartSize { heartbeat, bytes: SMALL_MESSAGE_BYTES, round_trip, large_at }
    }

    /// The size of the next part. After a pause it starts small, because the link may have changed.
    pub fn next(&mut self, now: Duration) -> usize {
        if now > self.large_at + self.heartbeat {
            self.bytes = self.bytes.min(SMALL_MESSAGE_BYTES);
        }
        self.bytes
    }

    /// Records the round trip of an empty part.
    pub fn probed(&mut self, round_trip: Duration) {
        self.round_trip = round_trip;
    }

    /// Records that a message of `bytes` was answered after `took`.
    pub fn answered(&mut self, bytes: usize, took: Duration, now: Duration) {
        let transfer = took.saturating_sub(self.round_trip);
        let allowed = self.heartbeat / 2;
        let fits = bytes as u128 * allowed.as_nanos() / transfer.as_nanos().max(1);
        // One measurement may be off: a packet was lost, or a rate limiter let a burst through.
        let fits = fits.clamp(bytes as u128 / 4, bytes as u128 * 2) as usize;
        self.bytes = match transfer <= allowed {
            true => self.bytes.max(fits),
            false => self.bytes.min(fits).max(PART_BYTES_MIN),
        };
        if bytes >= SMALL_MESSAGE_BYTES {
            self.large_at = now;
        }
    }

    /// Records that a message got no answer in time.
    pub fn timed_out(&mut self) {
        self.bytes = PART_BYTES_MIN;
    }
}

/// Removes the first `bytes` bytes from `buffers` and returns them, without copying.
pub(super) fn take_front(buffers: &mut VecDeque<Bytes>, mut bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while bytes > 0
        && let Some(mut buffer) = buffers.pop_front()
    {
        if buffer.len() > bytes {
            buffers.push_front(buffer.split_off(bytes));
        }
        bytes -= buffer.len();
        taken.push(buffer);
    }
    taken
}

/// Joins the parts that arrive on one connection. It holds one request, of at most a frame's size.
#[derive(Debug, Default)]
pub(super) struct Assembler {
    /// The number and the length of the request, and what has arrived of it.
    begun: Option<((u64, u32), BytesMut)>,
}

impl Assembler {
    /// Adds a part, and returns the encoded request if that completes it. A first part replaces an
    /// unfinished request, whose sender has given up.
    pub fn add(&mut self, head: PartHead, part: &[u8]) -> Result<Option<Bytes>, String> {
        let PartHead { request, offset, total } = head;
        let end = offset as usize + part.len();
        if total as usize > PEER_FRAME_BYTES_MAX || end > total as usize {
            return Err(format!("a part ends at byte {end} of a request of {total} bytes"));
        }
        if part.is_empty() {
            return Ok(None);
        }
        if offset == 0 {
            self.begun = Some(((request, total), BytesMut::with_capacity(total as usize)));
        }
        match &mut self.begun {
            Some((of, arrived)) if *of == (request, total) && arrived.len() == offset as usize => {
                arrived.extend_from_slice(part);
            }
            _ => return Err(format!("the parts before byte {offset} of the request are missing")),
        }
        Ok(self.begun.take_if(|_| end == total as usize).map(|(_, whole)| whole.freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(80);

    /// A sender on a link with virtual time.
    struct Sender {
        size: PartSize,
        now: Duration,
    }

    impl Sender {
        fn new() -> Sender {
            Sender { size: PartSize::new(HEARTBEAT), now: Duration::ZERO }
        }

        /// Sends `count` parts, and returns the size of the next.
        fn send(&mut self, count: usize, bytes_per_s: u64, round_trip_ms: u64) -> usize {
            let round_trip = Duration::from_millis(round_trip_ms);
            for _ in 0..count {
                let bytes = self.size.next(self.now);
                let took = round_trip + Duration::from_secs(bytes as u64) / bytes_per_s as u32;
                self.now += took;
                self.size.probed(round_trip);
                self.size.answered(bytes, took, self.now);
            }
            self.size.next(self.now)
        }
    }

    #[test]
    fn a_part_takes_half_a_heartbeat_interval_whatever_the_rate() {
        let mut sender = Sender::new();
        for bytes_per_s in [500_000, 125_000_000, 1_000_000, 10_000_000] {
            assert_eq!(sender.send(12, bytes_per_s, 0) as u64, bytes_per_s * 40 / 1000);
        }
        assert_eq!(sender.send(12, 1_000, 0), PART_BYTES_MIN);
    }

    #[test]
    fn latency_makes_no_part_smaller() {
        let after = |round_trip_ms| Sender::new().send(12, 100_000_000, round_trip_ms);
        assert_eq!([10, 30, 500].map(after), [4_000_000; 3]);
    }

    #[test]
    fn a_pause_or_a_timeout_makes_parts_small_but_never_larger() {
        for (bytes_per_s, paused) in [(100_000_000, SMALL_MESSAGE_BYTES), (500_000, 20_000)] {
            let mut sender = Sender::new();
            sender.send(12, bytes_per_s, 0);
            let later = sender.now + 2 * HEARTBEAT;
            // A small request says nothing about large ones.
            sender.size.answered(2_000, Duration::from_millis(20), later);
            assert_eq!(sender.size.next(later), paused);
            sender.size.timed_out();
            assert_eq!(sender.size.next(later), PART_BYTES_MIN);
        }
    }

    #[test]
    fn parts_of_any_size_add_up_to_the_request() {
        for size in 1..9 {
            let mut rest = VecDeque::from(["abc", "", "d", "efgh"].map(Bytes::from));
            let (mut assembler, mut whole) = (Assembler::default(), None);
            for offset in (0..8).step_by(size) {
                assert_eq!(whole, None);
                let head = PartHead { request: 1, offset, total: 8 };
                assert_eq!(assembler.add(head, &[]), Ok(None));
                whole = assembler.add(head, &take_front(&mut rest, size).concat()).unwrap();
            }
            assert_eq!(whole, Some(Bytes::from("abcdefgh")));
        }
    }

    #[test]
    fn a_part_that_does_not_continue_the_request_is_refused() {
        let mut assembler = Assembler::default();
        let mut add = |request, offset, total, part: &str| {
            assembler.add(PartHead { request, offset, total }, part.as_bytes())
        };
        assert!(add(1, 2, 4, "cd").is_err(), "it began on another connection");
        assert!(add(1, 0, u32::MAX, "ab").is_err(), "no frame is so large");
        assert_eq!(add(1, 0, 4, "ab"), Ok(None));
        assert_eq!(add(2, 0, 4, "AB"), Ok(None));
        assert!(add(1, 2, 4, "cd").is_err(), "it was replaced");
        assert!(add(2, 3, 4, "D").is_err(), "a gap");
        assert!(add(2, 2, 4, "CDE").is_err(), "beyond the end");
        assert!(add(2, 2, 3, "C").is_err(), "another length");
        assert_eq!(add(2, 2, 4, "CD"), Ok(Some("ABCD".into())));
    }
}
