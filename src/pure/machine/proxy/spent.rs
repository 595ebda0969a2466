//! A proxy's spent jobs: events that it has given up, and for which the dead letters have no room yet.
//!
//! They are pending in the ledger, so their channel keeps them. Dispatch takes them for settled, as it would
//! take dead letters: they are not delivered, expired or discarded, and hold up no key.

use serde::{Deserialize, Serialize};

use super::settled::Settled;
use crate::leases::RunTable;
use crate::types::{Seq, SeqRange, SeqRanges};

/// With so many runs of notes, dispatch starts no more work for a proxy, which bounds their memory. The jobs
/// that are under way by then still get theirs.
const NOTES_MAX: usize = if cfg!(test) { 4 } else { 10_000 };

/// What the dead letter of a spent job will say.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LetterNote {
    /// Recorded delivery attempts.
    pub attempts: u32,
    /// Why the job was given up.
    pub reason: String,
}

/// The spent jobs of one proxy.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SpentJobs {
    events: SeqRanges,
    notes: RunTable<LetterNote>,
    /// The size of `events`; derived.
    #[serde(skip)]
    count: u64,
    /// Not replicated: all events before this one are settled or spent, so searches begin here.
    #[serde(skip)]
    live_from: Seq,
}

impl SpentJobs {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether this event is one.
    pub fn contains(&self, seq: Seq) -> bool {
        self.events.contains(seq)
    }

    /// The lowest sequence.
    pub fn first(&self) -> Option<Seq> {
        self.events.first()
    }

    /// The note of an event, if it is spent.
    pub fn note(&self, seq: Seq) -> Option<LetterNote> {
        self.contains(seq).then(|| self.notes.get(seq).cloned().unwrap_or_default())
    }

    pub(in crate::machine) fn runs(&self) -> impl Iterator<Item = SeqRange> {
        self.events.iter()
    }

    /// Their sequences within a range, ascending.
    pub fn within(&self, range: SeqRange) -> impl Iterator<Item = Seq> {
        self.events.overlap(range).flat_map(|run| run.first..=run.last)
    }

    /// Whether there are so many that the proxy neither delivers nor filters until some have become letters.
    pub fn is_full(&self) -> bool {
        self.notes.run_count() >= NOTES_MAX
    }

    /// The events of a range that are not spent.
    pub(in crate::machine) fn others(&self, range: SeqRange) -> SeqRanges {
        let mut others = SeqRanges::from_iter([range]);
        self.events.overlap(range).for_each(|spent| others.remove_range(spent));
        others
    }

    /// Adds a pending event that is not spent yet.
    pub(in crate::machine) fn insert(&mut self, seq: Seq, note: LetterNote) {
        self.events.insert(seq);
        self.count += 1;
        self.notes.set(SeqRange::one(seq), note);
    }

    /// Forgets events that are being settled.
    pub(in crate::machine) fn remove(&mut self, range: SeqRange) {
        let removed: u64 = self.events.overlap(range).map(|part| part.len()).sum();
        if removed > 0 {
            self.count = self.count.saturating_sub(removed);
            self.events.remove_range(range);
            self.notes.remove(range);
        }
    }

    /// Recomputes the count, as after decoding.
    pub(in crate::machine) fn recount(&mut self) {
        self.events = self.events.iter().collect();
        self.count = self.events.count();
    }

    /// The first run of events from `from` to `last` that are neither settled nor spent.
    pub(in crate::machine) fn live_run(
        &self,
        settled: &Settled,
        from: Seq,
        last: Seq,
    ) -> Option<SeqRange> {
        let first = self.next_live(settled, from)?;
        let end = self.events.next_from(first).map_or(last, |spent| last.min(spent - 1));
        settled.unsettled_from(first, end)
    }

    /// The first event from `from` on that is neither settled nor spent. It may not exist yet.
    pub(in crate::machine) fn next_live(&self, settled: &Settled, from: Seq) -> Option<Seq> {
        let mut seq = settled.next_unsettled(from.max(self.live_from))?;
        while let Some(spent) = self.events.around(seq) {
            seq = settled.next_unsettled(spent.last.checked_add(1)?)?;
        }
        Some(seq)
    }

    /// The last such event up to `upto`.
    pub(in crate::machine) fn last_live(&self, settled: &Settled, upto: Seq) -> Option<Seq> {
        let last = |upto| settled.last_unsettled(upto).filter(|seq| *seq >= self.live_from);
        let mut seq = last(upto)?;
        while let Some(spent) = self.events.around(seq) {
            seq = last(spent.first.checked_sub(1)?)?;
        }
        Some(seq)
    }

    /// Where searches could begin, if that is further on than where they do.
    pub(in crate::machine) fn better_start(&self, settled: &Settled) -> Option<Seq> {
        self.next_live(settled, 0).filter(|seq| *seq > self.live_from)
    }

    /// Takes the result of [`SpentJobs::better_start`].
    pub(in crate::machine) fn start_searches_at(&mut self, seq: Seq) {
        self.live_from = seq;
    }
}
