//! A fake `StateView` that tests control directly.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::dispatch::{Action, FilterView, PageView, ProxyView, Settlement, SlotView, StateView};
use crate::leases::{JobRecords, LeaseTable};
use crate::types::{
    ChannelId, ConsumerIdentity, Delay, Discard, EventType, Interest, OnFilterError, OrderKey,
    Outcome, PayloadKey, ProxyId, ProxyQos, Scheduling, Seq, SeqRange, SeqRanges, Timestamp,
    TypeId,
};

/// Whether the definition of the proxy says so, and not its consumer.
pub fn is_judged(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Expired | Outcome::Discarded | Outcome::Filtered)
}

/// The one channel of the fake.
pub const CHANNEL: ChannelId = ChannelId(1);

/// A channel with proxies; every event is retained until `first_retained` moves beyond it.
#[derive(Debug)]
pub struct FakeFacts {
    pub exists: bool,
    /// Event 1 is the first. What the slots do not know is found when they are asked for.
    pub events: Vec<SlotView>,
    pub definitions: u64,
    pub scheduling: Scheduling,
    /// Events that proxies may wait for, and which are to go beyond; 0: all they want.
    pub max_queue_length: (u64, Discard),
    pub first_retained: Seq,
    /// The types of events by number, from 1.
    pub types: Vec<Arc<EventType>>,
    pub is_scarce: bool,
    pub proxies: BTreeMap<ProxyId, FakeProxy>,
    /// The events that were started early, with their former start times.
    pub started_early: Vec<(Seq, Timestamp)>,
    /// How often the record of an event was read.
    pub reads: Cell<usize>,
    /// How often an unsettled event or a type was looked up.
    pub lookups: Cell<usize>,
    /// With `keep_latest`, the number of subjects, which the events take in turns.
    pub subjects: Option<u64>,
    /// None of them is remembered.
    pub page_changes: u64,
}

#[derive(Debug)]
pub struct FakeProxy {
    pub facts: ProxyView,
    pub interest: Interest,
    pub settled: BTreeMap<Seq, Outcome>,
    pub attempts: BTreeMap<Seq, u32>,
    pub delays: BTreeMap<Seq, Delay>,
}

impl Default for FakeFacts {
    fn default() -> FakeFacts {
        let proxies = BTreeMap::new();
        let (events, max_queue_length) = (Vec::new(), (0, Discard::Fifo));
        FakeFacts {
            exists: true,
            events,
            definitions: 0,
            scheduling: Scheduling::RoundRobin,
            max_queue_length,
            first_retained: 1,
            types: Vec::new(),
            is_scarce: false,
            proxies,
            started_early: Vec::new(),
            reads: Cell::new(0),
            lookups: Cell::new(0),
            subjects: None,
            page_changes: 0,
        }
    }
}

impl FakeFacts {
    /// Accepts an event of this size, of the entry at `index`, which asks for nothing.
    pub fn plain(index: u64, size: u32) -> SlotView {
        let key = PayloadKey { index, position: 0 };
        let (accepted, start, stop) = (Timestamp(0), Timestamp(0), Timestamp(0));
        let (kind, order_key) = (TypeId::default(), OrderKey::default());
        let (priority, waiting, again, is_replay) = (0, 0, false, false);
        SlotView {
            key,
            size,
            accepted,
            priority,
            start,
            stop,
            kind,
            order_key,
            waiting,
            again,
            is_replay,
        }
    }

    /// The number of a type `domain::type`.
    pub fn number(&mut self, name: &str) -> TypeId {
        let (domain, kind) = name.split_once("::").unwrap_or(("", name));
        let name = Arc::new(EventType { domain: domain.into(), kind: kind.into() });
        let known = self.types.iter().position(|known| *known == name);
        let place = known.unwrap_or_else(|| {
            self.types.push(name);
            self.types.len() - 1
        });
        TypeId(place as u32 + 1)
    }

    /// Whether a proxy wants an event.
    pub fn wants(&self, id: ProxyId, seq: Seq) -> bool {
        self.proxies[&id].interest.wants(self.name(self.events[seq as usize - 1].kind).borrow())
    }

    pub fn name(&self, id: TypeId) -> Arc<EventType> {
        self.event_type(CHANNEL, id).cloned().unwrap_or_default()
    }

