//! The part of the state that a change concerns, so that its trial costs the same in a cluster of any size.
//!
//! A channel is tied to its dead letters and its attempts, and to all that share a quota with it. Bridges, users and the
//! definitions of quotas and schedules are in every excerpt. A command that is not listed here is tried on the whole state.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{Subject, subjects};
use crate::machine::{Channel, Command, Machine, Proxy, QuotaAccount, Removed};
use crate::types::{BridgeId, ChannelId, Name, QuotaSpec, Right};

/// An excerpt may always have so many channels. A larger one has at most a quarter of all, because a clone is
/// then as quick.
const SMALL_EXCERPT: usize = 16;

impl Machine {
    /// The channels that the trial of a command can read or change. `None` stands for all.
    pub fn channels_concerned(&self, command: &Command) -> Option<BTreeSet<ChannelId>> {
        // A new level changes every channel.
        if !self.has_reached(command.level()) {
            return None;
        }
        let subject = || subjects(self, command).first().and_then(Subject::channel);
        let named = match command {
            Command::CreateProxy { channel, name, qos, .. } => {
                if self.channel(*channel)?.proxy(name).is_some() {
                    // It is only compared with the request.
                    return Some([*channel].into());
                }
                [vec![*channel], self.ids_of(qos.dead_letter_channel())].concat()
            }
            Command::SetDeadLetterChannel { channel, .. } => {
                [vec![subject()?], self.ids_of([channel])].concat()
            }
            Command::CreateAdmin { channel, .. } | Command::RemoveSchedule { channel, .. } => {
                vec![*channel]
            }
            Command::SetQos { .. }
            | Command::ChangeQos { .. }
            | Command::SetFilter { .. }
            | Command::Subscribe { .. }
            | Command::Seek { .. }
            | Command::DeleteProxy { .. }
            | Command::DeleteAdmin { .. }
            | Command::DeleteChannel { .. } => vec![subject()?],
            // The refusal of one schedule too many names the channel that has the most.
            Command::SetSchedule { channel, .. }
            | Command::SetScheduleWithDeadline { channel, .. } => {
                self.schedules.keys().map(|(id, _)| *id).chain([*channel]).collect()
            }
            Command::SetQuota { name, spec } => self.under_quota(name, spec),
            Command::RemoveQuota { .. } => Vec::new(),
            Command::DefineBridge { wish, .. } => {
                self.ids_of(wish.legs.iter().map(|leg| &leg.local))
            }
            Command::UpdateBridge { bridge, update } => {
                let ends =
                    update.legs.iter().map(|leg| [Some(&leg.source), leg.destination.as_ref()]);
                [self.of_bridge(*bridge), self.ids_of(ends.flatten().flatten())].concat()
            }
            Command::DeleteBridge { bridge } => self.of_bridge(*bridge),
            other => match other.facts().removes? {
                (_, Removed::Rights(user)) => self.with_routes_of(user),
                _ => return None,
            },
        };
        self.tied_to(named)
    }

