//! The transient machine, which holds the events of best-effort channels in the leader's memory.
//!
//! The definition of a best-effort channel is replicated like any other, with its admins, proxies
//! and lane openings. Its *events* are not: the leader applies publishes and settlements to a
//! second machine that lasts for one tenure. So order, limits, discards and the ledger work the
//! same for both kinds of channel.
//!
//! - A channel's sequences are above those of all earlier tenures. Each log entry owns a block of
//!   sequences; a tenure uses those from its first entry on, and none beyond the last committed
//!   entry ([`Machine::sequence_ceiling`]).
//! - A proxy gets the events accepted after the transient machine learns of it. After a seek, its
//!   ledger begins at the floor of the proxy that it replaces.
//! - A lane that the transient machine has not seen continues at its supplier's next sequence:
//!   earlier events were answered or are lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::channel::slots::Slots;
use super::proxy::filter::Marks;
use super::proxy::settled::Settled;
use super::state_hash::HashSum;
use super::{Channel, Lane, Machine, Proxy, Publish};
use crate::types::{
    BridgeId, ChannelId, LaneId, Outcome, PinnedClusters, ProxyId, Seq, SeqRange, Tenure, Timestamp,
};

/// The number of best-effort sequences that one log entry owns.
pub const SEQUENCE_BLOCK: u64 = 1 << 24;

impl Machine {
    /// A new machine with another [`SEQUENCE_BLOCK`], so that a test can use up a block.
    pub fn with_sequence_block(sequence_block: u64) -> Machine {
        Machine { sequence_block, ..Machine::new() }
    }

    /// The number of best-effort sequences that one log entry owns.
    pub fn sequence_block(&self) -> u64 {
        self.sequence_block
    }

    /// The first best-effort sequence that may not be assigned yet.
    pub fn sequence_ceiling(&self) -> Seq {
        self.applied.saturating_add(1).saturating_mul(self.sequence_block)
    }

    /// A machine for the best-effort channels of a tenure that began at `now`; it knows none yet.
    pub fn transient(tenure: Tenure, now: Timestamp) -> Machine {
        let mut machine = Machine::at_newest_level();
        machine.channels.clear();
        machine.names.clear();
        machine.touched.clear();
        (machine.tenure, machine.stamp, machine.is_transient) = (tenure, now, true);
        machine
    }

    /// The best-effort channels defined here.
    pub fn best_effort_channels(&self) -> impl Iterator<Item = &Channel> {
        self.best_effort.iter().filter_map(|id| self.channel(*id))
    }

    /// Whether any channel is best effort.
    pub fn has_best_effort(&self) -> bool {
        !self.best_effort.is_empty()
    }

    /// Whether this transient machine has the current definitions of the `replicated` one.
    pub fn mirrors(&self, replicated: &Machine) -> bool {
        let known = |channel: &Channel| {
            let own = self.channel(channel.id());
            own.is_some_and(|own| own.definitions() == channel.definitions())
        };
        self.channels.len() == replicated.best_effort.len()
            && replicated.best_effort_channels().all(known)
            && self.pinned_clusters().eq(replicated.pinned_clusters())
            && self.member_clusters == replicated.member_clusters
            && self.time_offset == replicated.time_offset
            && self.earlier_offsets == replicated.earlier_offsets
            && self.quota_specs == replicated.quota_specs
    }

    /// The pinned clusters of each bridge, which loop prevention needs.
    fn pinned_clusters(&self) -> impl Iterator<Item = (BridgeId, Option<PinnedClusters>)> {
        self.bridges().map(|bridge| (bridge.id(), bridge.pinned_clusters()))
    }

    /// Copies from `replicated` the definitions of best-effort channels with their admins and
    /// proxies, and all bridges, member clusters and quotas.
    pub fn mirror(&mut self, replicated: &Machine) {
        self.sequence_block = replicated.sequence_block;
        self.time_offset = replicated.time_offset;
        self.earlier_offsets = replicated.earlier_offsets.clone();
        self.bridges = replicated.bridges.clone();
        self.member_clusters = replicated.member_clusters.clone();
        let known: Vec<ChannelId> = self.channels.keys().copied().collect();
        for id in known.into_iter().filter(|id| !replicated.best_effort.contains(id)) {
            self.remove_channel(id);
        }
        for channel in replicated.best_effort_channels() {
            let own = self.channel(channel.id());
            if own.is_none_or(|own| own.definitions() != channel.definitions()) {
                self.mirror_channel(replicated, channel);
            }
        }
        self.quota_specs = replicated.quota_specs.clone();
        self.recount_quotas();
    }

