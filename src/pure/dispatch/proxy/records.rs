//! Chooses the leases of a proxy that enter the log, and keeps their records up to date.
//!
//! Most deliveries are settled within milliseconds, and never get a record. One gets its first when it
//! has lasted [`AGE_MS`], when it fails or is snoozed, when a client waits for it, or before a handover. From then on
//! every change of its state is recorded, until it is settled.
//!
//! Changes are proposed in numbered batches, one batch at a time, so they are applied in order.
//!
//! Design:
//! - Records are runs of events with equal leases, so a large prefetch costs a few runs. A record
//!   stays after its lease has ended, for the delivery number, until the event is settled.
//! - A pushed event's record has no end. Its claim renews the lease, so the library's renewals
//!   write nothing. A touch by token is confirmed after its record is committed.

use std::collections::{BTreeMap, BTreeSet};

use super::queue::Queue;
use super::repeats::PullIds;
use super::window::{State, WindowEntry};
use crate::dispatch::ConsumerKey;
use crate::dispatch::settle::pause::Pause;
use crate::leases::{Holder, LeaseRecord, LeaseTable};
use crate::planted::{Bug, planted};
use crate::types::{ConsumerIdentity, Seq, SeqRange, Timestamp};

/// A lease is recorded once it has lasted this long.
const AGE_MS: u64 = 100;
/// The least time between two searches for such leases. Each visits the whole window.
const SEARCH_PAUSE_MS: u64 = 50;
/// Runs of records in one command, which then has at most about 300 KB.
const COMMAND_RUNS_MAX: usize = 4096;

/// A consumer whose leases outlive the leader.
#[derive(Debug, Clone, Copy)]
pub struct Protected {
    pub identity: ConsumerIdentity,
    pub pulls: bool,
}

/// The state of a proxy's lease records.
#[derive(Debug, Default)]
pub struct Records {
    /// Whether records are written. Proxies of bridges and of best-effort channels have none.
    pub is_on: bool,
    /// Whether the proxy's totals of failures wait to be proposed.
    has_new_totals: bool,
    /// Whether the replicated state had records when this state was made.
    pub has_earlier: bool,
    /// The protected consumers, also detached ones that still have events.
    pub protected: BTreeMap<ConsumerKey, Protected>,
    /// Those of them that are pushed to, are not attached, and may come back with a claim.
    pub awaited: BTreeSet<ConsumerKey>,
    /// The consumers that got events since the last poll which must not be sent before their records
    /// are committed.
    pub deferred: BTreeSet<ConsumerKey>,
    pub pull_ids: PullIds,
    /// Whether settlements are to be proposed together with the next batch.
    pub takes_settlements: bool,
    /// The changes for the next batch.
    changed: LeaseTable,
    /// The rest of the current batch, and the part of it that is proposed.
    unsent: LeaseTable,
    proposed: Option<LeaseTable>,
    /// The number of the current batch, or else of the latest.
    batch: u64,
    /// The pause after the log has refused records.
    pause: Pause,
    search_at: Option<Timestamp>,
}

impl Records {
    /// Whether all changes are committed.
    pub fn is_idle(&self) -> bool {
        self.changed.is_empty() && !self.is_sending() && !self.has_new_totals
    }

    /// Asks for a proposal even if no lease has changed, because each carries the totals of failures.
    pub fn totals_changed(&mut self) {
        self.has_new_totals = self.is_on;
    }

    /// Whether settlements wait for the next batch, which follows the proposal that is in flight.
    pub fn holds_settlements(&self) -> bool {
        self.takes_settlements && self.proposed.is_some() && !self.changed.is_empty()
    }

    fn is_sending(&self) -> bool {
        self.proposed.is_some() || !self.unsent.is_empty()
    }

    /// The batch with whose commit all changes so far are committed.
    pub fn latest_batch(&self) -> u64 {
        self.batch + u64::from(!self.changed.is_empty())
    }

    /// Whether this batch is committed, or will never be written.
    pub fn is_committed(&self, batch: u64) -> bool {
        !self.is_on || batch <= self.batch - u64::from(self.is_sending())
    }

    pub fn next_due(&self) -> Option<Timestamp> {
        self.search_at.into_iter().chain(self.pause.until()).min()
    }

    /// Notes a lease that begins now.
    pub fn lease_begins(&mut self, now: Timestamp) {
        if self.is_on && self.search_at.is_none() {
            self.search_at = Some(now.plus_millis(AGE_MS));
        }
    }

