//! Why the attempts at a proxy's events have failed, and which events are suspects.
//!
//! An attempt is *silent* if it ends without a verdict, as when its worker dies. All jobs of that worker
//! then fail together, and would do so again. So an event is a *suspect* after two silent attempts in a
//! row, or at its last attempt if any was silent. A suspect comes alone in its pull, and is marked.
//!
//! All of this is soft state. Only a dead letter's reason enters the log.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::queue::Queue;
use crate::dispatch::{Delivery, Dispatcher, StateView};
use crate::types::{ProxyId, Seq, Timestamp, limits};

/// After this many silent attempts in a row an event is a suspect.
const SILENT_ATTEMPTS: u8 = 2;
/// While a proxy remembers more failed events, it keeps only the beginnings of their reasons.
const WHOLE_REASONS_MAX: usize = 4096;
const SHORT_REASON_BYTES: usize = 64;
/// The size at which a map is first searched for entries to forget.
const FORGET_AT: usize = 64;

/// The reasons that a consumer gives for its nacks, by event.
pub type Reasons = BTreeMap<Seq, String>;

/// Why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The consumer's own text.
    Reported(Arc<str>),
    /// A nack without a reason, or a lease that was given the length 0.
    Unexplained,
    LeaseExpired,
    ConnectionLost,
}

impl Failure {
    pub fn reported(reason: &str) -> Failure {
        Failure::cut(reason, limits::REASON_BYTES_MAX)
    }

    fn cut(reason: &str, bytes_max: usize) -> Failure {
        match &reason[..reason.floor_char_boundary(bytes_max)] {
            "" => Failure::Unexplained,
            text => Failure::Reported(text.into()),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Reported(text) => text,
            Failure::Unexplained => "the worker gave the event back without a reason",
            Failure::LeaseExpired => "the lease expired",
            Failure::ConnectionLost => "the worker's connection was lost",
        })
    }
}

/// The failed attempts of a proxy in this tenure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedAttempts {
    pub count: u64,
    pub latest_at: Timestamp,
    pub latest: Failure,
}

/// The failed attempts at one event.
#[derive(Debug)]
struct History {
    last: Failure,
    silent_in_a_row: u8,
    was_silent: bool,
}

/// The failures of a proxy's events. Settled events are removed in bulk, so an ack costs nothing here.
#[derive(Debug, Default)]
pub struct Failures {
    events: BTreeMap<Seq, History>,
    /// The size of `events` after its last cleanup.
    kept: usize,
    /// The number of failures since the proxy's last turn, and the latest.
    uncounted: Option<(u64, Failure)>,
}

impl Failures {
    pub fn last(&self, seq: Seq) -> Option<&Failure> {
        self.events.get(&seq).map(|history| &history.last)
    }

    /// Adds to the proxy's [`FailedAttempts`] at its next turn.
    pub fn count(&mut self, attempts: u64, latest: Failure) {
        let before = self.uncounted.as_ref().map_or(0, |(count, _)| *count);
        self.uncounted = Some((before + attempts, latest));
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
    /// Counts the failures since the proxy's last turn, and frees its reasons once all are settled.
    pub fn collect(&mut self, view: &impl StateView, queue: &mut Queue, now: Timestamp) {
        let failures = &mut queue.failures;
        if !failures.events.is_empty() && queue.window.is_empty() && queue.exhausted.is_empty() {
            failures.events.clear();
            failures.kept = 0;
        }
        let Some((more, latest)) = failures.uncounted.take() else { return };
        if self.proxies.len() >= FORGET_AT.max(2 * self.kept) {
            self.proxies.retain(|proxy, _| view.proxy(*proxy).is_some());
            self.kept = self.proxies.len();
        }
        let count = self.proxies.get(&queue.id).map_or(0, |before| before.count) + more;
        self.proxies.insert(queue.id, FailedAttempts { count, latest_at: now, latest });
    }
}

impl Queue {
    /// Remembers a failed attempt. The reason of a last attempt stays whole, for its dead letter.
    pub(super) fn note_failure(&mut self, seq: Seq, mut failure: Failure, is_last: bool) {
        let failures = &mut self.failures;
        failures.count(1, failure.clone());
        if failures.events.len() >= FORGET_AT.max(2 * failures.kept) {
            failures
                .events
                .retain(|seq, _| self.window.holds(*seq) || self.exhausted.contains(*seq));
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
        let history = History {
            last: failure,
            silent_in_a_row: if is_silent { in_a_row.saturating_add(1) } else { 0 },
            was_silent: is_silent || before.is_some_and(|history| history.was_silent),
        };
        failures.events.insert(seq, history);
    }

    /// Whether an event with `failed` failed attempts is a suspect. Only one in the window can be.
    pub(super) fn is_suspect(&self, seq: Seq, failed: u32) -> bool {
        let is_last = || failed.saturating_add(1) == self.definition.service.max_deliveries;
        let is_suspect = |history: &History| {
            history.silent_in_a_row >= SILENT_ATTEMPTS || (history.was_silent && is_last())
        };
        failed > 0
            && self.failures.events.get(&seq).is_some_and(is_suspect)
            && self.window.holds(seq)
    }
}

impl Dispatcher {
    /// Why the last attempt at a pending event has failed, if that was in this tenure.
    pub fn last_failure(&self, proxy: ProxyId, seq: Seq) -> Option<&Failure> {
        self.queues.get(&proxy)?.failures.last(seq)
    }

    /// `None` if no attempt has failed in this tenure.
    pub(crate) fn failed_attempts(&self, proxy: ProxyId) -> Option<&FailedAttempts> {
        self.failure_counts.proxies.get(&proxy)
    }

    pub fn is_suspect(&self, proxy: ProxyId, seq: Seq) -> bool {
        let Some(queue) = self.queues.get(&proxy) else { return false };
        queue.window.get(seq).is_some_and(|entry| queue.is_suspect(seq, entry.failed))
    }

    /// The first suspect among these deliveries.
    pub fn find_suspect(&self, proxy: ProxyId, events: &[Delivery]) -> Option<Delivery> {
        events.iter().find(|event| event.delivery > 1 && self.is_suspect(proxy, event.seq)).copied()
    }
}
