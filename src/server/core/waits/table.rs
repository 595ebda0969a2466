//! The requests that wait, by channel.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use crate::types::ChannelId;

/// A waiter's channel and number.
pub(super) type Key = (ChannelId, u64);

/// Waiters, each with the `T` that it awaits.
pub(super) struct Table<T> {
    waiters: BTreeMap<Key, (T, oneshot::Sender<()>)>,
    max: usize,
    next_number: u64,
}

impl<T> Table<T> {
    /// Creates a table for up to `max` waiters.
    pub fn new(max: usize) -> Table<T> {
        Table { waiters: BTreeMap::new(), max, next_number: 0 }
    }

    pub fn count(&self) -> usize {
        self.waiters.len()
    }

    /// Adds a waiter, unless the table is full.
    pub fn add(&mut self, channel: ChannelId, awaited: T) -> Option<(Key, oneshot::Receiver<()>)> {
        if self.waiters.len() >= self.max {
            return None;
        }
        let (key, (wake, woken)) = ((channel, self.next_number), oneshot::channel());
        self.next_number += 1;
        self.waiters.insert(key, (awaited, wake));
        Some((key, woken))
    }

    pub fn remove(&mut self, key: Key) {
        self.waiters.remove(&key);
    }

    /// Looks at the waiters of one channel from `from` on, and wakes those whose wait is over. Each takes
    /// one from `budget`. Returns where to go on if that runs out.
    pub fn wake(
        &mut self,
        from: Key,
        budget: &mut usize,
        is_over: impl Fn(&T) -> bool,
    ) -> Option<Key> {
        let (mut over, mut rest) = (Vec::new(), None);
        for (key, (awaited, _)) in self.waiters.range(from..=(from.0, u64::MAX)) {
            if *budget == 0 {
                rest = Some(*key);
                break;
            }
            *budget -= 1;
            if is_over(awaited) {
                over.push(*key);
            }
        }
        for (_, wake) in over.iter().filter_map(|key| self.waiters.remove(key)) {
            let _ = wake.send(());
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: ChannelId = ChannelId(1);
    const BUSY: ChannelId = ChannelId(2);

    #[test]
    fn a_change_looks_only_at_its_channel_and_wakes_only_whom_it_concerns() {
        let mut table = Table::new(3);
        let mut waiters = [(QUIET, 7), (BUSY, 7), (BUSY, 8)]
            .map(|(channel, seq)| table.add(channel, seq).unwrap().1);
        let mut budget = 10;
        assert_eq!(table.wake((BUSY, 0), &mut budget, |seq| *seq == 7), None);
        assert_eq!(budget, 8);
        assert_eq!(waiters.each_mut().map(|woken| woken.try_recv().is_ok()), [false, true, false]);
    }

    #[test]
    fn many_waiters_are_looked_at_in_slices() {
        let mut table = Table::new(100);
        let _waiters = Vec::from_iter((0..100).map(|seq| table.add(BUSY, seq)));
        let (mut next, mut slices) = (Some((BUSY, 0)), 0);
        while let Some(from) = next {
            next = table.wake(from, &mut 30, |_| true);
            slices += 1;
        }
        assert_eq!((slices, table.count()), (4, 0));
    }

    #[test]
    fn a_full_table_refuses_a_waiter_until_one_has_left() {
        let mut table = Table::new(1);
        let (key, _woken) = table.add(QUIET, ()).unwrap();
        assert!(table.add(BUSY, ()).is_none());
        table.remove(key);
        assert!(table.add(BUSY, ()).is_some());
    }
}