    /// From now on a proxy wants this.
    pub fn subscribe(&mut self, id: ProxyId, interest: Interest) {
        let Some(proxy) = self.proxies.get_mut(&id) else { return };
        proxy.facts.revision += 1;
        proxy.facts.selects_by_type = !interest.is_whole();
        proxy.interest = interest;
        self.definitions += 1;
    }

    pub fn end(&self) -> Seq {
        self.events.len() as Seq + 1
    }

    pub fn add_proxy(&mut self, id: ProxyId, service: ProxyQos) {
        let facts = ProxyView {
            channel: CHANNEL,
            first_id: id,
            revision: 1,
            service,
            is_suspended: false,
            awaits_letter_room: false,
            has_webhook: false,
            selects_by_type: false,
            holder: None,
            fencing: 0,
            start_seq: 1,
        };
        self.definitions += 1;
        let (settled, attempts, delays) = Default::default();
        let proxy = FakeProxy { facts, interest: Interest::default(), settled, attempts, delays };
        self.proxies.insert(id, proxy);
    }

    /// Applies a settlement.
    pub fn settle(&mut self, id: ProxyId, parts: &[Settlement]) {
        let Some(proxy) = self.proxies.get_mut(&id) else { return };
        for part in parts {
            for seq in part.sequences.iter().flat_map(|range| range.first..=range.last) {
                proxy.settled.entry(seq).or_insert(part.outcome);
            }
        }
    }

    /// Applies a proposal. True: judgements of it did not count, since the definition changed.
    pub fn apply(&mut self, proposal: &Action) -> bool {
        match proposal {
            Action::Settle { proxy, revision, fencing, parts, .. } => {
                assert!(!self.is_fenced(*proxy, *fencing), "the machine would refuse it");
                let current = self.proxies.get(proxy).map(|proxy| proxy.facts.revision);
                let stale = current.is_some_and(|current| current != *revision);
                let counts = |part: &&Settlement| !stale || !is_judged(part.outcome);
                let parts: Vec<Settlement> = parts.iter().filter(counts).cloned().collect();
                self.settle(*proxy, &parts);
                stale
            }
            Action::Hold { proxy, holder } => {
                self.hold(*proxy, *holder);
                false
            }
            Action::Delay { proxy, events, .. } => {
                let Some(proxy) = self.proxies.get_mut(proxy) else { return false };
                for &(seq, delay) in events {
                    let known = proxy.delays.entry(seq).or_default();
                    *known = delay.max(*known);
                }
                false
            }
            Action::CountAttempts { proxy, sequences, .. } => {
                self.count_attempts(*proxy, sequences);
                false
            }
            _ => false,
        }
    }

    /// Whether the machine refuses what is said under this token.
    pub fn is_fenced(&self, id: ProxyId, fencing: u64) -> bool {
        self.proxies
            .get(&id)
            .is_some_and(|proxy| proxy.facts.service.exclusive && proxy.facts.fencing != fencing)
    }

    /// Applies a change of the holder.
    pub fn hold(&mut self, id: ProxyId, holder: Option<ConsumerIdentity>) {
        let Some(proxy) = self.proxies.get_mut(&id) else { return };
        proxy.facts.holder = holder;
        proxy.facts.fencing += u64::from(holder.is_some());
    }

    pub fn count_attempts(&mut self, id: ProxyId, sequences: &SeqRanges) {
        if let Some(proxy) = self.proxies.get_mut(&id) {
            for seq in sequences.iter().flat_map(|r| r.first..=r.last) {
                *proxy.attempts.entry(seq).or_default() += 1;
            }
        }
    }

    /// Reads only the records that it returns, as the machine passes over whole chunks of others.
    fn marked_where(
        &self,
        channel: ChannelId,
        from: Seq,
        is_wanted: impl Fn(Seq, &SlotView) -> bool,
    ) -> impl Iterator<Item = (Seq, SlotView)> {
        let seqs = (from.max(1)..self.end()).filter(move |seq| {
            let (event, none) = (&self.events[*seq as usize - 1], Timestamp(0));
            (event.priority, event.start, event.stop) != (0, none, none) && is_wanted(*seq, event)
        });
        seqs.filter_map(move |seq| Some((seq, self.slot(channel, seq)?)))
    }

    /// The pending events of this one's subject, in one direction.
    fn of_subject(
        &self,
        id: ProxyId,
        seq: Seq,
        step: fn(Seq, u64) -> Option<Seq>,
    ) -> impl Iterator<Item = Seq> {
        let next =
            move |seq: &Seq| step(*seq, self.subjects?).filter(|seq| (1..self.end()).contains(seq));
        std::iter::successors(next(&seq), next).filter(move |seq| self.is_pending(id, *seq))
    }

