//! A durable consumer proxy: its definition, and which events are settled for it.

pub mod filter;
pub mod ledger;
pub mod mistyped;
pub mod outcomes;
pub mod settled;
pub mod spent;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::filter::{FilterState, Selection};
use self::settled::Settled;
use self::spent::SpentJobs;
use super::state_hash::{self, HashKind, HashSum};
use crate::leases::{JobRecords, LeaseTable};
use crate::types::{
    ChannelId, ConsumerIdentity, Counts, Delay, Name, ProxyId, ProxyQos, Qos, Seq, SeqRange,
    SeqRanges, Subscription, Timestamp,
};

/// A durable proxy of a channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Proxy {
    id: ProxyId,
    channel: ChannelId,
    name: Name,
    /// Its consumer admin.
    pub(super) admin: Name,
    /// The QoS set on the proxy itself.
    pub(super) qos: Qos,
    pub(super) suspended: bool,
    /// The events that it wants itself; its admin may want fewer.
    pub(super) types: Subscription,
    /// The effective QoS, derived from the proxy, its admin and its channel.
    #[serde(skip)]
    pub(super) service: ProxyQos,
    /// The latest delivery under a rate limit of less than one event a second. Serialized in a separate
    /// snapshot section, which builds before protocol version 16 lack.
    #[serde(skip)]
    pub(crate) rate_used: Option<Timestamp>,
    /// Whether the proxy or its admin is suspended.
    #[serde(skip)]
    pub(super) delivery_suspended: bool,
    /// What decides which events it gets, derived from the proxy, its admin and its channel.
    #[serde(skip)]
    pub(super) selection: Arc<Selection>,
    /// The holder of an exclusive proxy, if any.
    pub(super) holder: Option<ConsumerIdentity>,
    /// The token of the latest holder; 0: there was none.
    fencing: u64,
    /// When somebody last consumed, as far as is on record.
    pub(super) last_active: Timestamp,
    /// Rises whenever the definition changes; policy settlements name the revision they were made
    /// under.
    pub(super) revision: u64,
    pub(super) start_seq: Seq,
    pub(super) settled: Settled,
    /// Counted deliveries of unsettled events, so that a poison event stays bounded.
    pub(super) attempts: BTreeMap<Seq, u32>,
    #[serde(skip)]
    pub(super) attempts_sum: HashSum,
    /// Redelivery delays of unsettled events. Serialized in a separate snapshot section, which
    /// builds before protocol version 12 lack.
    #[serde(skip)]
    pub(super) delays: BTreeMap<Seq, Delay>,
    /// Serialized in a separate snapshot section, which builds before protocol version 13 lack.
    #[serde(skip)]
    pub(super) filter: FilterState,
    /// After a seek, the id that it was created with. Serialized like `filter`.
    #[serde(skip)]
    pub(super) first_id: Option<ProxyId>,
    /// The lease records of unsettled events. Serialized in a separate snapshot section, which builds
    /// before protocol version 14 lack.
    #[serde(skip)]
    pub(super) leases: LeaseTable,
    /// Serialized in a separate snapshot section, which builds before protocol version 16 lack.
    #[serde(skip)]
    pub(crate) jobs: JobRecords,
    /// Pending events that the leader skips once they are not in flight. Serialized in a separate snapshot
    /// section, which builds before protocol version 16 lack.
    #[serde(skip)]
    pub(crate) obsolete: SeqRanges,
    /// Serialized in a separate snapshot section, which builds before protocol version 19 lack.
    #[serde(skip)]
    pub(super) spent: SpentJobs,
    /// Not replicated: the seeks that this process has applied.
    #[serde(skip)]
    pub(super) seeks: Seeks,
}

/// What a node remembers of a proxy's seeks. A leader has applied those of its own tenure, and after a
/// change of leader all earlier events are marked anyway.
#[derive(Debug, Clone, Default)]
pub(super) struct Seeks {
    /// The channel's next sequence at the latest seek.
    pub end: Seq,
    /// The proxy's latest ids before this one.
    pub former_ids: Vec<ProxyId>,
}

impl Proxy {
    pub(super) fn new(
        id: ProxyId,
        (channel, admin): (ChannelId, Name),
        name: Name,
        start_seq: Seq,
    ) -> Proxy {
        Proxy {
            id,
            channel,
            name,
            admin,
            qos: Qos::default(),
            suspended: false,
            types: Subscription::default(),
            service: ProxyQos::default(),
            rate_used: None,
            delivery_suspended: false,
            selection: Arc::default(),
            holder: None,
            fencing: 0,
            last_active: Timestamp::default(),
            revision: 1,
            start_seq,
            settled: Settled::new(id, start_seq),
            attempts: BTreeMap::new(),
            attempts_sum: HashSum::default(),
            delays: BTreeMap::new(),
            filter: FilterState::default(),
            first_id: None,
            leases: LeaseTable::default(),
            jobs: JobRecords::default(),
            obsolete: SeqRanges::new(),
            spent: SpentJobs::default(),
            seeks: Seeks::default(),
        }
    }

