//! Removes the settled and the sealed events from an index, one slice at a time.

use std::collections::BTreeMap;

use super::{EventIndex, Rank, lately_after, sorted};
use crate::dispatch::StateView;
use crate::types::{ChannelId, Seq, SeqRanges, Timestamp};

/// A cleanup begins when the entries added exceed twice those that the last one has kept by this many.
const SLACK: usize = 65_536;

/// The entry at which a cleanup goes on. It visits the parts of the index in this order.
#[derive(Debug, Clone, Copy)]
pub(super) enum Next {
    Start(Timestamp, Seq),
    Priority(Rank, Seq),
    Stop(Timestamp, Seq),
    Ended(Seq),
}

impl EventIndex {
    /// Begins a cleanup if many entries may be of no use.
    pub(super) fn clean_if_due(&mut self) {
        let has_many_sealed =
            (1..=2 * self.pages.newly_sealed).contains(&((self.kept + self.entered) as u64));
        if self.cleanup.is_none() && (self.entered > 2 * self.kept + SLACK || has_many_sealed) {
            self.begin_cleanup();
        }
    }

    pub(super) fn begin_cleanup(&mut self) {
        self.cleanup = Some(Next::Start(Timestamp(0), 0));
        (self.kept, self.entered, self.pages.newly_sealed) = (0, 0, 0);
    }

    /// Visits up to `left` entries. The index must be current and ready. Returns the events whose start will not be
    /// reported any more.
    pub fn clean(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
        left: &mut usize,
    ) -> SeqRanges {
        let lately = lately_after(now);
        let needed =
            |seq| view.slot(channel, seq).filter(|slot| slot.waiting > 0 || slot.start > lately);
        let mut unreported = SeqRanges::new();
        while let Some(next) = self.cleanup.filter(|_| *left > 0) {
            let before = *left;
            let gone;
            (gone, self.cleanup) = match next {
                Next::Start(time, seq) => {
                    let mut moved = Vec::new();
                    let stays = |time, seq| {
                        let slot = needed(seq);
                        moved.extend(slot.filter(|slot| slot.start < time).map(|_| (seq, time)));
                        slot.is_some()
                    };
                    let (gone, rest) = retain_classes(&mut self.starts, (time, seq), left, stays);
                    self.move_starts(view, channel, moved);
                    gone.iter().for_each(|range| self.with_start.remove(range));
                    unreported = gone.clone();
                    let rest = rest.map(|(time, seq)| Next::Start(time, seq));
                    (gone, rest.or(Some(Next::Priority(Rank::MIN, 0))))
                }
                Next::Priority(rank, seq) => {
                    let stays = |_, seq| needed(seq).is_some();
                    let (gone, rest) =
                        retain_classes(&mut self.priorities, (rank, seq), left, stays);
                    self.with_priority.remove_all(&gone);
                    let rest = rest.map(|(rank, seq)| Next::Priority(rank, seq));
                    (gone, rest.or(Some(Next::Stop(Timestamp(0), 0))))
                }
                Next::Stop(time, seq) => {
                    let stays = |_, seq| needed(seq).is_some();
                    let (gone, rest) = retain_classes(&mut self.stops, (time, seq), left, stays);
                    self.with_stop.remove_all(&gone);
                    (gone, rest.map(|(time, seq)| Next::Stop(time, seq)).or(Some(Next::Ended(0))))
                }
                Next::Ended(seq) => {
                    let (gone, rest) =
                        retain(&mut self.ended, seq, left, |seq| needed(seq).is_some());
                    self.with_stop.remove_all(&gone);
                    (gone, rest.map(Next::Ended))
                }
            };
            self.kept += (before - *left).saturating_sub(gone.count() as usize);
            if let Some(last) = gone.last_upto(Seq::MAX) {
                self.complete_from = self.complete_from.max(last + 1);
                self.built_for = view.proxies(channel).into_iter().collect();
            }
        }
        unreported
    }
}

/// Visits up to `left` events from `from` on, and removes those that do not stay. Returns them, and the first event
/// that it has not visited.
fn retain(
    events: &mut SeqRanges,
    from: Seq,
    left: &mut usize,
    mut stays: impl FnMut(Seq) -> bool,
) -> (SeqRanges, Option<Seq>) {
    let mut gone = SeqRanges::new();
    let mut next = events.next_from(from);
    while let Some(seq) = next.filter(|_| *left > 0) {
        *left -= 1;
        if !stays(seq) {
            gone.insert(seq);
        }
        next = events.next_from(seq + 1);
    }
    events.remove_all(&gone);
    (gone, next)
}

/// The same for the classes of a map, from a class and one of its events on.
fn retain_classes<K: Ord + Copy>(
    classes: &mut BTreeMap<K, SeqRanges>,
    from: (K, Seq),
    left: &mut usize,
    mut stays: impl FnMut(K, Seq) -> bool,
) -> (SeqRanges, Option<(K, Seq)>) {
    let (mut all_gone, mut emptied, mut rest) = (Vec::new(), Vec::new(), None);
    for (&key, events) in classes.range_mut(from.0..) {
        let first = if key == from.0 { from.1 } else { 0 };
        let (gone, next) = retain(events, first, left, |seq| stays(key, seq));
        all_gone.extend(gone.iter());
        emptied.extend(events.is_empty().then_some(key));
        rest = next.map(|seq| (key, seq));
        if rest.is_some() {
            break;
        }
    }
    for key in emptied {
        classes.remove(&key);
    }
    (sorted(all_gone), rest)
}