    pub fn pending(&self, id: ProxyId) -> BTreeSet<Seq> {
        let settled = |seq: &Seq| self.proxies[&id].settled.contains_key(seq);
        (1..self.end()).filter(|seq| !settled(seq)).collect()
    }
}

impl StateView for FakeFacts {
    fn next_unsettled(&self, proxy: ProxyId, from: Seq) -> Option<Seq> {
        let settled = &self.proxies.get(&proxy)?.settled;
        self.lookups.update(|count| count + 1);
        let mut settled = settled.range(from.max(1)..).map(|(seq, _)| *seq);
        (from.max(1)..self.end()).find(|seq| settled.next() != Some(*seq))
    }

    fn last_unsettled(&self, proxy: ProxyId, upto: Seq) -> Option<Seq> {
        let settled = &self.proxies.get(&proxy)?.settled;
        self.lookups.update(|count| count + 1);
        (1..self.end().min(upto.saturating_add(1))).rev().find(|seq| !settled.contains_key(seq))
    }

    fn unsettled_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange> {
        let first = self.next_unsettled(proxy, from)?;
        let settled = self.proxies[&proxy].settled.range(first..self.end()).next();
        Some(SeqRange { first, last: settled.map_or(self.end(), |(seq, _)| *seq) - 1 })
    }

    fn pending(&self, proxy: ProxyId) -> u64 {
        let settled = &self.proxies[&proxy].settled;
        let beyond = settled.range(..1).count() + settled.range(self.end()..).count();
        (self.events.len() + beyond - settled.len()) as u64
    }

