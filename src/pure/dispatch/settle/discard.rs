//! Chooses the events to discard when too many are pending (OMG DiscardPolicy).

use crate::dispatch::SlotView;
use crate::dispatch::channel::index::{EventIndex, Rank};
use crate::types::{Discard, Order, Seq, SeqRanges, Timestamp};

/// The most events examined in one call; the rest are chosen in the next. It is more than a slice, because each call
/// may have to pass over all that are in flight.
const EXAMINED_MAX: usize = 65_536;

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

/// Chooses `count` events by the policy, or fewer if no more may be discarded.
pub(crate) fn choose(
    candidates: &impl DiscardCandidates,
    index: &EventIndex,
    policy: Discard,
    count: u64,
) -> SeqRanges {
    let mut choice =
        Choice { candidates, chosen: SeqRanges::new(), left: count, budget: EXAMINED_MAX };
    match policy {
        Discard::Fifo => drop(choice.oldest(Some(0), |_| Eligibility::Yes)),
        Discard::Lifo => choice.newest(|_| Eligibility::Yes),
        Discard::Priority => choice.lowest_priorities(index),
        Discard::Deadline => choice.earliest_ends(index),
    }
    choice.chosen
}

/// Whether an event belongs to the group being searched.
enum Eligibility {
    Yes,
    /// It does not; holds the next sequence that might, if any.
    No(Option<Seq>),
    /// Neither it nor any event after it does yet.
    NotYet,
}

struct Choice<'a, S> {
    candidates: &'a S,
    chosen: SeqRanges,
    left: u64,
    budget: usize,
}

impl<S: DiscardCandidates> Choice<'_, S> {
    fn is_done(&self) -> bool {
        self.left == 0 || self.budget == 0
    }

    /// Chooses the event if it may be discarded. Returns the next sequence to examine.
    fn examine(&mut self, seq: Seq) -> Seq {
        self.budget -= 1;
        let free = self.candidates.next_free(seq);
        if free == seq && !self.chosen.contains(seq) {
            self.chosen.insert(seq);
            self.left -= 1;
        }
        free.max(seq + 1)
    }

    /// Examines eligible events from `from` on, oldest first. Returns where it stopped.
    fn oldest(&mut self, mut from: Option<Seq>, fits: impl Fn(Seq) -> Eligibility) -> Option<Seq> {
        while !self.is_done() {
            let seq = self.candidates.first_from(from?)?;
            from = match fits(seq) {
                Eligibility::Yes => Some(self.examine(seq)),
                Eligibility::No(next) => next,
                Eligibility::NotYet => return Some(seq),
            };
        }
        from
    }

    /// Examines eligible events, newest first.
    fn newest(&mut self, fits: impl Fn(Seq) -> Eligibility) {
        let mut upto = Some(Seq::MAX);
        while !self.is_done()
            && let Some(seq) = upto.and_then(|upto| self.candidates.last_upto(upto))
        {
            upto = match fits(seq) {
                Eligibility::Yes => {
                    self.examine(seq);
                    seq.checked_sub(1)
                }
                Eligibility::No(next) => next,
                Eligibility::NotYet => return,
            };
        }
    }

    /// Chooses from the lowest priority up, newest first within each. So a new event is itself
    /// discarded unless its priority is higher.
    fn lowest_priorities(&mut self, index: &EventIndex) {
        let order = Order::Priority;
        let mut upto = Rank::MAX;
        while let Some(rank) = index.last_rank(order, upto)
            && !self.is_done()
        {
            let fits = |seq| match index.class(order, rank) {
                Some(class) => member(seq, class.last_upto(seq)),
                None => match index.marked(order).around(seq) {
                    Some(run) => Eligibility::No(run.first.checked_sub(1)),
                    None => Eligibility::Yes,
                },
            };
            self.newest(fits);
            upto = rank - 1;
        }
    }

    /// Chooses from the earliest deadline on, oldest first within each. Events that expire only by
    /// the timeout are merged in by age.
    fn earliest_ends(&mut self, index: &EventIndex) {
        let order = Order::Deadline;
        let (candidates, timeout_ms) = (self.candidates, self.candidates.timeout_ms());
        let (mut from, mut aged) = (Rank::MIN, Some(0).filter(|_| timeout_ms > 0));
        while let Some((rank, class)) = index.next_class(order, from)
            && !self.is_done()
        {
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
            aged = self.oldest(aged, ends_before);
            self.oldest(Some(0), fits);
            let Some(next) = rank.checked_add(1) else { break };
            from = next;
        }
    }
}

/// Eligible if `seq` is itself the `nearest` member of a set.
fn member(seq: Seq, nearest: Option<Seq>) -> Eligibility {
    if nearest == Some(seq) { Eligibility::Yes } else { Eligibility::No(nearest) }
}
