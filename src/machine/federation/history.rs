//! The histories of a proxy in another cluster.
//!
//! A cluster whose disks were put back to an earlier state gives out sequences anew. Its own clock tells:
//! of two events the one with the higher sequence was not accepted earlier, unless they are of two
//! histories. What is known of the last one before is kept, as it may still be repeated.

use serde::{Deserialize, Serialize};

use crate::planted::{Bug, planted};
use crate::types::{Seq, Timestamp};

/// Where the present history is, and what is known of the one before.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SenderHistory<T> {
    /// The latest event that was taken, and when it was accepted there.
    latest: (Seq, Timestamp),
    /// When the latest one of the history before was accepted, and what is known of that.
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

    /// Whether an event is of the history before.
    fn is_past(&self, accepted: Timestamp) -> bool {
        self.former.as_ref().is_some_and(|(end, _)| accepted <= *end)
    }

    /// Whether an event, which is not of the one before, shows that this one has ended, too.
    fn ends_with(&self, seq: Seq, accepted: Timestamp) -> bool {
        if planted(Bug::OneHistory) {
            return false;
        }
        seq <= self.latest.0 && accepted > self.latest.1
    }

    /// What is known of the history that an event is of; `None` if it is the first one of its own.
    pub fn of<'a>(&'a self, present: &'a T, seq: Seq, accepted: Timestamp) -> Option<&'a T> {
        if self.is_past(accepted) {
            return self.former();
        }
        (!self.ends_with(seq, accepted)).then_some(present)
    }

    /// The same for an event that was taken. If it is the first one of its own, `present` becomes what is
    /// known of the former history, and `nothing` of this one.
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
