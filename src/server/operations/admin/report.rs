//! Converts the state machine's and Raft's state to the values of the admin protocol.
//!
//! Subscriptions are reported without their filters, which the operation `filters` lists.

use std::collections::BTreeMap;

use crate::core::consensus;
use crate::core::delivery::{MachinePair, ProxyStats, Stats};
use crate::core::intake::LaneTurns;
use crate::core::machine::{Admin, Channel, Lane, Machine, Proxy};
use crate::core::session;
use crate::types::{ChannelId, LaneId, Name, Outcome, Seq, Side};
use crate::wire::admin::{
    AdminReport, ChannelEntry, ChannelReport, DeadLetterLedger, LaneReport, Member, MemberEntry,
    ProxyReport, Role, SnapshotReport, Suppliers, Turns, WaitingEvents,
};

/// The most proxies or lanes that are visited under a lock, or without yielding to other tasks.
pub(super) const PAGE_ITEMS: usize = 1_000;

/// Reports a channel and its proxies, without the leader's soft state and without lanes.
pub fn channel(machines: &MachinePair, id: ChannelId) -> Option<ChannelReport> {
    let (machine, defined) = (machines.of(id), machines.replicated().channel(id)?);
    let channel = machine.channel(id)?;
    let history = channel.admission().history;
    let mut proxies = Vec::with_capacity(channel.proxies().count());
    proxies.extend(machine.proxies(id).map(|found| proxy(machine, found)));
    Some(ChannelReport {
        id: channel.id(),
        name: channel.name().clone(),
        accepted: channel.accepted(),
        retained: channel.retained().events,
        retained_bytes: channel.retained().bytes,
        pending_bytes: channel.pending().bytes,
        no_interest: channel.no_interest(),
        waiting_for_proxy: waiting_events(machine, channel),
        expired_proxies: channel.expired_proxies(),
        last_seq: last_seq(channel),
        first_retained: channel.first_retained(),
        max_queue_bytes: channel.admission().max_queue_bytes,
        history_events: history.events,
        history_bytes: history.bytes,
        history_age_ms: history.age_ms,
        qos: channel.qos().clone(),
        admins: admins(machines.replicated(), defined),
        subscribers: 0,
        subscriber_turns: Turns::default(),
        dead_letters: dead_letters(machine, channel),
        proxies,
        erasure_checksum: machines.replicated().erasure_checksum(channel.name()),
        suppliers: Suppliers::default(),
        best_effort: channel.admission().best_effort,
    })
}

fn waiting_events(machine: &Machine, channel: &Channel) -> Option<WaitingEvents> {
    let waiting = channel.holds_unclaimed().then(|| channel.unclaimed())?;
    let percent_of_limit = machine.unclaimed_percent(channel);
    Some(WaitingEvents { events: waiting.events, bytes: waiting.bytes, percent_of_limit })
}

/// The sequence of the channel's newest event, or 0 if there is none.
pub fn last_seq(channel: &Channel) -> Seq {
    if channel.accepted() == 0 { 0 } else { channel.next_seq() - 1 }
}

/// The ledger of a dead-letter channel.
pub fn dead_letter_ledger(channel: &Channel) -> DeadLetterLedger {
    let counts = channel.dead_letter_counts();
    DeadLetterLedger {
        dead_channel: channel.name().clone(),
        kept: channel.dead_letter_count(),
        kept_bytes: channel.retained().bytes,
        replayed: counts.replayed,
        dropped: counts.dropped,
        pushed_out: counts.pushed_out,
        lost: counts.lost,
    }
}

/// The dead-letter ledger of a channel, or of a dead-letter channel itself.
fn dead_letters(machine: &Machine, channel: &Channel) -> Option<DeadLetterLedger> {
    match channel.is_dead_letters() {
        true => Some(dead_letter_ledger(channel)),
        false => machine.channel_by_name(&channel.name().dead_letter()).map(dead_letter_ledger),
    }
}

