//! A channel: its definition, its retained events and its dead-letter metadata.

mod allowance;
pub mod chunk;
mod column;
pub mod dead_letters;
pub mod dedup;
pub mod extras;
mod first_proxy;
mod ids;
pub mod keys;
pub mod live;
pub mod loss;
pub mod offered;
pub mod page;
pub mod pages;
mod paging;
pub mod passed_over;
pub mod provenance;
mod recent;
mod redefined;
mod runs;
pub mod sealed;
pub mod slot;
pub mod slots;
pub mod subjects;
mod times;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::dead_letters::{DeadLetter, DeadLetterCounts, DeadLetters};
use self::dedup::{Dedup, DedupUsage, Retention};
use self::extras::Extras;
use self::redefined::Redefined;
use self::slot::{Arrival, DeliveryAttributes, ExceededLimit, QueueLimit, Slot, Tally, TypeLimit};
use self::slots::Slots;
use self::subjects::{EXPIRED_PER_SWEEP, SubjectCounts};
use super::admin::Admins;
use super::federation::hop_dedup::HopDedup;
use super::state_hash::{self, HashKind};
use crate::machine::TimeOffset;
use crate::machine::old_rules::OldRule;
use crate::types::{
    ChannelId, ChannelQos, ClusterId, EventQos, EventType, LaneId, LaneQos, Name, OrderKey,
    PayloadKey, ProxyId, Qos, QosKey, Route, Seq, SeqRange, SeqRanges, Start, Timestamp, TypeId,
    TypeRef, limits,
};

/// An event channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Channel {
    id: ChannelId,
    name: Name,
    pub(super) qos: Qos,
    pub(super) admins: Admins,
    /// Rises whenever the definition of the channel or of one of its admins, proxies or lanes
    /// changes.
    pub(super) definitions: u64,
    /// Not replicated: what the latest definitions concerned.
    #[serde(skip)]
    redefined: Redefined,
    /// The effective QoS, derived from `qos`.
    #[serde(skip)]
    pub(super) admission: ChannelQos,
    /// Whether it follows [`OldRule::QosHasOldDefaults`]; derived. The transient machine copies it.
    #[serde(skip)]
    pub(super) has_old_defaults: bool,
    pub(super) accepted: u64,
    pub(super) no_interest: u64,
    /// Proxies deleted because nobody consumed from them.
    pub(super) expired_proxies: u64,
    /// Events that were erased. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub(super) erased: u64,
    /// The sequence that its first event got or gets; 0 stands for 1.
    #[serde(skip)]
    pub(super) origin: Seq,
    pub(super) slots: Slots,
    pub(super) letters: DeadLetters,
    pub(super) dedup: Dedup,
    #[serde(skip)]
    subject_counts: SubjectCounts,
    /// The clusters that this one was restored from, oldest first, each after the last sequence that it
    /// gave out. A restore adds at most one. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub(super) predecessors: Vec<(Seq, ClusterId)>,
    /// Serialized in a separate snapshot section: only the target channel of a bridge has any.
    #[serde(skip)]
    pub(super) hop_dedup: HopDedup,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub(super) extras: Arc<Extras>,
    /// Its proxies by name; derived.
    #[serde(skip)]
    pub(super) proxies: BTreeMap<Name, ProxyId>,
    /// Its lanes; derived.
    #[serde(skip)]
    pub(super) lanes: BTreeSet<LaneId>,
    /// Its named lanes; derived.
    #[serde(skip)]
    pub(super) lane_names: BTreeMap<Name, LaneId>,
}

impl Channel {
    pub(super) fn new(id: ChannelId, name: Name, qos: Qos) -> Channel {
        Channel {
            id,
            name,
            admission: ChannelQos::new(&qos),
            has_old_defaults: false,
            qos,
            admins: Admins::default(),
            definitions: 0,
            redefined: Redefined::default(),
            accepted: 0,
            no_interest: 0,
            expired_proxies: 0,
            erased: 0,
            origin: 0,
            slots: Slots::new(id),
            letters: DeadLetters::new(id),
            dedup: Dedup::default(),
            subject_counts: SubjectCounts::default(),
            predecessors: Vec::new(),
            hop_dedup: HopDedup::default(),
            extras: Arc::default(),
            proxies: BTreeMap::new(),
            lanes: BTreeSet::new(),
            lane_names: BTreeMap::new(),
        }
    }

