//! The failed attempts of one event, and how they relate to the count in the log.
//!
//! The log's count is what a dead letter reports and what the next leader goes by. It can differ from this
//! leader's count in two ways. With 2 failures and 3 in the log, one was *counted ahead*, in case the delivery
//! kills the leader. With 2 failures and none in the log, both are *unrecorded*, because the proxy had no
//! `max_deliveries` then.

/// What a leader knows of an event's failed attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Attempts {
    /// The attempts that have failed.
    pub failed: u32,
    /// The log counts one more, which stands for the running or the next attempt.
    pub is_counted_ahead: bool,
    /// The failed attempts that the log does not count. They are recorded if the event becomes a dead letter.
    pub unrecorded: u8,
    /// An earlier delivery ended without a failure, and its worker can still acknowledge the event. That is so
    /// after `jobs retry`. The log does not say why a delivery ended, so a new leader assumes it of each such one.
    pub may_be_acked_late: bool,
}

/// What the log has about an event that is about to be delivered.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Logged {
    /// The failures in its delay and in its lease record.
    pub failed: u32,
    /// Its count of attempts.
    pub counted: u32,
    /// Whether the last of those was counted ahead, for a delivery that then ended without a failure.
    ///
    /// For example, an event has failed twice, and its third delivery is counted ahead: `failed` is 2 and
    /// `counted` is 3. The worker snoozes the event, which is no failure, but the log's count stays 3. The next
    /// delivery uses that third attempt. Without this flag, a new leader would see 3 failures, and with
    /// `max_deliveries` of 3 it would make the event a dead letter.
    pub has_unused: bool,
}

impl Attempts {
    /// The attempts of a lease of an earlier leader, which followed `earlier` deliveries.
    pub fn inherited(logged: Logged, earlier: u32) -> Attempts {
        // The log's count may include the running attempt.
        let failed = logged.failed.max(logged.counted.saturating_sub(1)).min(earlier);
        Attempts {
            failed,
            is_counted_ahead: logged.counted > failed,
            unrecorded: missing(failed, logged.counted),
            may_be_acked_late: earlier > failed,
        }
    }

    /// Adds what the log knows. Its count of attempts matters only for a proxy with `max_deliveries`.
    pub fn merge(&mut self, logged: Logged, max_deliveries: u32) {
        self.failed = self.failed.max(logged.failed);
        if logged.failed > 0 {
            self.unrecorded = missing(logged.failed, logged.counted);
        }
        if max_deliveries > 0 {
            self.is_counted_ahead |= logged.has_unused;
            let failed = logged.counted.saturating_sub(self.is_counted_ahead.into());
            self.failed = self.failed.max(failed);
        }
    }

    /// Counts a failure. Returns whether the log has to count it now.
    pub fn fail(&mut self, max_deliveries: u32) -> bool {
        self.failed = self.failed.saturating_add(1);
        if std::mem::take(&mut self.is_counted_ahead) {
            return false;
        }
        if max_deliveries == 0 {
            self.unrecorded = self.unrecorded.saturating_add(1);
        }
        max_deliveries > 0
    }

    /// Takes the last failure back, because its attempt goes on after all.
    pub fn resume(&mut self) {
        self.is_counted_ahead |= self.failed > 0 && self.unrecorded == 0;
        self.unrecorded = self.unrecorded.saturating_sub(1);
        self.failed = self.failed.saturating_sub(1);
    }

    pub fn are_exhausted(self, max_deliveries: u32) -> bool {
        max_deliveries > 0 && self.failed >= max_deliveries
    }

    /// The attempts that the log lacks when a consumer makes the event a dead letter.
    pub fn missing_at_end(self, is_in_flight: bool) -> u32 {
        let ends_attempt = is_in_flight || self.failed == 0;
        u32::from(self.unrecorded) + u32::from(ends_attempt && !self.is_counted_ahead)
    }
}

fn missing(failed: u32, counted: u32) -> u8 {
    failed.saturating_sub(counted).try_into().unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempts((failed, is_counted_ahead, unrecorded): (u32, bool, u8)) -> Attempts {
        Attempts { failed, is_counted_ahead, unrecorded, may_be_acked_late: false }
    }

    #[test]
    fn a_failure_enters_the_log_once_and_can_be_taken_back() {
        // Before, `max_deliveries`, whether the log must count it, after, and after taking it back.
        for (before, max, is_logged, after, resumed) in [
            ((0, false, 0), 3, true, (1, false, 0), (0, true, 0)),
            ((1, true, 0), 3, false, (2, false, 0), (1, true, 0)),
            ((1, false, 1), 0, false, (2, false, 2), (1, false, 1)),
        ] {
            let mut known = attempts(before);
            assert_eq!((known.fail(max), known), (is_logged, attempts(after)), "{before:?}");
            known.resume();
            assert_eq!(known, attempts(resumed), "{before:?}");
        }
    }

    #[test]
    fn a_new_leader_tells_failures_from_an_attempt_that_was_counted_ahead() {
        // The log, `max_deliveries`, the attempts of a waiting event, and those of a running third delivery.
        for ((failed, counted, has_unused), max, waiting, running) in [
            ((0, 0, false), 3, (0, false, 0), (0, false, 0)),
            ((2, 2, false), 3, (2, false, 0), (2, false, 0)),
            ((2, 3, true), 3, (2, true, 0), (2, true, 0)),
            ((0, 3, false), 3, (3, false, 0), (2, true, 0)),
            ((2, 0, false), 0, (2, false, 2), (2, false, 2)),
        ] {
            let logged = Logged { failed, counted, has_unused };
            let mut known = Attempts::default();
            known.merge(logged, max);
            assert_eq!(known, attempts(waiting), "{logged:?}");
            let running = Attempts { may_be_acked_late: running.0 < 2, ..attempts(running) };
            assert_eq!(Attempts::inherited(logged, 2), running, "{logged:?}");
        }
    }
}
