//! What release 92f3b9c7 added to `aqueduct::wire::admin`.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use aqueduct::types::{
    ChannelId, ChannelSet, ClusterId, Direction, EventBytes, FilterErrors, HostLoad, HostState,
    LaneId, Leg, Level, Name, NodeId, OnFilterError, Payload, Property, ProxyId, Qos, QosChange,
    QosKey, QosSetting, QosSource, QosValues, Rejection, Rights, Seq, SeqRange, Side, Start,
    Subscription, Timestamp, TokenDigest, TypePattern, User, UserRole, Webhook, WebhookMode,
    WebhookSecret, WebhookUrl,
};
use aqueduct::wire::admin::{
    AdminFilter, AdminService, AdminServiceClient, AdminServiceRequest, AdminServiceResponse,
    Answer, BridgeFilters, CallerReport, ChannelCounts, ChannelEntry, ChannelFilters, ChannelOrder,
    ChannelReport, ChannelSummary, ChannelTotals, ChannelsWithSystem, ClusterStatus,
    ConnectionConsumer, ConnectionLane, ConnectionList, ConnectionReport, Cut, DeadLetterDetail,
    DeadLetterLedger, DeadLetterList, DeadLetterOutcome, DeadLetterPlace, DeadLetterReport,
    DeadLetterResult, DeadLettersDone, DedupReport, EventPage, EventQuery, EventState,
    ExplainDetails, ExplainReport, FilterChanged, HOSTS_SINCE, HostEntry, HostList, HostReport,
    HostReported, HostWeight, LegFilter, LegReport, MismatchReport, NodeEntry, NodeList,
    NodeReport, OVERVIEW_CHANNELS_MAX, OVERVIEW_SINCE, Overview, OverviewQuery, PoolWeights,
    PropertyReport, PropertyValue, ProxyCreated, ProxyExplanation, ProxyFilter, ProxyMoved,
    ProxyReport, ProxySpec, PurgeCursor, Purged, QosFault, QosReport, QosSource as AdminQosSource,
    QosSpec, QosValidation, RetainedEvent, SYSTEM_SINCE, StatusWithSystem, SystemEvent,
    SystemReport, Target, UnansweredNode, UnreadableEvent, UserChange, UserList, UserReport,
    WebhookAnswer, WebhookChange, WebhookCreated, WebhookList, WebhookReport, WebhookSpec,
    parse_qos_spec, qos_spec,
};
use aqueduct::wire::{DeadLetter, Delivery};
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    DeadLetterDetail { letter: DeadLetterReport, lane: String, sequence: u64, event_base64: String }
    DeadLetterLedger {
        dead_channel: Name, kept: u64, kept_bytes: u64, replayed: u64, dropped: u64,
        pushed_out: u64, lost: u64,
    }
    DeadLetterList { ledger: DeadLetterLedger, letters: Vec<DeadLetterReport> }
    DeadLetterOutcome {
        result: DeadLetterResult, letters: SeqRange, channel: Option<Name>, first_seq: Option<Seq>,
        error: Option<Rejection>,
    }
    DeadLetterReport {
        seq: Seq, channel: Option<Name>, origin_seq: Seq, proxy: Name, proxy_gone: bool,
        attempts: u32, reason: String, size: u32, given_up_us: u64, age_ms: u64,
    }
    DeadLettersDone {
        dead_channel: Name, replayed: u64, dropped: u64, unknown: u64, refused: u64,
        outcomes: Vec<DeadLetterOutcome>,
    }
    ProxySpec { name: Name, start: Start, admin: Option<Name>, qos: QosSpec, types: Subscription }
}

