//! The deliveries that a consumer has received and not settled, which it claims after a reconnection.

use crate::types::{Lease, Seq, SeqRange, SeqRanges, limits};
use crate::wire::{Delivery, Held};

/// The most bytes that a claim takes for a lease and the number of its ranges.
const LEASE_BYTES_MAX: usize = 18;
/// The bytes of a claim that are left for its deliveries.
const CLAIM_BYTES_MAX: usize = limits::MESSAGE_HEAD_BYTES_MAX - 1024;

/// Deliveries by their lease. There are few leases: most deliveries are the first of their event.
#[derive(Debug, Clone, Default)]
pub(super) struct HeldDeliveries {
    groups: Vec<Held>,
    /// Deliveries before this sequence were forgotten to save space.
    from: Seq,
}

impl HeldDeliveries {
    /// Adds deliveries. Beyond `ranges_max` the earlier half is forgotten, because a consumer never
    /// learns of verdicts that another client gives by token.
    pub fn add(&mut self, deliveries: &[Delivery], ranges_max: usize) {
        let lease = |d: &Delivery| Lease { tenure: d.tenure, delivery: d.delivery };
        for part in deliveries.chunk_by(|a, b| lease(a) == lease(b)) {
            let mut seqs: Vec<Seq> = part.iter().map(|delivery| delivery.seq).collect();
            seqs.sort_unstable();
            let (lease, seqs) = (lease(&part[0]), SeqRanges::from_iter(seqs));
            let others = self.groups.iter_mut().filter(|group| group.lease != lease);
            others.for_each(|group| group.sequences.remove_all(&seqs));
            match self.groups.iter_mut().find(|group| group.lease == lease) {
                Some(group) => group.sequences.insert_all(&seqs),
                None => self.groups.push(Held::new(lease, seqs)),
            }
        }
        self.groups.retain(|group| !group.sequences.is_empty());
        if self.sets().map(SeqRanges::range_count).sum::<usize>() > ranges_max {
            self.forget_earlier_half();
        }
    }

    /// Removes the deliveries of these events.
    pub fn remove(&mut self, seqs: &SeqRanges) {
        self.groups.iter_mut().for_each(|group| group.sequences.remove_all(seqs));
    }

    /// Removes the deliveries of the events before `seq`.
    pub fn remove_below(&mut self, seq: Seq) {
        let Some(last) = seq.checked_sub(1) else { return };
        let below = SeqRange { first: 0, last };
        self.groups.iter_mut().for_each(|group| group.sequences.remove_range(below));
    }

    /// The latest deliveries that fit into a claim, and the sequence from which they are complete.
    pub fn claim(&self) -> (Vec<Held>, Seq) {
        let mut part = self.clone();
        while !part.fits() {
            part.forget_earlier_half();
        }
        part.groups.retain(|group| !group.sequences.is_empty());
        (part.groups, part.from)
    }

    fn sets(&self) -> impl Iterator<Item = &SeqRanges> {
        self.groups.iter().map(|group| &group.sequences).filter(|set| !set.is_empty())
    }

    fn fits(&self) -> bool {
        let varint = |n: u64| n.max(1).ilog2() as usize / 7 + 1;
        let bytes = |set: &SeqRanges| {
            let starts = std::iter::once(0).chain(set.iter().map(|range| range.last));
            let ranges =
                set.iter().zip(starts).map(|(r, at)| varint(r.first - at) + varint(r.len()));
            LEASE_BYTES_MAX + ranges.sum::<usize>()
        };
        self.sets().map(SeqRanges::count).sum::<u64>() <= limits::SETTLE_EVENTS_MAX
            && self.sets().map(bytes).sum::<usize>() <= CLAIM_BYTES_MAX
    }

    fn forget_earlier_half(&mut self) {
        let mut ranges: Vec<SeqRange> = self.sets().flat_map(SeqRanges::iter).collect();
        ranges.sort_unstable_by_key(|range| range.first);
        let Some(middle) = ranges.get(ranges.len() / 2) else { return };
        let end = middle.first.saturating_add(middle.len().div_ceil(2));
        self.remove_below(end);
        self.from = self.from.max(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Tenure;
    use crate::wire::{Claim, Payload};

    #[test]
    fn a_claim_always_fits_into_a_message() {
        let lease = Lease { tenure: Tenure(u64::MAX), delivery: u32::MAX };
        let every = |step: u64| (1..=65_536).map(|n| n * step).collect::<SeqRanges>();
        let run = SeqRanges::from_iter([SeqRange { first: 1, last: 1 << 30 }]);
        for (sequences, is_whole) in [(every(3), true), (every(1 << 40), false), (run, false)] {
            let last = sequences.iter().last().unwrap().last;
            let deliveries = HeldDeliveries { groups: vec![Held::new(lease, sequences)], from: 0 };
            let (held, from) = deliveries.claim();
            assert_eq!((from == 0, held[0].sequences.contains(last)), (is_whole, true));
            assert!(held[0].sequences.count() <= limits::SETTLE_EVENTS_MAX);
            let claim = Claim { held, from, ..Claim::default() };
            assert_eq!(Claim::decode_body(claim.encode_body().concat().into()), Ok(claim));
        }
    }
}
