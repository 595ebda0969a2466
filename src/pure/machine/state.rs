//! The [`Machine`] type and its queries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::access_keys::AccessKeys;
use super::capacity::LaneCounts;
use super::cron::Schedules;
use super::federation::members::MemberExtras;
use super::lifetimes::Lifetimes;
use super::quotas::{QuotaAccounts, QuotaSpecs};
use super::rejections::{channel_full, keeps_no_last_events, no_such_channel, unknown_lane};
use super::state_hash::{self, HashKind};
use super::transaction_ids::TransactionIds;
use super::users::Users;
use super::{Bridge, Channel, ClusterReportRecord, Host, Lane, ProtocolLevel, Proxy, ReporterId};
use crate::machine::old_rules::OldRule;
use crate::types::{
    ChannelId, Interest, LaneId, LaneQos, MemberCluster, MoveTask, Name, ProxyId, Qos, Rejection,
    Seq, SeqRange, Side, Tenure, Timestamp, TokenDigest, User, Webhook,
};

/// The replicated state machine. Clones are cheap, because they share data copy-on-write.
#[derive(Debug, Clone)]
pub struct Machine {
    pub(super) applied: u64,
    pub(super) stamp: Timestamp,
    /// `None` until the time is first set.
    pub(super) time_offset: Option<super::TimeOffset>,
    pub(super) earlier_offsets: super::calendar::EarlierOffsets,
    pub(super) tenure: Tenure,
    /// The last id given to a channel or proxy.
    pub(super) last_id: u64,
    pub(super) channels: BTreeMap<ChannelId, Arc<Channel>>,
    pub(super) proxies: BTreeMap<ProxyId, Arc<Proxy>>,
    pub(super) lanes: BTreeMap<LaneId, Arc<Lane>>,
    pub(super) users: Arc<Users>,
    pub(super) access_keys: Arc<AccessKeys>,
    pub(super) lifetimes: Arc<Lifetimes>,
    pub(super) transaction_ids: TransactionIds,
    /// The hosts with an agent.
    pub(super) hosts: Arc<BTreeMap<Name, Host>>,
    /// The webhooks, by the proxy whose events they post.
    pub(super) webhooks: BTreeMap<ProxyId, Arc<Webhook>>,
    pub(super) schedules: Arc<Schedules>,
    pub(super) quota_specs: Arc<QuotaSpecs>,
    /// What the channels under each quota use; derived.
    pub(super) quota_accounts: QuotaAccounts,
    /// Clusters that may connect with a token of their own.
    pub(super) member_clusters: BTreeMap<Name, Arc<MemberCluster>>,
    pub(super) member_extras: BTreeMap<Name, MemberExtras>,
    /// The latest report of each cluster, member or not.
    pub(super) cluster_reports: BTreeMap<ReporterId, ClusterReportRecord>,
    pub(super) bridges: BTreeMap<Name, Arc<Bridge>>,
    /// Bytes of events filtered out by the proxies of local and remote bridges.
    pub(super) spared: BTreeMap<ProxyId, u64>,
    /// The running and the latest move tasks, oldest first.
    pub(super) move_tasks: Arc<Vec<MoveTask>>,
    /// The one that was reported last comes last.
    pub(super) stack_traces: Arc<Vec<super::StackTrace>>,
    pub(super) cancelled_jobs: super::cancelled_jobs::Notes,
    pub(super) archives: super::archives::Archives,
    /// By URL, for those of `archives` that have any.
    pub(super) archive_troubles: BTreeMap<String, super::ArchiveTroubles>,
    /// The checksum of the erasures, by the name of the channel.
    pub(super) erasures: BTreeMap<Name, u32>,
    /// The lanes whose events go to one proxy only. It may have lanes that have ended.
    pub(super) restricted_lanes: BTreeMap<LaneId, Name>,
    /// Whether the cluster was restored or recovered, and waits for its release.
    pub(super) is_held: bool,
    pub(super) level: ProtocolLevel,
    /// Derived. The machine for best-effort events opens no lanes, and counts none.
    pub(super) lane_counts: LaneCounts,
    /// The proxies that have spent jobs, and some that had them during this entry; derived.
    pub(super) with_spent_jobs: BTreeSet<ProxyId>,
    /// Channels by name; derived.
    pub(super) names: BTreeMap<Name, ChannelId>,
    /// Best-effort channels, whose events stay in the leader's memory; derived.
    pub(super) best_effort: BTreeSet<ChannelId>,
    /// The channels with `index_keys` or `job_history`; derived.
    pub(super) with_index: BTreeSet<ChannelId>,
    /// Not replicated: whether this is the leader's machine for best-effort events.
    pub(super) is_transient: bool,
    /// Not replicated: [`super::SEQUENCE_BLOCK`], except in tests.
    pub(super) sequence_block: u64,
    /// Not replicated: whether several changes are being made as one. Their proxies are all the first.
    pub(super) is_redefining: bool,
    /// Not replicated: no lane can be spare before this time.
    pub(super) no_spare_before: Timestamp,
    /// Not replicated: the channels that the last apply changed.
    pub(super) touched: BTreeSet<ChannelId>,
}