    pub fn id(&self) -> ChannelId {
        self.id
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The QoS set on the channel.
    pub fn qos(&self) -> &Qos {
        &self.qos
    }

    /// The effective QoS for accepting and retaining events.
    pub fn admission(&self) -> &ChannelQos {
        &self.admission
    }

    /// Rises whenever the definition of the channel or of an admin, proxy or lane changes.
    pub fn definitions(&self) -> u64 {
        self.definitions
    }

    /// Its admins, of both sides.
    pub fn admins(&self) -> &Admins {
        &self.admins
    }

    /// Whether it holds another channel's dead letters. Only the machine makes such names.
    pub fn is_dead_letters(&self) -> bool {
        self.name.as_str().ends_with(limits::DEAD_LETTER_SUFFIX)
    }

    /// Whether it is `@system`.
    pub fn is_system(&self) -> bool {
        self.id == ChannelId::SYSTEM
    }

    /// Whether suppliers publish to it and its events are persistent. Only such a channel has dead letters.
    pub fn is_ordinary(&self) -> bool {
        !(self.is_system()
            || self.is_dead_letters()
            || self.is_attempts()
            || self.admission.best_effort)
    }

    /// Events accepted, dead letters included. Counted, not derived from `next_seq`.
    pub fn accepted(&self) -> u64 {
        self.accepted
    }

    /// Events accepted while no durable proxy existed.
    pub fn no_interest(&self) -> u64 {
        self.no_interest
    }

    /// The sequence of the first event that it had or will have.
    pub fn first_seq(&self) -> Seq {
        self.origin.max(1)
    }

    /// Proxies deleted for inactivity.
    pub fn expired_proxies(&self) -> u64 {
        self.expired_proxies
    }

    /// The sequence of the next event accepted.
    pub fn next_seq(&self) -> Seq {
        self.slots.next_seq()
    }

    /// The earliest retained sequence, or the next one. Later events may be gone all the same: see
    /// [`Channel::retains`].
    pub fn first_retained(&self) -> Seq {
        self.slots.first_retained()
    }

    /// From this sequence on everything is retained, unless it is lost. Dead letters have no history: those
    /// that are left are retained.
    pub fn history_start(&self) -> Seq {
        self.slots.history_start()
    }

    /// The events within its history that were given up as lost.
    #[doc(hidden)]
    pub fn lost(&self) -> &SeqRanges {
        &self.slots.lost
    }

    /// Events in history or waited for, and the dead letters and last events that are kept.
    pub fn retained(&self) -> Tally {
        self.slots.retained()
    }

    /// Events that some durable proxy waits for.
    pub fn pending(&self) -> Tally {
        self.slots.pending()
    }

    /// The bytes that it retains whatever its history is: pending events, last values and dead letters.
    pub fn held_bytes(&self) -> u64 {
        self.slots.held_bytes()
    }

    /// The pending events that a replay of the history has made so.
    pub fn allowance(&self) -> Tally {
        self.slots.allowance.tally
    }

    /// Those of [`Channel::held_bytes`] that only a replay of the history holds, or fewer.
    pub(super) fn replayed_bytes(&self) -> u64 {
        if self.is_dead_letters() {
            return 0;
        }
        self.allowance().bytes.saturating_sub(self.subject_usage().bytes)
    }

    /// The QoS property `loss_protection`.
    pub fn has_loss_protection(&self) -> bool {
        QosKey::LOSS_PROTECTION.resolve(&[&self.qos]) != 0
    }

    /// The events that count towards the limits at which publishes are refused: pending ones, or those that wait
    /// for the first proxy.
    pub fn queued(&self) -> Tally {
        self.pending().minus(self.allowance()).max(self.unclaimed())
    }

    /// Whether an event is retained.
    pub fn retains(&self, seq: Seq) -> bool {
        self.slots.retains(seq)
    }

    /// The slot of a retained event, if it is in memory. Most events of a sealed page have none, so `None`
    /// does not mean that the event is gone: ask [`Channel::retains`] for that.
    pub fn slot(&self, seq: Seq) -> Option<Slot> {
        self.slots.get(seq)
    }

    /// The sequence under which a retained replay of a dead letter was first published.
    pub fn first_seq_of_replay(&self, seq: Seq) -> Option<Seq> {
        let slot = self.slot(seq).filter(Slot::is_replay)?;
        seq.checked_sub(slot.since_first())
    }

    /// A number that changes whenever an event is started early.
    pub(crate) fn early_starts(&self) -> u64 {
        self.slots.early_starts.count()
    }

    /// The events that were started early since that number was `known`, with their former start times, if they
    /// are all remembered.
    pub(crate) fn started_early(&self, known: u64) -> Option<Vec<(Seq, Timestamp)>> {
        self.slots.early_starts.since(known)
    }

    /// The first event retained at or after `from`.
    pub fn next_retained(&self, from: Seq) -> Option<Seq> {
        self.slots.next_retained(from)
    }

    /// The metadata of a kept dead letter.
    pub fn dead_letter(&self, seq: Seq) -> Option<&DeadLetter> {
        self.letters.get(seq).map(|letter| &**letter)
    }

    /// The dead letters from `from` on, ascending.
    pub fn dead_letters_from(&self, from: Seq) -> impl Iterator<Item = (Seq, &DeadLetter)> {
        self.letters.iter_from(from)
    }

    /// How many dead letters are kept.
    pub fn dead_letter_count(&self) -> u64 {
        self.letters.len()
    }

    /// Counts of the dead letters that are no longer kept.
    pub fn dead_letter_counts(&self) -> &DeadLetterCounts {
        &self.letters.counts
    }

    /// Those of [`Channel::slots_from`] that have a delivery attribute.
    pub fn marked_from(&self, from: Seq) -> impl Iterator<Item = (Seq, Slot)> {
        self.slots.marked_from(from)
    }

    /// Those of [`Channel::marked_from`] that a proxy waits for, or that start after `time`. It includes
    /// the copies of delayed events.
    pub(crate) fn active_from(
        &self,
        from: Seq,
        time: Timestamp,
    ) -> impl Iterator<Item = (Seq, Slot)> {
        self.slots.active_from(from, time)
    }

    /// The retained events at or after `from` outside the sealed pages.
    pub fn slots_from(&self, from: Seq) -> impl Iterator<Item = (Seq, Slot)> {
        self.slots.iter_from(from)
    }

    /// The first event retained that was accepted then or later.
    pub fn retained_since(&self, accepted: Timestamp) -> Option<Seq> {
        self.slots.first_since(accepted)
    }

    /// The first retained event from `start` on, or the next event to come. A time needs the records of
    /// [`Channel::page_of_start`], or it gives the beginning of that page.
    pub fn start_seq(&self, start: Start) -> Seq {
        let counts_replays = self.slots.level.follows(OldRule::ReplaysAreHistory);
        let start = if counts_replays { start } else { self.resolve_last(start) };
        let retained = match start {
            Start::New => None,
            Start::All => Some(self.first_retained()),
            Start::Seq(seq) => {
                self.next_retained(start.seq_of_last(self.next_seq()).unwrap_or(seq))
            }
            Start::Time(ms) => self.retained_since(Timestamp(0).plus_millis(ms)),
        };
        retained.unwrap_or(self.next_seq())
    }

    /// Its durable proxies, by name.
    pub fn proxies(&self) -> impl Iterator<Item = (&Name, ProxyId)> {
        self.proxies.iter().map(|(name, id)| (name, *id))
    }

    /// The durable proxy of this name.
    pub fn proxy(&self, name: &Name) -> Option<ProxyId> {
        self.proxies.get(name).copied()
    }

    /// Registers a lane.
    pub(super) fn add_lane(&mut self, lane: LaneId, name: Option<&Name>) {
        self.lanes.insert(lane);
        if let Some(name) = name {
            self.lane_names.insert(name.clone(), lane);
        }
    }

    /// Unregisters a lane.
    pub(super) fn remove_lane(&mut self, lane: LaneId, name: Option<&Name>) {
        self.lanes.remove(&lane);
        if let Some(name) = name {
            self.lane_names.remove(name);
        }
    }

    /// The lane of this name.
    pub fn lane(&self, name: &Name) -> Option<LaneId> {
        self.lane_names.get(name).copied()
    }

    /// The types of its retained events (OMG `obtain_offered_types`), each with its event count.
    pub fn offered_types(&self) -> impl Iterator<Item = (TypeId, &Arc<EventType>, u64)> {
        self.slots.offered.iter()
    }

    /// A type that retained events have, by its number.
    pub fn event_type(&self, id: TypeId) -> Option<&Arc<EventType>> {
        self.slots.offered.name(id)
    }

    /// The types of the retained events in a range outside the sealed pages, in stretches of one type.
    pub fn types_in(&self, range: SeqRange) -> impl Iterator<Item = (SeqRange, TypeId)> {
        self.slots.kinds(range)
    }

    /// Appends events, given as size and bytes, with consecutive payload positions from `key` on.
    /// Stops at the first that exceeds a limit; returns the count and that limit. `supply` has the
    /// default delivery attributes, and `extra_limits` is as for [`Channel::room`].
    pub(super) fn append<'a>(
        &mut self,
        place: (PayloadKey, Timestamp),
        supply: (&LaneQos, usize),
        offset: TimeOffset,
        events: impl Iterator<Item = (u32, &'a [u8])>,
    ) -> (u64, Option<ExceededLimit>) {
        self.append_with(self.tracks_subjects(), place, supply, offset, events)
    }

    /// Like [`Channel::append`], and records the events under their subjects only if `by_subject`.
    pub(super) fn append_with<'a>(
        &mut self,
        by_subject: bool,
        (key, now): (PayloadKey, Timestamp),
        (supply, extra_limits): (&LaneQos, usize),
        offset: TimeOffset,
        events: impl Iterator<Item = (u32, &'a [u8])>,
    ) -> (u64, Option<ExceededLimit>) {
        let (waiting, earliest) = (self.proxies.len() as u32, self.earliest_start(now));
        let includes_delay = self.slots.level.follows(OldRule::TimeoutsIncludeTheDelay);
        let arrival = |(size, bytes): (u32, &'a [u8])| Arrival {
            size,
            mark: DeliveryAttributes::new(
                offset.log_qos(EventQos::read(bytes)),
                supply,
                (now, earliest),
                includes_delay,
            ),
            kind: TypeRef::read(bytes),
            order_key: OrderKey::read(bytes),
        };
        let room = self.room(extra_limits);
        let (count, exceeded) = if by_subject {
            let mut arrivals = events.map(|(size, bytes)| (arrival((size, bytes)), bytes));
            self.append_by_subject(key, now, room, &mut arrivals)
        } else {
            self.slots.append((key, now), waiting, room, events.map(arrival))
        };
        self.accepted += count;
        if waiting == 0 {
            self.no_interest += count;
        }
        if count > 0 {
            self.trim(now);
        }
        (count, exceeded)
    }

    pub fn has_thin_chunks(&self) -> bool {
        self.slots.thin_chunks().next().is_some()
    }

    /// Whether it may have an event with a priority. It is not replicated, and errs towards true.
    pub(crate) fn has_priorities(&self) -> bool {
        self.slots.has_priorities
    }

    /// How much of its `dedup_window` it remembers.
    pub fn dedup_usage(&self) -> DedupUsage {
        self.dedup.usage()
    }

    fn dedup_retention(&self) -> Retention {
        let spares_few = self.slots.level.follows(OldRule::FewIdsAreNotSwept);
        let unswept = if spares_few { limits::DEDUP_KEYS_MAX } else { 0 };
        Retention {
            window_ms: self.admission.dedup_ms,
            keys_max: self.dedup_ids() as usize,
            unswept,
        }
    }

    /// Whether the event that came on this route is a repeat.
    pub fn crossed(&self, route: &Route) -> bool {
        self.hop_dedup.has(route)
    }

    /// Records that the event of this route was accepted, now or before.
    pub(super) fn cross(&mut self, route: &Route, now: Timestamp) {
        self.hop_dedup.take(route, now);
    }

    /// Whether not even an empty event finds room.
    pub fn is_full(&self) -> bool {
        self.room(0).is_full(self.pending().max(self.unclaimed()), 0)
    }

    /// Whether no limit can refuse this many further events, whatever they are. It must know every limit
    /// of [`Channel::append`], or a transaction could take effect in part.
    pub(super) fn surely_takes(&self, added: Tally, extra_limits: usize) -> bool {
        let backlog = self.pending().max(self.unclaimed());
        let before_last = Tally {
            events: backlog.events + added.events.saturating_sub(1),
            bytes: backlog.bytes + added.bytes,
        };
        !self.room(extra_limits).is_full(before_last, 0)
            && self.slots.offered.has_room_for(added.events)
            && self.has_room_for_subjects(added)
    }

    /// Makes the next clone cheap. If every change follows a clone, the deferred changes of the lookups
    /// would otherwise pile up, and each clone would copy them.
    pub(super) fn merge_lookups(&mut self) {
        /// More than one transaction defers.
        const MERGED_MAX: usize = 16_384;
        self.dedup.index.merge(MERGED_MAX);
        self.slots.subjects.index.merge(MERGED_MAX);
    }

    /// The queue limit, plus `extra_limits` times as much. An event gets one for each cluster that it
    /// has come through: otherwise clusters full of events for each other would deadlock.
    fn room(&self, extra_limits: usize) -> QueueLimit {
        if self.is_system() {
            // It makes room afterwards.
            return QueueLimit::NONE;
        }
        let times = 1 + extra_limits as u64;
        let bytes = self.admission.max_queue_bytes.saturating_mul(times);
        let allowance = self.allowance();
        let events = match self.admission.events_max() {
            0 => 0,
            max => max.saturating_mul(times).saturating_add(allowance.events),
        };
        let is_protected = !self.slots.level.follows(OldRule::NewTypesTrimProtectedHistory)
            && (self.has_loss_protection() || QosKey::RETENTION.resolve(&[&self.qos]) > 0);
        let is_chosen = !self.slots.level.follows(OldRule::NewTypesTrimChosenHistory)
            && self.is_ordinary()
            && self.has_chosen_history();
        let types = if is_protected || is_chosen { TypeLimit::Refuses } else { TypeLimit::Trims };
        let holds_unclaimed = self.holds_unclaimed();
        QueueLimit { bytes: bytes.saturating_add(allowance.bytes), events, types, holds_unclaimed }
    }

    /// Accepts a dead letter, whatever the caps; the caller trims. It keeps its priority
    /// and key, and has no times any more.
    pub(super) fn append_dead_letter(
        &mut self,
        (slot, kind): (&Slot, TypeRef),
        letter: DeadLetter,
        now: Timestamp,
    ) {
        let waiting = self.proxies.len() as u32;
        let seq = self.next_seq();
        self.letters.insert(seq, letter);
        self.letters.add_payload(slot);
        let mark = DeliveryAttributes {
            priority: slot.mark.priority,
            start: Timestamp(if slot.mark.again { slot.since_first() } else { 0 }),
            ..DeliveryAttributes::default()
        };
        let arrival = std::iter::once(slot.arrival(mark, kind));
        let room = QueueLimit::NONE;
        self.slots.append((slot.key(), now), waiting, room, arrival);
        self.slots.keep(seq);
        self.accepted += 1;
        if waiting == 0 {
            self.no_interest += 1;
        }
    }

    /// Appends a replayed dead letter as a new event if there is room; the caller trims. The event
    /// keeps its priority and key, loses its own times, and gets the channel's timeout. With
    /// `failed`, the sequence that became the dead letter, it remembers its first sequence.
    pub(super) fn append_replayed(
        &mut self,
        event: (&Slot, TypeRef),
        failed: Option<Seq>,
        now: Timestamp,
    ) -> Result<Seq, ExceededLimit> {
        self.append_again(event, failed, self.room(0), now)
    }

    /// Like [`Channel::append_replayed`], for a letter that returns to its own channel. It passes the limits on
    /// pending events, because spent jobs may fill those until letters are replayed.
    pub(super) fn take_back_letter(
        &mut self,
        event: (&Slot, TypeRef),
        failed: Option<Seq>,
        now: Timestamp,
    ) -> Result<Seq, ExceededLimit> {
        let mut room = self.room(0);
        if !self.slots.level.follows(OldRule::ReplayedLettersNeedRoom) {
            (room.bytes, room.events) = (u64::MAX, 0);
        }
        self.append_again(event, failed, room, now)
    }

    fn append_again(
        &mut self,
        (slot, kind): (&Slot, TypeRef),
        failed: Option<Seq>,
        room: QueueLimit,
        now: Timestamp,
    ) -> Result<Seq, ExceededLimit> {
        let (waiting, seq) = (self.proxies.len() as u32, self.next_seq());
        let timeout = QosKey::TIMEOUT.resolve(&[&self.qos]).unsigned_abs();
        let stop = if timeout > 0 { now.plus_millis(timeout) } else { Timestamp(0) };
        let first = failed.map_or(seq, |failed| failed.saturating_sub(slot.since_first()));
        let start = Timestamp(seq.saturating_sub(first));
        let mark = DeliveryAttributes { priority: slot.mark.priority, start, stop, again: true };
        let arrival = std::iter::once(slot.arrival(mark, kind));
        let (count, exceeded) = self.slots.append((slot.key(), now), waiting, room, arrival);
        self.accepted += count;
        exceeded.map_or(Ok(seq), Err)
    }

    /// The type of a retained event.
    pub(super) fn type_of(&self, slot: &Slot) -> Arc<EventType> {
        self.event_type(slot.kind).cloned().unwrap_or_default()
    }

    /// The number of pending events beyond which it discards some, or 0 if it never does.
    pub(in crate::machine) fn discard_limit(&self) -> u64 {
        self.admission.discard_limit()
    }

    /// The oldest dead letters, as far as there are more than may be kept.
    pub fn excess_dead_letters(&self, limit: Tally) -> SeqRanges {
        let sizes = self.slots.iter_from(0).map(|(_, slot)| slot.size);
        let excess = self.letters.excess(self.retained(), limit, sizes);
        self.letters.iter_from(0).take(excess).map(|(seq, _)| seq).collect()
    }

    /// Removes dead letters that no proxy waits for any more.
    pub(super) fn remove_dead_letters(&mut self, sequences: &SeqRanges) {
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            if let Some(slot) = self.letters.get(seq).and(self.slot(seq)) {
                self.letters.remove_payload(&slot);
            }
            self.letters.remove(seq);
            self.slots.let_go(seq);
        }
    }

