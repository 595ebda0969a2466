//! Why the attempts at a proxy's events have failed, and which events are suspects.
//!
//! An attempt is *silent* if it ends without a verdict, as when its worker dies. All jobs of that worker
//! then fail together, and would do so again. So an event is a *suspect* after two silent attempts in a
//! row, or at its last attempt if any was silent. A suspect comes alone in its pull, and is marked.
//!
//! `jobs/records.rs` passes all of this on to the next leader.

use std::collections::BTreeMap;

use super::queue::Queue;
use crate::dispatch::jobs::activity::RecentWork;
use crate::dispatch::{Delivery, Dispatcher, StateView};
pub use crate::leases::Failure;
use crate::leases::{FailedAttempts, FailureRecord};
use crate::types::{ProxyId, Seq, Timestamp};

/// After this many silent attempts in a row an event is a suspect.
const SILENT_ATTEMPTS: u8 = 2;
/// While a proxy remembers more failed events, it keeps only the beginnings of their reasons.
const WHOLE_REASONS_MAX: usize = 4096;
const SHORT_REASON_BYTES: usize = 64;
/// The size at which a map is first searched for entries to forget.
const FORGET_AT: usize = 64;

/// The reasons that a consumer gives for its nacks, by event.
pub type Reasons = BTreeMap<Seq, String>;

/// The failures of a proxy's events. Settled events are removed in bulk, so an ack costs nothing here.
#[derive(Debug, Default)]
pub struct Failures {
    events: BTreeMap<Seq, FailureRecord>,
    /// The size of `events` after its last cleanup.
    kept: usize,
    /// The number of failures since the proxy's last turn, the latest, and whether it was a last attempt.
    uncounted: Option<(u64, Failure, bool)>,
}

impl FailureRecord {
    /// Whether its event is a suspect after `failed` failed attempts.
    pub(crate) fn is_suspect(&self, failed: u32, max_deliveries: u32) -> bool {
        let is_last = failed.saturating_add(1) == max_deliveries;
        failed > 0 && (self.silent_in_a_row >= SILENT_ATTEMPTS || (self.was_silent && is_last))
    }
}

impl Failures {
    pub fn get(&self, seq: Seq) -> Option<&FailureRecord> {
        self.events.get(&seq)
    }

    pub fn last(&self, seq: Seq) -> Option<&Failure> {
        self.events.get(&seq).map(|history| &history.last)
    }

    /// Adds to the proxy's [`FailedAttempts`] at its next turn.
    pub fn count(&mut self, attempts: u64, latest: Failure, is_last: bool) {
        let before = self.uncounted.as_ref().map_or(0, |(count, ..)| *count);
        self.uncounted = Some((before + attempts, latest, is_last));
    }

    /// Deletes all reasons but those of pending events.
    pub fn delete_texts(&mut self, is_pending: impl Fn(Seq) -> bool) {
        let ended = self.events.iter_mut().filter(|(seq, _)| !is_pending(**seq));
        ended.for_each(|(_, record)| record.last.delete_text());
        self.uncounted.iter_mut().for_each(|(_, latest, _)| latest.delete_text());
    }
}

/// The failed attempts of all proxies. They outlast the state of an idle proxy.
#[derive(Debug, Default)]
pub struct FailureCounts {
    proxies: BTreeMap<ProxyId, FailedAttempts>,
    /// The size of `proxies` after deleted ones were last removed.
    kept: usize,
}

impl FailureCounts {
    pub fn get(&self, proxy: ProxyId) -> Option<&FailedAttempts> {
        self.proxies.get(&proxy)
    }

    /// Takes the recorded text of a proxy's latest failure, which a command may have deleted. An idle proxy has no
    /// turn in which it would.
    pub fn adopt_text(&mut self, view: &impl StateView, proxy: ProxyId) {
        if let Some(totals) = self.proxies.get_mut(&proxy) {
            totals.adopt_text(view.job_records(proxy).and_then(|jobs| jobs.totals.as_ref()));
        }
    }

    /// Deletes the text of a proxy's latest failure, which may not be recorded yet.
    pub fn delete_text(&mut self, proxy: ProxyId) {
        if let Some(totals) = self.proxies.get_mut(&proxy) {
            totals.latest.delete_text();
        }
    }

    /// Goes on from the totals of earlier leaders.
    pub fn inherit(&mut self, proxy: ProxyId, totals: FailedAttempts) {
        self.proxies.insert(proxy, totals);
    }

