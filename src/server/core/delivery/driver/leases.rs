//! The driver's part in leases that outlive a leader: whose leases those are, their claims, and the
//! answers that wait until records are committed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{AttachedConsumer, Driver, Output};
use crate::core::delivery::request::{ConsumerId, SessionId, SessionKind};
use crate::core::dispatch::{
    Action, Attachment, Claim, ConsumerKey, Departure, Protected, StateView,
};
use crate::core::machine::{Command, Machine, is_of_bridge};
use crate::types::{ConsumerIdentity, ProxyId, SeqRanges, Timestamp};
use crate::wire::{self, ServerMessage};

/// The driver's state of leases.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The consumers that have claimed events and are not attached yet.
    claims: BTreeMap<ConsumerId, Claimant>,
    /// The proxies of the proposals of records that are in flight, by token.
    pub proposals: BTreeMap<u64, ProxyId>,
    /// The outputs that wait for a batch of a proxy's records, in order. They are bounded by the proxy's
    /// window, and by the settlements that each session may have unconfirmed.
    deferred: BTreeMap<ProxyId, VecDeque<Deferred>>,
}

#[derive(Debug, Clone, Copy)]
struct Claimant {
    proxy: ProxyId,
    /// The key under which it holds its events, and will attach.
    key: ConsumerKey,
    pulls: bool,
}

#[derive(Debug)]
struct Deferred {
    batch: u64,
    /// The consumer whose pull it answers, if it does.
    consumer: Option<ConsumerKey>,
    output: Output,
}

impl Driver {
    /// Takes over the leases that earlier leaders have recorded. Call it once, before any request.
    pub(in crate::core::delivery) fn inherit(&mut self, state: &impl StateView, now: Timestamp) {
        self.dispatcher.inherit(state, now);
    }

    /// Tells the driver what kind of session a consumer that has just attached belongs to.
    pub(in crate::core::delivery) fn classify(
        &mut self,
        state: &impl StateView,
        id: ConsumerId,
        kind: SessionKind,
    ) {
        let Some(&key) = self.bound.get(&id) else { return };
        let Some(consumer) = self.consumers.get_mut(&key) else { return };
        let Attachment::Durable(proxy) = consumer.attachment else { return };
        let (identity, pulls) = (consumer.identity, consumer.pulls);
        consumer.is_webhook = kind == SessionKind::Internal && pulls;
        if consumer.is_webhook {
            self.dispatcher.mark_webhook(proxy, key);
        }
        if kind == SessionKind::Claiming && state.leases(proxy).is_some() {
            self.dispatcher.protect(proxy, key, Protected { identity, pulls });
        }
        self.pause_for_handover(key);
    }

    /// Lets a consumer inside this leader hold the proxy of an export at once. Its last holder was
    /// the same bridge inside the last leader.
    pub(in crate::core::delivery) fn take_export_over(
        &mut self,
        machine: &Machine,
        id: ConsumerId,
    ) {
        let proxy = self.bound.get(&id).and_then(|key| machine.proxy(self.proxy_of(*key)?));
        if let Some(proxy) = proxy.filter(|proxy| is_of_bridge(proxy.name())) {
            self.dispatcher.expect_no_return(proxy.id());
        }
    }

    /// Reports that a session's client has fallen silent, or is heard again.
    pub(in crate::core::delivery) fn set_silent(&mut self, session: SessionId, is_silent: bool) {
        for (_, key) in self.of_session(session).collect::<Vec<_>>() {
            self.dispatcher.set_silent(key, is_silent);
        }
    }

    pub(super) fn claim(
        &mut self,
        state: &impl StateView,
        session: SessionId,
        claim: wire::Claim,
        now: Timestamp,
    ) {
        let wire::Claim { identity, proxy, fencing, pulls, from, held, .. } = claim;
        let id = ConsumerId { session, handle: identity.consumer };
        // A claim that was delayed on an abandoned connection must not take events from the next one.
        let is_outdated = self.latest_session(proxy, identity) >= Some(session);
        if is_outdated || self.leases.claims.contains_key(&id) || state.leases(proxy).is_none() {
            return;
        }
        let (key, user) = (self.new_key(), self.users.of(session));
        let held = held.into_iter().map(|held| (held.lease, held.sequences)).collect();
        let claim = Claim { by: Protected { identity, pulls }, user, fencing, from, held };
        self.dispatcher.claim(state, (proxy, key), &claim, now);
        // A pull consumer may stand for many workers, whose renewals will name them.
        if let Some(label) = self.labels.get(&session).filter(|_| !pulls) {
            for (_, events) in &claim.held {
                self.dispatcher.learn_worker(proxy, Some(key), events, label);
            }
        }
        self.leases.claims.insert(id, Claimant { proxy, key, pulls });
    }

