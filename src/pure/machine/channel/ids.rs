//! What a channel answers to an event with an id.

use super::Channel;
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

    /// Records the id of an accepted event, if it has one.
    pub(in crate::machine) fn remember(&mut self, event: &[u8], seq: Seq, now: Timestamp) {
        let Some(key) = DedupKey::read(event) else { return };
        let retention = self.dedup_retention();
        let is_compared =
            retention.window_ms > 0 && !self.slots.level.follows(OldRule::IdsHaveNoContent);
        let content = is_compared.then(|| ContentHash::of(event));
        self.dedup.insert(self.id, (key, content), seq, (retention, now));
    }

    /// Lets the ids of events be used again whose work will not be done.
    pub(in crate::machine) fn free_ids(&mut self, undone: impl Iterator<Item = SeqRange>) {
        if !self.slots.level.follows(OldRule::CancelledEventsKeepTheirIds) {
            undone.for_each(|events| self.dedup.free(self.id, events));
        }
    }
}
