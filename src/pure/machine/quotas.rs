//! Quotas, and the bytes that their channels use.
//!
//! Only the definitions are stored. The sums are derived, and follow the channels that each command has
//! touched, so a publish never visits the other channels of its quota. They decide what is accepted and
//! trimmed: whatever frees events without touching their channel must call `Machine::count_bytes`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::state_hash::{self, HashKind};
use super::{Channel, Machine, Publish, events, is_of_bridge};
use crate::machine::old_rules::OldRule;
use crate::types::unstable::FOREVER;
use crate::types::{
    Cause, ChannelId, Code, Name, QosKey, QuotaResource, QuotaSpec, QuotaUsage, Rejection, Route,
    advice, limits,
};

/// The definitions by name.
pub(super) type QuotaSpecs = BTreeMap<Name, QuotaSpec>;

/// The use of all quotas. It is empty while there are none.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct QuotaAccounts {
    /// Sorted by name.
    all: Vec<QuotaAccount>,
    shares: BTreeMap<ChannelId, Share>,
    /// Whether replays and repeated payloads are exempt.
    exempts: bool,
}

/// One quota with its use.
#[derive(Debug, Clone, PartialEq)]
pub struct QuotaAccount {
    pub name: Name,
    pub spec: QuotaSpec,
    /// The bytes of its channels that it may not trim, without replayed history and repeated payloads.
    pub held: u64,
    /// The history that is pending again. It refuses no publish, but displaces other history.
    replayed: u64,
    /// The other bytes that they retain.
    pub history: u64,
    /// Its channels, each after its part of `history`.
    channels: BTreeSet<(u64, ChannelId)>,
}

/// What one channel adds to the sums.
#[derive(Debug, Clone, PartialEq)]
struct Share {
    /// The indexes of its quotas.
    quotas: Vec<usize>,
    held: u64,
    replayed: u64,
    history: u64,
}

/// How far a channel may grow during one command.
#[derive(Clone, Copy)]
pub(super) struct Ceiling<'a>(Option<(u64, &'a QuotaAccount)>);

impl Ceiling<'_> {
    /// The bytes that are left. The event that uses the last of them is accepted whole.
    pub fn room(self, channel: &Channel) -> u64 {
        self.0.map_or(u64::MAX, |(bytes, _)| bytes.saturating_sub(kept_bytes(channel)))
    }

    /// Refuses a further event if nothing is left.
    pub fn check(self, channel: &Channel) -> Result<(), Rejection> {
        let reached = self.0.filter(|_| self.room(channel) == 0);
        reached.map_or(Ok(()), |(_, quota)| Err(quota.refusal(QuotaResource::Bytes)))
    }
}

impl QuotaAccount {
    /// The rejection of more of a resource.
    pub fn refusal(&self, resource: QuotaResource) -> Rejection {
        let max = self.spec.limit(resource).unwrap_or(0);
        Cause::Quota { name: self.name.clone(), resource, max }.rejection()
    }

    /// Its channels, with those of dead letters.
    pub fn channels(&self) -> impl Iterator<Item = ChannelId> {
        self.channels.iter().map(|(_, id)| *id)
    }

    /// Whether its channels retain more than `max_bytes`.
    pub(super) fn is_exceeded(&self) -> bool {
        self.spec.max_bytes.is_some_and(|max| self.held + self.replayed + self.history > max)
    }

    /// The channel with the most history and the bytes to trim, if there is too much.
    pub(super) fn excess_history(&self) -> Option<(ChannelId, u64)> {
        let excess =
            (self.held + self.replayed + self.history).saturating_sub(self.spec.max_bytes?);
        let &(history, id) = self.channels.last()?;
        (excess > 0 && history > 0).then_some((id, excess.min(history)))
    }
}

impl QuotaAccounts {
    fn of(machine: &Machine) -> QuotaAccounts {
        let all = machine.quotas().map(|(name, spec)| QuotaAccount {
            name: name.clone(),
            spec: spec.clone(),
            held: 0,
            replayed: 0,
            history: 0,
            channels: BTreeSet::new(),
        });
        let exempts = machine.has_quotas() && !machine.level.follows(OldRule::QuotasCountReplays);
        let mut accounts = QuotaAccounts { all: all.collect(), shares: BTreeMap::new(), exempts };
        if machine.has_quotas() {
            machine.channels().for_each(|channel| accounts.count(channel));
        }
        accounts
    }

