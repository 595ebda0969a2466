//! Which events go when there are too many (OMG DiscardPolicy).

use crate::dispatch::SlotView;
use crate::dispatch::channel::index::{EventIndex, Rank};
use crate::types::{Discard, Order, Seq, SeqRanges, Timestamp};

/// Events of the wanted rank that are looked at for one choice; the rest is chosen the next time.
const LOOKS_MAX: usize = 65_536;

/// The events among which some are to go: those that one proxy, or any, waits for.
pub(crate) trait DiscardCandidates {
    /// The first of them at or after `seq`.
    fn first_from(&self, seq: Seq) -> Option<Seq>;

    /// The last of them at or before `seq`.
    fn last_upto(&self, seq: Seq) -> Option<Seq>;

    fn slot(&self, seq: Seq) -> Option<SlotView>;

    /// After how many milliseconds any of them ends; 0: never.
    fn timeout_ms(&self) -> u64;

    /// This event if it may go: it is not at a consumer now, and not going already. Else a later one,
    /// before which none may.
    fn next_free(&self, seq: Seq) -> Seq;
}

/// Chooses `count` events by the policy, or fewer if no more may go.
pub(crate) fn choose(
    shelf: &impl DiscardCandidates,
    catalog: &EventIndex,
    policy: Discard,
    count: u64,
) -> SeqRanges {
    let mut choice = Choice { shelf, chosen: SeqRanges::new(), left: count, looks: LOOKS_MAX };
    match policy {
        Discard::Fifo => drop(choice.oldest(Some(0), |_| Eligibility::Yes)),
        Discard::Lifo => choice.newest(|_| Eligibility::Yes),
        Discard::Priority => choice.lowest_priorities(catalog),
        Discard::Deadline => choice.earliest_ends(catalog),
    }
    choice.chosen
}

/// Whether an event is one of those that are looked for.
enum Eligibility {
    Yes,
    /// The next that may be one; `None`: there is none.
    No(Option<Seq>),
    /// Not now, and nor are those behind it.
    NotYet,
}

struct Choice<'a, S> {
    shelf: &'a S,
    chosen: SeqRanges,
    left: u64,
    looks: usize,
}

impl<S: DiscardCandidates> Choice<'_, S> {
    fn is_done(&self) -> bool {
        self.left == 0 || self.looks == 0
    }

    /// Chooses it, if it may go. Returns where to look on.
    fn look(&mut self, seq: Seq) -> Seq {
        self.looks -= 1;
        let free = self.shelf.next_free(seq);
        if free == seq && !self.chosen.contains(seq) {
            self.chosen.insert(seq);
            self.left -= 1;
        }
        free.max(seq + 1)
    }

    /// Looks at those that fit from `from` on, the oldest first. Where it stopped.
    fn oldest(&mut self, mut from: Option<Seq>, fits: impl Fn(Seq) -> Eligibility) -> Option<Seq> {
        while !self.is_done() {
            let seq = self.shelf.first_from(from?)?;
            from = match fits(seq) {
                Eligibility::Yes => Some(self.look(seq)),
                Eligibility::No(next) => next,
                Eligibility::NotYet => return Some(seq),
            };
        }
        from
    }

    /// Looks at those that fit, the newest first.
    fn newest(&mut self, fits: impl Fn(Seq) -> Eligibility) {
        let mut upto = Some(Seq::MAX);
        while !self.is_done()
            && let Some(seq) = upto.and_then(|upto| self.shelf.last_upto(upto))
        {
            upto = match fits(seq) {
                Eligibility::Yes => {
                    self.look(seq);
                    seq.checked_sub(1)
                }
                Eligibility::No(next) => next,
                Eligibility::NotYet => return,
            };
        }
    }

    /// Of each rank, from the lowest priority up, the newest first: so a newcomer that is not
    /// higher goes itself.
    fn lowest_priorities(&mut self, catalog: &EventIndex) {
        let order = Order::Priority;
        let mut upto = Rank::MAX;
        while let Some(rank) = catalog.last_rank(order, upto)
            && !self.is_done()
        {
            let fits = |seq| match catalog.class(order, rank) {
                Some(class) => member(seq, class.last_upto(seq)),
                None => match catalog.marked(order).around(seq) {
                    Some(run) => Eligibility::No(run.first.checked_sub(1)),
                    None => Eligibility::Yes,
                },
            };
            self.newest(fits);
            upto = rank - 1;
        }
    }

    /// Of each end, from the earliest on, the oldest first. What ends by its age alone goes in between.
    fn earliest_ends(&mut self, catalog: &EventIndex) {
        let order = Order::Deadline;
        let (shelf, timeout_ms) = (self.shelf, self.shelf.timeout_ms());
        let (mut from, mut aged) = (Rank::MIN, Some(0).filter(|_| timeout_ms > 0));
        while let Some((rank, class)) = catalog.next_class(order, from)
            && !self.is_done()
        {
            let ends_before = |seq| {
                let end = shelf.slot(seq).map(|slot| slot.accepted.plus_millis(timeout_ms));
                match end.is_some_and(|end| end <= Timestamp(rank.unsigned_abs())) {
                    true => Eligibility::Yes,
                    false => Eligibility::NotYet,
                }
            };
            let fits = |seq| match class {
                Some(class) => member(seq, class.next_from(seq)),
                None => member(seq, catalog.next_endless(seq)),
            };
            aged = self.oldest(aged, ends_before);
            self.oldest(Some(0), fits);
            let Some(next) = rank.checked_add(1) else { break };
            from = next;
        }
    }
}

/// Whether an event is the nearest member of a set.
fn member(seq: Seq, nearest: Option<Seq>) -> Eligibility {
    if nearest == Some(seq) { Eligibility::Yes } else { Eligibility::No(nearest) }
}
