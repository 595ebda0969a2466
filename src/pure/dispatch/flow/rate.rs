//! The delivery rate limit: a token bucket that holds a tenth of a second, or one event.
//!
//! A new leader starts with an empty bucket, because the old one may have just emptied its own. At a low
//! rate that would hold events back for too long, so each delivery is recorded in the log, and the bucket
//! fills from the latest.

use crate::types::Timestamp;

/// A record that is not applied after this time is proposed again.
const RECORD_RETRY_MS: u64 = 500;

/// A rate limit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Limit {
    /// 0: no limit.
    pub events: u64,
    pub period_ms: u64,
}

impl Limit {
    /// Whether it allows less than one event a second.
    pub fn is_low(self) -> bool {
        self.events > 0 && self.events.saturating_mul(1000) < self.period_ms
    }

    /// The parts of one event. Each microsecond adds `events` parts to the bucket.
    fn cost(self) -> u64 {
        self.period_ms.max(1).saturating_mul(1000)
    }
}

/// The token bucket of one proxy.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    parts: u64,
    filled: Option<Timestamp>,
    limit: Limit,
    due: Option<Timestamp>,
    /// The time of a delivery that the log does not have yet, and when to propose it.
    unrecorded: Option<(Timestamp, Timestamp)>,
}

impl Rate {
    /// A bucket that was empty at `time`.
    pub fn empty_at(time: Timestamp) -> Rate {
        Rate { filled: Some(time), ..Rate::default() }
    }

    /// How many events may go now.
    pub fn allows(&mut self, limit: Limit, now: Timestamp) -> u64 {
        if limit.events == 0 {
            *self = Rate::default();
            return u64::MAX;
        }
        let cost = limit.cost();
        let former_cost = std::mem::replace(&mut self.limit, limit).cost();
        if former_cost != cost {
            let parts = u128::from(self.parts) * u128::from(cost) / u128::from(former_cost);
            self.parts = parts.try_into().unwrap_or(u64::MAX);
        }
        let full = (limit.events.saturating_mul(100_000) / cost).max(1) * cost;
        let before = self.filled.replace(now);
        let passed = before.map(|before| now.0.saturating_sub(before.0));
        let more = passed.map_or(full, |passed| passed.saturating_mul(limit.events));
        self.parts = self.parts.saturating_add(more).min(full);
        self.look_ahead();
        self.parts / cost
    }

    /// Accounts for delivered events.
    pub fn spend(&mut self, events: u64) {
        self.parts = self.parts.saturating_sub(events.saturating_mul(self.limit.cost()));
        if events > 0 && self.limit.is_low() {
            self.unrecorded = self.filled.map(|now| (now, now));
        }
        self.look_ahead();
    }

    fn look_ahead(&mut self) {
        let missing = self.limit.cost().saturating_sub(self.parts);
        let filled = self.filled.filter(|_| missing > 0 && self.limit.events > 0);
        self.due = filled
            .map(|filled| Timestamp(filled.0.saturating_add(missing.div_ceil(self.limit.events))));
    }

    /// The time of a delivery to record now, if any. `recorded` gives the latest that the log has.
    pub fn propose(
        &mut self,
        recorded: impl FnOnce() -> Option<Timestamp>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        self.unrecorded.take_if(|(used, _)| recorded() >= Some(*used));
        let (used, _) = self.unrecorded.filter(|(_, due)| *due <= now)?;
        self.unrecorded = Some((used, now.plus_millis(RECORD_RETRY_MS)));
        Some(used)
    }

    /// When to call [`Rate::propose`] again.
    pub fn record_due(&self) -> Option<Timestamp> {
        self.unrecorded.map(|(_, due)| due)
    }

    /// When the next event may be delivered, if the bucket is empty.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.due
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_delivery_at_a_low_rate_is_proposed_until_the_log_has_it() {
        let start = Timestamp(7);
        let mut bucket = Rate::default();
        assert_eq!(bucket.allows(Limit { events: 30, period_ms: 60_000 }, start), 1);
        bucket.spend(1);
        assert_eq!(bucket.propose(|| None, start), Some(start));
        assert_eq!(bucket.propose(|| None, start), None);
        let due = bucket.record_due().unwrap();
        assert_eq!(bucket.propose(|| None, due), Some(start));
        assert_eq!(bucket.propose(|| Some(start), due), None);
        assert_eq!(bucket.record_due(), None);
    }

    proptest! {
        #[test]
        fn never_more_than_the_rate_and_a_tenth_of_a_second(
            rate in 1u64..5000,
            period_ms in prop::sample::select(vec![1u64, 1000, 60_000, 86_400_000]),
            steps in prop::collection::vec((0u64..300_000, 0u64..600), 1..60),
        ) {
            let limit = Limit { events: rate, period_ms };
            let (mut bucket, mut now, mut went) = (Rate::default(), Timestamp(7), 0);
            for (wait, wanted) in steps {
                now = Timestamp(now.0 + wait);
                let goes = bucket.allows(limit, now).min(wanted);
                bucket.spend(goes);
                went += goes;
                let most = (now.0 - 7) * rate / (period_ms * 1000) + (rate * 100 / period_ms).max(1);
                prop_assert!(went <= most, "{} of {}", went, most);
                // Whoever waits until it is due is let through.
                if bucket.allows(limit, now) == 0 {
                    let due = bucket.next_due().unwrap();
                    prop_assert!(due > now);
                    now = due;
                    prop_assert!(bucket.allows(limit, now) >= 1);
                }
            }
        }
    }
}
