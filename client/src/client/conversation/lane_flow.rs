//! A lane's publishes in flight on one connection, and the rewind after a rejection.
//!
//! A rejection does not consume a sequence: the server expects the refused one again, and answers
//! all later publishes with `out_of_sequence`. After the first rejection the flow therefore waits
//! until all publishes in flight are answered, pauses, and resends from the refused sequence.
//!
//! A permanent rejection also narrows the *window* of events in flight, which then grows with every
//! accepted event. So a batch with many refused events is not resent in full after each of them.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::{Code, Rejection};
use crate::wire::AckRun;

/// The unanswered part of a publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sent {
    pub first_sequence: u64,
    pub count: u32,
}

/// The effect of a rejection, applied once all publishes in flight are answered.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Drained {
    /// Nothing that was sent can still be accepted.
    pub certain: bool,
    /// The rejection that fails the lane.
    pub fatal: Option<Rejection>,
    /// The sequence of a permanently refused event, and the reason.
    pub refused_event: Option<(u64, Rejection)>,
}

/// The state of a lane on the present connection.
#[derive(Debug, Default)]
pub struct Flow {
    open: bool,
    in_flight: VecDeque<Sent>,
    /// Next sequence to send.
    cursor: u64,
    /// The sequence that the server expects next, according to its answers.
    expected: u64,
    /// Set from the first rejection until all publishes in flight are answered.
    draining: Option<Drained>,
    /// The end of the pause after a rejection.
    paused_until: Option<Duration>,
    /// Events up to this sequence are sent singly, because one of them may be refused permanently.
    one_by_one_through: u64,
    /// The limit on events in flight since the latest rejection that was permanent or a quota's.
    window: Option<u64>,
    /// Refusals in a row without an accepted event between them.
    refusals: u32,
    last_refusal: Option<Rejection>,
}

/// Consecutive rejections after which a lane counts as blocked. Their pauses total a second or two.
const REFUSALS_PASSING: u32 = 8;

/// The window right after a permanent rejection.
const WINDOW_MIN: u64 = 4;

/// The most events that are sent singly because they follow a skipped sequence.
const GAP_PROBES_MAX: u64 = 256;

impl Flow {
    /// The lane was opened: sending begins at `base`, and the server expects `expected`.
    pub fn open(&mut self, base: u64, expected: u64) {
        self.open = true;
        self.cursor = base;
        self.expected = expected;
    }

    /// The connection is gone. Returns the refusal that was about to end the lane, if any.
    pub fn close(&mut self) -> Option<Rejection> {
        self.open = false;
        self.in_flight.clear();
        self.paused_until = None;
        self.draining.take().and_then(|drained| drained.fatal)
    }

    /// Whether the lane is open on the present connection.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Whether everything from `base` to before `end` has been sent, and none of it was refused.
    pub fn has_sent(&self, base: u64, end: u64) -> bool {
        self.open && self.draining.is_none() && self.cursor.max(base) >= end
    }

    /// Whether anything may be sent now.
    pub fn may_send(&self, now: Duration) -> bool {
        self.open && self.draining.is_none() && self.paused_until.is_none_or(|until| until <= now)
    }

    /// The next sequence to send, given that everything before `base` is answered.
    pub fn cursor(&mut self, base: u64) -> u64 {
        self.paused_until = None;
        self.cursor = self.cursor.max(base);
        self.cursor
    }

    /// The sequence to skip through, if the server still expects abandoned events and none is in
    /// flight.
    pub fn skip_before(&mut self, base: u64) -> Option<u64> {
        if !self.in_flight.is_empty() || self.expected >= base {
            return None;
        }
        self.expected = base;
        Some(base - 1)
    }

    /// Records a sent publish.
    pub fn sent(&mut self, first_sequence: u64, count: u32) {
        self.in_flight.push_back(Sent { first_sequence, count });
        self.cursor = first_sequence + u64::from(count);
    }

