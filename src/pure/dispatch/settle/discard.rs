//! Chooses the events to discard when too many are pending (OMG DiscardPolicy).

use crate::dispatch::SlotView;
use crate::dispatch::channel::index::{EventIndex, Rank};
use crate::types::{Discard, Order, Seq, SeqRanges, Timestamp};

/// The events to choose from: those pending for one proxy, or for any proxy of a channel.
pub(crate) trait DiscardCandidates {
    /// The first of them at or after `seq`.
    fn first_from(&self, seq: Seq) -> Option<Seq>;

    /// The last of them at or before `seq`.
    fn last_upto(&self, seq: Seq) -> Option<Seq>;

    fn slot(&self, seq: Seq) -> Option<SlotView>;

    /// The timeout that applies to all of them, in milliseconds; 0 for none.
    fn timeout_ms(&self) -> u64;

    /// Returns `seq` if it may be discarded: it is neither in flight nor being settled. Otherwise a
    /// later sequence, before which none may.
    fn next_free(&self, seq: Seq) -> Seq;
}

/// Whether the policy compares the events' records. It then chooses only among the events before the first
/// sealed one, and only those that would go whatever the later ones are.
pub(crate) fn needs_records(policy: Discard) -> bool {
    matches!(policy, Discard::Priority | Discard::Deadline)
}

/// A search for the events to discard, which goes in slices. It chooses as if it had ended when it began: later
/// events are left to the next search.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Search {
    policy: Discard,
    /// How many events are still to be chosen.
    left: u64,
    /// The channel's next sequence when it began.
    end: Seq,
    /// The rank at which it goes on, and the sequence within that.
    rank: Rank,
    next: Option<Seq>,
    /// By deadline: the oldest event whose timeout is still to be compared.
    aged: Option<Seq>,
}

/// The result of one slice of a search.
pub(crate) struct Chosen {
    pub events: SeqRanges,
    /// The search, if it needs another slice. Nothing is delivered meanwhile, because it may choose any event.
    pub rest: Option<Search>,
    /// Whether another slice or another search is due at once.
    pub has_more: bool,
}

impl Search {
    /// A search for `count` events before `end`, or for fewer if no more may be discarded.
    pub fn new(policy: Discard, count: u64, end: Seq) -> Search {
        let rank = if policy == Discard::Priority { Rank::MAX } else { Rank::MIN };
        let mut search = Search { policy, left: count, end, rank, next: None, aged: Some(0) };
        search.begin_rank(rank);
        search
    }

    fn begin_rank(&mut self, rank: Rank) {
        self.rank = rank;
        self.next = match self.policy {
            Discard::Fifo | Discard::Deadline => Some(0),
            Discard::Lifo | Discard::Priority => self.end.checked_sub(1),
        };
    }

    /// Takes up to `steps` steps. An `unfinished` search goes first, but chooses no more events than this one would.
    pub fn run(
        self,
        unfinished: Option<Search>,
        candidates: &impl DiscardCandidates,
        index: &EventIndex,
        steps: usize,
    ) -> Chosen {
        let mut search = unfinished.filter(|other| other.policy == self.policy).unwrap_or(self);
        search.left = search.left.min(self.left);
        let has_grown = search.left < self.left;
        let mut choice = Choice { candidates, search, chosen: SeqRanges::new(), steps };
        match search.policy {
            Discard::Fifo => choice.search.next = choice.oldest(search.next, |_| Eligibility::Yes),
            Discard::Lifo => choice.search.next = choice.newest(search.next, |_| Eligibility::Yes),
            Discard::Priority => choice.lowest_priorities(index),
            Discard::Deadline => choice.earliest_ends(index),
        }
        let rest = Some(choice.search).filter(|search| search.left > 0 && choice.steps == 0);
        Chosen { events: choice.chosen, rest, has_more: has_grown || rest.is_some() }
    }
}

/// Whether an event belongs to the group being searched.
enum Eligibility {
    Yes,
    /// It does not; holds the next sequence that might, if any.
    No(Option<Seq>),
    /// Neither it nor any event after it does yet.
    NotYet,
}

