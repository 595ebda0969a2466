//! Detects that a sending cluster was rolled back and reuses sequences.
//!
//! A cluster whose disks were restored to an earlier state starts a new *history* of sequences. Its
//! clock reveals this: within one history, a higher sequence never has an earlier acceptance time.
//! The dedup state of the previous history is kept, because its events may still be repeated.

use serde::{Deserialize, Serialize};

use crate::planted::{Bug, planted};
use crate::types::{Seq, Timestamp};

/// The position of a sender's current history, and the dedup state `T` of the previous one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SenderHistory<T> {
    /// The latest event received, and when the sender accepted it.
    latest: (Seq, Timestamp),
    /// The acceptance time of the previous history's last event, and its dedup state.
    former: Option<(Timestamp, T)>,
}

impl<T> SenderHistory<T> {
    pub fn new(seq: Seq, accepted: Timestamp) -> SenderHistory<T> {
        SenderHistory { latest: (seq, accepted), former: None }
    }

    /// The latest event of this history, and the end of the former one.
    pub fn marks(&self) -> [u64; 3] {
        let end = self.former.as_ref().map_or(0, |(end, _)| end.0);
        [self.latest.0, self.latest.1.0, end]
    }

    pub fn former(&self) -> Option<&T> {
        self.former.as_ref().map(|(_, known)| known)
    }

    /// Whether an event was accepted no later than the latest one that was taken.
    pub fn reaches(&self, accepted: Timestamp) -> bool {
        accepted <= self.latest.1
    }

    /// Whether an event belongs to the previous history.
    fn is_past(&self, accepted: Timestamp) -> bool {
        self.former.as_ref().is_some_and(|(end, _)| accepted <= *end)
    }

    /// Whether an event that is not of the previous history starts a new one.
    fn ends_with(&self, seq: Seq, accepted: Timestamp) -> bool {
        if planted(Bug::OneHistory) {
            return false;
        }
        seq <= self.latest.0 && accepted > self.latest.1
    }

    /// The dedup state of an event's history; `None` if the event starts a new history.
    pub fn of<'a>(&'a self, present: &'a T, seq: Seq, accepted: Timestamp) -> Option<&'a T> {
        if self.is_past(accepted) {
            return self.former();
        }
        (!self.ends_with(seq, accepted)).then_some(present)
    }

    /// Records an event and returns the dedup state of its history. If it starts a new history,
    /// `present` becomes the previous state and is replaced by `nothing`.
    pub fn enter<'a>(
        &'a mut self,
        present: &'a mut T,
        (seq, accepted): (Seq, Timestamp),
        nothing: T,
    ) -> &'a mut T {
        if self.ends_with(seq, accepted) && !self.is_past(accepted) {
            self.former = Some((self.latest.1, std::mem::replace(present, nothing)));
            self.latest = (seq, accepted);
        }
        match &mut self.former {
            Some((end, former)) if accepted <= *end => former,
            _ => {
                self.latest = self.latest.max((seq, accepted));
                present
            }
        }
    }
}