    /// A run of events was accepted: publishes are answered in the order they were sent.
    pub fn accepted(&mut self, run: &AckRun) -> Result<(), &'static str> {
        let mut next = run.first_sequence;
        let mut left = run.count;
        while left > 0 {
            let sent = self.in_flight.front_mut().ok_or("a publish was answered twice")?;
            if sent.first_sequence != next {
                return Err("a publish was answered out of order");
            }
            let taken = left.min(sent.count);
            sent.first_sequence += u64::from(taken);
            sent.count -= taken;
            (next, left) = (next + u64::from(taken), left - taken);
            if sent.count == 0 {
                self.in_flight.pop_front();
            }
        }
        self.window = self.window.map(|window| window.saturating_add(u64::from(run.count)));
        if next > self.expected {
            self.expected = next;
            self.refusals = 0;
            self.last_refusal = None;
        }
        Ok(())
    }

    /// Takes the unanswered part of the oldest publish, which was refused.
    pub fn refused_rest(&mut self) -> Result<Sent, &'static str> {
        self.in_flight.pop_front().ok_or("a publish was refused that was never sent")
    }

    /// The server expects another sequence than the one sent.
    pub fn out_of_sequence(
        &mut self,
        expected: u64,
        now: Duration,
        pause: &mut impl FnMut(u32) -> Duration,
    ) {
        if self.draining.is_none() {
            self.expected = expected;
            self.pause(expected, now, pause);
            self.draining = Some(Drained { certain: true, ..Drained::default() });
        }
    }

    /// Handles a retryable rejection.
    pub fn refused(
        &mut self,
        sequence: u64,
        rejection: Rejection,
        now: Duration,
        pause: &mut impl FnMut(u32) -> Duration,
    ) {
        let certain = rejection.code != Code::TenureLost;
        match &mut self.draining {
            Some(drained) => drained.certain &= certain,
            None => {
                self.pause(sequence, now, pause);
                self.draining = Some(Drained { certain, ..Drained::default() });
            }
        }
        self.last_refusal = Some(rejection);
    }

    fn pause(&mut self, from: u64, now: Duration, pause: &mut impl FnMut(u32) -> Duration) {
        self.cursor = from;
        self.paused_until = Some(now + pause(self.refusals));
        self.refusals = self.refusals.saturating_add(1);
    }

    /// Narrows the window, as a permanent rejection does.
    pub(super) fn narrow(&mut self) {
        self.window = Some(WINDOW_MIN);
    }

    /// Goes on as after a permanent rejection, because the refused event was given up.
    pub(super) fn resume(&mut self) {
        self.paused_until = None;
        self.refusals = 0;
        self.last_refusal = None;
        self.window = Some(WINDOW_MIN);
    }

    /// Handles a permanent rejection. If it covers several events, they are resent singly to find
    /// the one at fault.
    pub fn refused_for_good(&mut self, rest: Sent, rejection: Rejection) {
        if self.draining.is_some() {
            return;
        }
        (self.cursor, self.window) = (rest.first_sequence, Some(WINDOW_MIN));
        let alone = rest.count == 1;
        if !alone {
            self.one_by_one_through = rest.first_sequence + u64::from(rest.count) - 1;
        }
        let refused_event = alone.then_some((rest.first_sequence, rejection));
        self.draining = Some(Drained { certain: true, refused_event, fatal: None });
    }

    /// Sends the events after a skipped sequence singly, and twice as many in each round trip. They
    /// may be skipped too, and an answer names only the first such event of its publish.
    pub(super) fn expect_gap_after(&mut self, sequence: u64) {
        self.window = self.window.map(|window| window.saturating_add(1));
        let probes = self.window.unwrap_or(WINDOW_MIN).min(GAP_PROBES_MAX);
        self.one_by_one_through = self.one_by_one_through.max(sequence.saturating_add(probes));
    }

    /// Whether a rejection waits for the answers to the publishes in flight.
    pub(super) fn is_draining(&self) -> bool {
        self.draining.is_some()
    }

    /// The most events that a frame beginning at `first` may have.
    pub fn frame_room(&self, first: u64) -> usize {
        let in_flight =
            self.in_flight.front().map_or(0, |s| first.saturating_sub(s.first_sequence));
        let room = self.window.map_or(u64::MAX, |window| window.saturating_sub(in_flight));
        let room = if first <= self.one_by_one_through { room.min(1) } else { room };
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Handles a rejection that fails the lane.
    pub fn fatal(&mut self, rejection: Rejection) {
        let drained = self.draining.get_or_insert(Drained { certain: true, ..Drained::default() });
        drained.fatal.get_or_insert(rejection);
    }

    /// Takes the effect of a rejection, once all publishes in flight are answered.
    pub fn drained(&mut self) -> Option<Drained> {
        if self.in_flight.is_empty() { self.draining.take() } else { None }
    }

    /// Whether the server has refused what is sent for a while.
    pub fn is_held_up(&self) -> bool {
        self.refusals >= REFUSALS_PASSING
    }

    /// Why the server did not accept what was sent last.
    pub fn last_refusal(&self) -> Option<&Rejection> {
        self.last_refusal.as_ref()
    }

    /// When a pause ends.
    pub fn resume_at(&self) -> Option<Duration> {
        if self.open && self.draining.is_none() { self.paused_until } else { None }
    }

    /// The last sequence in flight, or 0 if there is none.
    pub(super) fn in_flight_through(&self) -> u64 {
        self.in_flight.back().map_or(0, |sent| sent.first_sequence + u64::from(sent.count) - 1)
    }

    /// Whether the server owes an answer.
    pub fn awaits(&self) -> bool {
        !self.in_flight.is_empty()
    }
}
