//! How many bytes may be under way to a peer.
//!
//! Heartbeats have their own connection, but share the network's queues with the others, and TCP
//! fills those queues. So the window is what the link carries in one round trip and half a heartbeat
//! interval: enough to keep a long link busy, and little enough for a narrow one.
//!
//! It is measured by empty [parts](super::parts), which a peer answers as soon as it reads them. One
//! on an idle link gives the round trip. One behind data says how long the data has queued, without
//! the time of the peer's disk.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::limits::SMALL_MESSAGE_BYTES;

/// The smallest window, and the smallest part. It takes about 130 ms on the slowest supported link.
pub(super) const WINDOW_BYTES_MIN: usize = 16 << 10;
/// The largest window.
const WINDOW_BYTES_MAX: usize = 32 << 20;
/// A long wait may mean a longer route and not a queue. If the round trip was not measured for this
/// long and ten round trips, the link is emptied to find out.
const ROUND_TRIP_AGE_MAX: Duration = Duration::from_secs(1);

/// The window of one link.
#[derive(Debug)]
pub(super) struct Window {
    heartbeat: Duration,
    bytes: usize,
    /// The messages that the peer is not known to have read, oldest first, and their bytes.
    sent: VecDeque<Sent>,
    under_way: usize,
    /// The bytes sent since the last message that is timed.
    untimed: usize,
    round_trip: Duration,
    round_trip_asked_at: Option<Duration>,
    /// Nothing is sent until the link is idle.
    is_draining: bool,
    /// The link has queued too much since the window last started small.
    has_queued: bool,
    /// When the window last proved right for much data.
    proved_at: Duration,
}

#[derive(Debug)]
struct Sent {
    id: u64,
    bytes: usize,
    /// If the peer answers on arrival: when it was sent, and the bytes under way then.
    timed: Option<(Duration, usize)>,
}

impl Window {
    /// For a link that heartbeats cross at this interval.
    pub fn new(heartbeat: Duration) -> Window {
        Window {
            heartbeat,
            bytes: SMALL_MESSAGE_BYTES,
            sent: VecDeque::new(),
            under_way: 0,
            untimed: 0,
            round_trip: Duration::ZERO,
            round_trip_asked_at: None,
            is_draining: false,
            has_queued: false,
            proved_at: Duration::ZERO,
        }
    }

    /// The most bytes in one message. After a pause it starts small: the link may have changed.
    pub fn part_bytes(&mut self, now: Duration) -> usize {
        if self.under_way == 0 && now > self.proved_at + 4 * (self.heartbeat + self.round_trip) {
            self.bytes = self.bytes.min(SMALL_MESSAGE_BYTES);
            self.has_queued = false;
        }
        // A part is answered when all of it has arrived, so it may take half of the allowed wait.
        let allowed = self.heartbeat / 2;
        let share = allowed.div_duration_f64(self.round_trip + allowed) / 2.0;
        ((self.bytes as f64 * share) as usize).max(WINDOW_BYTES_MIN)
    }

    /// The bytes that the peer is not known to have read.
    pub fn under_way(&self) -> usize {
        self.under_way
    }