    /// Forgets history beyond its limits, after something changed.
    pub(super) fn trim(&mut self, now: Timestamp) {
        self.expire_unclaimed(now);
        if self.has_expired_passed_over(now) {
            self.slots.passed_over = None;
        }
        self.slots.trim(&self.admission.history, self.untrimmed_from(), now);
    }

    /// Forgets old history, last events and dedup keys, which no publish has displaced.
    pub(super) fn sweep(&mut self, now: Timestamp) {
        self.trim(now);
        self.dedup.sweep(self.id, self.dedup_retention(), now);
        self.expire_last(now, EXPIRED_PER_SWEEP);
    }

    /// Whether it has a history, and all of that is too old.
    pub(super) fn is_all_history_old(&self, now: Timestamp) -> bool {
        self.slots.is_all_old(&self.admission.history, now)
    }

    /// Whether some of its history or a last event is too old, or dedup keys are to be forgotten.
    pub fn has_old_history(&self, now: Timestamp) -> bool {
        self.slots.has_old(&self.admission.history, now)
            || self.has_expired_unclaimed(now)
            || self.has_expired_passed_over(now)
            || self.dedup.needs_sweep(self.dedup_retention(), now)
            || self.expired_last(now).is_some()
    }

    /// Recomputes all cached sums.
    pub(super) fn resum(&mut self) {
        self.slots.provenances.resum(self.id);
        self.dedup.resum(self.id);
        self.letters.resum();
        self.slots.resum(self.letters.iter_from(0).map(|(seq, _)| seq));
        self.letters.recount_payloads(&|seq| self.slots.get(seq));
        self.resum_subjects();
    }