/// One slice of a search.
struct Choice<'a, S> {
    candidates: &'a S,
    search: Search,
    chosen: SeqRanges,
    steps: usize,
}

impl<S: DiscardCandidates> Choice<'_, S> {
    /// Counts a step. Returns false if the slice is over.
    fn step(&mut self) -> bool {
        let goes_on = self.search.left > 0 && self.steps > 0;
        self.steps -= usize::from(goes_on);
        goes_on
    }

    /// Chooses the event if it may be discarded. Returns the next sequence to examine.
    fn examine(&mut self, seq: Seq) -> Seq {
        let free = self.candidates.next_free(seq);
        if free == seq && !self.chosen.contains(seq) {
            self.chosen.insert(seq);
            self.search.left -= 1;
        }
        free.max(seq + 1)
    }

    /// Examines eligible events from `from` on, oldest first. Returns where it stopped, if any are left.
    fn oldest(&mut self, mut from: Option<Seq>, fits: impl Fn(Seq) -> Eligibility) -> Option<Seq> {
        while let Some(first) = from
            && self.step()
        {
            let seq = self.candidates.first_from(first).filter(|seq| *seq < self.search.end)?;
            from = match fits(seq) {
                Eligibility::Yes => Some(self.examine(seq)),
                Eligibility::No(next) => next,
                Eligibility::NotYet => return Some(seq),
            };
        }
        from
    }

    /// The same from `upto` down, newest first.
    fn newest(&mut self, mut upto: Option<Seq>, fits: impl Fn(Seq) -> Eligibility) -> Option<Seq> {
        while let Some(last) = upto
            && self.step()
        {
            let seq = self.candidates.last_upto(last)?;
            upto = match fits(seq) {
                Eligibility::Yes => {
                    self.examine(seq);
                    seq.checked_sub(1)
                }
                Eligibility::No(next) => next,
                Eligibility::NotYet => return Some(seq),
            };
        }
        upto
    }

    /// Chooses from the lowest priority up, newest first within each. So a new event is itself
    /// discarded unless its priority is higher.
    fn lowest_priorities(&mut self, index: &EventIndex) {
        let order = Order::Priority;
        while let Some(rank) = index.last_rank(order, self.search.rank) {
            if rank != self.search.rank {
                self.search.begin_rank(rank);
            }
            let fits = |seq| match index.class(order, rank) {
                Some(class) => member(seq, class.last_upto(seq)),
                None => match index.marked(order).around(seq) {
                    Some(run) => Eligibility::No(run.first.checked_sub(1)),
                    None => Eligibility::Yes,
                },
            };
            self.search.next = self.newest(self.search.next, fits);
            if self.search.next.is_some() {
                return;
            }
            self.search.begin_rank(rank - 1);
        }
    }

    /// Chooses from the earliest deadline on, oldest first within each. Events that expire only by
    /// the timeout are merged in by age.
    fn earliest_ends(&mut self, index: &EventIndex) {
        let order = Order::Deadline;
        let (candidates, timeout_ms) = (self.candidates, self.candidates.timeout_ms());
        while let Some((rank, class)) = index.next_class(order, self.search.rank) {
            if rank != self.search.rank {
                self.search.begin_rank(rank);
            }
            let ends_before = |seq| {
                let end = candidates.slot(seq).map(|slot| slot.accepted.plus_millis(timeout_ms));
                match end.is_some_and(|end| end <= Timestamp(rank.unsigned_abs())) {
                    true => Eligibility::Yes,
                    false => Eligibility::NotYet,
                }
            };
            let fits = |seq| match class {
                Some(class) => member(seq, class.next_from(seq)),
                None => member(seq, index.next_endless(seq)),
            };
            if timeout_ms > 0 {
                self.search.aged = self.oldest(self.search.aged, ends_before);
            }
            self.search.next = self.oldest(self.search.next, fits);
            if self.search.next.is_some() || rank == Rank::MAX {
                return;
            }
            self.search.begin_rank(rank + 1);
        }
    }
}

/// Eligible if `seq` is itself the `nearest` member of a set.
fn member(seq: Seq, nearest: Option<Seq>) -> Eligibility {
    if nearest == Some(seq) { Eligibility::Yes } else { Eligibility::No(nearest) }
}
