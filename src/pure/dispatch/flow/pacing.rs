//! Pacing: events are collected into batches (OMG MaximumBatchSize and PacingInterval).

use crate::types::{ProxyQos, Timestamp};

/// The timer of the batch being collected.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    /// When collecting began.
    since: Option<Timestamp>,
    due: Option<Timestamp>,
    /// Events of a released batch that are not delivered yet.
    left: u64,
}

impl Pacing {
    /// How many of `waiting` events may be delivered now. A batch is released when it is full or
    /// its interval is over.
    pub fn allows(&mut self, service: &ProxyQos, waiting: u64, now: Timestamp) -> u64 {
        (self.due, self.since) = (None, self.since.filter(|_| waiting > 0));
        if service.pacing_ms == 0 {
            self.since = None;
            return u64::MAX;
        }
        self.left = self.left.min(waiting);
        if self.left > 0 || waiting == 0 {
            return self.left;
        }
        let full = u64::from(service.batch_max);
        let due = self.since.get_or_insert(now).plus_millis(service.pacing_ms);
        if waiting >= full || due <= now {
            self.since = None;
            self.left = full.min(waiting);
            return self.left;
        }
        self.due = Some(due);
        0
    }

    /// Accounts for delivered events.
    pub fn spend(&mut self, gone: u64) {
        self.left = self.left.saturating_sub(gone);
    }

    /// When a batch goes although it is not full.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_goes_when_it_is_full_or_its_time_is_over() {
        let service = ProxyQos { batch_max: 3, pacing_ms: 10, ..ProxyQos::default() };
        let mut pacing = Pacing::default();
        let at = |ms| Timestamp(0).plus_millis(ms);
        assert_eq!(pacing.allows(&service, 0, at(0)), 0);
        assert_eq!(pacing.allows(&service, 1, at(5)), 0);
        assert_eq!(pacing.next_due(), Some(at(15)));
        assert_eq!(pacing.allows(&service, 2, at(14)), 0);
        assert_eq!(pacing.allows(&service, 2, at(15)), 2);
        // One finds no taker at first.
        pacing.spend(1);
        assert_eq!(pacing.allows(&service, 2, at(15)), 1);
        pacing.spend(1);
        assert_eq!((pacing.allows(&service, 1, at(16)), pacing.next_due()), (0, Some(at(26))));
        assert_eq!(pacing.allows(&service, 7, at(17)), 3);
        pacing.spend(3);
        // What it had waited for is gone otherwise: the next interval begins with the next event.
        assert_eq!(pacing.allows(&service, 1, at(18)), 0);
        assert_eq!(pacing.allows(&service, 0, at(20)), 0);
        assert_eq!((pacing.allows(&service, 1, at(40)), pacing.next_due()), (0, Some(at(50))));
        assert_eq!(pacing.allows(&ProxyQos::default(), 1, at(41)), u64::MAX);
    }
}