    /// Counts the failures since the proxy's last turn, and frees its reasons once all are settled.
    pub fn collect(
        &mut self,
        view: &impl StateView,
        queue: &mut Queue,
        work: &RecentWork,
        now: Timestamp,
    ) {
        let failures = &mut queue.failures;
        if !failures.events.is_empty() && queue.window.is_empty() && queue.exhausted.is_empty() {
            failures.events.clear();
            failures.kept = 0;
        }
        let Some((more, latest, was_last)) = failures.uncounted.take() else {
            self.adopt_text(view, queue.id);
            // Only the first success after a failure changes the proxy's condition.
            if let Some(totals) = self.proxies.get_mut(&queue.id)
                && totals.succeeded_at < totals.latest_at
                && work.succeeded_at(queue.id) >= totals.latest_at
            {
                totals.succeeded_at = work.succeeded_at(queue.id);
                queue.records.totals_changed();
            }
            return;
        };
        if self.proxies.len() >= FORGET_AT.max(2 * self.kept) {
            self.proxies.retain(|proxy, _| view.proxy(*proxy).is_some());
            self.kept = self.proxies.len();
        }
        let count = self.proxies.get(&queue.id).map_or(0, |before| before.count) + more;
        let succeeded_at = work.succeeded_at(queue.id);
        let totals = FailedAttempts { count, latest_at: now, latest, was_last, succeeded_at };
        self.proxies.insert(queue.id, totals);
        queue.records.totals_changed();
    }
}

impl Queue {
    /// Takes over the failures that earlier leaders have recorded for an event, and returns them.
    pub(super) fn inherit_failures(
        &mut self,
        view: &impl StateView,
        seq: Seq,
    ) -> Option<&FailureRecord> {
        let recorded = view.job_records(self.id)?.failures.get(seq)?;
        Some(self.failures.events.entry(seq).or_insert_with(|| recorded.clone()))
    }

    /// Remembers a failed attempt. The reason of a last attempt stays whole, for its dead letter.
    pub(super) fn note_failure(&mut self, seq: Seq, mut failure: Failure, is_last: bool) {
        let failures = &mut self.failures;
        failures.count(1, failure.clone(), is_last);
        if failures.events.len() >= FORGET_AT.max(2 * failures.kept) {
            failures.events.retain(|seq, _| {
                self.window.holds(*seq)
                    || self.exhausted.contains(*seq)
                    || self.ends.set_aside.contains_key(seq)
            });
            failures.kept = failures.events.len();
        }
        if let Failure::Reported(text) = &failure
            && failures.events.len() >= WHOLE_REASONS_MAX
            && !is_last
        {
            failure = Failure::cut(text, SHORT_REASON_BYTES);
        }
        let is_silent = matches!(failure, Failure::LeaseExpired | Failure::ConnectionLost);
        let before = failures.events.get(&seq);
        let in_a_row = before.map_or(0, |history| history.silent_in_a_row);
        let history = FailureRecord {
            last: failure,
            silent_in_a_row: if is_silent { in_a_row.saturating_add(1) } else { 0 },
            was_silent: is_silent || before.is_some_and(|history| history.was_silent),
        };
        failures.events.insert(seq, history);
    }

    /// Whether an event with `failed` failed attempts is a suspect. Only one in the window can be.
    pub(super) fn is_suspect(&self, seq: Seq, failed: u32) -> bool {
        let max = self.definition.service.max_deliveries;
        failed > 0
            && self
                .failures
                .events
                .get(&seq)
                .is_some_and(|failures| failures.is_suspect(failed, max))
            && self.window.holds(seq)
    }
}

impl Dispatcher {
    /// Why the last attempt at an event in the window has failed.
    pub fn last_failure(&self, proxy: ProxyId, seq: Seq) -> Option<&Failure> {
        self.queues.get(&proxy)?.failures.last(seq)
    }

    /// `None` if no attempt has failed.
    pub(crate) fn failed_attempts(&self, proxy: ProxyId) -> Option<&FailedAttempts> {
        self.failure_counts.get(proxy)
    }

    pub fn is_suspect(&self, proxy: ProxyId, seq: Seq) -> bool {
        let Some(queue) = self.queues.get(&proxy) else { return false };
        queue.window.get(seq).is_some_and(|entry| queue.is_suspect(seq, entry.attempts.failed))
    }

    /// The first suspect among these deliveries.
    pub fn find_suspect(&self, proxy: ProxyId, events: &[Delivery]) -> Option<Delivery> {
        events.iter().find(|event| event.delivery > 1 && self.is_suspect(proxy, event.seq)).copied()
    }
}