impl Default for Machine {
    fn default() -> Machine {
        Machine::new()
    }
}

impl Machine {
    /// A machine that has applied nothing: the channel `default`, and no tenure.
    pub fn new() -> Machine {
        let mut machine = Machine {
            applied: 0,
            stamp: Timestamp::default(),
            time_offset: None,
            earlier_offsets: None,
            tenure: Tenure::default(),
            last_id: 0,
            channels: BTreeMap::new(),
            proxies: BTreeMap::new(),
            lanes: BTreeMap::new(),
            users: Arc::default(),
            access_keys: Arc::default(),
            lifetimes: Arc::default(),
            transaction_ids: TransactionIds::default(),
            hosts: Arc::default(),
            webhooks: BTreeMap::new(),
            schedules: Arc::default(),
            quota_specs: Arc::default(),
            quota_accounts: QuotaAccounts::default(),
            member_clusters: BTreeMap::new(),
            member_extras: BTreeMap::new(),
            cluster_reports: BTreeMap::new(),
            bridges: BTreeMap::new(),
            spared: BTreeMap::new(),
            move_tasks: Arc::default(),
            stack_traces: Arc::default(),
            cancelled_jobs: BTreeMap::new(),
            archives: BTreeMap::new(),
            archive_troubles: BTreeMap::new(),
            erasures: BTreeMap::new(),
            restricted_lanes: BTreeMap::new(),
            is_held: false,
            level: ProtocolLevel::V12,
            lane_counts: LaneCounts::default(),
            with_spent_jobs: BTreeSet::new(),
            names: BTreeMap::new(),
            best_effort: BTreeSet::new(),
            with_index: BTreeSet::new(),
            is_transient: false,
            is_redefining: false,
            sequence_block: super::SEQUENCE_BLOCK,
            no_spare_before: Timestamp(0),
            touched: BTreeSet::new(),
        };
        machine.add_channel(Name::default_channel(), Qos::default());
        machine
    }

    /// Log index of the last entry applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Takes note of an entry that holds no batch (a blank or a membership change).
    pub fn pass(&mut self, index: u64) {
        self.applied = index;
        self.touched.clear();
    }

    /// Replicated time.
    pub fn stamp(&self) -> Timestamp {
        self.stamp
    }

    /// The current tenure.
    pub fn tenure(&self) -> Tenure {
        self.tenure
    }

    /// The channel of this id.
    pub fn channel(&self, id: ChannelId) -> Option<&Channel> {
        self.channels.get(&id).map(|channel| &**channel)
    }

    /// The channel of this name.
    pub fn channel_by_name(&self, name: &Name) -> Option<&Channel> {
        self.channel(*self.names.get(name)?)
    }

    /// The channel of this name. Refused unless it exists and has `keep_last`.
    pub fn channel_with_last_events(&self, name: &Name) -> Result<&Channel, Rejection> {
        let channel = self.channel_by_name(name).ok_or_else(|| no_such_channel(name))?;
        if channel.keeps_last() { Ok(channel) } else { Err(keeps_no_last_events(name)) }
    }

