//! What a channel does with events of one subject: `on_same_subject` and `keep_last`.
//!
//! Replayed and forwarded dead letters take no part, because the machine does not have their bytes.

pub mod order;
pub mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::order::{Record, RemotePlaces};
use self::table::{Entry, SubjectKey};
use super::Channel;
use super::slot::{Arrival, ExceededLimit, QueueLimit, Tally};
use crate::machine::old_rules::OldRule;
use crate::machine::{Proxy, is_of_bridge};
use crate::types::{EventType, PayloadKey, ProxyId, Qos, QosKey, Seq, SeqRanges, Timestamp};

/// Expired last events that one new event removes. This and the next number decide what the replicated
/// state is: they cannot change without a protocol version.
const EXPIRED_PER_EVENT: usize = 4;
/// The same for one sweep.
pub(super) const EXPIRED_PER_SWEEP: usize = 16_384;

/// The values of `on_same_subject`.
const KEEP_FIRST: u64 = 1;
const REPLACE: u64 = 2;
const KEEP_LATEST: u64 = 3;

/// The proxies of all channels.
pub(in crate::machine) type Proxies = BTreeMap<ProxyId, Arc<Proxy>>;

/// A channel's state about subjects that is neither stored nor hashed.
#[derive(Debug, Clone, Default)]
pub(super) struct SubjectCounts {
    /// The last events that are kept; derived.
    kept: Tally,
    /// Cancellations since this node loaded its state.
    cancellations: u64,
    /// Events that the current command has cancelled, and has yet to settle.
    unsettled: Vec<Seq>,
    /// Events that the current command has found superseded, and has yet to mark as obsolete.
    late: Vec<LateEvent>,
}

/// An event that a newer one supersedes: it has crossed a bridge after that one, or with `keep_first` some
/// proxy is late with it.
#[derive(Debug, Clone)]
pub(in crate::machine) struct LateEvent {
    pub seq: Seq,
    pub newer: Seq,
    pub newer_type: Arc<EventType>,
}

/// Whether a channel with this QoS records the subjects of new events.
pub(crate) fn uses_subjects(qos: &Qos) -> bool {
    [QosKey::ON_SAME_SUBJECT, QosKey::KEEP_LAST].iter().any(|key| key.resolve(&[qos]) != 0)
}

impl Channel {
    /// The effective value of a QoS property.
    fn setting(&self, key: QosKey) -> u64 {
        key.resolve(&[&self.qos]).unsigned_abs()
    }

    /// Whether the subjects of new events matter. They do until the entries of an earlier setting are gone.
    pub(crate) fn tracks_subjects(&self) -> bool {
        uses_subjects(&self.qos) || self.has_subjects()
    }

    /// Whether a snapshot needs the section of subjects for it.
    pub(crate) fn has_subjects(&self) -> bool {
        !self.slots.subjects.is_empty()
    }

    /// The QoS property `keep_last`.
    pub fn keeps_last(&self) -> bool {
        self.setting(QosKey::KEEP_LAST) != 0
    }

    pub(crate) fn keeps_first(&self) -> bool {
        self.setting(QosKey::ON_SAME_SUBJECT) == KEEP_FIRST
    }

    pub(crate) fn keeps_latest(&self) -> bool {
        self.setting(QosKey::ON_SAME_SUBJECT) == KEEP_LATEST
    }

    /// Whether a new event can cancel or supersede an earlier one of its subject.
    pub(in crate::machine) fn replaces_subjects(&self) -> bool {
        [REPLACE, KEEP_LATEST].contains(&self.setting(QosKey::ON_SAME_SUBJECT))
    }

    /// With `keep_latest`, the subject whose earlier events this one supersedes.
    pub(in crate::machine) fn subject_superseded_by(&self, seq: Seq) -> Option<SubjectKey> {
        self.slots
            .subjects
            .subject_of(seq)
            .filter(|_| self.keeps_latest() && !self.is_cancelled(seq))
    }

    /// Whether the channel has `keep_latest`, and a retained event is not its subject's latest.
    pub fn is_superseded(&self, seq: Seq) -> bool {
        self.keeps_latest()
            && self.slots.subjects.order.get(seq).and_then(Record::subject).is_some()
    }

    /// Whether a new event makes the next of its subject a duplicate.
    pub fn deduplicates_subjects(&self) -> bool {
        self.keeps_first() && (!self.proxies.is_empty() || self.holds_unclaimed())
    }

