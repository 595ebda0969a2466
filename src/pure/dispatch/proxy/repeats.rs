//! Pulls with an id. A repeat gets the deliveries of the first that are still in flight.
//!
//! The id takes the consumer's place in the lease records, so a later leader knows it too.
//!
//! Nobody knows which of two answers has reached the worker: a node that hung may pass on the original
//! after the repeat. So only a token can release a delivery that was sent twice.

use std::collections::{BTreeMap, BTreeSet};

use super::queue::Queue;
use super::window::{State, Window, WindowEntry};
use crate::dispatch::{
    Action, ConsumerKey, Delivery, Dispatcher, Pull, SlotView, StateView, Terms, UserKey, WorkerKey,
};
use crate::leases::Holder;
use crate::types::{
    ConsumerIdentity, Lease, ProxyId, Seq, SeqRange, SeqRanges, Tenure, Timestamp, limits,
};

/// A recorded identity with this consumer number has a pull's id in place of a client's.
const PULL_ID: u32 = u32::MAX;
/// Ended deliveries are forgotten when the table has this many more than twice the window.
const ENDED_MAX: usize = 64;

/// The deliveries of a proxy that went to pulls with an id. Some of them have ended.
#[derive(Debug, Default)]
pub struct PullIds {
    by_event: BTreeMap<Seq, Pulled>,
    by_id: BTreeSet<(u64, Seq)>,
}

#[derive(Debug, Clone, Copy)]
struct Pulled {
    id: u64,
    lease: Lease,
    /// It may have been in more than one answer.
    is_repeated: bool,
}

/// The answer to a repeated pull.
#[derive(Debug)]
pub struct Repeat {
    pub proxy: ProxyId,
    /// The tenure of the deliveries, which is a part of their tokens.
    pub tenure: Tenure,
    pub actions: Vec<Action>,
}

impl PullIds {
    /// Notes a new delivery, which is in the window already.
    pub fn delivered(&mut self, entry: &WindowEntry, id: Option<u64>, window: &Window) {
        if let Some(earlier) = self.by_event.remove(&entry.seq) {
            self.by_id.remove(&(earlier.id, entry.seq));
        }
        let Some(id) = id else { return };
        self.insert(entry.seq, Pulled { id, lease: entry.lease(), is_repeated: false });
        if self.by_event.len() > 2 * window.len() + ENDED_MAX {
            self.by_event.retain(|seq, _| window.holds(*seq));
            self.by_id.retain(|(_, seq)| window.holds(*seq));
        }
    }

    /// Takes over the id in a lease record, if it has one.
    pub fn inherit(&mut self, range: SeqRange, lease: Lease, holder: &Holder) {
        if holder.pulled && holder.identity.consumer == PULL_ID {
            let pulled = Pulled { id: holder.identity.client, lease, is_repeated: true };
            (range.first..=range.last).for_each(|seq| self.insert(seq, pulled));
        }
    }

    /// The identity for the record of this lease, if its pull had an id.
    pub fn identity(&self, entry: &WindowEntry) -> Option<ConsumerIdentity> {
        self.get(entry).map(|pulled| ConsumerIdentity { client: pulled.id, consumer: PULL_ID })
    }

    /// Whether this delivery may have been in more than one answer.
    pub fn is_repeated(&self, entry: &WindowEntry) -> bool {
        self.get(entry).is_some_and(|pulled| pulled.is_repeated)
    }

    fn get(&self, entry: &WindowEntry) -> Option<&Pulled> {
        let pulled = self.by_event.get(&entry.seq)?;
        (entry.state.is_in_flight() && pulled.lease == entry.lease()).then_some(pulled)
    }

    fn insert(&mut self, seq: Seq, pulled: Pulled) {
        self.by_event.insert(seq, pulled);
        self.by_id.insert((pulled.id, seq));
    }
}

impl Dispatcher {
    /// Ends the pull that waits under this id at the proxy of `repeater`, and returns its answer. An
    /// exclusive proxy is left alone, because its holder would detach and lose its other leases.
    pub fn end_original(&mut self, repeater: ConsumerKey, id: u64) -> Vec<Action> {
        let mut out = Vec::new();
        let queue =
            self.consumers.origin(repeater).and_then(|origin| self.queues.get(&origin.proxy?));
        if let Some(queue) = queue.filter(|queue| !queue.definition.service.exclusive) {
            self.consumers.end_pulls(queue.id, id, &mut out);
        }
        out
    }