fields! {
    AdminFilter { name: Name, side: Side, filter: Option<String> }
    BridgeFilters { legs: Vec<LegFilter> }
    CallerReport { name: String, kind: String, rights: Rights }
    ChannelCounts {
        proxies: u64, accepted: u64, acked: u64, pending: u64, pending_bytes: u64, retained: u64,
        retained_bytes: u64, dead_letters: u64,
    }
    ChannelFilters {
        channel: Name, admins: Vec<AdminFilter>, proxies: Vec<ProxyFilter>,
        subscriber_errors: FilterErrors,
    }
    ChannelSummary {
        name: Name, best_effort: bool, full: bool, max_queue_bytes: u64, last_seq: Seq,
        counts: ChannelCounts,
    }
    ChannelTotals { channels: u64, full_channels: u64, counts: ChannelCounts }
    ChannelsWithSystem { channels: Vec<ChannelEntry>, system: Option<ChannelEntry> }
    ConnectionConsumer { channel: Name, proxy: Option<Name>, in_flight: u64 }
    ConnectionLane { channel: Name, lane: String, name: Option<Name> }
    ConnectionList { connections: Vec<ConnectionReport>, unanswered: Vec<UnansweredNode> }
    ConnectionReport {
        id: String, user: String, name: String, addr: String, adapter: String, kind: String,
        node: NodeId, via: Option<NodeId>, age_ms: u64, lanes: u64, publishes: Vec<ConnectionLane>,
        consumers: u64, consumes: Vec<ConnectionConsumer>, in_flight: u64,
    }
    DeadLetterPlace { channel: Name, seq: Seq, reason: String }
    DedupReport { ids: u64, ids_max: u64, span_ms: u64, window_ms: u64, forgotten_early: u64 }
    EventPage {
        channel: Name, channel_id: ChannelId, cluster_id: ClusterId, events: Vec<RetainedEvent>,
        unreadable: Vec<UnreadableEvent>, filter_errors: FilterErrors, first_retained: Seq,
        next: Seq, end: Seq,
    }
    EventQuery {
        from: Start, end: Option<Seq>, max: Option<u64>, types: Vec<TypePattern>,
        filter: Option<String>, proxy: Option<Name>,
    }
    ExplainDetails {
        mismatch: Option<MismatchReport>, consumer: Option<String>, in_flight_ms: Option<u64>,
        deliveries: Option<u32>, until_us: Option<u64>, waits_for: Option<Seq>,
        dead_letter: Option<DeadLetterPlace>, start_seq: Option<Seq>, pending: Option<u64>,
        oldest_pending: Option<Seq>, webhook: Option<Box<WebhookReport>>,
    }
    ExplainReport {
        channel: Name, seq: Option<Seq>, retained: bool, accepted_us: Option<u64>, summary: String,
        proxies: Vec<ProxyExplanation>,
    }
    FilterChanged {
        channel: Name, level: Level, name: Name, old_filter: Option<String>, filter: Option<String>,
        cut: Cut,
    }
    HostEntry {
        name: Name, pool: Option<Name>, state: HostState, weight: u32, load: HostLoad, age_ms: u64,
        drained: bool, reason: Option<String>, service: Option<String>, node: Option<NodeId>,
    }
    HostList { hosts: Vec<HostEntry> }
    HostReport {
        name: Name, pool: Option<Name>, service: Option<String>, load: HostLoad,
        problem: Option<String>, instance: u64, with_pool: bool,
    }
    HostReported { host: HostEntry, pool: Option<PoolWeights> }
    HostWeight { name: Name, state: HostState, weight: u32, service: Option<String> }
    LegFilter {
        bridge: Name, way: Direction, local: Name, remote: Name, filter: Option<String>,
        admin_filter: Option<String>, errors: Option<FilterErrors>,
    }
    MismatchReport {
        admin: Option<Name>, filter: Option<String>, part: String,
        values: BTreeMap<String, serde_json::Value>, error: Option<String>,
    }
    NodeEntry { report: NodeReport, http_url: Option<String> }
    NodeList { cluster_id: ClusterId, leader: Option<NodeId>, term: u64, nodes: Vec<NodeEntry> }
    Overview { time_ms: u64, totals: ChannelTotals, matched: u64, channels: Vec<ChannelSummary> }
    OverviewQuery { search: String, order: ChannelOrder, offset: u64, max: u64, stale: bool }
    PoolWeights { pool: Name, hosts: Vec<HostWeight> }
    ProxyExplanation {
        name: Name, state: EventState, reason: String, cause: String, details: ExplainDetails,
    }
    ProxyFilter {
        name: Name, admin: Name, filter: Option<String>, admin_filter: Option<String>,
        on_filter_error: OnFilterError, errors: FilterErrors, watermark: Option<Seq>,
        unevaluated: u64,
    }
    ProxyMoved {
        channel: Name, before: Box<ProxyReport>, proxy: ProxyReport, position: Seq,
        warning: Option<String>,
    }
    PurgeCursor { proxy: ProxyId, from: Seq, end: Seq }
    Purged {
        channel: Name, purged: u64, filter_errors: FilterErrors, unreadable: Vec<UnreadableEvent>,
        proxy: ProxyReport, next: Option<PurgeCursor>,
    }
    RetainedEvent {
        seq: Seq, lane: LaneId, sequence: u64, accepted_us: u64, dead_letter: Option<DeadLetter>,
        event: EventBytes,
    }
    StatusWithSystem { status: ClusterStatus, system: Option<ChannelReport> }
    SystemEvent {
        id: String, kind: String, subject: String, time: Timestamp, reporter: Option<NodeId>,
        data: serde_json::Value,
    }
    SystemReport { system: Option<ChannelReport> }
    UnansweredNode { node: NodeId, reason: String }
    UnreadableEvent { seq: Seq, reason: String }
    UserChange {
        publish: Option<ChannelSet>, consume: Option<ChannelSet>, manage: Option<ChannelSet>,
        role: Option<Option<UserRole>>, max_connections: Option<Option<u32>>,
        hosts: Option<ChannelSet>,
    }
    UserList { users: Vec<UserReport> }
    UserReport { name: Name, rights: Rights, previous_token_until_ms: Option<u64> }
    WebhookAnswer { at_us: u64, seq: Seq, status: Option<u16>, text: String, took_ms: u64 }
    WebhookChange {
        url: Option<WebhookUrl>, secret: Option<WebhookSecret>, mode: Option<WebhookMode>,
    }
    WebhookCreated { proxy: ProxyCreated, webhook: WebhookReport, has_secret: bool }
    WebhookList { channel: Name, webhooks: Vec<WebhookReport> }
    WebhookReport {
        channel: Name, proxy: Name, url: String, mode: WebhookMode, owner: Name, state: String,
        reason: Option<String>, next_attempt_us: Option<u64>, last_answer: Option<WebhookAnswer>,
        last_failure: Option<WebhookAnswer>, delivered: u64, failed: u64, other_consumers: u64,
    }
    WebhookSpec { url: WebhookUrl, secret: WebhookSecret, mode: WebhookMode, any_secret: bool }
}