    /// Whether a decoded channel has a shape that this code can have written.
    pub(super) fn is_sound(&self) -> bool {
        self.slots.is_sound(self.id)
            && self.letters.is_sound(self.id, self.next_seq())
            && self.dedup.is_sound(self.next_seq())
    }

    /// This part of the state hash, from the cached sums.
    pub(super) fn hash(&self) -> u64 {
        let definition = (self.id, &self.name);
        let counters = [
            self.id.0,
            self.slots.next_seq(),
            self.slots.history_start(),
            self.accepted,
            self.no_interest,
            self.expired_proxies,
        ];
        let qos = (self.id, &self.qos, self.definitions);
        let admins = self.admins.all_written().map(|(s, name, admin)| (self.id, s, name, admin));
        let admins = admins.map(|admin| state_hash::of_value(HashKind::Admin, &admin));
        let extras = Some(&*self.extras).filter(|extras| !extras.is_empty());
        let extras =
            extras.map(|extras| state_hash::of_value(HashKind::Extras, &(self.id, extras)));
        let erased = (self.erased > 0)
            .then(|| state_hash::of_words(HashKind::Erased, [self.id.0, self.erased]));
        state_hash::of_value(HashKind::ChannelDefinition, &definition)
            .wrapping_add(erased.unwrap_or(0))
            .wrapping_add(extras.unwrap_or(0))
            .wrapping_add(state_hash::of_value(HashKind::ChannelQos, &qos))
            .wrapping_add(admins.fold(0, u64::wrapping_add))
            .wrapping_add(state_hash::of_words(HashKind::ChannelCounters, counters))
            .wrapping_add(self.slots.hash())
            .wrapping_add(self.slots.subjects.hash(self.id))
            .wrapping_add(self.slots.provenances.hash())
            .wrapping_add(self.slots.allowance.hash(self.id))
            .wrapping_add(self.letters.hash())
            .wrapping_add(self.dedup.hash())
            .wrapping_add(self.hop_dedup.hash(self.id))
    }
}