    /// Those of these channels that exist.
    fn ids_of<'a>(&self, names: impl IntoIterator<Item = &'a Name>) -> Vec<ChannelId> {
        names.into_iter().filter_map(|name| self.names.get(name).copied()).collect()
    }

    /// The channels that a quota covers now, or with a new definition.
    fn under_quota(&self, name: &Name, new: &QuotaSpec) -> Vec<ChannelId> {
        let old = self.quota_account(name).into_iter().flat_map(QuotaAccount::channels);
        let new = self.names.iter().filter(|(channel, _)| new.covers(channel));
        old.chain(new.map(|(_, id)| *id)).collect()
    }

    /// The local channels of a bridge's legs.
    fn of_bridge(&self, id: BridgeId) -> Vec<ChannelId> {
        let bridge = self.bridges().filter(|bridge| bridge.id() == id);
        self.ids_of(bridge.flat_map(|bridge| &bridge.spec().legs).map(|leg| &leg.local))
    }

    /// The channels with a webhook of a user, or with a route or a schedule that it could have set.
    fn with_routes_of(&self, name: &Name) -> Vec<ChannelId> {
        let Some(user) = self.user(name) else { return Vec::new() };
        let owned = self.webhooks().filter(|(_, webhook)| webhook.owner == *name);
        let may_publish = |channel: &Name| user.rights.allow(Right::Publish, channel);
        let routed = self
            .all_proxies()
            .filter(|proxy| proxy.qos().dead_letter_channel().is_some_and(may_publish));
        let scheduled = self.schedules().filter(|(channel, ..)| may_publish(channel.name()));
        let proxies = owned.map(|(proxy, _)| proxy).chain(routed);
        proxies.map(Proxy::channel).chain(scheduled.map(|(channel, ..)| channel.id())).collect()
    }

    /// Whether any channel that a command concerns has `loss_protection`.
    pub fn concerns_loss_protection(&self, command: &Command) -> bool {
        match self.channels_concerned(command) {
            Some(ids) => {
                ids.iter().filter_map(|id| self.channel(*id)).any(Channel::has_loss_protection)
            }
            None => self.has_loss_protection(),
        }
    }

    /// These channels and all that are tied to them, unless those are too many.
    fn tied_to(&self, mut waiting: Vec<ChannelId>) -> Option<BTreeSet<ChannelId>> {
        let most = SMALL_EXCERPT.max(self.channels.len() / 4);
        let (mut tied, mut quotas) = (BTreeSet::new(), BTreeSet::new());
        while let Some(id) = waiting.pop() {
            if !tied.insert(id) {
                continue;
            }
            if tied.len() > most {
                return None;
            }
            let channel = self.channel(id)?;
            let name = channel.name();
            let partners = [name.dead_letter(), name.without_dead_letter(), name.attempts()];
            for partner in partners.into_iter().chain(channel.attempts_origin()) {
                waiting.extend(self.names.get(&partner));
            }
            for quota in self.quotas_of(id) {
                if quotas.insert(&quota.name) {
                    waiting.extend(quota.channels().take(most + 1));
                }
            }
        }
        Some(tied)
    }

    /// A copy with only these channels, which is good for nothing but a [`super::Trial`].
    pub fn excerpt(&self, ids: &BTreeSet<ChannelId>) -> Machine {
        let channels = entries(&self.channels, ids);
        let proxies = entries(&self.proxies, channels.values().flat_map(|of| of.proxies.values()));
        let lanes = entries(&self.lanes, channels.values().flat_map(|of| &of.lanes));
        let names = entries(&self.names, channels.values().map(|of| of.name()));
        let has_spent_jobs = proxies.keys().filter(|id| self.with_spent_jobs.contains(*id));
        // Every field is named, so that a new one needs a decision.
        let mut excerpt = Machine {
            applied: self.applied,
            stamp: self.stamp,
            time_offset: self.time_offset,
            earlier_offsets: self.earlier_offsets.clone(),
            tenure: self.tenure,
            last_id: self.last_id,
            users: self.users.clone(),
            access_keys: self.access_keys.clone(),
            lifetimes: self.lifetimes.clone(),
            hosts: self.hosts.clone(),
            schedules: self.schedules.clone(),
            quota_specs: self.quota_specs.clone(),
            member_clusters: self.member_clusters.clone(),
            member_extras: self.member_extras.clone(),
            bridges: self.bridges.clone(),
            move_tasks: self.move_tasks.clone(),
            stack_traces: self.stack_traces.clone(),
            is_held: self.is_held,
            level: self.level,
            lane_counts: self.lane_counts.clone(),
            is_transient: self.is_transient,
            sequence_block: self.sequence_block,
            is_redefining: self.is_redefining,
            no_spare_before: self.no_spare_before,
            webhooks: entries(&self.webhooks, proxies.keys()),
            spared: entries(&self.spared, proxies.keys()),
            with_spent_jobs: has_spent_jobs.copied().collect(),
            restricted_lanes: entries(&self.restricted_lanes, lanes.keys()),
            erasures: entries(&self.erasures, names.keys()),
            best_effort: ids.intersection(&self.best_effort).copied().collect(),
            with_index: ids.intersection(&self.with_index).copied().collect(),
            channels,
            proxies,
            lanes,
            names,
            // No change of a definition depends on these.
            transaction_ids: Default::default(),
            cluster_reports: BTreeMap::new(),
            cancelled_jobs: BTreeMap::new(),
            archives: BTreeMap::new(),
            archive_troubles: BTreeMap::new(),
            touched: BTreeSet::new(),
            quota_accounts: Default::default(),
        };
        excerpt.recount_quotas();
        excerpt
    }
}

/// The entries of a map that have these keys.
fn entries<'a, K: Ord + Clone + 'a, V: Clone>(
    map: &BTreeMap<K, V>,
    keys: impl IntoIterator<Item = &'a K>,
) -> BTreeMap<K, V> {
    keys.into_iter().filter_map(|key| Some((key.clone(), map.get(key)?.clone()))).collect()
}