    /// The latest session in which a consumer of this identity is attached to a proxy.
    fn latest_session(&self, proxy: ProxyId, identity: ConsumerIdentity) -> Option<SessionId> {
        let keys = self.dispatcher.attached_as(proxy, identity).into_iter();
        keys.filter_map(|key| Some(self.consumers.get(&key)?.id.session)).max()
    }

    /// The key for a consumer that attaches: that of its claim, or a new one.
    pub(super) fn key_for(&mut self, id: ConsumerId, attachment: &Attachment) -> ConsumerKey {
        let claimant = self.leases.claims.remove(&id);
        let claimant =
            claimant.filter(|claimant| *attachment == Attachment::Durable(claimant.proxy));
        claimant.map_or_else(|| self.new_key(), |claimant| claimant.key)
    }

    fn new_key(&mut self) -> ConsumerKey {
        self.next_key += 1;
        ConsumerKey(self.next_key - 1)
    }

    fn claimants(&self, session: SessionId) -> impl Iterator<Item = (&ConsumerId, &Claimant)> {
        let (first, last) =
            (ConsumerId { session, handle: 0 }, ConsumerId { session, handle: u32::MAX });
        self.leases.claims.range(first..=last)
    }

    /// The keys of a session's consumers that have claimed events of `proxy` and are not attached yet.
    pub(super) fn claimed(&self, session: SessionId, proxy: ProxyId) -> Vec<ConsumerKey> {
        self.claimants(session)
            .filter(|(_, claimant)| claimant.proxy == proxy)
            .map(|(_, claimant)| claimant.key)
            .collect()
    }

    /// Ends the claims of a session that ends before its consumers have attached.
    pub(super) fn abandon_claims(&mut self, session: SessionId, departure: Departure) {
        let claims: Vec<(ConsumerId, Claimant)> =
            self.claimants(session).map(|(a, b)| (*a, *b)).collect();
        for (id, Claimant { proxy, key, pulls }) in claims {
            self.leases.claims.remove(&id);
            let departure = if pulls { Departure::LeavesLeases } else { departure };
            self.dispatcher.abandon_claim(proxy, key, departure);
        }
    }

    /// Detaches the protected consumers of a session that ends through no fault of its client, and keeps
    /// their events for their claims. A push consumer that is back in a later session will claim no more.
    pub(in crate::core::delivery) fn await_claims(&mut self, session: SessionId, now: Timestamp) {
        let claims: Vec<(ConsumerId, Claimant)> =
            self.claimants(session).map(|(a, b)| (*a, *b)).collect();
        for (id, Claimant { proxy, key, .. }) in claims {
            self.leases.claims.remove(&id);
            self.dispatcher.await_claim(proxy, key, now);
        }
        for (id, key) in self.of_session(session).collect::<Vec<_>>() {
            self.cancel_deferred(key);
            if let Some(&AttachedConsumer {
                attachment: Attachment::Durable(proxy),
                identity,
                pulls,
                ..
            }) = self.consumers.get(&key)
                && (pulls || self.latest_session(proxy, identity) <= Some(session))
                && self.dispatcher.await_claim(proxy, key, now)
            {
                self.visited.insert(proxy);
                self.consumers.remove(&key);
                self.bound.remove(&id);
            }
        }
    }

    /// Proposes the records of the last poll. Returns the consumers whose deliveries wait for them.
    pub(super) fn propose_records(&mut self) -> BTreeSet<ConsumerKey> {
        let actions = self.dispatcher.take_lease_actions();
        for (proxy, leases, jobs) in actions.proposals {
            let token = self.token();
            let command = if jobs.is_empty() {
                Command::RecordLeases { proxy, leases }
            } else {
                Command::RecordJobs { proxy, leases, jobs: Box::new(jobs) }
            };
            self.leases.proposals.insert(token, proxy);
            self.outputs.push(Output::Propose { proxy, command, token });
        }
        for (proxy, used) in actions.rates {
            let token = self.token();
            let command = Command::RecordRate { proxy, used };
            self.outputs.push(Output::Propose { proxy, command, token });
        }
        actions.deferred
    }