    /// All channels, by id.
    pub fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.channels.values().map(|channel| &**channel)
    }

    /// The durable proxy of this id.
    pub fn proxy(&self, id: ProxyId) -> Option<&Proxy> {
        self.proxies.get(&id).map(|proxy| &**proxy)
    }

    /// The proxy that had this id before a seek, as far as this node remembers.
    pub fn moved_proxy(&self, former: ProxyId) -> Option<&Proxy> {
        self.proxies.range(former..).map(|(_, proxy)| &**proxy).find(|proxy| proxy.had_id(former))
    }

    /// All durable proxies, by id.
    pub fn all_proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.proxies.values().map(|proxy| &**proxy)
    }

    /// The durable proxies of a channel, by name.
    pub fn proxies(&self, channel: ChannelId) -> impl Iterator<Item = &Proxy> {
        let ids = self.channel(channel).into_iter().flat_map(|channel| channel.proxies.values());
        ids.filter_map(|id| self.proxy(*id))
    }

    /// Which events a proxy gets.
    pub fn interest(&self, proxy: &Proxy) -> Interest {
        let channel = self.channel(proxy.channel());
        let admin = channel.and_then(|channel| channel.admins.get(Side::Consumer, proxy.admin()));
        Interest { own: proxy.types().clone(), admin: admin.unwrap_or_default().types }
    }

    /// The lane of this id.
    pub fn lane(&self, id: LaneId) -> Option<&Lane> {
        self.lanes.get(&id).map(|lane| &**lane)
    }

    /// The lanes of a channel, by id.
    pub fn lanes_of(&self, channel: ChannelId) -> impl Iterator<Item = &Lane> {
        let ids = self.channel(channel).into_iter().flat_map(|channel| &channel.lanes);
        ids.filter_map(|id| self.lane(*id))
    }

    /// The effective QoS of a lane. Refused if the lane does not exist, it or its admin is
    /// suspended, or its channel or a quota is full.
    pub fn supply(&self, id: LaneId) -> Result<LaneQos, Rejection> {
        let lane = self.lane(id).ok_or_else(unknown_lane)?;
        let channel = self.channel(lane.channel()).ok_or_else(unknown_lane)?;
        let supply = Machine::lane_qos(channel, lane)?;
        self.check_quota_bytes(channel)?;
        match channel.is_full() {
            true => Err(channel_full(channel)),
            false => Ok(supply),
        }
    }

    /// The filter of a lane's supplier admin, which the lane's events must pass.
    pub fn supplier_filter(&self, lane: LaneId) -> Option<&str> {
        let lane = self.lane(lane)?;
        self.channel(lane.channel())?.admins.written(Side::Supplier, lane.admin())?.types.filter()
    }

    /// All lanes, by id.
    pub fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.lanes.values().map(|lane| &**lane)
    }

    /// Bytes of events that a bridge's proxy filtered out, and that were therefore not sent.
    pub fn spared_bytes(&self, proxy: ProxyId) -> u64 {
        self.spared.get(&proxy).copied().unwrap_or(0)
    }

    /// The latest stored report of each cluster.
    pub fn cluster_reports(&self) -> impl Iterator<Item = (&ReporterId, &ClusterReportRecord)> {
        self.cluster_reports.iter()
    }

    /// The latest stored report of one cluster.
    pub fn cluster_report(&self, reporter: &ReporterId) -> Option<&ClusterReportRecord> {
        self.cluster_reports.get(reporter)
    }

    /// Clusters that may connect with a token of their own, by name.
    pub fn member_clusters(&self) -> impl Iterator<Item = &Arc<MemberCluster>> {
        self.member_clusters.values()
    }

    /// The member cluster whose token has this digest.
    pub fn member_cluster(&self, token: &TokenDigest) -> Option<&Arc<MemberCluster>> {
        self.member_clusters().find(|member| member.token == *token)
    }

    /// The user of this name.
    pub fn user(&self, name: &Name) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// All users, by name.
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.iter()
    }

    /// The user whose current or previous token has this digest. [`Machine::user_of_valid_token`] tells
    /// whether it still works.
    pub fn user_by_token(&self, token: &TokenDigest) -> Option<&Arc<User>> {
        self.users.by_token(token)
    }

    /// The bridge of this name.
    pub fn bridge(&self, name: &Name) -> Option<&Bridge> {
        self.bridges.get(name).map(|bridge| &**bridge)
    }

    /// All bridges, by name.
    pub fn bridges(&self) -> impl Iterator<Item = &Bridge> {
        self.bridges.values().map(|bridge| &**bridge)
    }

    /// The first event at or after `from` that the proxy has not settled.
    pub fn next_unsettled(&self, proxy: ProxyId, from: Seq) -> Option<Seq> {
        let proxy = self.proxy(proxy)?;
        let next = self.channel(proxy.channel())?.next_seq();
        proxy.settled.next_unsettled(from).filter(|seq| *seq < next)
    }

    /// The last event at or before `upto` that the proxy has not settled.
    pub fn last_unsettled(&self, proxy: ProxyId, upto: Seq) -> Option<Seq> {
        let proxy = self.proxy(proxy)?;
        let last = self.channel(proxy.channel())?.next_seq().checked_sub(1)?;
        proxy.settled.last_unsettled(upto.min(last))
    }

    /// The first run of consecutive unsettled events of the proxy, cut to begin at `from`.
    pub fn unsettled_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange> {
        let proxy = self.proxy(proxy)?;
        let next = self.channel(proxy.channel())?.next_seq();
        proxy.settled.unsettled_from(from, next.checked_sub(1)?)
    }

    /// Whether `seq` was accepted, offered to the proxy, and not settled by it.
    pub fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.next_unsettled(proxy, seq) == Some(seq)
    }

    /// Events accepted since the proxy began.
    pub fn offered(&self, proxy: &Proxy) -> u64 {
        let next = self.channel(proxy.channel()).map_or(0, Channel::next_seq);
        next.saturating_sub(proxy.start_seq())
    }

    /// Events the proxy has not settled, counted from the set of them.
    pub fn pending(&self, proxy: &Proxy) -> u64 {
        let next = self.channel(proxy.channel()).map_or(0, Channel::next_seq);
        next.saturating_sub(proxy.floor()).saturating_sub(proxy.settled.above_count())
    }

    /// The channels that the last apply changed.
    pub fn touched(&self) -> &BTreeSet<ChannelId> {
        &self.touched
    }

    /// Takes the channels that the last apply changed.
    pub fn take_touched(&mut self) -> BTreeSet<ChannelId> {
        std::mem::take(&mut self.touched)
    }

    /// The channels whose keys are indexed.
    pub fn channels_with_key_index(&self) -> impl Iterator<Item = &Channel> {
        self.with_index.iter().filter_map(|id| self.channel(*id)).filter(|it| it.indexes_keys())
    }

    /// Hash of the whole state, equal on all replicas that applied the same entries. Costs some
    /// nanoseconds per channel, proxy and lane, and per run of events settled out of order; else none
    /// per event.
    pub fn hash(&self) -> u64 {
        let globals = [self.applied, self.stamp.0, self.tenure.0, self.last_id];
        let channels = self.channels().map(Channel::hash);
        let proxies = self.proxies.values().map(|proxy| proxy.hash());
        let lanes = self.lanes().map(Lane::hash);
        let users = self.users().map(|user| state_hash::of_value(HashKind::User, &**user));
        let keys = self.access_keys().map(|key| state_hash::of_value(HashKind::AccessKey, key));
        let hosts = self.hosts().map(|host| state_hash::of_value(HashKind::Host, &host));
        let webhooks = (self.webhooks.iter())
            .map(|(id, webhook)| state_hash::of_value(HashKind::Webhook, &(id, &**webhook)));
        let clusters = self
            .member_clusters()
            .map(|member| state_hash::of_value(HashKind::MemberCluster, &**member));
        let member_extras = self
            .member_extras
            .iter()
            .map(|extras| state_hash::of_value(HashKind::MemberExtras, &extras));
        let cluster_reports =
            self.cluster_reports().map(|seen| state_hash::of_value(HashKind::Sighting, &seen));
        let bridges = self.bridges().map(Bridge::hash);
        let spared =
            self.spared.iter().map(|(id, n)| state_hash::of_words(HashKind::Spared, [id.0, *n]));
        channels
            .chain(proxies)
            .chain(lanes)
            .chain(users)
            .chain(keys)
            .chain(self.lifetimes.terms())
            .chain(self.transaction_ids.terms())
            .chain(hosts)
            .chain(webhooks)
            .chain(self.schedule_terms())
            .chain(self.quota_terms())
            .chain(self.stack_trace_terms())
            .chain(self.cancelled_job_terms())
            .chain(self.archive_terms())
            .chain(self.erasure_terms())
            .chain(self.hold_term())
            .chain(self.restricted_lane_terms())
            .chain(self.time_offset_terms())
            .chain(clusters)
            .chain(member_extras)
            .chain(cluster_reports)
            .chain(bridges)
            .chain([self.move_tasks_hash()])
            .chain(spared)
            .chain(
                (!self.level.follows(OldRule::LevelIsNotHashed)).then(|| {
                    state_hash::of_words(HashKind::Protocol, [self.level.version().into()])
                }),
            )
            .chain(self.channels().flat_map(Channel::predecessor_terms))
            .fold(state_hash::of_words(HashKind::Machine, globals), u64::wrapping_add)
    }

    /// The hash computed from scratch instead of from cached sums.
    pub fn recompute_hash(&self) -> u64 {
        let mut copy = self.clone();
        copy.resum();
        copy.hash()
    }

    /// Recomputes all cached sums.
    pub(super) fn resum(&mut self) {
        self.channels.values_mut().for_each(|channel| Arc::make_mut(channel).resum());
        self.proxies.values_mut().for_each(|proxy| Arc::make_mut(proxy).resum());
        self.lanes.values_mut().for_each(|lane| Arc::make_mut(lane).resum());
        self.transaction_ids.resum();
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn add_channel(&mut self, name: Name, qos: Qos) -> ChannelId {
        let id = ChannelId(self.next_id());
        self.names.insert(name.clone(), id);
        let mut channel = Channel::new(id, name, qos);
        channel.enter_level(self.level);
        channel.begin_unclaimed(false);
        self.channels.insert(id, Arc::new(channel));
        self.touched.insert(id);
        self.resolve(id);
        id
    }
}