/// Reports a channel's consumer admins, then its supplier admins, each sorted by name.
pub fn admins(machine: &Machine, channel: &Channel) -> Vec<AdminReport> {
    let mut counts = BTreeMap::<_, u64>::new();
    let consumers = machine.proxies(channel.id()).map(|proxy| (Side::Consumer, proxy.admin()));
    let suppliers = machine.lanes_of(channel.id()).map(|lane| (Side::Supplier, lane.admin()));
    consumers.chain(suppliers).for_each(|admin| *counts.entry(admin).or_default() += 1);
    let report = |side: Side, (name, admin): (Name, Admin)| {
        let proxies = counts.get(&(side, &name)).copied().unwrap_or(0);
        let Admin { qos, suspended, types } = admin;
        let types = types.without_filter();
        AdminReport { name, side, qos, suspended, types, proxies }
    };
    let of = |side: Side| channel.admins().iter(side).map(move |admin| report(side, admin));
    of(Side::Consumer).chain(of(Side::Supplier)).collect()
}

/// Reports a channel's lanes, and which of them are connected to this node.
pub fn suppliers(
    machines: &MachinePair,
    channel: &Channel,
    connected: &session::Suppliers,
    lane_turns: impl Fn(&[(ChannelId, LaneId)]) -> Vec<LaneTurns>,
) -> Suppliers {
    let machine = machines.replicated();
    let ids: Vec<_> =
        machine.lanes_of(channel.id()).map(|lane| (channel.id(), lane.id())).collect();
    // Each page takes a lock that publishes need too.
    let pages = || ids.chunks(PAGE_ITEMS);
    let lane_turns: BTreeMap<_, _> =
        ids.iter().map(|(_, lane)| *lane).zip(pages().flat_map(lane_turns)).collect();
    let turns = |lane: &Lane| lane_turns.get(&lane.id()).copied().unwrap_or_default();
    let connected: BTreeMap<_, _> =
        pages().flat_map(|page| connected.of(page.iter().map(|(_, lane)| *lane))).collect();
    let now = |lane: &Lane| connected.get(&lane.id());
    let shares = |lane: &&Lane| {
        lane.name().is_none()
            && *lane.admin() == Name::default_admin()
            && lane.qos().is_empty()
            && !lane.is_suspended()
            && !now(lane).is_some_and(|connected| connected.pulled)
    };
    // Publishes on a best-effort channel are not replicated, so read the in-memory lane.
    let used = |lane: &Lane| {
        let machine = machines.of_lane(lane.id());
        let lane = machine.lane(lane.id()).unwrap_or(lane);
        (lane.next_sequence() - 1, machine.stamp().0.saturating_sub(lane.last_used().0) / 1000)
    };
    let report = |lane: &Lane| LaneReport {
        lane: lane.id().to_string(),
        name: lane.name().cloned(),
        admin: lane.admin().clone(),
        qos: lane.qos().clone(),
        suspended: lane.is_suspended(),
        epoch: lane.epoch(),
        last_sequence: used(lane).0,
        connected: now(lane).is_some(),
        pulled: now(lane).is_some_and(|connected| connected.pulled),
        polls: now(lane).map_or(0, |connected| connected.polls),
        turns: turns(lane).turns,
        waiting_ms: turns(lane).waiting_ms,
        longest_wait_ms: turns(lane).longest_wait_ms,
        idle_ms: used(lane).1,
    };
    let (shared, own): (Vec<_>, Vec<_>) = machine.lanes_of(channel.id()).partition(shares);
    let clients = shared.iter().filter(|lane| now(lane).is_some()).count() as u64;
    let shared: Vec<LaneTurns> = shared.into_iter().map(turns).collect();
    Suppliers {
        shared_lanes: shared.len() as u64,
        clients,
        turns: shared.iter().map(|lane| lane.turns).sum(),
        waiting_ms: shared.iter().map(|lane| lane.waiting_ms).max().unwrap_or(0),
        longest_wait_ms: shared.iter().map(|lane| lane.longest_wait_ms).max().unwrap_or(0),
        lanes: own.into_iter().map(report).collect(),
    }
}

