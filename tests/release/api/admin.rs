//! The values of `aqueduct::wire::admin` as released.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use aqueduct::types::{
    ChannelId, ChannelSet, ClusterId, EventType, Level, MemberCluster, Name, NodeId, Property,
    ProxyId, Qos, QosChange, Rejection, Seq, SeqRange, Side, Start, Subscription, Tenure, Way,
};
use aqueduct::wire::admin::{
    AdminChanged, AdminList, AdminReport, Answer, Audit, BackupBegun, BackupFile, BackupPiece,
    BackupPlan, BridgeChange, BridgeLag, BridgeList, BridgeRemoved, BridgeReport, ChannelEntry,
    ChannelList, ChannelReport, ClusterChange, ClusterEntry, ClusterInfo, ClusterList, ClusterNode,
    ClusterReport, ClusterStatus, Cut, Joined, LaneReport, LegReport, LetterLedger, LetterList,
    LetterOutcome, LetterReport, LetterResult, LetterShown, LettersDone, Member, MemberEntry,
    Members, NodeAudit, NodeReport, OfferedType, OfferedTypes, Origin, PropertyRange,
    PropertyReport, PropertyValue, ProxyCreated, ProxyReport, ProxyWish, QosFault, QosReport,
    QosSet, QosValidation, QosWish, Role, SnapshotReport, Subscribed, Suppliers, Suspension,
    Target, Transferred, Turns, qos_wish, read_wish, unit,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    BridgeReport {
        name: Name, peer_cluster: Option<ClusterId>, state: String, leader_node: Option<NodeId>,
        lag_events: u64, lag_s: f64, sent: u64, settled: u64, deduplicated: u64, echo_refused: u64,
        addressed_elsewhere: u64, hops_refused: u64, dead_lettered: u64, bytes_saved: u64,
        proxies_lost: u64, last_error: Option<String>, servers: Vec<String>, legs: Vec<LegReport>,
        priorities: BTreeMap<String, i16>, qos: Qos, known_as: Option<Name>,
        standby_for: Option<Name>,
    }
    LegReport {
        way: Way, local: Name, remote: Name, types: Subscription, proxy: Name, lag_events: u64,
        lag_s: f64, bytes_saved: u64, blocked: Option<String>,
    }
    BridgeList { bridges: Vec<BridgeReport> }
    BridgeRemoved { name: Name, left_at_peer: Vec<String> }
    ClusterReport {
        cluster: ClusterId, name: Name, version: String, leader: Option<NodeId>,
        nodes: Vec<ClusterNode>, bridges: Vec<BridgeLag>,
    }
    ClusterNode { id: NodeId, state: String, version: String }
    BridgeLag { name: Name, state: String, lag_events: u64, lag_s: u64 }
    ClusterList { clusters: Vec<ClusterEntry> }
    ClusterEntry {
        name: Name, cluster_id: Option<ClusterId>, member: bool, publish: ChannelSet,
        consume: ChannelSet, refused: u64, last_refusal: Option<String>, last_seen_ms: Option<u64>,
        report: Option<ClusterReport>,
    }
    LetterLedger {
        dead_channel: Name, kept: u64, kept_bytes: u64, replayed: u64, dropped: u64,
        pushed_out: u64, lost: u64,
    }
    LetterList { ledger: LetterLedger, letters: Vec<LetterReport> }
    LetterReport {
        seq: Seq, channel: Option<Name>, origin_seq: Seq, proxy: Name, proxy_gone: bool,
        attempts: u32, reason: String, size: u32, given_up_us: u64, age_ms: u64,
    }
    LetterShown { letter: LetterReport, lane: String, sequence: u64, event_base64: String }
    LetterOutcome {
        result: LetterResult, letters: SeqRange, channel: Option<Name>, first_seq: Option<Seq>,
        error: Option<Rejection>,
    }
    LettersDone {
        dead_channel: Name, replayed: u64, dropped: u64, unknown: u64, refused: u64,
        outcomes: Vec<LetterOutcome>,
    }
    QosFault { code: String, property: String, value: String, allowed: String, message: String }
    PropertyReport {
        property: Property, own: Option<PropertyValue>, inherited: PropertyValue,
        inherited_from: Origin, default: PropertyValue, effective: PropertyValue,
        effective_from: Origin, allowed: String, unit: String, meaning: String,
    }
    QosReport {
        channel: Name, level: Level, admin: Option<Name>, proxy: Option<Name>, lane: Option<Name>,
        best_effort: bool, qos: Qos, properties: Vec<PropertyReport>,
    }
    Cut { index: u64, next_seq: Seq }
    QosSet { report: QosReport, cut: Cut }
    PropertyRange { property: Property, allowed: String, unit: String, default: PropertyValue }
    QosValidation { ok: bool, level: Level, errors: Vec<QosFault>, possible: Vec<PropertyRange> }
    AdminReport {
        name: Name, side: Side, qos: Qos, suspended: bool, types: Subscription, proxies: u64,
    }
    AdminList { channel: Name, admins: Vec<AdminReport> }
    AdminChanged { channel: Name, admin: AdminReport, cut: Cut }
    ProxyWish { name: Name, start: Start, admin: Option<Name>, qos: QosWish, types: Subscription }
    ProxyCreated { channel: Name, created: bool, start_seq: Seq, proxy: ProxyReport }
    Suspension { channel: Name, level: Level, name: Name, suspended: bool, cut: Cut }
    Subscribed { channel: Name, level: Level, name: Name, types: Subscription, cut: Cut }
    OfferedType { event_type: EventType, events: u64 }
    OfferedTypes { channel: Name, types: Vec<OfferedType> }
    Answer<u64> {
        answered_by: NodeId, role: Role, tenure: Tenure, applied: u64, linearizable: bool,
        stale_ms: u64, value: u64,
    }
    BackupBegun { backup: u64, index: u64 }
    BackupPlan {
        cluster_id: ClusterId, node_id: NodeId, last_index: u64, last_term: u64,
        files: Vec<BackupFile>,
    }
    BackupFile { name: String, len: u64, crc: u32 }
    BackupPiece { base64: String }
    ClusterStatus {
        cluster_id: ClusterId, leader: Option<NodeId>, term: u64, nodes: Vec<NodeReport>,
        channels: Vec<ChannelReport>, bridges: Vec<BridgeReport>,
    }
    NodeReport {
        id: NodeId, addr: String, role: Role, state: String, term: u64, leader: Option<NodeId>,
        tenure: Option<Tenure>, applied: u64, committed: u64, snapshot_index: u64, log_bytes: u64,
        store_bytes: u64, rss_bytes: u64, free_bytes: u64, release: String, protocol: u16,
        snapshots: SnapshotReport,
    }
    SnapshotReport {
        sent: u64, sent_bytes: u64, received: u64, received_bytes: u64, receiving: Option<u8>,
    }
    ChannelReport {
        id: ChannelId, name: Name, accepted: u64, retained: u64, retained_bytes: u64,
        pending_bytes: u64, no_interest: u64, expired_proxies: u64, last_seq: Seq,
        first_retained: Seq, max_queue_bytes: u64, history_events: u64, history_bytes: u64,
        history_age_ms: u64, qos: Qos, admins: Vec<AdminReport>, subscribers: u64,
        subscriber_turns: Turns, dead_letters: Option<LetterLedger>, proxies: Vec<ProxyReport>,
        best_effort: bool, suppliers: Suppliers,
    }
    Turns { turns: u64, waiting_ms: u64, longest_wait_ms: u64 }
    Suppliers {
        shared_lanes: u64, clients: u64, turns: u64, waiting_ms: u64, longest_wait_ms: u64,
        lanes: Vec<LaneReport>,
    }
    LaneReport {
        lane: String, name: Option<Name>, admin: Name, qos: Qos, suspended: bool, epoch: u32,
        last_sequence: u64, connected: bool, pulled: bool, polls: u64, turns: u64, waiting_ms: u64,
        longest_wait_ms: u64, idle_ms: u64,
    }
    ProxyReport {
        id: ProxyId, name: Name, offered: u64, acked: u64, filtered: u64, expired: u64,
        discarded: u64, dead_lettered: u64, skipped: u64, pending: u64, in_flight: u64,
        clients: u64, ack_wait_ms: u64, max_deliveries: u32, max_in_flight: u32,
        inactivity_expiry_ms: u64, last_active_us: u64, exclusive: bool, holder: Option<String>,
        fencing_token: Option<u64>, standby: Vec<String>, admin: Name, qos: Qos, suspended: bool,
        types: Subscription, turns: u64, waiting_ms: u64, longest_wait_ms: u64,
    }
    ChannelEntry {
        id: ChannelId, name: Name, last_seq: Seq, retained: u64, proxies: u64, best_effort: bool,
    }
    ChannelList { channels: Vec<ChannelEntry> }
    Audit { index: u64, equal: bool, nodes: Vec<NodeAudit> }
    NodeAudit { id: NodeId, hash: Option<String>, ledger_ok: bool }
    Member { id: NodeId, peer_addr: String, client_addr: String, admin_addr: String }
    MemberEntry {
        id: NodeId, addr: String, peer_addr: String, admin_addr: String, role: Role,
        matched: Option<u64>,
    }
    Members { members: Vec<MemberEntry> }
    ClusterInfo { cluster_id: ClusterId, leader: Option<Member>, members: Vec<Member> }
    Joined { cluster_id: ClusterId, node_id: NodeId, members: Vec<Member> }
    Transferred { leader: NodeId, term: u64 }
}

