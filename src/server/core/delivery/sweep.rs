//! The leader's periodic housekeeping: proposes commands that expire idle lanes, inactive proxies
//! and old history. The machine checks each item again against the timestamp of the batch.
//!
//! A batch that appends or defines something trims history itself, so only idle channels need it.
//!
//! All channels are visited only once after each sweep of the lanes. The sweeps in between visit those that
//! have changed, and those for which time alone can bring work until then.

use std::collections::{BTreeMap, BTreeSet};

use super::MachinePair;
use crate::core::machine::{Channel, Command, Lane, Machine, Proxy};
use crate::types::{ChannelId, LaneId, ProxyId, Timestamp, limits};

/// The schedule of sweeps, and the proxy activity seen in this tenure.
#[derive(Debug)]
pub(super) struct Sweep {
    lanes_due: Timestamp,
    channels_due: Timestamp,
    /// The start of the tenure, or the end of a hold. Any proxy may have been in use until then.
    began: Timestamp,
    /// When each proxy that can expire was last seen with a consumer.
    seen: BTreeMap<ProxyId, Timestamp>,
    /// The channels that the next sweep visits. `None` stands for all.
    watched: Option<BTreeSet<ChannelId>>,
}

impl Sweep {
    /// Starts the schedule for a tenure that begins at `now`.
    pub fn new(now: Timestamp) -> Sweep {
        Sweep {
            lanes_due: now.plus_millis(limits::LANE_SWEEP_MS),
            channels_due: now.plus_millis(limits::CHANNEL_SWEEP_MS),
            began: now,
            seen: BTreeMap::new(),
            watched: None,
        }
    }

    /// Has the next sweep visit these channels.
    pub fn changed(&mut self, channels: &BTreeSet<ChannelId>) {
        if let Some(watched) = &mut self.watched {
            watched.extend(channels);
        }
    }

    /// The time of the next sweep.
    pub fn due(&self) -> Timestamp {
        self.lanes_due.min(self.channels_due)
    }

    /// The commands that are due. `active` returns the proxies that had a consumer since its last
    /// call. A refused command is proposed again by the next sweep.
    pub fn commands(
        &mut self,
        machines: &MachinePair,
        active: impl FnOnce() -> BTreeSet<ProxyId>,
        now: Timestamp,
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        if self.lanes_due <= now {
            self.lanes_due = now.plus_millis(limits::LANE_SWEEP_MS);
            self.watched = None;
            commands.extend(expire_lanes(machines, now));
        }
        if self.channels_due <= now {
            self.channels_due = now.plus_millis(limits::CHANNEL_SWEEP_MS);
            let channels = self.watch(machines.replicated());
            commands.extend(trim_history(machines.replicated(), &channels, now));
            let active = active();
            let may_expire = |id: &ProxyId| {
                machines
                    .replicated()
                    .proxy(*id)
                    .is_some_and(|proxy| proxy.service().inactivity_ms > 0)
            };
            self.seen.retain(|id, _| may_expire(id));
            self.seen.extend(active.iter().filter(|id| may_expire(id)).map(|id| (*id, now)));
            commands.extend(self.mark_active(machines.replicated(), &active, now));
            // The hold keeps consumers away, so their absence says nothing.
            if machines.replicated().is_held() {
                self.began = now;
                self.seen.clear();
            } else {
                commands.extend(self.expire_proxies(machines.replicated(), &channels, now));
            }
        }
        commands
    }

    /// Returns the channels that can have work before the next sweep of the lanes, and watches only those.
    fn watch<'a>(&mut self, machine: &'a Machine) -> Vec<&'a Channel> {
        let mut channels: Vec<&Channel> = match &self.watched {
            Some(ids) => ids.iter().filter_map(|id| machine.channel(*id)).collect(),
            None => machine.channels().collect(),
        };
        channels.retain(|channel| {
            channel.has_old_history(self.lanes_due)
                || machine.proxies(channel.id()).any(|proxy| proxy.is_inactive(self.lanes_due))
        });
        self.watched = Some(channels.iter().map(|channel| channel.id()).collect());
        channels
    }

    /// Records activity for proxies whose replicated record is stale or whose consumer has just
    /// left.
    fn mark_active(
        &self,
        replicated: &Machine,
        active: &BTreeSet<ProxyId>,
        now: Timestamp,
    ) -> Option<Command> {
        let is_old = |(proxy, seen): &(&Proxy, Timestamp)| {
            let (recorded, patience) = (proxy.last_active(), proxy.service().inactivity_ms);
            let old = recorded.plus_millis(patience / 4) <= now;
            recorded < *seen && (old || !active.contains(&proxy.id()))
        };
        let known = self.seen.iter().filter_map(|(id, seen)| Some((replicated.proxy(*id)?, *seen)));
        let old = known.filter(is_old).take(limits::PROXY_SWEEP_MAX);
        let proxies: Vec<ProxyId> = old.map(|(proxy, _)| proxy.id()).collect();
        (!proxies.is_empty()).then_some(Command::MarkActive { proxies })
    }

    /// Expires the proxies that have been inactive for their whole limit, both by the replicated
    /// record and by this leader's own observation.
    fn expire_proxies(
        &self,
        replicated: &Machine,
        channels: &[&Channel],
        now: Timestamp,
    ) -> Option<Command> {
        let unseen = |proxy: &&Proxy| {
            // The record alone is not enough: the last activity may never have been replicated.
            let seen = self.seen.get(&proxy.id()).copied().unwrap_or(self.began);
            seen.plus_millis(proxy.service().inactivity_ms) <= now
        };
        let all = channels.iter().flat_map(|channel| replicated.proxies(channel.id()));
        let inactive = all.filter(|proxy| replicated.is_proxy_expired(proxy, now));
        let proxies: Vec<ProxyId> =
            inactive.filter(unseen).take(limits::PROXY_SWEEP_MAX).map(Proxy::id).collect();
        (!proxies.is_empty()).then_some(Command::ExpireProxies { proxies })
    }
}

/// Expires idle lanes. Publishes to best-effort channels show only in the in-memory machine.
fn expire_lanes(machines: &MachinePair, now: Timestamp) -> Option<Command> {
    let in_memory = |lane: &Lane| machines.transient.and_then(|machine| machine.lane(lane.id()));
    let used = |lane: &Lane| in_memory(lane).is_some_and(|lane| !lane.is_idle(now));
    let idle = machines.replicated().lanes().filter(|lane| lane.is_idle(now) && !used(lane));
    let lanes: Vec<LaneId> = idle.take(limits::LANE_SWEEP_MAX).map(|lane| lane.id()).collect();
    (!lanes.is_empty()).then_some(Command::ExpireLanes { lanes })
}

/// Trims expired history on idle channels; on the others, publishing trims it. Spent jobs that have room
/// need an entry too, because each turns only so many into letters.
fn trim_history(machine: &Machine, channels: &[&Channel], now: Timestamp) -> Option<Command> {
    let old = channels.iter().filter(|channel| channel.has_old_history(now));
    let channels: Vec<ChannelId> =
        old.take(limits::CHANNEL_SWEEP_MAX).map(|channel| channel.id()).collect();
    (!channels.is_empty() || machine.has_room_for_spent_jobs())
        .then_some(Command::TrimHistory { channels })
}