    fn count(&mut self, channel: &Channel) {
        let id = channel.id();
        let share = self.shares.entry(id).or_insert_with(|| {
            let (mut quotas, origin) = (Vec::new(), channel.attempts_origin());
            for (index, quota) in self.all.iter_mut().enumerate() {
                if quota.spec.covers(origin.as_ref().unwrap_or(channel.name())) {
                    quota.channels.insert((0, id));
                    quotas.push(index);
                }
            }
            Share { quotas, held: 0, replayed: 0, history: 0 }
        });
        let (replayed, repeated) = if self.exempts && !keeps_history(channel) {
            (channel.replayed_bytes(), channel.letters.repeated_bytes())
        } else {
            (0, 0)
        };
        let held = kept_bytes(channel).saturating_sub(replayed + repeated);
        let history = channel.retained().bytes.saturating_sub(kept_bytes(channel));
        for index in &share.quotas {
            let quota = &mut self.all[*index];
            quota.held = quota.held - share.held + held;
            quota.replayed = quota.replayed - share.replayed + replayed;
            if history != share.history {
                quota.history = quota.history - share.history + history;
                quota.channels.remove(&(share.history, id));
                quota.channels.insert((history, id));
            }
        }
        share.held = held;
        share.replayed = replayed;
        share.history = history;
    }

    fn forget(&mut self, id: ChannelId) {
        let Some(share) = self.shares.remove(&id) else { return };
        for index in share.quotas {
            let quota = &mut self.all[index];
            quota.held -= share.held;
            quota.replayed -= share.replayed;
            quota.history -= share.history;
            quota.channels.remove(&(share.history, id));
        }
    }

    fn indexes(&self, id: ChannelId) -> &[usize] {
        self.shares.get(&id).map(|share| share.quotas.as_slice()).unwrap_or_default()
    }

    /// The ceiling of a channel for a command that takes events from `sources`. A quota that covers one
    /// of those allows twice its limit, or its channels could not be drained.
    pub fn ceiling(&self, id: ChannelId, sources: &[ChannelId]) -> Ceiling<'_> {
        let Some(share) = self.shares.get(&id) else { return Ceiling(None) };
        let ceilings = share.quotas.iter().filter_map(|index| {
            let quota = &self.all[*index];
            let drains = sources.iter().any(|source| self.indexes(*source).contains(index));
            let max = quota.spec.max_bytes?.saturating_mul(1 + u64::from(drains));
            Some((
                max.saturating_sub(quota.held - share.held).saturating_add(share.replayed),
                quota,
            ))
        });
        Ceiling(ceilings.min_by_key(|(bytes, _)| *bytes))
    }

    /// Whether `source` is under every quota of `target`.
    pub fn is_within(&self, source: ChannelId, target: ChannelId) -> bool {
        self.indexes(target).iter().all(|index| self.indexes(source).contains(index))
    }
}

impl Machine {
    /// The quota of this name.
    pub fn quota(&self, name: &Name) -> Option<&QuotaSpec> {
        self.quota_specs.get(name)
    }

    /// All quotas, by name.
    pub fn quotas(&self) -> impl Iterator<Item = (&Name, &QuotaSpec)> {
        self.quota_specs.iter()
    }

    /// Whether there is any quota.
    pub fn has_quotas(&self) -> bool {
        !self.quota_specs.is_empty()
    }

    /// All quotas with their use, by name.
    pub fn quota_accounts(&self) -> &[QuotaAccount] {
        &self.quota_accounts.all
    }

    /// The quota of this name with its use.
    pub fn quota_account(&self, name: &Name) -> Option<&QuotaAccount> {
        let all = self.quota_accounts();
        all.get(all.binary_search_by(|quota| quota.name.cmp(name)).ok()?)
    }

    /// The quotas that a channel is under.
    pub fn quotas_of(&self, channel: ChannelId) -> impl Iterator<Item = &QuotaAccount> {
        self.quota_accounts
            .indexes(channel)
            .iter()
            .map(move |index| &self.quota_accounts.all[*index])
    }

    /// What a quota's channels use, except the rate, which only the leader knows. It visits them all.
    pub fn quota_usage(&self, quota: &QuotaAccount) -> QuotaUsage {
        let mut used = QuotaUsage::default();
        used.bytes = quota.held;
        used.history_bytes = quota.history + quota.replayed;
        used.channels = self.quota_count(quota, QuotaResource::Channels);
        used.proxies = self.quota_count(quota, QuotaResource::Proxies);
        used.webhooks = self.quota_count(quota, QuotaResource::Webhooks);
        used.schedules = self.quota_count(quota, QuotaResource::Schedules);
        used
    }

    /// The number of definitions of one kind under a quota.
    pub(super) fn quota_count(&self, quota: &QuotaAccount, resource: QuotaResource) -> u64 {
        let count = |channel: &Channel| match resource {
            QuotaResource::Channels => usize::from(self.takes_place(channel)),
            QuotaResource::Proxies => channel.proxies.len(),
            QuotaResource::Webhooks => {
                channel.proxies().filter(|(_, id)| self.webhooks.contains_key(id)).count()
            }
            QuotaResource::Schedules => {
                let later = self.schedules.range((channel.id(), Name::made(String::new()))..);
                later.take_while(|((id, _), _)| *id == channel.id()).count()
            }
            _ => 0,
        };
        quota.channels().filter_map(|id| self.channel(id)).map(count).sum::<usize>() as u64
    }

