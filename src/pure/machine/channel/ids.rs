//! What a channel answers to an event with an id.

use super::Channel;
use super::dedup::{TakerChange, Takers};
use crate::machine::TimeOffset;
use crate::machine::old_rules::OldRule;
use crate::types::unstable::ContentHash;
use crate::types::{Cause, DedupKey, Rejection, Seq, SeqRange, Timestamp};

impl Channel {
    /// The event of this key, if it was accepted within the window.
    pub(in crate::machine) fn seen(&self, key: DedupKey, now: Timestamp) -> Option<Seq> {
        self.dedup.find(key, self.admission.dedup_ms, now).map(|(seq, _)| seq)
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
        match DedupKey::read(event)
            .and_then(|key| self.dedup.find(key, self.admission.dedup_ms, now))
        {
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
    }

    /// Counts a change of one proxy for these events. An id is free once no proxy has run its event or may still
    /// run it, and one has lost it. Ids from before level 19 have no count.
    pub(in crate::machine) fn change_takers(
        &mut self,
        events: impl Iterator<Item = SeqRange>,
        change: TakerChange,
    ) {
        if self.dedup.takers.front().is_some() {
            let unclaimed_from = self.slots.first_unclaimed().unwrap_or(Seq::MAX);
            events.for_each(|events| {
                self.dedup.change_takers(self.id, events, change, unclaimed_from)
            });
        }
    }

    /// Lets the ids of cancelled events be used again, whatever other proxies have done with them.
    pub(in crate::machine) fn free_ids(&mut self, cancelled: impl Iterator<Item = SeqRange>) {
        if !self.slots.level.follows(OldRule::CancelledEventsKeepTheirIds) {
            cancelled.for_each(|events| self.dedup.free(self.id, events));
        }
    }
}