    /// The kept last event of a subject.
    pub fn last_of_subject(&self, subject: SubjectKey) -> Option<Seq> {
        self.slots.subjects.latest(subject).filter(|seq| self.is_last_of_subject(*seq))
    }

    /// Whether an event is kept as the last of its subject.
    pub fn is_last_of_subject(&self, seq: Seq) -> bool {
        self.has_subjects() && self.slots.kept().contains(seq)
    }

    /// The first such event at or after `from`.
    pub fn next_last_of_subject(&self, from: Seq) -> Option<Seq> {
        self.slots.kept().first_from(from).filter(|_| self.has_subjects())
    }

    /// Whether a retained event was cancelled or replaced.
    pub fn is_cancelled(&self, seq: Seq) -> bool {
        self.slots.subjects.cancelled().contains(seq)
    }

    /// A number that changes whenever an event is cancelled.
    pub(crate) fn cancellations(&self) -> u64 {
        self.subject_counts.cancellations
    }

    /// `max_subjects` and `keep_last_bytes`.
    pub fn subject_limit(&self) -> Tally {
        Tally {
            events: self.setting(QosKey::MAX_SUBJECTS),
            bytes: self.setting(QosKey::KEEP_LAST_BYTES),
        }
    }

    /// What counts towards [`Channel::subject_limit`]. The history alone cannot reach the limit, because
    /// only new events would make room again.
    pub fn subject_usage(&self) -> Tally {
        if self.keeps_last() {
            return self.subject_counts.kept;
        }
        let backlog = self.pending().max(self.unclaimed());
        Tally { events: self.slots.subjects.len().min(backlog.events), bytes: 0 }
    }

    /// With `keep_first`, the pending event of which this one is a duplicate. A cancelled event does not count, because
    /// it will not run.
    pub(in crate::machine) fn pending_of_subject(
        &self,
        event: &[u8],
        proxies: &Proxies,
        now: Timestamp,
    ) -> Option<Seq> {
        if !self.keeps_first() {
            return None;
        }
        let seq = self.slots.subjects.latest(SubjectKey::read(event)?)?;
        let slot = self.slot(seq).filter(|_| !self.is_cancelled(seq))?;
        if slot.waiting == 0 {
            // Without a proxy, it waits for the first one.
            let will_run = seq >= self.held_from() && !slot.is_erased() && !slot.has_stopped(now);
            return will_run.then_some(seq);
        }
        let kind = self.type_of(&slot);
        // What a proxy with a filter has settled, it may never have selected. A bridge only forwards events.
        let will_not_run_it = |proxy: &Arc<Proxy>| {
            let has_settled = proxy.content_filter().is_none() && proxy.settled.is_settled(seq);
            (has_settled || proxy.spent.contains(seq) || seq < proxy.start_seq())
                && proxy.selection.interest.wants(kind.borrow())
                && !is_of_bridge(proxy.name())
        };
        let is_free = self.frees_subjects_early()
            && (self.slots.subjects.is_finished(seq)
                || self.proxies.values().filter_map(|id| proxies.get(id)).any(will_not_run_it));
        (!is_free).then_some(seq)
    }

    /// Whether it has `keep_first`, and the first proxy that is done with an event frees its subject.
    pub(in crate::machine) fn frees_subjects_early(&self) -> bool {
        self.keeps_first() && !self.slots.level.follows(OldRule::AnyProxyHoldsASubject)
    }

