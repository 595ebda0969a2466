//! Keeps replays from delaying the publishes of other channels.
//!
//! A push consumer *replays* the backlog that it finds when it attaches, if that takes more than one poll.
//! Its credit could occupy the node for tens of milliseconds at a time. So while another channel gets events,
//! all replays share a short burst and then pause. Later events are never held back, so every reader catches up.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::owner::Owner;
use crate::types::{ChannelId, Timestamp, limits};

/// The events that all replays get between two pauses.
const BURST_EVENTS: usize = 512;
const PAUSE_MS: u64 = 2;
/// A channel counts as getting events for this long after its last one.
const ACTIVE_MS: u64 = 1_000;

#[derive(Debug)]
struct Replay {
    /// What is left of the backlog.
    left: u64,
    /// The events since its last pause.
    given: usize,
}

/// The replays of one tenure.
#[derive(Debug, Default)]
pub(crate) struct Replays {
    by_owner: BTreeMap<Owner, Replay>,
    paused: BTreeSet<Owner>,
    resume_at: Option<Timestamp>,
    /// The number of replays that took the last pause.
    sharers: usize,
    /// The two channels that got events last, the newest first.
    published: [Option<(ChannelId, Timestamp)>; 2],
}

impl Replays {
    pub fn attached(&mut self, owner: Owner, backlog: u64) {
        if backlog > limits::DISPATCH_EVENTS_MAX as u64 {
            self.by_owner.entry(owner).or_insert(Replay { left: backlog, given: 0 });
        }
    }

    pub fn forget(&mut self, owner: Owner) {
        self.by_owner.remove(&owner);
    }

    pub fn published(&mut self, channel: ChannelId, now: Timestamp) {
        // No supplier waits for these, and the creation of the replay's own proxy causes one.
        if channel == ChannelId::SYSTEM {
            return;
        }
        let before = self.published[0].replace((channel, now));
        if before.is_some_and(|(other, _)| other != channel) {
            self.published[1] = before;
        }
    }

    /// The most events that an owner may get now, if there is a limit.
    pub fn allowance(&self, channel: ChannelId, owner: Owner, now: Timestamp) -> Option<usize> {
        let replay = self.by_owner.get(&owner)?;
        let is_active = |(other, at): &(ChannelId, Timestamp)| {
            *other != channel && now < at.plus_millis(ACTIVE_MS)
        };
        let share = BURST_EVENTS / (self.paused.len() + 1).max(self.sharers);
        self.published
            .iter()
            .flatten()
            .any(is_active)
            .then(|| share.saturating_sub(replay.given).max(1))
    }

    /// Counts a turn. An owner that has used its allowance pauses.
    pub fn served(&mut self, owner: Owner, given: usize, allowance: Option<usize>, now: Timestamp) {
        let Some(replay) = self.by_owner.get_mut(&owner) else { return };
        replay.left = replay.left.saturating_sub(given as u64);
        replay.given += given;
        if replay.left == 0 {
            self.forget(owner);
        } else if allowance.is_some_and(|most| given >= most) {
            replay.given = 0;
            self.paused.insert(owner);
            self.resume_at.get_or_insert(now.plus_millis(PAUSE_MS));
        }
    }

    pub fn is_paused(&self, owner: Owner) -> bool {
        self.paused.contains(&owner)
    }

    pub fn next_due(&self) -> Option<Timestamp> {
        self.resume_at
    }

    /// Takes the owners whose pause has ended.
    pub fn resume(&mut self, now: Timestamp) -> BTreeSet<Owner> {
        if self.resume_at.take_if(|due| *due <= now).is_none() {
            return BTreeSet::new();
        }
        self.sharers = self.paused.len();
        std::mem::take(&mut self.paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ProxyId;

    const OWN: ChannelId = ChannelId(1);
    const OWNERS: [Owner; 2] = [Owner::Proxy(ProxyId(1)), Owner::Proxy(ProxyId(2))];

    #[test]
    fn replays_share_bursts_only_while_another_channel_gets_events_and_only_for_their_backlog() {
        let mut replays = Replays::default();
        let mut now = Timestamp(1);
        OWNERS.into_iter().for_each(|owner| replays.attached(owner, 100_000));
        replays.published(OWN, now);
        replays.published(ChannelId::SYSTEM, now);
        assert_eq!(replays.allowance(OWN, OWNERS[0], now), None);
        replays.published(ChannelId(2), now);
        replays.published(OWN, now);
        for shares in [[512, 256], [256, 256]] {
            for (owner, share) in OWNERS.into_iter().zip(shares) {
                assert_eq!(replays.allowance(OWN, owner, now), Some(share));
                replays.served(owner, share, Some(share), now);
            }
            assert!(replays.resume(now).is_empty());
            now = replays.next_due().unwrap();
            assert_eq!(replays.resume(now), OWNERS.into());
        }
        assert_eq!(replays.allowance(OWN, OWNERS[0], now.plus_millis(ACTIVE_MS)), None);
        replays.served(OWNERS[0], 100_000, None, now);
        assert_eq!(replays.allowance(OWN, OWNERS[0], now), None);
    }
}