enums! {
    DeadLetterResult { Replayed, Dropped, Unknown, Refused }
    AdminQosSource { Default, Channel, Admin, Proxy, SupplierAdmin, Lane }
}

variants! {
    AdminServiceRequest {
        SetFilter { target: Target, filter: Option<String> }, Filters { channel: Name },
        BridgeFilters, Explain { channel: Name, seq: Option<Seq>, proxy: Option<Name> },
        Events { channel: Name, query: EventQuery }, Event { channel: Name, seq: Seq },
        Purge { channel: Name, proxy: Name, filter: Option<String>, cursor: Option<PurgeCursor> },
        Seek { channel: Name, proxy: Name, start: Start },
        AddUser { name: Name, rights: Rights, token: TokenDigest },
        ChangeUser { name: Name, change: UserChange },
        RotateUser { name: Name, token: TokenDigest, overlap_ms: u64 }, RemoveUser { name: Name },
        Users, Whoami, Connections, NodeConnections, CloseConnection { id: String },
        CloseNodeConnection { id: String },
        CreateWebhook { channel: Name, wish: ProxySpec, webhook: WebhookSpec },
        SetWebhook { channel: Name, proxy: Name, webhook: WebhookChange },
        RemoveWebhook { channel: Name, proxy: Name }, Webhooks { channel: Name },
        Dedup { channel: Name }, Overview { query: OverviewQuery }, Nodes, HttpUrl,
        ReportHost { report: HostReport }, ReportNode { node: NodeId, load: HostLoad }, Hosts,
        DrainHost { name: Name, drained: bool }, ForgetHost { name: Name }, Traffic { pool: Name },
        System { stale: bool }, Announce { events: Vec<SystemEvent> },
    }
    AdminServiceResponse {
        SetFilter { 0: Result<Answer<FilterChanged>, Rejection> },
        Filters { 0: Result<Answer<ChannelFilters>, Rejection> },
        BridgeFilters { 0: Result<Answer<BridgeFilters>, Rejection> },
        Explain { 0: Result<Answer<ExplainReport>, Rejection> },
        Events { 0: Result<Answer<EventPage>, Rejection> },
        Event { 0: Result<Answer<RetainedEvent>, Rejection> },
        Purge { 0: Result<Answer<Purged>, Rejection> },
        Seek { 0: Result<Answer<ProxyMoved>, Rejection> },
        AddUser { 0: Result<Answer<UserReport>, Rejection> },
        ChangeUser { 0: Result<Answer<UserReport>, Rejection> },
        RotateUser { 0: Result<Answer<UserReport>, Rejection> },
        RemoveUser { 0: Result<Answer<UserReport>, Rejection> },
        Users { 0: Result<Answer<UserList>, Rejection> },
        Whoami { 0: Result<CallerReport, Rejection> },
        Connections { 0: Result<Answer<ConnectionList>, Rejection> },
        NodeConnections { 0: Result<Vec<ConnectionReport>, Rejection> },
        CloseConnection { 0: Result<Answer<ConnectionReport>, Rejection> },
        CloseNodeConnection { 0: Result<ConnectionReport, Rejection> },
        CreateWebhook { 0: Result<Answer<WebhookCreated>, Rejection> },
        SetWebhook { 0: Result<Answer<WebhookReport>, Rejection> },
        RemoveWebhook { 0: Result<Answer<WebhookReport>, Rejection> },
        Webhooks { 0: Result<Answer<WebhookList>, Rejection> },
        Dedup { 0: Result<Answer<DedupReport>, Rejection> },
        Overview { 0: Result<Answer<Overview>, Rejection> },
        Nodes { 0: Result<Answer<NodeList>, Rejection> },
        HttpUrl { 0: Result<Option<String>, Rejection> },
        ReportHost { 0: Result<HostReported, Rejection> },
        ReportNode { 0: Result<HostList, Rejection> },
        Hosts { 0: Result<Answer<HostList>, Rejection> },
        DrainHost { 0: Result<Answer<HostEntry>, Rejection> },
        ForgetHost { 0: Result<Answer<HostEntry>, Rejection> },
        Traffic { 0: Result<Answer<PoolWeights>, Rejection> },
        System { 0: Result<Answer<SystemReport>, Rejection> },
        Announce { 0: Result<(), Rejection> },
    }
    ChannelOrder { Name, Pending, DeadLetters, Fullness }
    EventState {
        Waiting, InFlight, Acked, Filtered, Expired, Discarded, DeadLettered, Skipped, Unknown,
    }
}

