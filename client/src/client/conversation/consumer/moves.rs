//! Following a durable proxy that `proxy seek` has moved.
//!
//! A move gives the proxy a new id, and its events from the new position on are pending again. What
//! was delivered before no longer counts: buffered deliveries are dropped, and a verdict on an
//! earlier delivery must not settle the event before the application has received it again.

use std::time::Duration;

use super::{AttachState, Consumer};
use crate::types::{ProxyId, Seq, SeqRange, SeqRanges};
use crate::wire::Attached;

/// What a consumer knows about the moves of its proxy.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// The id with which the proxy was created.
    first_id: Option<ProxyId>,
    /// The first id from `Moved`, until the `Attached` or `Closed` that follows it.
    announced: Option<ProxyId>,
    latest: Option<Move>,
}

/// A move whose earlier deliveries the application may still hold.
#[derive(Debug)]
struct Move {
    /// The proxy's id before the move.
    from: ProxyId,
    /// All earlier deliveries lie below this sequence.
    end: Seq,
    /// The sequences below `end` that are settled, or that the application has taken since.
    current: SeqRanges,
}

impl Moves {
    /// The proxy's former id, if a verdict on `seq` can only be about a delivery before the move.
    pub fn former_id(&self, seq: Seq) -> Option<ProxyId> {
        let is_earlier = |moved: &&Move| seq < moved.end && !moved.current.contains(seq);
        self.latest.as_ref().filter(is_earlier).map(|moved| moved.from)
    }

    /// The sequences that are not from before the latest move, or `None` if there was no move.
    pub fn current(&self, seqs: &[Seq]) -> Option<Vec<Seq>> {
        self.latest.as_ref()?;
        Some(seqs.iter().copied().filter(|seq| self.former_id(*seq).is_none()).collect())
    }

    /// Records deliveries that the application has taken.
    pub fn taken(&mut self, seqs: impl Iterator<Item = Seq>) {
        if let Some(Move { end, current, .. }) = &mut self.latest {
            for seq in seqs.filter(|seq| seq < end) {
                current.insert(seq);
            }
        }
    }

    /// Records that the proxy has settled every sequence below `seq`. Verdicts on those are
    /// harmless, because the server answers that they came too late.
    pub fn settled_below(&mut self, seq: Seq) {
        self.latest.take_if(|moved| moved.end <= seq);
        if let Some(moved) = &mut self.latest {
            moved.current.insert_range(SeqRange { first: 0, last: seq.saturating_sub(1) });
        }
    }

    /// Forgets an announcement whose connection was lost.
    pub fn disconnected(&mut self) {
        self.announced = None;
    }
}

impl Consumer {
    /// Handles `Moved`.
    pub(in crate::client) fn moved(&mut self, first_id: ProxyId) {
        self.moves.announced = Some(first_id);
    }

    /// The proxy that made the delivery of `seq` which the application holds.
    pub(in crate::client) fn proxy_of(&self, seq: Seq) -> Option<ProxyId> {
        self.moves.former_id(seq).or(self.proxy())
    }

    /// Handles `Closed` if a move caused it, by attaching again. Returns whether it did.
    pub(in crate::client) fn closed_by_move(&mut self, now: Duration) -> bool {
        let is_moved = self.moves.announced.take().is_some();
        if is_moved && self.attach_state == AttachState::Attached {
            self.attach_state = AttachState::Absent(now);
            self.received.clear();
            self.fetch.iter_mut().for_each(super::Fetch::disconnected);
        }
        is_moved
    }

    /// Takes on the proxy that `answer` names. Returns false if that is neither the consumer's
    /// proxy nor the result of moving it.
    pub(super) fn follow_proxy(&mut self, answer: &Attached) -> bool {
        let first_id = self.moves.announced.take().or(answer.proxy);
        if let Some(from) = self.proxy().filter(|before| answer.proxy != Some(*before)) {
            if first_id != self.moves.first_id {
                return false;
            }
            self.moves.latest =
                Some(Move { from, end: answer.next_seq, current: SeqRanges::new() });
            // The attach request has deducted them from the credit.
            for delivery in std::mem::take(&mut self.received) {
                self.return_credit(&delivery);
            }
            self.stale.clear();
            self.had_unconfirmed = false;
            self.renewals.unguard_all();
            self.settling.proxy_moved();
        }
        self.moves.first_id = first_id;
        true
    }
}