    fn spent(&self, _: ProxyId) -> u64 {
        0
    }

    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotView)> {
        self.marked_where(channel, from, |_, _| true)
    }

    fn active(
        &self,
        channel: ChannelId,
        from: Seq,
        time: Timestamp,
    ) -> impl Iterator<Item = (Seq, SlotView)> {
        let is_awaited = |seq| self.proxies.keys().any(|id| self.is_pending(*id, seq));
        self.marked_where(channel, from, move |seq, event| event.start > time || is_awaited(seq))
    }

    fn channels(&self) -> Vec<ChannelId> {
        vec![CHANNEL]
    }

    fn definitions(&self, _: ChannelId) -> u64 {
        self.definitions
    }

    fn proxies(&self, _: ChannelId) -> Vec<ProxyId> {
        self.proxies.keys().copied().collect()
    }

    fn are_subscribers_suspended(&self, _: ChannelId) -> bool {
        false
    }

    fn scheduling(&self, _: ChannelId) -> Scheduling {
        self.scheduling
    }

    fn overflow(&self, _: ChannelId) -> Option<(u64, Discard)> {
        let (max, policy) = self.max_queue_length;
        let is_awaited = |seq: &Seq| self.proxies.keys().any(|id| self.is_pending(*id, *seq));
        let waited = || (1..self.end()).filter(is_awaited).count() as u64;
        (max > 0).then(|| (waited().saturating_sub(max), policy))
    }

    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.proxies.get(&proxy).is_some_and(|p| !p.settled.contains_key(&seq)) && seq < self.end()
    }

    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotView> {
        assert_eq!(channel, CHANNEL);
        self.reads.set(self.reads.get() + 1);
        let event = *self.events.get(seq.checked_sub(1)? as usize)?;
        let key = PayloadKey { position: seq as u32, ..event.key };
        let waits = |proxy: &&FakeProxy| !proxy.settled.contains_key(&seq);
        let waiting = self.proxies.values().filter(waits).count() as u32;
        Some(SlotView { key, waiting, ..event })
    }

    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, Option<SlotView>)> {
        let seq = from.max(self.first_retained);
        Some((seq, Some(self.slot(channel, seq)?)))
    }

    fn types(&self, _: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)> {
        (1..).map(TypeId).zip(&self.types)
    }

    fn event_type(&self, _: ChannelId, id: TypeId) -> Option<&Arc<EventType>> {
        self.types.get((id.0 as usize).checked_sub(1)?)
    }

    fn types_in(&self, _: ChannelId, range: SeqRange) -> impl Iterator<Item = (SeqRange, TypeId)> {
        let last = range.last.min(self.end() - 1);
        let kind = |seq: Seq| {
            self.lookups.update(|count| count + 1);
            self.events[seq as usize - 1].kind
        };
        (range.first.max(1)..=last).map(move |seq| (SeqRange::one(seq), kind(seq)))
    }

    fn interest(&self, proxy: ProxyId) -> Interest {
        self.proxies[&proxy].interest.clone()
    }

    fn is_scarce(&self, _: ChannelId) -> bool {
        self.is_scarce
    }

    fn first_seq(&self, channel: ChannelId) -> Option<Seq> {
        (self.exists && channel == CHANNEL).then_some(1)
    }

    fn next_seq(&self, channel: ChannelId) -> Option<Seq> {
        (self.exists && channel == CHANNEL).then(|| self.end())
    }

    fn proxy(&self, proxy: ProxyId) -> Option<ProxyView> {
        let mut known = self.proxies.get(&proxy)?.facts.clone();
        if !known.service.exclusive {
            (known.holder, known.fencing) = (None, 0);
        }
        Some(known)
    }

    fn delay(&self, proxy: ProxyId, seq: Seq) -> Option<Delay> {
        self.proxies[&proxy].delays.get(&seq).copied()
    }

    fn attempts(&self, proxy: ProxyId, seq: Seq) -> u32 {
        self.proxies[&proxy].attempts.get(&seq).copied().unwrap_or(0)
    }

    fn early_starts(&self, _: ChannelId) -> u64 {
        self.started_early.len() as u64
    }

    /// It remembers only 100.
    fn started_early(&self, _: ChannelId, known: u64) -> Option<Vec<(Seq, Timestamp)>> {
        Some(self.started_early[known as usize..].to_vec()).filter(|events| events.len() <= 100)
    }

    fn keeps_latest(&self, _: ChannelId) -> bool {
        self.subjects.is_some()
    }

    fn superseded_by(&self, proxy: ProxyId, newer: Seq) -> impl Iterator<Item = Seq> {
        self.of_subject(proxy, newer, Seq::checked_sub)
    }

    fn superseding(&self, proxy: ProxyId, older: Seq) -> impl Iterator<Item = Seq> {
        self.of_subject(proxy, older, Seq::checked_add)
    }

    fn page_changes(&self, _: ChannelId) -> u64 {
        self.page_changes
    }

    // The fake has none of the following state. The tests of `delivery` cover it with a real machine.

    fn filter(&self, _proxy: ProxyId) -> Option<FilterView> {
        None
    }

    fn on_filter_error(&self, _channel: ChannelId) -> OnFilterError {
        OnFilterError::default()
    }

    fn redefined_proxies(&self, _channel: ChannelId, _known: u64) -> Option<Vec<ProxyId>> {
        None
    }

    fn attempted(&self, _proxy: ProxyId) -> Vec<Seq> {
        Vec::new()
    }

    fn leases(&self, _proxy: ProxyId) -> Option<&LeaseTable> {
        None
    }

    fn cancellations(&self, _channel: ChannelId) -> u64 {
        0
    }

    fn last_events_end(&self, _channel: ChannelId, _from: Seq) -> Seq {
        0
    }

    fn seek_end(&self, _proxy: ProxyId) -> Seq {
        0
    }

    fn dead_letters_on_demand(&self, _proxy: ProxyId) -> bool {
        false
    }

    fn is_dead_letter(&self, _proxy: ProxyId, _seq: Seq) -> bool {
        false
    }

    fn was_moved(&self, _proxy: ProxyId) -> bool {
        false
    }

    fn is_of_paused_bridge(&self, _proxy: ProxyId) -> bool {
        false
    }

    fn rate_used(&self, _proxy: ProxyId) -> Option<Timestamp> {
        None
    }

    fn job_records(&self, _proxy: ProxyId) -> Option<&JobRecords> {
        None
    }

    fn keeps_first(&self, _channel: ChannelId) -> bool {
        false
    }

    fn skipping_proxies(&self, _channel: ChannelId) -> Vec<ProxyId> {
        Vec::new()
    }

    fn obsolete(&self, _proxy: ProxyId) -> Option<&SeqRanges> {
        None
    }

    fn sealed_from(&self, _channel: ChannelId, _from: Seq) -> Option<PageView<'_>> {
        None
    }

    fn changed_pages(&self, _channel: ChannelId, _known: u64) -> Option<Vec<SeqRange>> {
        None
    }
}