enums! {
    BridgeChange { Pause, Resume, Reseed }
    ClusterChange {
        Add { 0: MemberCluster }, Remove { 0: Name }, Reseed { 0: Name },
        Permit { name: Name, publish: Option<ChannelSet>, consume: Option<ChannelSet> },
    }
    LetterResult { Replayed, Dropped, Unknown, Refused }
    Target {
        Channel { channel: Name }, Admin { channel: Name, side: Side, admin: Name },
        Proxy { channel: Name, proxy: Name }, Lane { channel: Name, lane: Name },
    }
    PropertyValue { Flag { 0: bool }, Number { 0: i64 }, Word { 0: String } }
    Origin { Default, Channel, Admin, Proxy, SupplierAdmin, Lane }
    Role { Leader, Follower, Candidate, Learner, Down }
}

traits! {
    BridgeReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    LegReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    BridgeList { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    BridgeChange { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BridgeRemoved { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    ClusterReport { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ClusterNode { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BridgeLag { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ClusterChange { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ClusterList { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ClusterEntry { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    LetterLedger { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    LetterList { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    LetterReport { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    LetterShown { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    LetterResult { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    LetterOutcome { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    LettersDone { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Target { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync, Display }
    QosFault { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    PropertyValue { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync, Display }
    Origin { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    PropertyReport { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    QosReport { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Cut { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    QosSet { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    PropertyRange { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    QosValidation { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    AdminReport { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    AdminList { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    AdminChanged { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ProxyWish { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    ProxyCreated { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Suspension { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Subscribed { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    OfferedType { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    OfferedTypes { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Answer<u64> { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    BackupBegun { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BackupPlan { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BackupFile { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BackupPiece { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Role { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync, Display }
    ClusterStatus { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    NodeReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    SnapshotReport {
        Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync,
    }
    ChannelReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Turns { Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Suppliers { Debug, Clone, Default, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    LaneReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    ProxyReport { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    ChannelEntry { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    ChannelList { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Audit { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    NodeAudit { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Member { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    MemberEntry { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Members { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    ClusterInfo { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Joined { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Transferred { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
}

#[rustfmt::skip]
mod letters_done_functions {
    use super::*;

    fn new(dead_channel: Name) -> LettersDone { LettersDone::new(dead_channel) }
    fn add(this: &mut LettersDone, outcome: LetterOutcome) { LettersDone::add(this, outcome) }
}

#[rustfmt::skip]
mod free_items {
    use super::*;

    fn alias_qos_wish(value: QosWish) -> BTreeMap<String, String> { value }
    fn qos_wish(changes: &[QosChange]) -> QosWish { super::qos_wish(changes) }
    fn read_wish(level: Level, wish: &QosWish) -> Result<Vec<QosChange>, Vec<QosFault>> {
        super::read_wish(level, wish)
    }
    fn unit(property: Property) -> &'static str { super::unit(property) }
}

#[rustfmt::skip]
mod target_functions {
    use super::*;

    fn channel(this: &Target) -> &Name { Target::channel(this) }
    fn name(this: &Target) -> &Name { Target::name(this) }
    fn level(this: &Target) -> Level { Target::level(this) }
}

#[rustfmt::skip]
mod qos_fault_functions {
    use super::*;

    fn for_now(property: &str, value: &str, rejection: &Rejection) -> QosFault {
        QosFault::for_now(property, value, rejection)
    }
}

#[rustfmt::skip]
mod property_value_functions {
    use super::*;

    fn new(property: Property, value: i64) -> PropertyValue { PropertyValue::new(property, value) }
}

#[rustfmt::skip]
mod origin_functions {
    use super::*;

    fn as_str(this: Origin) -> &'static str { Origin::as_str(this) }
}

#[rustfmt::skip]
mod qos_validation_functions {
    use super::*;

    fn new(level: Level, wish: &QosWish) -> QosValidation { QosValidation::new(level, wish) }
}

#[rustfmt::skip]
mod role_functions {
    use super::*;

    fn as_str(this: Role) -> &'static str { Role::as_str(this) }
}

#[rustfmt::skip]
mod channel_report_functions {
    use super::*;

    fn admin<'a>(this: &'a ChannelReport, side: Side, name: &Name) -> Option<&'a AdminReport> {
        ChannelReport::admin(this, side, name)
    }
}