    /// Whether a channel counts towards `max_channels`. Dead letters outlast their channel, and then count
    /// in its place.
    pub(super) fn takes_place(&self, channel: &Channel) -> bool {
        if channel.is_dead_letters() {
            return self.has_lost_its_origin(channel) && !self.is_spare(channel);
        }
        !channel.is_attempts()
    }

    /// Whether it is the unused dead-letter channel of a removed channel.
    pub(super) fn is_spare(&self, channel: &Channel) -> bool {
        !self.level.follows(OldRule::EmptyDeadLetterChannelsCount)
            && self.has_lost_its_origin(channel)
            && channel.dead_letter_count() == 0
            && channel.proxies.is_empty()
    }

    fn has_lost_its_origin(&self, channel: &Channel) -> bool {
        let origin = channel.name().as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX);
        origin.is_some_and(|name| !self.names.contains_key(&Name::made(name.into())))
    }

    /// Refuses a new event for a channel under a quota whose bytes are used up.
    pub(super) fn check_quota_bytes(&self, channel: &Channel) -> Result<(), Rejection> {
        self.quota_accounts.ceiling(channel.id(), &[]).check(channel)
    }

    /// If a publish came over a bridge, a channel of the quota whose events wait for a bridge. The publish
    /// may then use twice the limit: otherwise clusters full of events for each other would deadlock.
    pub fn bridged_backlog(&self, quota: &QuotaAccount, publish: &Publish) -> Option<ChannelId> {
        Route::read(&events(publish).next()?)?;
        quota.channels().find(|id| {
            self.proxies(*id).any(|proxy| is_of_bridge(proxy.name()) && self.pending(proxy) > 0)
        })
    }

    /// The bridged backlogs of those quotas whose limit the publish may reach.
    pub(super) fn bridged_backlogs(&self, publish: &Publish) -> Vec<ChannelId> {
        let added = publish.events.len() as u64;
        self.quotas_of(publish.channel)
            .filter(|quota| quota.spec.max_bytes.is_some_and(|max| quota.held + added >= max))
            .filter_map(|quota| self.bridged_backlog(quota, publish))
            .collect()
    }

    /// Updates the sums after a channel has changed or was removed.
    pub(super) fn count_bytes(&mut self, id: ChannelId) {
        if self.has_quotas() {
            match self.channels.get(&id) {
                Some(channel) => self.quota_accounts.count(channel),
                None => self.quota_accounts.forget(id),
            }
        }
    }

    /// Computes all sums anew.
    pub(super) fn recount_quotas(&mut self) {
        self.quota_accounts = QuotaAccounts::of(self);
    }

    /// Trims history until it fits into what each quota has left, the largest history first.
    pub(super) fn trim_to_quotas(&mut self) {
        for index in 0..self.quota_accounts.all.len() {
            while let Some((id, bytes)) = self.quota_accounts.all[index].excess_history()
                && let Some(channel) = self.channels.get_mut(&id)
                && let held_from = channel.held_from()
                && Arc::make_mut(channel).slots.free_history(bytes, held_from)
            {
                self.count_bytes(id);
            }
        }
    }

    /// The ledger's check that the sums are those of the channels.
    pub(super) fn check_quota_sums(&self) -> Result<(), String> {
        if self.quota_accounts == QuotaAccounts::of(self) {
            return Ok(());
        }
        Err("the sums of the quotas differ from those of their channels".into())
    }

    /// The terms of the quotas in the state hash.
    pub(super) fn quota_terms(&self) -> impl Iterator<Item = u64> {
        self.quotas().map(|quota| state_hash::of_value(HashKind::Quota, &quota))
    }
}

impl Channel {
    /// The bytes of it that a quota may not trim.
    pub fn bytes_under_quota(&self) -> u64 {
        kept_bytes(self)
    }
}

/// Whether no quota trims the channel's history.
pub(super) fn keeps_history(channel: &Channel) -> bool {
    let keeps_chosen = !channel.slots.level.follows(OldRule::QuotasTrimChosenHistory);
    (keeps_chosen && channel.is_ordinary() && channel.has_chosen_history())
        || channel.qos().value(QosKey::RETENTION) == Some(FOREVER)
}

/// The bytes that a quota may not trim.
fn kept_bytes(channel: &Channel) -> u64 {
    if keeps_history(channel) {
        return channel.retained().bytes;
    }
    channel.held_bytes().max(channel.unclaimed().bytes)
}

/// The rejection for a name that no quota has.
pub fn unknown_quota(name: &Name) -> Rejection {
    Rejection::new(Code::BadRequest, format!("there is no quota '{name}'"))
        .hint(concat!("list them with ", advice!(quota_ls)))
}