traits! {
    AdminFilter { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    BridgeFilters { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    CallerReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelCounts {
        Clone, Copy, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync,
    }
    ChannelFilters { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelOrder { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelSummary { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelTotals { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelsWithSystem { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    ConnectionConsumer { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ConnectionLane { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ConnectionList { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ConnectionReport {
        Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync,
    }
    DeadLetterDetail { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    DeadLetterLedger { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    DeadLetterList { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    DeadLetterOutcome { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    DeadLetterPlace { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    DeadLetterReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    DeadLetterResult { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    DeadLettersDone { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    DedupReport { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    EventPage { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    EventQuery { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    EventState {
        Clone, Copy, Debug, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize, Sync,
    }
    ExplainDetails { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ExplainReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    FilterChanged { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostEntry { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostList { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostReported { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostWeight { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    LegFilter { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    MismatchReport { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    NodeEntry { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    NodeList { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    Overview { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    OverviewQuery { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    PoolWeights { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ProxyExplanation { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ProxyFilter { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ProxyMoved { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    ProxySpec { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    PurgeCursor { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    Purged { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    AdminQosSource { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    RetainedEvent { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    StatusWithSystem { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    SystemEvent { Clone, Debug, Default, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    SystemReport { Clone, Debug, Default, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    UnansweredNode { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    UnreadableEvent { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    UserChange { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    UserList { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    UserReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookAnswer { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookChange { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookCreated { Clone, Debug, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    WebhookList { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookReport { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookSpec { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
}

const _: usize = ConnectionReport::LISTED_MAX;
const _: &'static str = ConnectionReport::CLOSED_BY_OPERATOR;
const _: u16 = HOSTS_SINCE;
const _: u64 = OVERVIEW_CHANNELS_MAX;
const _: u16 = OVERVIEW_SINCE;
const _: u16 = SYSTEM_SINCE;

#[rustfmt::skip]
mod admin_filter_functions {
    use super::*;

    fn new(side: Side, name: Name, filter: Option<String>) -> AdminFilter {
        AdminFilter::new(side, name, filter)
    }
}

#[rustfmt::skip]
mod bridge_filters_functions {
    use super::*;

    fn of<'a>(this: &'a BridgeFilters, bridge: &Name, report: &LegReport) -> Option<&'a LegFilter> {
        BridgeFilters::of(this, bridge, report)
    }
}

#[rustfmt::skip]
mod caller_report_functions {
    use super::*;

    fn new(name: String, kind: String, rights: Rights) -> CallerReport {
        CallerReport::new(name, kind, rights)
    }
}

#[rustfmt::skip]
mod channel_filters_functions {
    use super::*;

    fn new(channel: Name) -> ChannelFilters { ChannelFilters::new(channel) }
    fn admin<'a>(this: &'a ChannelFilters, side: Side, name: &Name) -> Option<&'a AdminFilter> {
        ChannelFilters::admin(this, side, name)
    }
    fn proxy<'a>(this: &'a ChannelFilters, name: &Name) -> Option<&'a ProxyFilter> {
        ChannelFilters::proxy(this, name)
    }
}

#[rustfmt::skip]
mod channel_summary_functions {
    use super::*;

    fn new(name: Name, counts: ChannelCounts) -> ChannelSummary {
        ChannelSummary::new(name, counts)
    }
}

#[rustfmt::skip]
mod connection_consumer_functions {
    use super::*;

    fn new(channel: Name, proxy: Option<Name>, in_flight: u64) -> ConnectionConsumer {
        ConnectionConsumer::new(channel, proxy, in_flight)
    }
}

#[rustfmt::skip]
mod connection_lane_functions {
    use super::*;

    fn new(channel: Name, lane: String, name: Option<Name>) -> ConnectionLane {
        ConnectionLane::new(channel, lane, name)
    }
}

#[rustfmt::skip]
mod dead_letter_place_functions {
    use super::*;

    fn new(channel: Name, seq: Seq, reason: String) -> DeadLetterPlace {
        DeadLetterPlace::new(channel, seq, reason)
    }
}

#[rustfmt::skip]
mod dead_letters_done_functions {
    use super::*;

    fn new(dead_channel: Name) -> DeadLettersDone { DeadLettersDone::new(dead_channel) }
    fn add(this: &mut DeadLettersDone, outcome: DeadLetterOutcome) {
        DeadLettersDone::add(this, outcome)
    }
}

#[rustfmt::skip]
mod event_page_functions {
    use super::*;

    fn new(cluster_id: ClusterId, channel: Name, channel_id: ChannelId) -> EventPage {
        EventPage::new(cluster_id, channel, channel_id)
    }
}

#[rustfmt::skip]
mod event_query_functions {
    use super::*;

    fn after(this: &EventQuery, page: &EventPage) -> Option<EventQuery> {
        EventQuery::after(this, page)
    }
}

#[rustfmt::skip]
mod event_state_functions {
    use super::*;

    fn as_str(this: EventState) -> &'static str { EventState::as_str(this) }
}

#[rustfmt::skip]
mod explain_report_functions {
    use super::*;

    fn new(channel: Name, seq: Option<Seq>) -> ExplainReport { ExplainReport::new(channel, seq) }
}

#[rustfmt::skip]
mod filter_changed_functions {
    use super::*;

    fn new(target: &Target, old_filter: Option<String>, filter: Option<String>, cut: Cut) -> FilterChanged {
        FilterChanged::new(target, old_filter, filter, cut)
    }
}

#[rustfmt::skip]
mod host_entry_functions {
    use super::*;

    fn new(name: Name, state: HostState) -> HostEntry { HostEntry::new(name, state) }
}

#[rustfmt::skip]
mod host_list_functions {
    use super::*;

    fn new(hosts: Vec<HostEntry>) -> HostList { HostList::new(hosts) }
}

#[rustfmt::skip]
mod host_report_functions {
    use super::*;

    fn new(name: Name) -> HostReport { HostReport::new(name) }
}

#[rustfmt::skip]
mod host_reported_functions {
    use super::*;

    fn new(host: HostEntry, pool: Option<PoolWeights>) -> HostReported {
        HostReported::new(host, pool)
    }
}

#[rustfmt::skip]
mod leg_filter_functions {
    use super::*;

    fn new(bridge: &Name, leg: &Leg) -> LegFilter { LegFilter::new(bridge, leg) }
}

#[rustfmt::skip]
mod node_entry_functions {
    use super::*;

    fn new(report: NodeReport, http_url: Option<String>) -> NodeEntry {
        NodeEntry::new(report, http_url)
    }
}

#[rustfmt::skip]
mod node_list_functions {
    use super::*;

    fn new(id: ClusterId, leader: Option<NodeId>, term: u64, nodes: Vec<NodeEntry>) -> NodeList {
        NodeList::new(id, leader, term, nodes)
    }
}

#[rustfmt::skip]
mod pool_weights_functions {
    use super::*;

    fn new(pool: Name, hosts: Vec<HostWeight>) -> PoolWeights { PoolWeights::new(pool, hosts) }
}

#[rustfmt::skip]
mod property_report_functions {
    use super::*;

    fn new(property: Property, levels: &[(QosSource, &Qos)]) -> PropertyReport {
        PropertyReport::new(property, levels)
    }
}

#[rustfmt::skip]
mod property_value_functions {
    use super::*;

    fn of(key: QosKey, value: i64) -> aqueduct::types::PropertyValue {
        PropertyValue::of(key, value)
    }
}

#[rustfmt::skip]
mod proxy_explanation_functions {
    use super::*;

    fn new(name: Name, state: EventState, cause: &str, reason: String) -> ProxyExplanation {
        ProxyExplanation::new(name, state, cause, reason)
    }
}

#[rustfmt::skip]
mod proxy_filter_functions {
    use super::*;

    fn new(name: Name, admin: Name) -> ProxyFilter { ProxyFilter::new(name, admin) }
}

#[rustfmt::skip]
mod proxy_moved_functions {
    use super::*;

    fn new(channel: Name, before: ProxyReport, proxy: ProxyReport, position: Seq) -> ProxyMoved {
        ProxyMoved::new(channel, before, proxy, position)
    }
}

#[rustfmt::skip]
mod purge_cursor_functions {
    use super::*;

    fn new(proxy: ProxyId, from: Seq, end: Seq) -> PurgeCursor {
        PurgeCursor::new(proxy, from, end)
    }
}

#[rustfmt::skip]
mod purged_functions {
    use super::*;

    fn new(channel: Name, proxy: ProxyReport, purged: u64) -> Purged {
        Purged::new(channel, proxy, purged)
    }
}

#[rustfmt::skip]
mod qos_report_functions {
    use super::*;

    fn into_values(this: QosReport, above: &[(QosSource, Qos)]) -> QosValues {
        QosReport::into_values(this, above)
    }
}

#[rustfmt::skip]
mod admin_qos_source_functions {
    use super::*;

    fn as_str(this: AdminQosSource) -> &'static str { AdminQosSource::as_str(this) }
}

#[rustfmt::skip]
mod qos_validation_functions {
    use super::*;

    fn settings(level: Level, requested: &QosSpec) -> Result<Vec<QosSetting>, Vec<QosFault>> {
        QosValidation::settings(level, requested)
    }
}

#[rustfmt::skip]
mod retained_event_functions {
    use super::*;

    fn new(seq: Seq, payload: Payload) -> RetainedEvent { RetainedEvent::new(seq, payload) }
    fn into_delivery(this: RetainedEvent) -> Delivery { RetainedEvent::into_delivery(this) }
}

#[rustfmt::skip]
mod unanswered_node_functions {
    use super::*;

    fn new(node: NodeId, reason: String) -> UnansweredNode { UnansweredNode::new(node, reason) }
}

#[rustfmt::skip]
mod unreadable_event_functions {
    use super::*;

    fn new(seq: Seq, reason: String) -> UnreadableEvent { UnreadableEvent::new(seq, reason) }
}

#[rustfmt::skip]
mod user_list_functions {
    use super::*;

    fn new(users: Vec<UserReport>) -> UserList { UserList::new(users) }
}

#[rustfmt::skip]
mod user_report_functions {
    use super::*;

    fn new(user: &User, now: Timestamp) -> UserReport { UserReport::new(user, now) }
}

#[rustfmt::skip]
mod webhook_created_functions {
    use super::*;

    fn new(proxy: ProxyCreated, webhook: WebhookReport, has_secret: bool) -> WebhookCreated {
        WebhookCreated::new(proxy, webhook, has_secret)
    }
}

#[rustfmt::skip]
mod webhook_list_functions {
    use super::*;

    fn new(channel: Name, webhooks: Vec<WebhookReport>) -> WebhookList {
        WebhookList::new(channel, webhooks)
    }
}

#[rustfmt::skip]
mod webhook_report_functions {
    use super::*;

    fn new(channel: Name, proxy: Name, webhook: &Webhook) -> WebhookReport {
        WebhookReport::new(channel, proxy, webhook)
    }
}

#[rustfmt::skip]
mod webhook_spec_functions {
    use super::*;

    fn new(url: WebhookUrl, secret: WebhookSecret) -> WebhookSpec { WebhookSpec::new(url, secret) }
}

#[rustfmt::skip]
mod functions {
    use super::*;

    fn parse_qos_spec(level: Level, requested: &QosSpec) -> Result<Vec<QosChange>, Vec<QosFault>> {
        super::parse_qos_spec(level, requested)
    }
    fn qos_spec(changes: &[QosChange]) -> QosSpec { super::qos_spec(changes) }
}
