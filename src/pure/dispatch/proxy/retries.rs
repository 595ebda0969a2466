//! Events that have failed repeatedly. They take turns among themselves and with the other events,
//! because an event that always fails would otherwise always be the next.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::place_set::Place;
use crate::types::{ProxyQos, Seq};

/// After this many failed attempts an event takes turns. One failure, as when a consumer crashes, leaves
/// the order as it is.
const FAILURES: u32 = 2;

/// The events that have failed repeatedly, and are ready to go again.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    pub ready: BTreeSet<Place>,
    /// The one that was taken last.
    latest: Place,
    /// Whether the proxy's previous event was one of these.
    pub(super) had_turn: bool,
}

impl Retries {
    /// Whether an event with so many failures takes turns. An exclusive proxy keeps its order.
    pub fn is_for(failed: u32, service: &ProxyQos) -> bool {
        failed >= FAILURES && !service.exclusive
    }

    /// Takes the next one, unless it is the turn of the `other` event. It never overtakes an event that
    /// is before it in the order. Events from `end` on are not deliverable yet.
    pub fn take(&mut self, other: Option<Place>, end: Seq) -> Option<Place> {
        if std::mem::take(&mut self.had_turn) && other.is_some() || self.ready.is_empty() {
            return None;
        }
        let may_go = |place: &&Place| place.1 < end && other.is_none_or(|other| **place < other);
        let later = self.ready.range((Excluded(self.latest), Unbounded)).next().filter(may_go);
        let next = *later.or_else(|| self.ready.first().filter(may_go))?;
        self.ready.remove(&next);
        (self.latest, self.had_turn) = (next, true);
        Some(next)
    }

    /// Undoes [`Retries::take`], so that the event keeps its turn.
    pub fn put_back(&mut self, (rank, seq): Place) {
        self.ready.insert((rank, seq));
        self.latest = (rank, seq.saturating_sub(1));
        self.had_turn = false;
    }
}
