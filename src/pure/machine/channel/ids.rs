//! What a channel answers to an event with an id.

use super::Channel;
use super::dedup::{Note, TakerChange, Takers};
use crate::machine::TimeOffset;
use crate::machine::old_rules::OldRule;
use crate::types::unstable::ContentHash;
use crate::types::{Cause, DedupKey, QosKey, Rejection, Seq, SeqRange, Timestamp};

impl Channel {
    /// The event of this key, if that key is still taken.
    pub(in crate::machine) fn seen(&self, key: DedupKey, now: Timestamp) -> Option<Seq> {
        self.holder_of(key, now).map(|(seq, _)| seq)
    }

    /// The event that had this key within the window, unless its work stays undone. It comes with its content, if
    /// that is known.
    fn holder_of(&self, key: DedupKey, now: Timestamp) -> Option<(Seq, Option<ContentHash>)> {
        let found = self.dedup.find(key, self.admission.dedup_ms, now);
        found.filter(|(seq, _)| !self.dedup.is_undone(*seq, self.is_unclaimed(*seq), now))
    }

    /// Checks a published event, and returns the earlier one that it repeats under its id. A repeat may come
    /// after its stop time.
    ///
    /// # Errors
    /// The id is that of an event with other content, or the event is new and its times cannot be obeyed.
    pub(in crate::machine) fn check_event(
        &self,
        event: &[u8],
        offset: TimeOffset,
        now: Timestamp,
    ) -> Result<Option<Seq>, Rejection> {
        match DedupKey::read(event).and_then(|key| self.holder_of(key, now)) {
            Some((seq, Some(content))) if content != ContentHash::of(event) => {
                Err(Cause::IdConflict { seq }.rejection())
            }
            Some((seq, _)) => Ok(Some(seq)),
            None => self.check_times(event, offset, now).map(|()| None),
        }
    }

    /// Records the id of an accepted event, if it has one. No proxy may have settled the event yet.
    pub(in crate::machine) fn remember(&mut self, event: &[u8], seq: Seq, now: Timestamp) {
        let Some(key) = DedupKey::read(event) else { return };
        let retention = self.dedup_retention();
        let is_compared =
            retention.window_ms > 0 && !self.slots.level.follows(OldRule::IdsHaveNoContent);
        let details =
            is_compared.then(|| (ContentHash::of(event), Takers::new(self.proxies.len())));
        self.dedup.insert(self.id, (key, details), seq, (retention, now));
        if is_compared && let Some(stop) = self.stop_of_unclaimed(seq) {
            self.dedup.note(self.id, seq, Note::StopsAt(stop));
        }
    }

    /// When a new event expires, if it waits for a first proxy.
    fn stop_of_unclaimed(&self, seq: Seq) -> Option<Timestamp> {
        if !self.is_unclaimed(seq) || self.admission.best_effort {
            return None;
        }
        let stop = self.slot(seq)?.mark.stop;
        let applies = QosKey::STOP_TIME_SUPPORTED.resolve(&[&self.qos]) != 0;
        (applies && stop > Timestamp(0)).then_some(stop)
    }

    /// Counts a change of one proxy for these events. An id is free while no proxy has run its event or may still
    /// run it, and one has lost it. Ids from before level 19 have no count.
    pub(in crate::machine) fn change_takers(
        &mut self,
        events: impl Iterator<Item = SeqRange>,
        change: TakerChange,
    ) {
        if self.dedup.takers.front().is_some() {
            events.for_each(|events| self.dedup.change_takers(self.id, events, change));
        }
    }

    /// Lets the ids of cancelled events be used again, whatever other proxies have done with them.
    pub(in crate::machine) fn free_ids(&mut self, cancelled: impl Iterator<Item = SeqRange>) {
        if !self.slots.level.follows(OldRule::CancelledEventsKeepTheirIds) {
            cancelled.for_each(|events| self.dedup.free(self.id, events));
        }
    }
}