    /// Like `Slots::append`, and applies the rules and limits of subjects to each event.
    pub(super) fn append_by_subject<'a>(
        &mut self,
        mut key: PayloadKey,
        now: Timestamp,
        room: QueueLimit,
        arrivals: &mut dyn Iterator<Item = (Arrival<'a>, &'a [u8])>,
    ) -> (u64, Option<ExceededLimit>) {
        let waiting = self.proxies.len() as u32;
        let mut count = 0;
        for (arrival, event) in arrivals {
            let subject = SubjectKey::read(event);
            let exceeded = subject
                .and_then(|subject| self.exceeded_by_subject(subject, arrival.size))
                .or_else(|| {
                    self.slots.append((key, now), waiting, room, std::iter::once(arrival)).1
                });
            if exceeded.is_some() {
                return (count, exceeded);
            }
            if let Some(subject) = subject {
                self.record_subject(subject, (arrival.size, event), now);
            }
            key.position = key.position.saturating_add(1);
            count += 1;
        }
        (count, None)
    }

    /// Whether these events stay within the limits, even if each has a new subject.
    pub(super) fn has_room_for_subjects(&self, added: Tally) -> bool {
        let usage = self.subject_usage();
        let limit = self.subject_limit();
        !self.tracks_subjects()
            || (usage.events + added.events <= limit.events
                && usage.bytes + added.bytes <= limit.bytes)
    }

    /// The limit that an event of this subject and size would exceed.
    fn exceeded_by_subject(&self, subject: SubjectKey, size: u32) -> Option<ExceededLimit> {
        let usage = self.subject_usage();
        let limit = self.subject_limit();
        let earlier = self.slots.subjects.latest(subject);
        let earlier = earlier.filter(|seq| !self.keeps_last() || self.is_last_of_subject(*seq));
        if earlier.is_none() && uses_subjects(&self.qos) && usage.events >= limit.events {
            return Some(ExceededLimit::Subjects);
        }
        let freed = earlier.and_then(|seq| self.slot(seq)).map_or(0, |slot| slot.size);
        let growth = u64::from(size.saturating_sub(freed));
        (self.keeps_last() && growth > 0 && usage.bytes + growth > limit.bytes)
            .then_some(ExceededLimit::KeptBytes)
    }

    /// Makes the event that was just appended the latest of its subject, unless it came late.
    fn record_subject(&mut self, subject: SubjectKey, (size, event): (u32, &[u8]), now: Timestamp) {
        let seq = self.next_seq() - 1;
        let records_order =
            !self.slots.level.follows(OldRule::SubjectsHaveNoOrder) && uses_subjects(&self.qos);
        let needs_places = records_order && (self.keeps_last() || self.keeps_latest());
        let places = RemotePlaces::read(event).filter(|_| needs_places);
        if let Some(earlier) = self.slots.subjects.latest(subject) {
            if let Some(Record::Bridged(known)) = self.slots.subjects.order.get(earlier)
                && places.is_some_and(|places| places.precedes(&known))
            {
                return self.record_late(seq, subject, earlier);
            }
            if self.setting(QosKey::ON_SAME_SUBJECT) == REPLACE {
                self.cancel_if_delayed(earlier, now);
            }
            self.slots.subjects.order.remove(earlier);
            let is_pending = self.slot(earlier).is_some_and(|slot| slot.waiting > 0);
            if is_pending && self.frees_subjects_early() {
                self.note_superseded(earlier, seq);
            }
            // With `keep_latest` a settled event is recorded too, because a seek can make it pending.
            let may_run = is_pending || (self.is_unclaimed(earlier) && !self.keeps_last());
            if records_order && (may_run || self.keeps_latest()) && !self.is_cancelled(earlier) {
                self.slots.subjects.order.insert(earlier, Record::Earlier(subject));
            }
            if self.slots.subjects.remove(earlier).is_some_and(|entry| entry.is_kept) {
                self.release_kept(earlier);
            }
        }
        if let Some(places) = places {
            self.slots.subjects.order.insert(seq, Record::Bridged(places));
        }
        let is_kept = self.keeps_last();
        if uses_subjects(&self.qos) {
            self.slots.subjects.insert(Entry { seq, subject, is_kept, is_finished: false });
        }
        if is_kept {
            self.slots.keep(seq);
            self.subject_counts.kept.add(size);
        }
        self.expire_last(now, EXPIRED_PER_EVENT);
    }

    fn record_late(&mut self, seq: Seq, subject: SubjectKey, newer: Seq) {
        self.slots.subjects.order.insert(seq, Record::Late(subject));
        if self.subject_superseded_by(newer).is_some() {
            self.note_superseded(seq, newer);
        }
    }

    fn note_superseded(&mut self, seq: Seq, newer: Seq) {
        if let Some(slot) = self.slot(newer) {
            let newer_type = self.type_of(&slot);
            self.subject_counts.late.push(LateEvent { seq, newer, newer_type });
        }
    }

    /// Whether [`Channel::take_cancelled`] or [`Channel::take_late`] has any event.
    pub(in crate::machine) fn has_cancelled(&self) -> bool {
        !(self.subject_counts.unsettled.is_empty() && self.subject_counts.late.is_empty())
    }

    /// The events that were found superseded since the last call.
    pub(in crate::machine) fn take_late(&mut self) -> Vec<LateEvent> {
        std::mem::take(&mut self.subject_counts.late)
    }

    /// Cancels an event whose start time has not come, and returns that time. The caller settles it with
    /// `Machine::skip_cancelled`.
    pub(in crate::machine) fn cancel_if_delayed(
        &mut self,
        seq: Seq,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let start = self.slot(seq)?.mark.start;
        if start <= now || self.is_cancelled(seq) {
            return None;
        }
        self.slots.subjects.cancel(seq);
        self.subject_counts.cancellations += 1;
        self.subject_counts.unsettled.push(seq);
        Some(start)
    }

    /// The events that were cancelled since the last call.
    pub(in crate::machine) fn take_cancelled(&mut self) -> SeqRanges {
        let mut seqs = std::mem::take(&mut self.subject_counts.unsettled);
        seqs.sort_unstable();
        seqs.into_iter().collect()
    }

    /// Stops keeping an event as the last of its subject, and returns whether it was kept. While it is
    /// retained for another reason, `on_same_subject` still finds it.
    pub(in crate::machine) fn forget_last(&mut self, seq: Seq) -> bool {
        if !self.is_last_of_subject(seq) {
            return false;
        }
        if let Some(entry) = self.slots.subjects.remove(seq) {
            self.slots.subjects.insert(Entry { is_kept: false, ..entry });
        }
        self.release_kept(seq);
        true
    }

    fn release_kept(&mut self, seq: Seq) {
        let size = self.slot(seq).map_or(0, |slot| slot.size);
        self.subject_counts.kept.remove(size);
        self.slots.let_go(seq);
    }

    /// The oldest last event, if it is beyond `keep_last_age` or `keep_last` was turned off.
    pub(super) fn expired_last(&self, now: Timestamp) -> Option<Seq> {
        self.expired_last_from(self.first_retained(), now)
    }

    /// The number of last events that have expired, and are not forgotten yet.
    pub fn expired_last_count(&self, now: Timestamp) -> u64 {
        let next = |seq: &Seq| self.expired_last_from(seq + 1, now);
        std::iter::successors(self.expired_last(now), next).count() as u64
    }

    /// Whether it keeps last events, and all of them are beyond `keep_last_age`.
    pub(in crate::machine) fn are_all_last_events_old(&self, now: Timestamp) -> bool {
        let next = |seq: &Seq| self.expired_last_from(seq + 1, now);
        let newest_old = std::iter::successors(self.expired_last(now), next).last();
        self.keeps_last()
            && newest_old.is_some_and(|seq| self.next_last_of_subject(seq + 1).is_none())
    }

    fn expired_last_from(&self, from: Seq, now: Timestamp) -> Option<Seq> {
        let age_ms = self.setting(QosKey::KEEP_LAST_AGE);
        if self.keeps_last() && age_ms == 0 {
            return None;
        }
        let seq = self.next_last_of_subject(from)?;
        (!self.keeps_last() || self.slot(seq)?.accepted.plus_millis(age_ms) <= now).then_some(seq)
    }

    /// Forgets up to `most` expired last events.
    pub(super) fn expire_last(&mut self, now: Timestamp, most: usize) {
        for _ in 0..most {
            let Some(seq) = self.expired_last(now) else { return };
            self.forget_last(seq);
        }
    }

    /// Recomputes the tally of last events, after the slots' own sums.
    pub(super) fn resum_subjects(&mut self) {
        self.subject_counts.kept = self.count_kept();
    }

    fn count_kept(&self) -> Tally {
        let mut tally = Tally::default();
        let kept = self.slots.subjects.entries().filter(|entry| entry.is_kept);
        kept.filter_map(|entry| self.slot(entry.seq)).for_each(|slot| tally.add(slot.size));
        tally
    }

    /// The ledger's check: each subject has one latest event, and the table names only retained events.
    pub(in crate::machine) fn check_subjects(&self) -> Result<(), String> {
        let name = self.name();
        let table = &self.slots.subjects;
        for &Entry { seq, subject, .. } in table.entries() {
            if self.slot(seq).is_none() || table.latest(subject) != Some(seq) {
                return Err(format!(
                    "channel {name}: event {seq} is gone, or not its subject's latest"
                ));
            }
        }
        let cancelled = table.cancelled().runs().flat_map(|run| run.first..=run.last);
        for seq in cancelled.chain(table.order.records().map(|(seq, _)| seq)) {
            if self.slot(seq).is_none() {
                return Err(format!("channel {name}: event {seq} of a subject is gone"));
            }
        }
        let counted = self.subject_counts.kept;
        let found = self.count_kept();
        if counted != found {
            return Err(format!(
                "channel {name}: last events count as {counted:?}, but are {found:?}"
            ));
        }
        Ok(())
    }
}
