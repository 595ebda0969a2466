//! The lease renewal timer of a consumer, and the deliveries that its lease guards cover.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Seq, Timestamp};

/// Leases are renewed this many times within their duration.
const RENEWALS_PER_LEASE: u32 = 3;
/// The shortest pause between renewals, however short the lease.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
/// A delivery of this age may have been cancelled or retried since, however long its lease is.
const DOUBT_AFTER: Duration = Duration::from_secs(2);

/// The renewal timer of one consumer.
#[derive(Debug, Default)]
pub struct Renewals {
    /// `None` until the server has named a lease duration.
    interval: Option<Duration>,
    /// The shortest lease that a pull has asked for.
    shortest: Option<Duration>,
    /// The next renewal; zero before the timer has started.
    due: Duration,
    /// Deliveries that the application is working on, by guard number.
    guarded: BTreeMap<u64, Vec<Seq>>,
    last_guard: u64,
    /// The most by which the cluster's clock was seen to be ahead of this machine's.
    lead: Duration,
}

impl Renewals {
    /// Sets the lease duration of the deliveries that follow.
    pub fn set_lease(&mut self, lease: Duration, now: Duration) {
        let lease = self.shortest.map_or(lease, |shortest| lease.min(shortest));
        let interval = (lease / RENEWALS_PER_LEASE).max(INTERVAL_MIN);
        self.interval = (!lease.is_zero()).then_some(interval);
        // The lease may be shorter than it was.
        self.due = self.due.min(now + interval);
    }

    /// Notes that later deliveries may have a lease of this length, whatever the server names.
    pub fn expect_lease(&mut self, lease: Duration) {
        self.shortest = Some(self.shortest.map_or(lease, |shortest| lease.min(shortest)));
    }

    /// Whether the lease of a delivery that the cluster has `sent` may have ended, or soon will. `wall` is
    /// this machine's time since 1970. The time of arrival would not do, because a delivery can wait in the
    /// socket of a frozen process.
    pub fn may_have_ended(&mut self, sent: Timestamp, wall: Duration) -> bool {
        let sent = Duration::from_micros(sent.0);
        self.lead = self.lead.max(sent.saturating_sub(wall));
        let age = (wall + self.lead).saturating_sub(sent);
        let nearly_over = self.interval.map(|interval| interval * (RENEWALS_PER_LEASE - 1));
        nearly_over.is_some_and(|nearly_over| age >= nearly_over.min(DOUBT_AFTER))
    }

    /// When the next renewal is due, if deliveries have leases.
    pub fn due(&self) -> Option<Duration> {
        self.interval.map(|_| self.due)
    }

    /// Restarts the timer. Returns false the first time, when the leases have only just begun.
    pub fn restart(&mut self, now: Duration) -> bool {
        let next = now + self.interval.unwrap_or_default();
        !std::mem::replace(&mut self.due, next).is_zero()
    }

    /// Includes these deliveries until [`Renewals::unguard`] is called with the number returned.
    pub fn guard(&mut self, seqs: Vec<Seq>) -> u64 {
        self.last_guard += 1;
        self.guarded.insert(self.last_guard, seqs);
        self.last_guard
    }

    pub fn unguard(&mut self, guard: u64) {
        self.guarded.remove(&guard);
    }

    /// Stops renewing the deliveries of all existing guards.
    pub fn unguard_all(&mut self) {
        self.guarded.clear();
    }

    pub fn has_guards(&self) -> bool {
        !self.guarded.is_empty()
    }

    pub fn guarded(&self) -> impl Iterator<Item = Seq> + '_ {
        self.guarded.values().flatten().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_in_doubt_after_two_seconds_or_two_thirds_of_it_even_if_this_clock_is_behind() {
        for (lease_ms, doubt_ms, behind_ms) in
            [(30_000, 2000, 0), (30_000, 2000, 500_000), (900, 600, 0)]
        {
            let mut renewals = Renewals::default();
            renewals.set_lease(Duration::from_millis(lease_ms), Duration::ZERO);
            let ended = [0, doubt_ms - 1, doubt_ms].map(|age_ms| {
                let wall = Duration::from_millis(1_000_000 + age_ms - behind_ms);
                renewals.may_have_ended(Timestamp(1_000_000_000), wall)
            });
            assert_eq!(ended, [false, false, true]);
        }
    }
}