    /// Renews the deliveries that are in flight under a pull's id, and gives them to this consumer.
    /// `None` if there are none.
    pub fn repeat(
        &mut self,
        view: &impl StateView,
        consumer: ConsumerKey,
        (pull, terms): (Pull, Terms),
        now: Timestamp,
    ) -> Option<Repeat> {
        let proxy = self.consumers.origin(consumer)?.proxy?;
        let puller = self.consumers.puller(consumer)?;
        let queue = self.queues.get_mut(&proxy).filter(|queue| queue.is_active(consumer))?;
        let mut entries = queue.pulled_under(view, terms.id?);
        let tenure = entries.first()?.tenure;
        entries.retain(|entry| entry.tenure == tenure);
        entries.truncate(pull.events_max.max(1) as usize);
        let renew = |entry| queue.renew_for(view, entry, (consumer, puller), terms, now);
        let events: Vec<Delivery> = entries.into_iter().filter_map(renew).collect();
        let channel = queue.definition.channel;
        let batch_max =
            (queue.definition.service.batch_max as usize).clamp(1, limits::FRAME_EVENTS_MAX);
        let deliver = |batch: &[Delivery]| Action::Deliver {
            consumer,
            proxy: Some(proxy),
            channel,
            events: batch.to_vec(),
            batch_max,
        };
        let done =
            Action::PullDone { consumer, request: pull.request, delivered: events.len() as u32 };
        let actions = events.chunks(batch_max).map(deliver).chain([done]).collect();
        self.wake(consumer);
        Some(Repeat { proxy, tenure, actions })
    }

    /// Redelivers events that nobody has processed, and counts no attempt. `from` is the consumer that
    /// gives them back, or `None` for a token that has been checked.
    pub fn release(&mut self, proxy: ProxyId, from: Option<ConsumerKey>, seqs: &SeqRanges) {
        self.report(proxy, |queue| {
            let may_release = |entry: &&WindowEntry| match from {
                Some(from) => entry.state.is_at(from) && !queue.records.pull_ids.is_repeated(entry),
                None => entry.state.is_in_flight(),
            };
            let entries = seqs.iter().flat_map(|range| queue.window.range(range));
            let released: Vec<Seq> = entries.filter(may_release).map(|entry| entry.seq).collect();
            released.into_iter().for_each(|seq| queue.requeue(seq, None));
        });
    }
}

impl Queue {
    /// The deliveries in flight under this id, in the proxy's order.
    fn pulled_under(&self, view: &impl StateView, id: u64) -> Vec<WindowEntry> {
        let ids = &self.records.pull_ids;
        let mut entries: Vec<WindowEntry> = (ids.by_id.range((id, 0)..=(id, Seq::MAX)))
            .filter_map(|(_, seq)| self.window.get(*seq).copied())
            .filter(|entry| ids.get(entry).is_some() && view.is_pending(self.id, entry.seq))
            .collect();
        entries.sort_unstable_by_key(|entry| (entry.rank, entry.seq));
        entries
    }

    /// Moves a lease to the consumer of a repeat. A late repeat must not shorten it.
    fn renew_for(
        &mut self,
        view: &impl StateView,
        entry: WindowEntry,
        (consumer, (user, worker)): (ConsumerKey, (UserKey, WorkerKey)),
        terms: Terms,
        now: Timestamp,
    ) -> Option<Delivery> {
        let WindowEntry { seq, delivery, tenure, .. } = entry;
        let State::InFlight { since, due, .. } = entry.state else { return None };
        let SlotView { key, size, again, accepted, .. } =
            view.slot(self.definition.channel, seq)?;
        let due = self.lease_of(terms.length_ms, now).max(due);
        let state = State::InFlight { consumer, since, due };
        self.note_user(user);
        self.window.put(WindowEntry { state, user, worker, ..entry });
        self.records.pull_ids.by_event.entry(seq).and_modify(|pulled| pulled.is_repeated = true);
        self.record(seq);
        let maybe_redelivered =
            key.index < tenure.0 || again || delivery > 1 || seq < self.seek_end;
        let fencing = self.definition.fencing;
        Some(Delivery { seq, key, size, delivery, maybe_redelivered, again, accepted, fencing })
    }
}