    /// Carries out an action. If it answers a pull of one of the `deferred` consumers with events, its
    /// output waits for their records.
    pub(super) fn act_or_defer(&mut self, action: Action, deferred: &BTreeSet<ConsumerKey>) {
        let consumer = match action {
            Action::Deliver { consumer, .. }
            | Action::PullDone { consumer, delivered: 1.., .. }
                if deferred.contains(&consumer) =>
            {
                consumer
            }
            _ => return self.act(action),
        };
        let before = self.outputs.len();
        self.act(action);
        if let Some(proxy) = self.proxy_of(consumer) {
            let outputs = self.outputs.split_off(before);
            outputs.into_iter().for_each(|output| self.defer(proxy, Some(consumer), output));
        }
    }

    /// Emits an output once all changes of the proxy's leases so far are committed.
    pub(super) fn defer(&mut self, proxy: ProxyId, consumer: Option<ConsumerKey>, output: Output) {
        match self.dispatcher.latest_batch(proxy) {
            Some(batch) => {
                let deferred = Deferred { batch, consumer, output };
                self.leases.deferred.entry(proxy).or_default().push_back(deferred);
            }
            None => self.outputs.push(output),
        }
    }

    /// Whether the answer to a pull of this consumer waits for its records.
    pub(super) fn has_deferred(&self, proxy: ProxyId, key: ConsumerKey) -> bool {
        self.leases
            .deferred
            .get(&proxy)
            .into_iter()
            .flatten()
            .any(|deferred| deferred.consumer == Some(key))
    }

    /// Takes purged events out of the waiting answers of `purged`, and of the proxies that are about to
    /// send one. A move task sees only committed leases, so it can take an event before its record.
    pub(super) fn omit_purged(&mut self, state: &impl StateView, purged: Option<ProxyId>) {
        let dispatcher = &self.dispatcher;
        for (&proxy, waiting) in &mut self.leases.deferred {
            let is_due = |deferred: &Deferred| {
                purged == Some(proxy) || dispatcher.is_committed(proxy, deferred.batch)
            };
            if !waiting.front().is_some_and(is_due) {
                continue;
            }
            let mut omitted: BTreeMap<Option<ConsumerKey>, u32> = BTreeMap::new();
            waiting.retain_mut(|Deferred { consumer, output, .. }| match output {
                Output::Deliver { heads, .. } => {
                    let before = heads.events.len();
                    heads.events.retain(|event| !dispatcher.is_purged(state, proxy, event.seq));
                    *omitted.entry(*consumer).or_default() += (before - heads.events.len()) as u32;
                    !heads.events.is_empty()
                }
                Output::Send { message: ServerMessage::PullDone(done), .. } => {
                    let count = omitted.remove(&*consumer).unwrap_or(0);
                    done.delivered = done.delivered.saturating_sub(count);
                    true
                }
                _ => true,
            });
        }
    }

    /// Emits the outputs whose records are committed.
    pub(super) fn release_deferred(&mut self) {
        self.leases.deferred.retain(|proxy, waiting| {
            while let Some(next) =
                waiting.pop_front_if(|next| self.dispatcher.is_committed(*proxy, next.batch))
            {
                self.outputs.push(next.output);
            }
            !waiting.is_empty()
        });
    }

    /// Returns the events that wait for a consumer which detaches. It never saw them, so no attempt is
    /// counted.
    pub(super) fn cancel_deferred(&mut self, key: ConsumerKey) {
        let Some(proxy) = self.proxy_of(key) else { return };
        let Some(waiting) = self.leases.deferred.get_mut(&proxy) else { return };
        let mut unsent = SeqRanges::new();
        waiting.retain(|Deferred { consumer, output, .. }| {
            if let (true, Output::Deliver { heads, .. }) = (*consumer == Some(key), output) {
                heads.events.iter().for_each(|event| unsent.insert(event.seq));
            }
            *consumer != Some(key)
        });
        self.dispatcher.release(proxy, Some(key), &unsent);
    }

    /// The durable proxy that a consumer is attached to.
    pub(super) fn proxy_of(&self, key: ConsumerKey) -> Option<ProxyId> {
        match self.consumers.get(&key)?.attachment {
            Attachment::Durable(proxy) => Some(proxy),
            Attachment::Volatile { .. } => None,
        }
    }
}