    /// Whether a message of `bytes` may be sent now.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.under_way == 0 || (!self.is_draining && self.under_way + bytes <= self.bytes)
    }

    /// Whether an empty part should go before the next message, to measure the round trip.
    pub fn wants_round_trip(&self, now: Duration) -> bool {
        let is_due = self.round_trip_asked_at.is_none_or(|at| now >= at + self.heartbeat);
        self.under_way == 0 && is_due
    }

    /// Whether an empty part should follow the last message, to learn of its arrival.
    pub fn wants_receipt(&self) -> bool {
        self.untimed >= self.bytes / 4
    }

    /// Records a request, whose answer may wait for the peer's disk.
    pub fn sent_request(&mut self, id: u64, bytes: usize) {
        self.under_way += bytes;
        self.untimed += bytes;
        self.sent.push_back(Sent { id, bytes, timed: None });
    }

    /// Records a part that the peer answers on arrival.
    pub fn sent_part(&mut self, id: u64, bytes: usize, now: Duration) {
        self.under_way += bytes;
        self.untimed = 0;
        if self.under_way == 0 {
            self.round_trip_asked_at = Some(now);
            self.is_draining = false;
        }
        self.sent.push_back(Sent { id, bytes, timed: Some((now, self.under_way)) });
    }

    /// Records an answer. The peer has read that message and all before it.
    pub fn answered(&mut self, id: u64, now: Duration) {
        let Some(position) = self.sent.iter().position(|sent| sent.id == id) else { return };
        let timed = self.sent[position].timed;
        self.under_way -= self.sent.drain(..=position).map(|sent| sent.bytes).sum::<usize>();
        match timed {
            Some((at, 0)) => self.round_trip = now.saturating_sub(at),
            Some((at, carried)) => self.adjust(carried, now.saturating_sub(at), now),
            None => {}
        }
    }

    /// Adjusts the window to the time that the link `took` for the bytes that it `carried`.
    fn adjust(&mut self, carried: usize, took: Duration, now: Duration) {
        self.round_trip = self.round_trip.min(took);
        let queued = took - self.round_trip;
        let allowed = self.heartbeat / 2;
        // One measurement may be off: a packet was lost, or a rate limiter let a burst through.
        let scaled = |by: Duration, over: Duration| {
            let fits = carried as u128 * by.as_nanos() / over.as_nanos().max(1);
            fits.clamp(carried as u128 / 4, carried as u128 * 2) as usize
        };
        let fits = scaled(self.round_trip + allowed, took);
        if queued <= allowed {
            // Doubling finds a link's rate quickly, but overshoots by a round trip each time.
            let wanted = if !self.has_queued {
                scaled(allowed, queued)
            } else if queued < allowed / 2 {
                fits.max(carried + carried.min(WINDOW_BYTES_MIN))
            } else {
                fits
            };
            self.bytes = self.bytes.max(wanted).min(WINDOW_BYTES_MAX);
        } else if 2 * carried >= WINDOW_BYTES_MIN {
            self.has_queued = true;
            self.bytes = self.bytes.min(fits).max(WINDOW_BYTES_MIN);
            let age_max = ROUND_TRIP_AGE_MAX + 10 * self.round_trip;
            self.is_draining = self.round_trip_asked_at.is_some_and(|at| now > at + age_max);
        }
        if 2 * carried >= SMALL_MESSAGE_BYTES {
            self.proved_at = now;
        }
    }

    /// Records that a request got no answer in time.
    pub fn timed_out(&mut self) {
        self.bytes = WINDOW_BYTES_MIN;
    }

    /// Forgets what was under way on a connection that has ended.
    pub fn disconnected(&mut self) {
        *self =
            Window { bytes: self.bytes.min(SMALL_MESSAGE_BYTES), ..Window::new(self.heartbeat) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(80);

    /// A sender that always has data, on a link with virtual time.
    struct Sender {
        window: Window,
        now: Duration,
        next_id: u64,
        /// When the link's queue is empty.
        free_at: Duration,
        /// The id of each message under way, and when its answer arrives.
        answers: VecDeque<(u64, Duration)>,
    }

    impl Sender {
        fn new() -> Sender {
            Sender {
                window: Window::new(HEARTBEAT),
                now: Duration::ZERO,
                next_id: 0,
                free_at: Duration::ZERO,
                answers: VecDeque::new(),
            }
        }

        /// Sends for 20 s. Returns the share of the link's rate that it used, and the longest queue.
        fn send(&mut self, bytes_per_s: u32, round_trip: Duration) -> (f64, Duration) {
            let lasts = Duration::from_secs(20);
            let until = self.now + lasts;
            let mut busy = Duration::ZERO;
            let mut longest = Duration::ZERO;
            while self.now < until {
                let part = self.window.part_bytes(self.now);
                if self.window.has_room(part) {
                    let bytes = if self.window.wants_round_trip(self.now) { 0 } else { part };
                    let takes = Duration::from_secs(bytes as u64) / bytes_per_s;
                    busy += takes;
                    self.free_at = self.free_at.max(self.now) + takes;
                    longest = longest.max(self.free_at - self.now);
                    self.next_id += 1;
                    self.window.sent_part(self.next_id, bytes, self.now);
                    self.answers.push_back((self.next_id, self.free_at + round_trip));
                } else {
                    let (id, at) = self.answers.pop_front().unwrap();
                    self.now = self.now.max(at);
                    self.window.answered(id, self.now);
                }
            }
            (busy.div_duration_f64(lasts), longest)
        }
    }

    #[test]
    fn any_link_is_kept_busy_and_has_room_for_heartbeats_also_after_a_change() {
        let mut sender = Sender::new();
        for (bytes_per_s, round_trip_ms) in [
            (125_000_000, 0),
            (100_000_000, 70),
            (125_000, 0),
            (1_000_000, 10),
            (20_000_000, 300),
            (1_000_000, 70),
        ] {
            let round_trip = Duration::from_millis(round_trip_ms);
            // What was under way on the faster link before takes long on this one.
            for _ in 0..10 {
                sender.send(bytes_per_s, round_trip);
            }
            let (used, queue) = sender.send(bytes_per_s, round_trip);
            let case =
                format!("{bytes_per_s} B/s, {round_trip:?}: {used:.2} used, {queue:?} queued");
            assert!(used > 0.9, "{case}");
            assert!(queue < 2 * HEARTBEAT, "{case}");
        }
    }

    #[test]
    fn a_pause_or_a_timeout_makes_the_window_small() {
        let mut sender = Sender::new();
        sender.send(100_000_000, Duration::ZERO);
        sender.window.answered(sender.next_id, sender.now);
        assert!(sender.window.part_bytes(sender.now) > 1 << 20);
        assert_eq!(sender.window.part_bytes(sender.now + 5 * HEARTBEAT), SMALL_MESSAGE_BYTES / 2);
        sender.window.timed_out();
        assert_eq!(sender.window.part_bytes(sender.now), WINDOW_BYTES_MIN);
    }

    #[test]
    fn a_receipt_makes_room_and_a_slow_disk_shrinks_nothing() {
        let mut window = Window::new(HEARTBEAT);
        window.sent_request(1, SMALL_MESSAGE_BYTES);
        assert!(window.wants_receipt() && !window.has_room(1));
        window.sent_part(2, 0, Duration::ZERO);
        window.answered(2, Duration::from_millis(1));
        window.answered(1, Duration::from_secs(1));
        window.sent_request(3, SMALL_MESSAGE_BYTES);
        assert!(window.has_room(SMALL_MESSAGE_BYTES));
    }
}
