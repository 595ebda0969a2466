//! What a session concludes from the bytes that do or do not arrive. Pure.

use std::time::Duration;

use crate::types::limits;

/// The interval of checks for silence, and of signs of life.
const INTERVAL: Duration = Duration::from_millis(limits::SIGN_OF_LIFE_MS);
/// The silence after which a bridge yields its proxies to one that waits for them. A bridge pings
/// every 400 ms, and has given up its connection by this time.
pub(super) const BRIDGE_SILENCE_MS: u64 = 1_250;
/// The shortest stall of a session at which its client hangs up. A client waits 1.2 s for a sign of life,
/// and may have had its last one 400 ms before.
const STALL_MIN: Duration = Duration::from_millis(800);
/// The time after a stall in which a session may still read what came before the client hung up.
const AFTER_STALL: Duration = Duration::from_secs(2);

/// The state of one connection.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// Silence is counted in checks and not in time, so that a stall of this node does not count.
    silent_checks: u64,
    next_check: Duration,
    /// While a frame is incomplete: when it began, or when the client was last told so.
    receiving_since: Option<Duration>,
    /// When the session last began to wait, if it was to wake for the next check.
    waiting_since: Option<Duration>,
    stall_ended: Option<Duration>,
}

impl Liveness {
    /// Records that a frame is complete, or that the session does not read.
    pub fn heard(&mut self) {
        self.silent_checks = 0;
        self.receiving_since = None;
    }

    /// Records that a part of a frame has arrived. Returns whether to tell the client: on a narrow
    /// link its pings wait behind the frame, and it would take this node for dead.
    pub fn receives(&mut self, now: Duration) -> bool {
        self.silent_checks = 0;
        let since = self.receiving_since.get_or_insert(now);
        let is_due = now >= *since + INTERVAL;
        if is_due {
            *since = now;
        }
        is_due
    }

    /// The time until [`Liveness::check`] is to be called.
    pub fn pause(&self, now: Duration) -> Duration {
        self.next_check.saturating_sub(now)
    }

    /// Counts a check if one is due, and returns whether it was.
    pub fn check(&mut self, now: Duration) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + INTERVAL;
        self.silent_checks += 1;
        true
    }

    /// Records that the session has run, and begins to wait. Only if it `wakes_for_checks` does a long wait
    /// show a stall.
    pub fn waits(&mut self, now: Duration, wakes_for_checks: bool) {
        if self.waiting_since.is_some_and(|since| now >= since + STALL_MIN) {
            self.stall_ended = Some(now);
        }
        self.waiting_since = wakes_for_checks.then_some(now);
    }

    /// Whether the session has just stood still for so long that its client may have hung up.
    pub fn has_stalled(&mut self, now: Duration) -> bool {
        self.waits(now, false);
        self.stall_ended.is_some_and(|ended| now <= ended + AFTER_STALL)
    }

    /// Whether the checks have found the client silent for at least this long.
    pub fn is_silent_for(&self, silence_ms: u64) -> bool {
        self.silent_checks > silence_ms / limits::SIGN_OF_LIFE_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time at which a client counts as silent, with a check every `step`.
    fn silent_at(step: Duration) -> Duration {
        let mut liveness = Liveness::default();
        (0..)
            .map(|nth| step * nth)
            .find(|now| liveness.check(*now) && liveness.is_silent_for(BRIDGE_SILENCE_MS))
            .unwrap()
    }

    #[test]
    fn silence_is_counted_in_checks() {
        assert_eq!(silent_at(INTERVAL / 5), Duration::from_millis(1_250));
        assert_eq!(silent_at(Duration::from_secs(60)), Duration::from_secs(300));
    }

    #[test]
    fn only_a_recent_wait_that_missed_its_checks_is_a_stall() {
        for (waits_ms, wakes_for_checks, end_ms, is_stall) in [
            (&[0, 250][..], true, 500, false),
            (&[0], true, 900, true),
            (&[0], false, 900, false),
            (&[0, 900, 1150], true, 1400, true),
            (&[0, 900, 1500, 2100, 2700], true, 3000, false),
        ] {
            let mut liveness = Liveness::default();
            for ms in waits_ms {
                liveness.waits(Duration::from_millis(*ms), wakes_for_checks);
            }
            assert_eq!(
                liveness.has_stalled(Duration::from_millis(end_ms)),
                is_stall,
                "{waits_ms:?}"
            );
        }
    }

    #[test]
    fn a_slow_frame_is_no_silence_and_its_sender_is_told_at_intervals() {
        let mut liveness = Liveness::default();
        let told = (0..100).map(|nth| INTERVAL / 5 * nth).filter(|now| {
            liveness.check(*now);
            assert!(!liveness.is_silent_for(BRIDGE_SILENCE_MS));
            liveness.receives(*now)
        });
        assert_eq!(told.count(), 19);
    }
}