    pub fn id(&self) -> ProxyId {
        self.id
    }

    /// The id that it was created with. A seek changes [`Proxy::id`], but not this one.
    pub fn first_id(&self) -> ProxyId {
        self.first_id.unwrap_or(self.id)
    }

    pub fn channel(&self) -> ChannelId {
        self.channel
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Its consumer admin.
    pub fn admin(&self) -> &Name {
        &self.admin
    }

    /// The QoS set on the proxy itself.
    pub fn qos(&self) -> &Qos {
        &self.qos
    }

    /// The effective QoS, with inherited values.
    pub fn service(&self) -> &ProxyQos {
        &self.service
    }

    /// Whether it is suspended itself.
    pub fn is_suspended(&self) -> bool {
        self.suspended
    }

    /// Whether the proxy or its admin is suspended.
    pub fn is_delivery_suspended(&self) -> bool {
        self.delivery_suspended
    }

    /// The events that it wants itself, by patterns and filter. Its admin must want them, too.
    pub fn types(&self) -> &Subscription {
        &self.types
    }

    /// Whether the proxy or its admin has type patterns. For filters, see
    /// [`Proxy::content_filter`].
    pub fn has_patterns(&self) -> bool {
        let interest = &self.selection.interest;
        interest.own.has_patterns() || interest.admin.has_patterns()
    }

    /// The holder of an exclusive proxy, if any.
    pub fn holder(&self) -> Option<ConsumerIdentity> {
        self.holder
    }

    /// The fencing token of its latest holder, which only rises; 0: there was none.
    pub fn fencing(&self) -> u64 {
        self.fencing
    }

    /// Issues a new fencing token at log entry `index`, which invalidates all earlier ones.
    pub(super) fn fence(&mut self, index: u64) {
        self.fencing = index.max(self.fencing + 1);
    }

    /// The last recorded time at which it had a consumer; initially its creation time.
    pub fn last_active(&self) -> Timestamp {
        self.last_active
    }

    /// Whether its inactivity limit has passed since the last recorded activity.
    pub fn is_inactive(&self, now: Timestamp) -> bool {
        let patience = self.service.inactivity_ms;
        patience > 0 && self.last_active.plus_millis(patience) <= now
    }

    /// Revision of the definition, from 1.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The first sequence offered to it.
    pub fn start_seq(&self) -> Seq {
        self.start_seq
    }

    /// Everything offered below this sequence is settled.
    pub fn floor(&self) -> Seq {
        self.settled.floor()
    }

    /// How many events ended, by outcome.
    pub fn counts(&self) -> &Counts {
        self.settled.counts()
    }

    /// The recorded delivery attempts of `seq`.
    pub fn attempts(&self, seq: Seq) -> u32 {
        self.attempts.get(&seq).copied().unwrap_or(0)
    }

    /// The latest delay of an unsettled event, over or not.
    pub fn delay(&self, seq: Seq) -> Option<Delay> {
        self.delays.get(&seq).copied()
    }

    /// Its pending events that wait for room among the dead letters.
    pub fn spent(&self) -> &SpentJobs {
        &self.spent
    }

    /// Whether an event that was offered to it may still be delivered.
    pub(super) fn is_live(&self, seq: Seq) -> bool {
        !self.settled.is_settled(seq) && !self.spent.contains(seq)
    }

    /// The lease records of its unsettled events.
    pub fn leases(&self) -> &LeaseTable {
        &self.leases
    }

    /// Its pending events whose recorded redelivery delay lasts beyond `now`.
    pub fn delayed(&self, now: Timestamp) -> impl Iterator<Item = Seq> {
        self.delays.iter().filter(move |(_, delay)| delay.until > now).map(|(seq, _)| *seq)
    }

    /// Its pending events with an attempt, a delay or an ended lease on record, ascending.
    pub(crate) fn attempted(&self) -> Vec<Seq> {
        let ended = self.leases.iter().filter(|(_, record)| record.holder.is_none());
        let mut seqs: Vec<Seq> = ended.flat_map(|(range, _)| range.first..=range.last).collect();
        seqs.extend(self.attempts.keys().chain(self.delays.keys()));
        seqs.sort();
        seqs.dedup();
        seqs
    }

    /// Events before this sequence may have been delivered before a seek.
    pub(crate) fn seek_end(&self) -> Seq {
        self.seeks.end
    }

    /// Whether it is known to have had this id before a seek.
    pub(super) fn had_id(&self, id: ProxyId) -> bool {
        self.first_id == Some(id) || self.seeks.former_ids.contains(&id)
    }

    /// Counts one delivery of an unsettled event.
    pub(super) fn count_attempt(&mut self, seq: Seq) {
        let count = self.attempts.entry(seq).or_insert(0);
        if *count > 0 {
            self.attempts_sum.remove(attempts_term(self.id, seq, *count));
        }
        *count = count.saturating_add(1);
        self.attempts_sum.add(attempts_term(self.id, seq, *count));
    }

    /// Forgets what is on record about events that were just settled.
    pub(super) fn drop_attempts(&mut self, ranges: impl IntoIterator<Item = SeqRange>) {
        if self.attempts.is_empty()
            && self.delays.is_empty()
            && self.leases.is_empty()
            && self.jobs.run_count() == 0
            && self.obsolete.is_empty()
            && self.spent.is_empty()
        {
            return;
        }
        for range in ranges.into_iter().filter(|range| !range.is_empty()) {
            while let Some((&seq, &count)) = self.attempts.range(range.first..=range.last).next() {
                self.attempts_sum.remove(attempts_term(self.id, seq, count));
                self.attempts.remove(&seq);
            }
            while let Some((&seq, _)) = self.delays.range(range.first..=range.last).next() {
                self.delays.remove(&seq);
            }
            self.leases.remove(range);
            self.jobs.attempts.remove(range);
            self.jobs.failures.remove(range);
            self.obsolete.remove_range(range);
            self.spent.remove(range);
        }
    }

    /// Whether a decoded proxy is of a shape that this code can have written.
    pub(super) fn is_sound(&self) -> bool {
        self.start_seq > 0 && self.settled.is_sound(self.id)
    }

    /// This part of the state hash.
    pub(super) fn hash(&self) -> u64 {
        let definition = (self.id, self.channel, &self.name, self.revision, self.start_seq);
        let qos = (self.id, &self.admin, &self.qos, self.suspended, &self.types);
        let activity = state_hash::of_words(HashKind::Activity, [self.id.0, self.last_active.0]);
        let hold = (self.id, self.holder, self.fencing);
        let hold = if self.fencing > 0 { state_hash::of_value(HashKind::Hold, &hold) } else { 0 };
        let delay = |(seq, delay): (&Seq, &Delay)| {
            state_hash::of_words(
                HashKind::Delay,
                [self.id.0, *seq, delay.until.0, delay.failed.into()],
            )
        };
        let rate_used = |at: Timestamp| state_hash::of_words(HashKind::RateUsed, [self.id.0, at.0]);
        let first_id =
            |first: ProxyId| state_hash::of_words(HashKind::FirstId, [self.id.0, first.0]);
        let leases =
            self.leases.iter().map(|run| state_hash::of_value(HashKind::Lease, &(self.id, run)));
        let obsolete = self
            .obsolete
            .iter()
            .map(|run| state_hash::of_words(HashKind::Obsolete, [self.id.0, run.first, run.last]));
        let jobs = (!self.jobs.is_empty())
            .then(|| state_hash::of_value(HashKind::Jobs, &(self.id, &self.jobs)));
        let spent = (!self.spent.is_empty())
            .then(|| state_hash::of_value(HashKind::SpentJobs, &(self.id, &self.spent)));
        state_hash::of_value(HashKind::ProxyDefinition, &definition)
            .wrapping_add(spent.unwrap_or(0))
            .wrapping_add(leases.chain(obsolete).chain(jobs).collect::<HashSum>().value())
            .wrapping_add(hold)
            .wrapping_add(activity)
            .wrapping_add(self.rate_used.map_or(0, rate_used))
            .wrapping_add(state_hash::of_value(HashKind::ProxyQos, &qos))
            .wrapping_add(self.settled.hash())
            .wrapping_add(self.filter.hash(self.id))
            .wrapping_add(self.first_id.map_or(0, first_id))
            .wrapping_add(self.attempts_sum.value())
            .wrapping_add(self.delays.iter().map(delay).collect::<HashSum>().value())
    }

    /// Gives it other ids. That voids its tokens, so its leases go.
    pub(super) fn renumber(&mut self, moved: impl Fn(ProxyId) -> ProxyId) {
        let id = moved(self.id);
        self.first_id = self.first_id.map(moved);
        (self.id, self.settled.proxy) = (id, id);
        (self.leases, self.seeks) = Default::default();
        self.resum();
    }

    /// Recomputes the cached hash sum, as after decoding.
    pub(super) fn resum(&mut self) {
        let terms = self.attempts.iter().map(|(seq, n)| attempts_term(self.id, *seq, *n));
        self.attempts_sum = terms.collect();
        self.spent.recount();
    }
}

fn attempts_term(proxy: ProxyId, seq: Seq, count: u32) -> u64 {
    state_hash::of_words(HashKind::Attempts, [proxy.0, seq, u64::from(count)])
}
