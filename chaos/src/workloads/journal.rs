//! A supplier's record of its lane. It survives the supplier's crashes, like the state that a
//! careful application keeps on disk.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{EventId, EventQos};

/// The number of lane numbers remembered. Older answered ones are forgotten.
const REMEMBERED: usize = 4_096;

/// The known outcome of publishing a lane number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PublishState {
    /// Given to a client, and no answer heard.
    Open,
    Accepted,
    Refused,
    /// The cluster has said that the lane went on without it, so it can never be accepted.
    Skipped,
    /// The client gave up, not knowing.
    Unknown,
}

/// One number of the lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub event: EventId,
    pub bytes: usize,
    pub asks: EventQos,
    pub known: PublishState,
}

/// Where to restart when a lane is reopened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resume {
    /// At the first number that had no answer.
    Open,
    /// At the first number that is not known to be accepted.
    Doubt,
    /// At the first number that is known neither to be accepted nor to be skipped.
    Unresolved,
    /// So many numbers before the first without an answer: accepted ones are repeated.
    Overlap(u64),
}

/// The numbers of one lane. A number identifies the same event for as long as it is remembered.
#[derive(Debug, Default)]
pub struct LaneJournal {
    entries: BTreeMap<u64, Entry>,
    /// Numbers given to the present client that have no answer.
    awaited: BTreeSet<u64>,
}

impl LaneJournal {
    pub fn get(&self, number: u64) -> Option<Entry> {
        self.entries.get(&number).copied()
    }

    /// Records that the number was handed to a client.
    pub fn give(&mut self, number: u64, event: EventId, bytes: usize, asks: EventQos) {
        self.entries.insert(number, Entry { event, bytes, asks, known: PublishState::Open });
        self.awaited.insert(number);
        while self.entries.len() > REMEMBERED
            && self.entries.first_key_value().is_some_and(|(_, e)| e.known != PublishState::Open)
        {
            self.entries.pop_first();
        }
    }

    /// Records the outcome of a number.
    pub fn note(&mut self, number: u64, known: PublishState) {
        if let Some(entry) = self.entries.get_mut(&number) {
            entry.known = known;
        }
        self.awaited.remove(&number);
    }

    /// Handles the loss of the client, and returns the events that it never answered.
    pub fn abandon(&mut self) -> Vec<EventId> {
        let awaited = std::mem::take(&mut self.awaited);
        awaited.iter().filter_map(|number| self.get(*number)).map(|entry| entry.event).collect()
    }

    /// Whether a number has no answer.
    pub fn has_open(&self) -> bool {
        self.entries.values().any(|entry| entry.known == PublishState::Open)
    }

    /// The first number to publish; `None`: the one after the last accepted.
    pub fn first(&self, resume: Resume) -> Option<u64> {
        let find = |wanted: &dyn Fn(PublishState) -> bool| {
            self.entries.iter().find(|(_, entry)| wanted(entry.known)).map(|(number, _)| *number)
        };
        match resume {
            Resume::Open => find(&|known| known == PublishState::Open),
            Resume::Doubt => find(&|known| known != PublishState::Accepted),
            Resume::Unresolved => {
                find(&|known| !matches!(known, PublishState::Accepted | PublishState::Skipped))
            }
            Resume::Overlap(back) => {
                let open = find(&|known| known == PublishState::Open)
                    .or_else(|| self.entries.last_key_value().map(|(number, _)| number + 1))?;
                let least = *self.entries.first_key_value()?.0;
                Some(open.saturating_sub(back).max(least))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_is_taken_up_where_it_is_asked_to_be() {
        let mut journal = LaneJournal::default();
        assert_eq!(journal.first(Resume::Overlap(3)), None);
        for number in 1..=6 {
            journal.give(number, 100 + number, 8, EventQos::default());
        }
        let known = [
            PublishState::Accepted,
            PublishState::Unknown,
            PublishState::Accepted,
            PublishState::Accepted,
        ];
        for (number, known) in (1..).zip(known) {
            journal.note(number, known);
        }
        assert_eq!(journal.first(Resume::Open), Some(5));
        assert_eq!(journal.first(Resume::Doubt), Some(2));
        assert_eq!(journal.first(Resume::Overlap(2)), Some(3));
        assert_eq!(journal.first(Resume::Overlap(9)), Some(1));
        journal.note(5, PublishState::Accepted);
        journal.note(6, PublishState::Accepted);
        assert_eq!(journal.first(Resume::Open), None);
        assert_eq!(journal.first(Resume::Overlap(1)), Some(6));
        assert!(!journal.has_open());
        assert_eq!(journal.first(Resume::Unresolved), Some(2));
        journal.note(2, PublishState::Skipped);
        assert_eq!(
            (journal.first(Resume::Doubt), journal.first(Resume::Unresolved)),
            (Some(2), None)
        );
        journal.give(3, 103, 8, EventQos::default());
        assert_eq!((journal.abandon(), journal.abandon()), (vec![103], vec![]));
        assert!(journal.has_open());
    }

    #[test]
    fn memory_is_bounded_but_for_what_is_open() {
        let mut journal = LaneJournal::default();
        for number in 1..=2 * REMEMBERED as u64 {
            journal.give(number, number, 8, EventQos::default());
            if number != 1 {
                journal.note(number, PublishState::Accepted);
            }
        }
        assert_eq!(journal.first(Resume::Open), Some(1));
        journal.note(1, PublishState::Accepted);
        journal.give(9_999, 1, 8, EventQos::default());
        assert_eq!(journal.entries.len(), REMEMBERED);
    }
}