/// Reports a durable proxy, without the leader's soft state.
pub fn proxy(machine: &Machine, proxy: &Proxy) -> ProxyReport {
    let ended = |outcome| proxy.counts().get(outcome);
    let service = proxy.service();
    ProxyReport {
        id: proxy.id(),
        name: proxy.name().clone(),
        offered: machine.offered(proxy),
        acked: ended(Outcome::Acked),
        filtered: ended(Outcome::Filtered),
        expired: ended(Outcome::Expired),
        discarded: ended(Outcome::Discarded),
        dead_lettered: ended(Outcome::DeadLettered),
        skipped: ended(Outcome::Skipped),
        pending: machine.pending(proxy),
        in_flight: 0,
        clients: 0,
        ack_wait_ms: service.ack_wait_ms,
        max_deliveries: service.max_deliveries,
        max_in_flight: service.max_in_flight,
        inactivity_expiry_ms: service.inactivity_ms,
        last_active_us: machine.calendar().date(proxy.last_active()).0,
        exclusive: service.exclusive,
        holder: proxy.holder().filter(|_| service.exclusive).map(|member| member.to_string()),
        fencing_token: Some(proxy.fencing()).filter(|token| service.exclusive && *token > 0),
        standby: Vec::new(),
        admin: proxy.admin().clone(),
        qos: proxy.qos().clone(),
        suspended: proxy.is_suspended(),
        types: proxy.types().without_filter(),
        turns: 0,
        waiting_ms: 0,
        longest_wait_ms: 0,
    }
}

/// Adds the leader's soft state of plain subscribers.
pub fn add_subscribers(channels: &mut [ChannelReport], stats: &Stats) {
    for channel in channels {
        let Some(all) = stats.subscribers.get(&channel.id) else { continue };
        let ProxyStats { clients, turns, waiting_ms, longest_wait_ms, .. } = *all;
        channel.subscribers = clients;
        channel.subscriber_turns = Turns { turns, waiting_ms, longest_wait_ms };
    }
}

/// Adds the leader's soft state of a durable proxy.
pub fn add_stats(proxy: &mut ProxyReport, stats: &ProxyStats) {
    (proxy.in_flight, proxy.clients) = (stats.in_flight, stats.clients);
    (proxy.turns, proxy.waiting_ms) = (stats.turns, stats.waiting_ms);
    proxy.longest_wait_ms = stats.longest_wait_ms;
    if proxy.exclusive {
        proxy.standby = stats.standby.iter().map(ToString::to_string).collect();
    }
}

/// Summarizes all channels but `@system`, sorted by name.
pub fn entries(machines: &MachinePair) -> Vec<ChannelEntry> {
    let entry = |channel: &Channel| ChannelEntry {
        id: channel.id(),
        name: channel.name().clone(),
        last_seq: last_seq(channel),
        retained: channel.retained().events,
        proxies: channel.proxies().count() as u64,
        proxies_hidden: false,
        best_effort: channel.admission().best_effort,
    };
    let listed =
        machines.all_channels().filter(|channel| !channel.is_system() && !channel.is_attempts());
    let mut entries: Vec<_> = listed.map(entry).collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries
}

/// Snapshots sent and received by this node.
pub fn snapshots(counts: consensus::SnapshotCounts) -> SnapshotReport {
    let consensus::SnapshotCounts { sent, sent_bytes, received, received_bytes, receiving } =
        counts;
    SnapshotReport { sent, sent_bytes, received, received_bytes, receiving }
}

/// The role of this node.
pub fn role(role: consensus::Role) -> Role {
    match role {
        consensus::Role::Leader => Role::Leader,
        consensus::Role::Follower => Role::Follower,
        consensus::Role::Candidate => Role::Candidate,
        consensus::Role::Learner => Role::Learner,
        consensus::Role::Stopped => Role::Down,
    }
}

/// Reports a member from the Raft configuration, without checking whether it is up.
pub fn member_entry(
    info: &consensus::MemberInfo,
    leader: Option<&consensus::Member>,
) -> MemberEntry {
    let member = &info.member;
    let role = match info.voter {
        _ if leader.is_some_and(|leader| leader.id == member.id) => Role::Leader,
        true => Role::Follower,
        false => Role::Learner,
    };
    MemberEntry {
        id: member.id,
        addr: member.client_addr.clone(),
        peer_addr: member.peer_addr.clone(),
        admin_addr: member.admin_addr.clone(),
        role,
        matched: info.matched,
    }
}

/// Converts a member to its wire type.
pub fn member(member: &consensus::Member) -> Member {
    Member {
        id: member.id,
        peer_addr: member.peer_addr.clone(),
        client_addr: member.client_addr.clone(),
        admin_addr: member.admin_addr.clone(),
    }
}

/// Converts a member from its wire type.
pub fn to_consensus(member: Member) -> consensus::Member {
    let Member { id, peer_addr, client_addr, admin_addr } = member;
    consensus::Member { id, peer_addr, client_addr, admin_addr }
}
