//! Leases that began on another connection or under another leader: taking them over from their
//! records, and giving them to the consumers that claim them.
//!
//! An inherited lease is in the window like any other, at a consumer that is not attached. So it counts
//! towards `max_in_flight`, holds its key, and ends by the same timer.
//!
//! The wait for claims is 5 s, because a client needs over 3 s to leave a paused leader. It also
//! applies when a relaying node dies; a relay sends `hangup` if it is the client that went.

use std::collections::BTreeMap;

use super::attempts::{Attempts, Logged};
use super::queue::Queue;
use super::records::Protected;
use super::window::{State, WindowEntry};
use crate::dispatch::channel::index::rank;
use crate::dispatch::{ConsumerKey, Departure, Ending, ProxyView, StateView, UserKey, WorkerKey};
use crate::planted::{Bug, planted};
use crate::types::{ConsumerIdentity, Lease, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The keys of the holders of inherited leases begin here, far above those of attached consumers.
const INHERITED_KEYS: u64 = 1 << 63;
/// The holder of leases that are known only from their tokens.
const TOKEN_HOLDER: ConsumerKey = ConsumerKey(INHERITED_KEYS);
/// The time that a client needs to leave a leader that is paused.
const LEAVE_MS: u64 = 3_000;

impl ConsumerKey {
    /// Whether it stands for a consumer of an earlier tenure.
    pub(crate) fn is_inherited(self) -> bool {
        self.0 >= INHERITED_KEYS
    }
}

/// What a consumer says that it holds.
#[derive(Debug)]
pub struct Claim {
    pub by: Protected,
    pub user: UserKey,
    pub fencing: u64,
    /// It says nothing about earlier events.
    pub from: Seq,
    pub held: Vec<(Lease, SeqRanges)>,
}

impl Queue {
    /// Takes over the recorded leases at the start of a tenure.
    pub fn inherit(&mut self, view: &impl StateView, now: Timestamp) {
        let mut keys = BTreeMap::new();
        for (range, record) in view.leases(self.id).into_iter().flat_map(|table| table.iter()) {
            let fencing = self.definition.fencing;
            let holder = record.holder.filter(|holder| fencing == 0 || holder.fencing == fencing);
            let Some(holder) = holder else { continue };
            self.records.pull_ids.inherit(range, record.lease, &holder);
            // The record may name a pull, and an exclusive proxy must find its holder's leases.
            let identity =
                self.definition.holder.filter(|_| fencing > 0).unwrap_or(holder.identity);
            let by = Protected { identity, pulls: holder.pulled };
            let unused = ConsumerKey(INHERITED_KEYS + 1 + keys.len() as u64);
            let consumer = *keys.entry((by.identity, by.pulls)).or_insert(unused);
            // Nobody could renew a lease while there was no leader.
            let due = holder.until.max(self.claim_deadline(now));
            // Without a record of its start, a job has run at least since the end of its lease.
            let state = State::InFlight { consumer, since: holder.until.min(now), due };
            for seq in range.first..=range.last {
                let entry = self.entry_for(view, seq, record.lease, state);
                let Some(mut entry) = entry else { continue };
                entry.length_ms = holder.length_ms;
                entry.has_record = true;
                entry.is_lenient = by.pulls;
                self.adopt(view, entry);
            }
            self.register_absent(consumer, by);
        }
        self.inherit_batches(view);
    }

    /// Handles the claim of a consumer that is about to attach as `consumer`.
    pub fn claim_for(
        &mut self,
        view: &impl StateView,
        consumer: ConsumerKey,
        claim: &Claim,
        now: Timestamp,
    ) {
        let Claim { by, user, .. } = *claim;
        let ProxyView { service, holder, fencing, .. } = self.definition;
        let is_fenced =
            service.exclusive && (holder, fencing) != (Some(by.identity), claim.fencing);
        self.register_absent(consumer, by);
        let earlier = self.attached.iter().filter(|(_, identity)| **identity == by.identity);
        self.abandoned.extend(earlier.map(|(key, _)| (*key, consumer)));
        let due = now.plus_millis(service.ack_wait_ms);
        let state = State::InFlight { consumer, since: now, due };
        for (lease, seqs) in claim.held.iter().filter(|_| !is_fenced) {
            for seq in view.unsettled_among(self.id, seqs).iter().flat_map(|r| r.first..=r.last) {
                let is_own = |entry: &&WindowEntry| self.identity_at(entry) == Some(by.identity);
                if self.window.get(seq).filter(is_own).is_some_and(|e| e.lease() == *lease) {
                    self.move_lease(seq, (consumer, claim), now);
                } else if !by.pulls && self.may_take_over(view, seq, (*lease, user)) {
                    self.take_over(view, seq, (*lease, user), state);
                }
            }
        }
        // The rest was lost on its way to the consumer, or is known to have ended.
        let is_unclaimed = |entry: &&WindowEntry| {
            entry.seq >= claim.from
                && !entry.state.is_at(consumer)
                && !self.records.pull_ids.is_repeated(entry)
                && self.identity_at(entry) == Some(by.identity)
        };
        let unclaimed: Vec<Seq> = self.window.iter().filter(is_unclaimed).map(|e| e.seq).collect();
        unclaimed.into_iter().for_each(|seq| self.requeue(seq, None));
    }

    /// Makes the lease of a token known, if it was too young for a record and its event has not gone out
    /// again.
    pub fn claim_by_token(
        &mut self,
        view: &impl StateView,
        seq: Seq,
        lease: Lease,
        now: Timestamp,
    ) {
        let is_known = self.window.get(seq).is_some_and(|entry| entry.lease() == lease);
        if !is_known && self.may_take_over(view, seq, (lease, UserKey::UNKNOWN)) {
            let identity = self.definition.holder.unwrap_or_default();
            let due = now.plus_millis(self.definition.service.ack_wait_ms);
            let state = State::InFlight { consumer: TOKEN_HOLDER, since: now, due };
            self.register_absent(TOKEN_HOLDER, Protected { identity, pulls: true });
            self.take_over(view, seq, (lease, UserKey::UNKNOWN), state);
        }
    }

    /// Puts a waiting event in flight again under its `latest` lease. The attempt goes on, so it will not
    /// count as a second failure.
    pub fn resume_lease(&mut self, view: &impl StateView, seq: Seq, latest: Lease, now: Timestamp) {
        let service = self.definition.service;
        let is_full =
            self.running_room() == 0 || (self.is_window_full() && !self.window.holds(seq));
        let key = view.slot(self.definition.channel, seq).map(|slot| slot.order_key);
        let is_key_full = key.is_some_and(|key| self.key_order.reached_limit(key).is_some());
        if service.exclusive || is_full || is_key_full || self.settling.contains(seq) {
            return;
        }
        let due = now.plus_millis(service.ack_wait_ms);
        let state = State::InFlight { consumer: TOKEN_HOLDER, since: now, due };
        let identity = ConsumerIdentity::default();
        self.register_absent(TOKEN_HOLDER, Protected { identity, pulls: true });
        let Some(mut entry) = self.window.get(seq).copied() else {
            self.take_over(view, seq, (latest, UserKey::UNKNOWN), state);
            if let Some(entry) = self.window.get_mut(seq) {
                entry.is_lenient = true;
            }
            return;
        };
        let has_failed = entry.attempts.failed > 0;
        entry.attempts.resume();
        self.forget_range(SeqRange::one(seq));
        self.adopt(view, WindowEntry { state, is_lenient: true, ..entry });
        if has_failed {
            self.end_attempts(SeqRange::one(seq), || Ending::Resumed, false);
        }
    }

    /// Detaches a consumer whose connection ended through no fault of its own. Its pushed events wait
    /// for its claim. Returns false, and does nothing, if it is not protected.
    ///
    /// If the connection was silent, no lease gets longer, just as if it had stayed open. A client with
    /// another route would be back by now.
    pub fn await_claim(&mut self, consumer: ConsumerKey, now: Timestamp) -> bool {
        let Some(&by) = self.records.protected.get(&consumer) else { return false };
        let is_holder = self.definition.holder == Some(by.identity);
        let was_silent = self.silent.contains(&consumer);
        self.leave(consumer, Departure::LeavesLeases);
        self.register_absent(consumer, by);
        if is_holder {
            self.holder_state.expect_return();
        }
        if !by.pulls {
            let end = self.lease_until(self.claim_deadline(now));
            for entry in self.window.iter_mut().filter(|entry| entry.state.is_at(consumer)) {
                if let State::InFlight { due, .. } = &mut entry.state {
                    let end = if was_silent { end.min(*due) } else { end };
                    *due = if entry.length_ms.is_some() { end.max(*due) } else { end };
                }
            }
        }
        true
    }

    /// Whether an exclusive proxy has pushed events that wait for their claim. It delivers nothing meanwhile,
    /// because a later event would pass them if they never arrived.
    pub fn awaits_claim(&self) -> bool {
        self.definition.service.exclusive && !self.records.awaited.is_empty()
    }

    /// Whether a protected consumer of this identity has events.
    pub fn has_leases(&self, identity: ConsumerIdentity) -> bool {
        self.window.iter().any(|entry| self.identity_at(entry) == Some(identity))
    }

    /// The end of a wait for claims that begins now.
    fn claim_deadline(&self, now: Timestamp) -> Timestamp {
        now.plus_millis(limits::CLAIM_WAIT_MS.min(self.definition.service.ack_wait_ms + LEAVE_MS))
    }

    /// The identity of the protected consumer that has this event.
    fn identity_at(&self, entry: &WindowEntry) -> Option<ConsumerIdentity> {
        let State::InFlight { consumer, .. } = entry.state else { return None };
        self.records.protected.get(&consumer).map(|by| by.identity)
    }

    fn register_absent(&mut self, consumer: ConsumerKey, by: Protected) {
        self.left.insert(consumer, by.identity);
        self.records.protected.insert(consumer, by);
        if !by.pulls {
            self.records.awaited.insert(consumer);
        }
    }

    /// Gives a lease to its consumer's new connection. That renews the lease of a pushed event.
    fn move_lease(&mut self, seq: Seq, (to, claim): (ConsumerKey, &Claim), now: Timestamp) {
        let renewed = self.lease_from(now);
        self.note_user(claim.user);
        let Some(entry) = self.window.get_mut(seq) else { return };
        if let State::InFlight { consumer, due, .. } = &mut entry.state {
            (*consumer, entry.user) = (to, claim.user);
            if !claim.by.pulls && entry.length_ms.is_none() {
                *due = renewed;
            }
        }
    }

    /// Whether `lease` is of an earlier tenure, and the latest delivery of `seq` that anybody knows of.
    fn may_take_over(
        &self,
        view: &impl StateView,
        seq: Seq,
        (lease, user): (Lease, UserKey),
    ) -> bool {
        let is_latest = match self.window.get(seq) {
            Some(entry) => {
                let is_newer = entry.lease() < lease
                    || entry.state.is_at(TOKEN_HOLDER) && entry.lease() == lease;
                is_newer && [UserKey::UNKNOWN, user].contains(&entry.user)
            }
            None => {
                let record = view.leases(self.id).and_then(|table| table.get(seq));
                record.is_none_or(|record| record.lease < lease)
                    && !self.is_window_full()
                    && view.is_pending(self.id, seq)
                    && !(self.settling.contains(seq) || self.was_delivered(seq))
            }
        };
        is_latest && lease.tenure < self.tenure && self.records.is_on
    }

    fn take_over(
        &mut self,
        view: &impl StateView,
        seq: Seq,
        (lease, user): (Lease, UserKey),
        state: State,
    ) {
        let Some(entry) = self.entry_for(view, seq, lease, state) else { return };
        self.forget_range(SeqRange::one(seq));
        self.passed.remove(SeqRange::one(seq));
        self.key_order.forget(SeqRange::one(seq));
        self.note_user(user);
        self.adopt(view, WindowEntry { user, ..entry });
        self.record(seq);
    }

    /// The window entry for a delivery of an earlier tenure. `None` if there was no such delivery, or
    /// the log knows that it has failed.
    fn entry_for(
        &self,
        view: &impl StateView,
        seq: Seq,
        lease: Lease,
        state: State,
    ) -> Option<WindowEntry> {
        let slot = view
            .slot(self.definition.channel, seq)
            .filter(|slot| slot.key.index < self.tenure.0)?;
        let recorded =
            view.leases(self.id).and_then(|table| table.get(seq)).map_or(0, |r| r.failed);
        let delayed = view.delay(self.id, seq).map_or(0, |delay| delay.failed);
        let earlier = lease.delivery.checked_sub(1).filter(|earlier| delayed <= *earlier)?;
        let counted = view.attempts(self.id, seq);
        let logged = Logged { failed: recorded.max(delayed), counted, has_unused: false };
        Some(WindowEntry {
            seq,
            key: slot.order_key,
            tenure: lease.tenure,
            delivery: lease.delivery,
            attempts: Attempts::inherited(logged, earlier),
            length_ms: None,
            has_record: false,
            is_lenient: false,
            rank: rank(&self.definition.service, &slot),
            user: UserKey::UNKNOWN,
            worker: WorkerKey::UNKNOWN,
            state,
        })
    }

    fn adopt(&mut self, view: &impl StateView, entry: WindowEntry) {
        if let State::InFlight { due, .. } = entry.state {
            self.lease_until(due);
        }
        self.window.add(entry);
        self.inherit_failures(view, entry.seq);
        if !planted(Bug::InheritedLeasesUncounted) {
            self.count_for_key((entry.rank, entry.seq), entry.key, State::Vacant, entry.state);
        }
        self.block_keys(view, SeqRange::one(entry.seq), true);
    }
}