    /// Takes the records to propose now, if there are any.
    pub fn propose(&mut self, now: Timestamp) -> Option<LeaseTable> {
        if self.pause.lasts(now) || self.proposed.is_some() || self.is_idle() {
            return None;
        }
        if self.unsent.is_empty() {
            self.unsent = std::mem::take(&mut self.changed);
            self.batch += 1;
        }
        self.proposed = Some(self.unsent.take_first(COMMAND_RUNS_MAX));
        self.takes_settlements = false;
        self.has_new_totals = false;
        self.proposed.clone()
    }

    /// Leaves the events from `first` on out of the proposal that was just taken, for the next one.
    pub fn shorten(&mut self, proposal: &mut LeaseTable, first: Seq) {
        for (range, record) in proposal.iter() {
            self.unsent.set(SeqRange { first: range.first.max(first), ..range }, *record);
        }
        proposal.remove(SeqRange { first, last: Seq::MAX });
        self.proposed = Some(proposal.clone());
    }

    /// Handles the result of the proposal. Records that were not applied are proposed again.
    pub fn answered(&mut self, is_applied: bool, now: Timestamp) {
        let Some(proposed) = self.proposed.take() else { return };
        if is_applied {
            return self.pause.shorten();
        }
        proposed.iter().for_each(|(range, record)| self.unsent.set(range, *record));
        self.totals_changed();
        self.pause.start(now);
    }

    fn record_of(&self, entry: &WindowEntry, fencing: u64) -> LeaseRecord {
        let holder = match entry.state {
            State::InFlight { consumer, due, .. } => self.protected.get(&consumer).map(|by| {
                let identity = self.pull_ids.identity(entry).unwrap_or(by.identity);
                let pulled = by.pulls;
                let length_ms = entry.length_ms;
                let until = if pulled || length_ms.is_some() { due } else { Timestamp(0) };
                Holder { identity, pulled, fencing, until, length_ms }
            }),
            _ => None,
        };
        LeaseRecord { lease: entry.lease(), failed: entry.attempts.failed, holder }
    }
}

impl Queue {
    /// Records the state of an event in the window.
    pub fn record(&mut self, seq: Seq) {
        let Some(entry) = self.window.get_mut(seq).filter(|_| self.records.is_on) else { return };
        entry.has_record = true;
        let record = self.records.record_of(entry, self.definition.fencing);
        self.records.changed.set(SeqRange::one(seq), record);
    }

    /// Records the leases that have lasted long enough, if a search for them is due.
    pub fn record_lasting(&mut self, now: Timestamp) {
        if self.window.is_empty() {
            self.records.search_at = None;
        }
        if planted(Bug::LeasesUnrecorded) {
            self.records.search_at = None;
        }
        if self.records.search_at.is_some_and(|time| time <= now) {
            let oldest = self.record_leases(|since| since.plus_millis(AGE_MS) <= now);
            let next =
                |since: Timestamp| since.plus_millis(AGE_MS).max(now.plus_millis(SEARCH_PAUSE_MS));
            self.records.search_at = oldest.map(next);
        }
    }

    /// Records the protected leases that have no record, and whose start `is_due`. Returns the earliest
    /// start of the others.
    pub fn record_leases(&mut self, is_due: impl Fn(Timestamp) -> bool) -> Option<Timestamp> {
        let (records, mut oldest) = (&mut self.records, None::<Timestamp>);
        if !records.is_on {
            return None;
        }
        let mut run: Option<(SeqRange, LeaseRecord)> = None;
        for entry in self.window.iter_mut().filter(|entry| !entry.has_record) {
            let State::InFlight { since, .. } = entry.state else { continue };
            if !is_due(since) {
                oldest = Some(oldest.map_or(since, |oldest| oldest.min(since)));
                continue;
            }
            let record = records.record_of(entry, self.definition.fencing);
            entry.has_record = record.holder.is_some();
            match &mut run {
                _ if !entry.has_record => {}
                Some((range, same)) if range.last + 1 == entry.seq && *same == record => {
                    range.last = entry.seq;
                }
                _ => {
                    let ended = run.replace((SeqRange::one(entry.seq), record));
                    ended
                        .into_iter()
                        .for_each(|(range, record)| records.changed.set(range, record));
                }
            }
        }
        run.into_iter().for_each(|(range, record)| records.changed.set(range, record));
        oldest
    }
}
