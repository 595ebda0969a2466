//! The run queue: channels take turns, and within a channel its scheduling policy picks the owner.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::owner::Owner;
use crate::fairness::{Policy, Precedence, RoundRobin, Scheduler};
use crate::types::{ChannelId, Scheduling, Timestamp};

/// Scheduler statistics of a proxy or a plain subscriber.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TurnStats {
    /// Turns it had in this tenure.
    pub turns: u64,
    /// The longest it waited for one, in milliseconds.
    pub longest_wait_ms: u64,
    /// Since when it waits for one, if it does.
    pub waiting_since: Option<Timestamp>,
}

/// The owners that have work to do.
#[derive(Debug, Default)]
pub(crate) struct RunQueue {
    /// Owners woken since the last round; they enter a scheduler in the next.
    woken: BTreeSet<Owner>,
    channels: RoundRobin<ChannelId>,
    contenders: BTreeMap<ChannelId, Scheduler<Owner>>,
    /// Turns and longest wait of each owner that had one.
    stats: BTreeMap<Owner, TurnStats>,
}

impl RunQueue {
    /// Marks an owner as having work.
    pub fn wake(&mut self, owner: Owner) {
        self.woken.insert(owner);
    }

    /// Takes the owners woken since the last call.
    pub fn woken(&mut self) -> BTreeSet<Owner> {
        std::mem::take(&mut self.woken)
    }

    /// Enters an owner into its channel's scheduler, or updates its precedence.
    pub fn contend(
        &mut self,
        channel: ChannelId,
        owner: Owner,
        precedence: Precedence,
        now: Timestamp,
    ) {
        self.contenders.entry(channel).or_default().insert(owner, precedence, now);
        self.channels.insert(channel);
    }

    /// Sets the scheduling policy of a channel.
    pub fn set_policy(&mut self, channel: ChannelId, scheduling: Scheduling) {
        let policy = Policy::from(scheduling);
        self.contenders.entry(channel).or_default().set_policy(policy);
    }

    /// The owner whose turn it is, and how many events it may deliver.
    pub fn front(&mut self) -> Option<(ChannelId, Owner, usize)> {
        while let Some(channel) = self.channels.front() {
            let scheduler = self.contenders.get(&channel);
            let front =
                scheduler.and_then(|scheduler| Some((scheduler.front()?, scheduler.turn_max())));
            if let Some((owner, most)) = front {
                return Some((channel, owner, most));
            }
            self.channels.pop();
        }
        None
    }

    /// Ends a turn that delivered `given` events. With `still` the owner queues again.
    pub fn ended(
        &mut self,
        channel: ChannelId,
        owner: Owner,
        given: usize,
        still: bool,
        now: Timestamp,
    ) {
        let Some(scheduler) = self.contenders.get_mut(&channel) else { return };
        self.channels.rotate();
        // The owner may have been removed during its turn.
        let Some(since) = scheduler.since(owner) else { return };
        scheduler.served(owner, given as u64, still, now);
        let stats = self.stats.entry(owner).or_default();
        stats.turns += 1;
        stats.longest_wait_ms = stats.longest_wait_ms.max(now.millis_since(since));
    }

    /// Whether the owner waits for a turn.
    pub fn waits(&self, channel: ChannelId, owner: Owner) -> bool {
        let contends = |scheduler: &Scheduler<Owner>| scheduler.contains(owner);
        self.woken.contains(&owner) || self.contenders.get(&channel).is_some_and(contends)
    }

    /// Removes an owner.
    pub fn forget(&mut self, channel: ChannelId, owner: Owner) {
        self.woken.remove(&owner);
        self.stats.remove(&owner);
        if let Some(scheduler) = self.contenders.get_mut(&channel) {
            scheduler.remove(owner);
        }
    }

    /// Removes a channel.
    pub fn forget_channel(&mut self, channel: ChannelId) {
        self.contenders.remove(&channel);
    }

    /// Whether nobody waits for a turn.
    pub fn is_empty(&self) -> bool {
        self.woken.is_empty() && self.channels.is_empty()
    }

    /// The statistics of an owner.
    pub fn stats(&self, channel: ChannelId, owner: Owner) -> TurnStats {
        let waiting_since = self.contenders.get(&channel).and_then(|s| s.since(owner));
        TurnStats { waiting_since, ..self.stats.get(&owner).copied().unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ProxyId;

    /// The promise of `docs/reference/delivery.md`: a turn in a channel takes one turn of each that is busy.
    #[test]
    fn a_busy_channel_keeps_nobody_waiting_in_another() {
        const PROXIES: [usize; 3] = [1, 5, 40];
        let mut turns = RunQueue::default();
        for (channel, proxies) in (0..).zip(PROXIES) {
            for proxy in 0..proxies as u64 {
                let owner = Owner::Proxy(ProxyId(100 * channel + proxy));
                turns.contend(ChannelId(channel), owner, Precedence::default(), Timestamp(0));
            }
        }
        let mut served = BTreeMap::new();
        for turn in 0..1000 {
            let (channel, owner, _) = turns.front().expect("all are busy");
            let waited = turn - served.insert(owner, turn).unwrap_or(0);
            assert!(waited <= PROXIES.len() * PROXIES[channel.0 as usize], "{owner:?}: {waited}");
            turns.ended(channel, owner, 1, true, Timestamp(turn as u64));
        }
        assert_eq!(served.len(), PROXIES.iter().sum::<usize>(), "everybody had a turn");
        assert!(served.values().all(|last| 1000 - last <= 3 * 40), "and goes on having them");
    }
}