    fn mirror_channel(&mut self, replicated: &Machine, defined: &Channel) {
        let (id, origin) = (defined.id(), self.tenure.0.saturating_mul(self.sequence_block) + 1);
        let own = self.channels.entry(id).or_insert_with(|| Arc::new(defined.begun_at(origin)));
        let own = Arc::make_mut(own);
        let (next, had) = (own.next_seq(), own.proxies.clone());
        for proxy in replicated.proxies(id) {
            let namesake = had.get(proxy.name()).and_then(|old| self.proxy(*old));
            let replaced = namesake.filter(|old| old.first_id() == proxy.first_id());
            let first = replaced.map_or(next, Proxy::floor);
            let own = self.proxies.entry(proxy.id());
            let own = own.or_insert_with(|| Arc::new(proxy.begun_at(first, next)));
            Arc::make_mut(own).follow(proxy, next);
        }
        for gone in had.into_values().filter(|proxy| replicated.proxy(*proxy).is_none()) {
            // Its channel names it, so it is there.
            let _ = self.delete_proxy(gone);
        }
        if let Some(own) = self.channels.get_mut(&id) {
            Arc::make_mut(own).follow(defined);
        }
        self.lanes.retain(|lane, _| replicated.lanes.contains_key(lane));
        let lanes: Vec<LaneId> = self.lanes.keys().copied().collect();
        lanes.into_iter().for_each(|lane| self.mirror_lane(replicated, lane));
        self.names.insert(defined.name().clone(), id);
        self.resolve(id);
        self.touched.insert(id);
    }

    /// Copies the definition and holder of a best-effort channel's proxy.
    pub fn mirror_proxy(&mut self, replicated: &Machine, id: ProxyId) {
        if let (Some(own), Some(proxy)) = (self.proxies.get_mut(&id), replicated.proxy(id)) {
            let next = self.channels.get(&proxy.channel()).map_or(0, |channel| channel.next_seq());
            Arc::make_mut(own).follow(proxy, next);
            self.touched.insert(proxy.channel());
        }
    }

    /// Copies the definition and current user of a best-effort channel's lane.
    pub fn mirror_lane(&mut self, replicated: &Machine, id: LaneId) {
        let Some(lane) = replicated.lane(id) else { return };
        if self.lanes.len() > replicated.lanes.len() {
            self.lanes.retain(|id, _| replicated.lanes.contains_key(id));
        }
        let own = self.lanes.entry(id).or_insert_with(|| Arc::new(lane.clone()));
        Arc::make_mut(own).follow(lane);
    }

    /// Makes a lane of an earlier tenure continue at the sequence of its first publish in this one.
    pub fn begin_lane(&mut self, publish: &Publish) {
        let before = publish.first_sequence.saturating_sub(1);
        let tenure = self.tenure.0;
        let begins = |lane: &&mut Arc<Lane>| {
            lane.id().index < tenure && lane.epoch() == publish.epoch && lane.next_sequence() == 1
        };
        if let Some(lane) = self.lanes.get_mut(&publish.lane).filter(begins)
            && before < u64::MAX - 1
        {
            Arc::make_mut(lane).skip(before);
        }
    }
}

impl Channel {
    /// The same channel without events, whose sequences begin at `origin` or a little above.
    fn begun_at(&self, origin: Seq) -> Channel {
        let mut channel = self.clone();
        channel.slots = Slots::begun_at(self.id(), origin);
        channel.origin = channel.slots.next_seq();
        channel
    }

    /// Takes the definition of `other`, keeping its own events.
    fn follow(&mut self, other: &Channel) {
        let own = std::mem::replace(self, other.clone());
        self.origin = own.origin;
        self.accepted = own.accepted;
        self.no_interest = own.no_interest;
        self.slots = own.slots;
        self.letters = own.letters;
        self.dedup = own.dedup;
        self.hop_dedup = own.hop_dedup;
    }
}

impl Proxy {
    /// The same proxy with a ledger that begins at `first`, and has skipped everything before
    /// `next`.
    fn begun_at(&self, first: Seq, next: Seq) -> Proxy {
        let mut proxy = self.clone();
        proxy.start_seq = first;
        proxy.settled = Settled::new(self.id(), first);
        if first < next {
            proxy.settled.settle(SeqRange { first, last: next - 1 }, Outcome::Skipped);
        }
        (proxy.attempts, proxy.attempts_sum) = (BTreeMap::new(), HashSum::default());
        proxy.filter.marks = self.filter.marks.map(|marks| Marks::new(marks.revision, first));
        proxy
    }

    /// Takes the definition of `other`, keeping its own settlements and filter results. `next_seq`
    /// is that of its channel.
    fn follow(&mut self, other: &Proxy, next_seq: Seq) {
        let own = std::mem::replace(self, other.clone());
        self.start_seq = own.start_seq;
        self.settled = own.settled;
        self.attempts = own.attempts;
        self.attempts_sum = own.attempts_sum;
        self.filter.errors = own.filter.errors;
        self.filter.marks = other.filter.marks.map(|Marks { revision, .. }| {
            let kept = own.filter.marks.filter(|marks| marks.revision == revision);
            kept.unwrap_or(Marks::new(revision, own.start_seq))
        });
        if self.selection != own.selection {
            self.settled.record.selection_since = next_seq;
        }
    }
}

impl Lane {
    /// Takes the definition and user of `other`, keeping its own progress.
    fn follow(&mut self, other: &Lane) {
        let own = std::mem::replace(self, other.clone());
        self.last_used = self.last_used.max(own.last_used);
        self.next_sequence = own.next_sequence;
        self.runs = own.runs;
        (self.remembered, self.places) = (own.remembered, own.places);
        self.sum = own.sum;
    }
}
