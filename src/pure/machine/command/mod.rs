//! The commands of the replicated state machine. They are stored by position, so a new one goes at the end. Its
//! facts stand beside its handler: see `handler.rs`.

mod arguments;
pub(super) mod facts;
pub(super) mod handler;
mod redefinition;

use std::collections::BTreeMap;
use std::slice;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::arguments::{
    FilterResults, LaneTarget, Publish, ReplayTo, Settle, SettlePart, Target,
};
pub use self::redefinition::Redefinition;
use super::{
    Firing, KeyRecord, Overdue, ReporterId, RightsChange, ScheduleDefinition, SubjectKey,
    TimeOffset, Transact, Unwanted, WebhookUpdate,
};
use crate::leases::{JobRecords, LeaseTable};
use crate::types::{
    BridgeId, BridgeSpec, BridgeUpdate, ChannelId, ChannelSet, ClusterId, ConsumerIdentity, Delay,
    LaneId, MemberCluster, MoveSpec, Name, NodeId, Opener, PinnedClusters, ProxyId, ProxySet,
    ProxyUpdate, Qos, QosChange, QosSetting, QuotaSpec, Rights, Seq, SeqRange, SeqRanges, Side,
    Start, Subscription, Tenure, Timestamp, TokenDigest, TypePattern, Validity, Webhook,
};

/// The content of one log entry: commands of many sources under one stamp and tenure.
#[derive(Debug, Clone, PartialEq)]
pub struct Batch {
    /// The tenure it was proposed in. A batch of another tenure is refused whole
    /// (`tenure_lost`), except one that begins a tenure.
    pub tenure: Tenure,
    /// Replicated time of the batch; the machine's time never runs backwards.
    pub stamp: Timestamp,
    pub commands: Vec<Command>,
}

handler::with_handlers! {
/// One request to the machine. Each is answered by one [`Reply`](super::Reply).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Starts a leader's tenure; the entry's log index becomes the tenure.
    BeginTenure {
        node: NodeId,
    },
    CreateChannel {
        name: Name,
        /// The initial QoS.
        qos: Qos,
    },
    DeleteChannel {
        channel: ChannelId,
    },
    /// Creates a durable consumer proxy. If one of that name exists and matches the request, it is
    /// returned (attaching is idempotent); if it does not match, the reply is `proxy_exists`.
    CreateProxy {
        channel: ChannelId,
        name: Name,
        start: Start,
        /// The consumer admin, which an existing proxy must match. `None`: the default admin, or
        /// any for an existing proxy.
        admin: Option<Name>,
        /// The proxy's own QoS; an existing proxy must have the same effective values.
        qos: Qos,
        /// The type patterns and the filter. An existing proxy must match the patterns if there are
        /// any, and the filter if there is one.
        types: Subscription,
    },
    DeleteProxy {
        proxy: ProxyId,
    },
    /// Creates an admin; refused if there is one of that name on that side.
    CreateAdmin {
        channel: ChannelId,
        side: Side,
        name: Name,
        qos: Qos,
        /// The events that its proxies get. A supplier admin has no patterns, only a filter.
        types: Subscription,
    },
    /// Deletes an admin with its proxies or lanes. The default ones stay.
    DeleteAdmin {
        channel: ChannelId,
        side: Side,
        name: Name,
    },
    /// Changes the quality of service, all or nothing.
    SetQos {
        target: Target,
        changes: Vec<QosChange>,
    },
    /// Suspends or resumes an admin, proxy or lane. A suspended proxy delivers nothing, and a
    /// suspended lane accepts nothing.
    Suspend {
        target: Target,
        suspended: bool,
    },
    /// Opens a lane: a new one, or one given by name or id. Raises its epoch, which fences the
    /// previous user. Refused if a later open of the same client was already applied, since an
    /// abandoned request must not fence its own client.
    OpenLane {
        channel: ChannelId,
        target: LaneTarget,
        opener: Opener,
        /// The supplier admin, which an existing lane must match. `None`: the default admin, or any
        /// for an existing lane.
        admin: Option<Name>,
    },
    /// Forgets lanes unused since before the batch's stamp minus the idle limit. Unknown or since
    /// used lanes are skipped.
    ExpireLanes {
        lanes: Vec<LaneId>,
    },
    Publish(Publish),
    /// Steps over refused sequences: the lane continues after `through`.
    SkipSequences {
        lane: LaneId,
        epoch: u32,
        through: u64,
    },
    Settle(Settle),
    /// Counts one delivery attempt for each sequence, so that a poison event stays bounded. At most
    /// [`limits::ATTEMPTS_PER_COMMAND_MAX`](crate::types::limits::ATTEMPTS_PER_COMMAND_MAX).
    CountAttempts {
        proxy: ProxyId,
        sequences: SeqRanges,
    },
    /// Asks for the state hash at this place of the log.
    Checkpoint,
    /// Replays dead letters to their original channels, each as a new event with the same payload,
    /// and removes them. At most
    /// [`limits::DEAD_LETTERS_PER_COMMAND_MAX`](crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX).
    ReplayLetters {
        channel: ChannelId,
        sequences: SeqRanges,
        to: ReplayTo,
    },
    /// Drops dead letters; limited like `ReplayLetters`.
    DropLetters {
        channel: ChannelId,
        sequences: SeqRanges,
    },
    /// Trims history that is too old at the batch's stamp. Needed only for idle channels; others
    /// trim as they change.
    TrimHistory {
        channels: Vec<ChannelId>,
    },
    /// Sets the holder of an exclusive proxy. A new holder gets a new fencing token, so earlier
    /// deliveries can no longer be settled. `None` keeps the token until there is a new holder.
    Hold {
        proxy: ProxyId,
        holder: Option<ConsumerIdentity>,
    },
    /// Changes the event types of an admin or a proxy (OMG `subscription_change`), for all
    /// unsettled events. A pattern in both lists is added. The filter stays.
    Subscribe {
        target: Target,
        add: Vec<TypePattern>,
        remove: Vec<TypePattern>,
    },
    /// Records that these proxies have, or just had, a consumer.
    MarkActive {
        proxies: Vec<ProxyId>,
    },
    /// Deletes those of these proxies whose inactivity limit has passed.
    ExpireProxies {
        proxies: Vec<ProxyId>,
    },
    /// Adds a member cluster, which connects with its own token.
    AddCluster(MemberCluster),
    /// Removes a member cluster and revokes its token.
    RemoveCluster {
        name: Name,
    },
    /// Binds a member to one cluster id; `None` lets the next id that it reports bind.
    BindCluster {
        name: Name,
        cluster: Option<ClusterId>,
    },
    /// Defines a bridge to another cluster, with the proxies of what it exports.
    DefineBridge {
        name: Name,
        wish: Box<BridgeSpec>,
    },
    /// Deletes a bridge with its export proxies.
    DeleteBridge {
        bridge: BridgeId,
    },
    /// Pauses or resumes a bridge. Events to export stay pending while it is paused.
    PauseBridge {
        bridge: BridgeId,
        paused: bool,
    },
    /// Pins the two clusters of a bridge at first contact; refused if others are pinned. `None`
    /// unpins them.
    BindBridge {
        bridge: BridgeId,
        bond: Option<PinnedClusters>,
    },
    /// Stores a cluster's report about itself, of at most
    /// [`limits::CLUSTER_REPORT_BYTES_MAX`](crate::types::limits::CLUSTER_REPORT_BYTES_MAX) bytes.
    SeeCluster {
        speaker: ReporterId,
        report: Bytes,
    },
    /// Sets the channels that a member cluster may use; `None` leaves a set unchanged.
    PermitCluster {
        name: Name,
        publish: Option<ChannelSet>,
        consume: Option<ChannelSet>,
    },
    /// Records redelivery delays, so that they survive a leader change. At most
    /// [`limits::ATTEMPTS_PER_COMMAND_MAX`](crate::types::limits::ATTEMPTS_PER_COMMAND_MAX).
    Delay {
        proxy: ProxyId,
        events: Vec<(Seq, Delay)>,
    },
    /// Like `OpenLane`, but the leader has checked `max_suppliers` against connected suppliers.
    /// `OpenLane` counts all lanes, used or not.
    OpenSeatedLane {
        channel: ChannelId,
        target: LaneTarget,
        opener: Opener,
        admin: Option<Name>,
    },
    /// Records the proxy from which an import reads channel `remote` of cluster `peer`.
    BindImport {
        bridge: BridgeId,
        remote: Name,
        peer: ClusterId,
        proxy: ProxyId,
    },
    /// Replaces the filter of an admin or a proxy, or with `None` removes it. On the consumer side
    /// this holds for all unsettled events. The leader has checked that the expression parses.
    SetFilter {
        target: Target,
        filter: Option<String>,
    },
    /// Records what the leader found by evaluating the filters of a proxy.
    SettleFiltered(FilterResults),
    /// Settles the pending events among `sequences` as `skipped`.
    Purge {
        proxy: ProxyId,
        sequences: SeqRanges,
    },
    /// Replaces a proxy by one with a new id and the same name and settings, for which every
    /// retained event from `start` on is pending. If `start` is above the old floor, the new ledger
    /// begins at that floor and counts the events between them as `skipped`.
    Seek {
        proxy: ProxyId,
        start: Start,
    },
    /// Like `SetQos`, for any property.
    ChangeQos {
        target: Target,
        settings: Vec<QosSetting>,
    },
    /// Adds a user. If it exists with this token, the command succeeds and changes nothing.
    AddUser {
        name: Name,
        rights: Rights,
        token: TokenDigest,
    },
    /// Changes a user's rights, all or nothing.
    ChangeUser {
        name: Name,
        change: RightsChange,
    },
    /// Replaces a user's token. The replaced one works for `overlap_ms` more, and any earlier one
    /// stops. If the user has this token already, the command succeeds and changes nothing.
    RotateUser {
        name: Name,
        token: TokenDigest,
        overlap_ms: u64,
    },
    /// Removes a user and revokes its tokens.
    RemoveUser {
        name: Name,
    },
    /// Like `OpenLane`, for a user. A new lane belongs to `owner`, and an existing one must. The
    /// other commands open any lane and leave its owner.
    OpenOwnedLane {
        channel: ChannelId,
        target: LaneTarget,
        opener: Opener,
        admin: Option<Name>,
        owner: Name,
        /// The leader has checked `max_suppliers`, as for `OpenSeatedLane`.
        limit_checked: bool,
        /// The user may open a lane that is not its own, and then becomes its owner.
        takes_over: bool,
    },
    /// Like `CreateProxy`, for a proxy with a webhook. An existing proxy must have that webhook,
    /// whoever owns it.
    CreateWebhookProxy {
        channel: ChannelId,
        name: Name,
        start: Start,
        admin: Option<Name>,
        qos: Qos,
        types: Subscription,
        webhook: Box<Webhook>,
        /// An existing webhook may have another secret, which it keeps.
        any_secret: bool,
    },
    /// Changes the webhook of a proxy, or gives it one. Its pending events stay.
    SetWebhook {
        proxy: ProxyId,
        update: Box<WebhookUpdate>,
    },
    /// Removes the webhook of a proxy. The proxy stays, with its QoS and its pending events.
    RemoveWebhook {
        proxy: ProxyId,
    },
    /// Adds a host, or records what it reports now. It stays drained if it was.
    SetHost {
        name: Name,
        pool: Option<Name>,
        service: Option<String>,
        healthy: bool,
    },
    /// Marks hosts as down for lack of reports. Unknown and silent ones are skipped.
    SilenceHosts {
        names: Vec<Name>,
    },
    /// Drains a host, or ends its drain.
    DrainHost {
        name: Name,
        drained: bool,
    },
    /// Removes a host.
    ForgetHost {
        name: Name,
    },
    /// Removes the hosts that were marked as silent before this time, unless they are drained.
    ExpireHosts {
        silent_before: Timestamp,
    },
    /// Like `ChangeUser`, and replaces the hosts that the user may report for.
    ChangeUserWithHosts {
        name: Name,
        change: RightsChange,
        hosts: ChannelSet,
    },
    /// Appends the cluster's own events to `@system`, and creates that channel if it is missing.
    /// The lane is no stored one, and only labels the events.
    Announce(Publish),
    /// Replaces the lease records of those of these events that are pending, for the next leader. At
    /// most [`limits::ATTEMPTS_PER_COMMAND_MAX`](crate::types::limits::ATTEMPTS_PER_COMMAND_MAX) runs.
    RecordLeases {
        proxy: ProxyId,
        leases: LeaseTable,
    },
    /// Like `ReplayLetters`, and each replay keeps the CloudEvents `id` of its event.
    ReplayLettersWithIds {
        channel: ChannelId,
        sequences: SeqRanges,
        to: ReplayTo,
    },
    /// Replaces the addresses that a bridge has learned, if it is still pinned to `peer`.
    RecordLearnedServers {
        bridge: BridgeId,
        peer: ClusterId,
        servers: Vec<String>,
    },
    /// Does what a `Settle` or a `SettleFiltered` would do for each of many proxies. Refused whole if one of
    /// them has changed or is gone.
    SettleUnwanted(Unwanted),
    /// Has only the effect that every command of protocol version 14 has: from then on the machine may
    /// do what older builds cannot follow.
    BeginProtocol14,
    /// Like `ChangeQos` for a proxy, and sets its `dead_letter_channel`.
    SetDeadLetterChannel {
        proxy: ProxyId,
        channel: Name,
        settings: Vec<QosSetting>,
    },
    /// Sets labels of a channel, or with `None` removes them; all or nothing.
    ChangeLabels {
        channel: ChannelId,
        changes: BTreeMap<String, Option<String>>,
    },
    /// Gives a user an access key. If it has this key already, the command succeeds and changes nothing.
    AddAccessKey(Box<KeyRecord>),
    /// Revokes an access key.
    RemoveAccessKey {
        id: String,
    },
    /// Changes a bridge with the proxies of its exports, all or nothing, and records what is to change
    /// at the proxies of its imports.
    UpdateBridge {
        bridge: BridgeId,
        update: Box<BridgeUpdate>,
    },
    /// Records that the peer has applied this change to the proxy of an import. Ignored if another
    /// change has come since.
    ConfirmImportUpdate {
        bridge: BridgeId,
        remote: Name,
        update: ProxyUpdate,
    },
    /// Like `RotateUser`, for a member cluster.
    RotateCluster {
        name: Name,
        token: TokenDigest,
        overlap_ms: u64,
    },
    /// Says whether a member cluster may pass on the events of other clusters.
    PermitRelay {
        name: Name,
        relay: bool,
    },
    /// From here on, older commands have the effects of protocol version 15, which older builds would
    /// not follow: history that a proxy replays takes no room from suppliers.
    BeginProtocol15,
    /// Ends the redelivery delays of events, and keeps their counts of failures.
    EndDelays {
        proxy: ProxyId,
        sequences: SeqRanges,
    },
    /// Starts a task that moves a proxy's pending events below `end`.
    StartMove {
        channel: ChannelId,
        end: Seq,
        spec: Box<MoveSpec>,
    },
    /// Moves the next events of a task, if it runs and its rate allows.
    AdvanceMove {
        channel: ChannelId,
        id: u64,
    },
    /// Ends a move task, if it runs.
    CancelMove {
        channel: ChannelId,
        id: u64,
    },
    /// Creates or replaces a schedule. `next` and `overdue` apply only to a new expression or zone.
    SetSchedule {
        channel: ChannelId,
        name: Name,
        definition: Box<ScheduleDefinition>,
        next: Timestamp,
        overdue: Option<Overdue>,
    },
    /// Pauses a schedule, which then has no next time.
    PauseSchedule {
        channel: ChannelId,
        name: Name,
        overdue: Option<Overdue>,
    },
    /// Resumes a paused schedule with the time that was computed for this revision.
    ResumeSchedule {
        channel: ChannelId,
        name: Name,
        revision: u64,
        next: Option<Timestamp>,
    },
    RemoveSchedule {
        channel: ChannelId,
        name: Name,
    },
    /// Publishes the event of a schedule that is due. Refused with `fenced` if the schedule has another
    /// revision or next time, or if the time has not come.
    FireSchedule(Box<Firing>),
    /// Cancels the latest event of a subject if its start time has not come, and stops keeping it as the
    /// subject's last.
    CancelSubject {
        channel: ChannelId,
        subject: SubjectKey,
    },
    /// Acknowledges and publishes events, all or none.
    Transact(Box<Transact>),
    /// Sets the offset between the log's time and the calendar. `next_times` has the first time of each
    /// schedule after the new date, by revision. Refused with `fenced` if it lacks a schedule.
    SetTime {
        offset: TimeOffset,
        next_times: BTreeMap<u64, Option<Timestamp>>,
    },
    /// From here on, older commands have the effects of protocol version 16.
    BeginProtocol16,
    /// Like `CancelSubject`, for every pending event of the subject. The leader skips those that are due
    /// once they are not in flight.
    CancelPending {
        channel: ChannelId,
        subject: SubjectKey,
    },
    /// Like `SetSchedule`, which removes a deadline.
    SetScheduleWithDeadline {
        channel: ChannelId,
        name: Name,
        definition: Box<ScheduleDefinition>,
        next: Timestamp,
        overdue: Option<Overdue>,
        deadline_ms: u64,
    },
    /// Publishes a schedule's event apart from its times. Refused with `fenced` if the schedule has another
    /// revision, or if `first_sequence` is not the number of its next run.
    RunSchedule {
        name: Name,
        revision: u64,
        publish: Box<Publish>,
    },
    /// Like `RecordLeases`, with the starts, workers and failures of the jobs.
    RecordJobs {
        proxy: ProxyId,
        leases: LeaseTable,
        jobs: Box<JobRecords>,
    },
    /// Moves the start times of delayed events forward to now. Other events stay as they are.
    StartEvents {
        channel: ChannelId,
        sequences: Vec<Seq>,
    },
    /// Records a delivery under a rate limit of less than one event a second, so that the next leader
    /// knows when another may follow.
    RecordRate {
        proxy: ProxyId,
        used: Timestamp,
    },
    /// Creates or replaces a quota.
    SetQuota {
        name: Name,
        spec: QuotaSpec,
    },
    /// Removes a quota.
    RemoveQuota {
        name: Name,
    },
    /// Like `ChangeUser`, and replaces the proxies that the user may consume from, and perhaps its hosts.
    ChangeUserWithProxies {
        name: Name,
        change: RightsChange,
        hosts: Option<ChannelSet>,
        proxies: ProxySet,
    },
    /// Removes a lane whose supplier has finished, unless it has a name, settings or another epoch.
    CloseLane {
        lane: LaneId,
        epoch: u32,
    },
    /// Removes the lanes of another cluster's bridge. If that was its last bridge to this cluster,
    /// `reporter` names the cluster, whose report and unused admins go too.
    ForgetBridge {
        lanes: Vec<LaneId>,
        reporter: Option<ReporterId>,
    },
    /// Like `SetTime`, but the times whose dates lie before the new date keep those dates.
    SetTimeBack {
        offset: TimeOffset,
        next_times: BTreeMap<u64, Option<Timestamp>>,
    },
    /// From here on, older commands have the effects of protocol version 17.
    BeginProtocol17,
    /// Changes several definitions, all or none.
    Redefine(Redefinition),
    /// Like `ChangeUserWithProxies`, and replaces the channels that the user may read.
    ChangeUserWithRead {
        name: Name,
        change: RightsChange,
        hosts: Option<ChannelSet>,
        proxies: Option<ProxySet>,
        read: ChannelSet,
    },
    /// Drops the slots of a range from memory, except for copies of those in `keep`. A new page brings its
    /// `records` as one payload, and a loaded one needs none. Refused with `fenced` if the events have changed.
    SealPage {
        channel: ChannelId,
        range: SeqRange,
        keep: SeqRanges,
        records: Option<Box<Publish>>,
    },
    /// Brings back the slots of the page that begins at `first`, if it is sealed. The command carries them,
    /// so that no replica reads its disk.
    LoadPage {
        channel: ChannelId,
        first: Seq,
        records: bytes::Bytes,
    },
    /// From here on, older commands have the effects of protocol version 18.
    BeginProtocol18,
    /// Changes which records of a sealed page have copies in memory.
    CopyRecords(Box<super::RecordCopies>),
    /// Records retained events as lost, because no member can read them.
    GiveUpLost {
        channel: ChannelId,
        sequences: SeqRanges,
    },
    /// Like `ChangeUserWithRead`, and replaces the channels that the user may append to.
    ChangeUserWithAppend {
        name: Name,
        change: RightsChange,
        later: Box<super::LaterRightsChange>,
    },
    /// Records the stack trace with which these events have failed at a proxy.
    RecordStackTrace(Box<super::StackTrace>),
    /// Notes the ids of jobs that were just cancelled.
    NoteCancelled(Box<super::CancelledJobs>),
    /// Records how far an archive reaches.
    NoteArchive(Box<super::ArchiveNote>),
    /// Removes the record of an archive.
    ForgetArchive {
        url: String,
    },
    /// From here on, only this proxy gets the lane's events. The others settle them as `skipped` at once.
    RestrictLane {
        lane: LaneId,
        proxy: ProxyId,
    },
    /// Like `Transact`, and refused as stale unless all expectations hold or it is a repeat. With no
    /// expectation, it is taken only as a repeat.
    TransactIf(Box<Transact>, Vec<super::Expectation>),
    /// Skips these events for all proxies and takes their payloads away, or drops these dead letters. It also
    /// deletes the channel's texts of failures. At most [`limits::PAGE_EVENTS`](crate::types::limits::PAGE_EVENTS).
    EraseEvents {
        channel: ChannelId,
        sequences: SeqRanges,
        /// Whether they were chosen by their key, which `allow_erasure` permits.
        is_by_key: bool,
    },
    /// From here on, older commands have the effects of protocol version 19.
    BeginProtocol19,
    /// Ends the hold on a restored or recovered cluster, if there is one.
    ReleaseHold,
    /// Replaces what is known to be wrong with an archive.
    NoteArchiveTroubles {
        url: String,
        troubles: Box<super::ArchiveTroubles>,
    },
    /// Begins an erasure, and fences the rescues in the channels that it searches.
    NoteErasure(Box<super::ErasureNote>),
    /// Like `AddUser`, with a token that expires or is void.
    AddUserWithValidity {
        name: Name,
        rights: Box<Rights>,
        token: TokenDigest,
        validity: Validity,
    },
    /// Like `RotateUser`, where the new token does not get the lifetime of the old one.
    RotateUserWithValidity {
        name: Name,
        token: TokenDigest,
        overlap_ms: u64,
        validity: Validity,
    },
    /// Like `AddAccessKey`, with a key that expires.
    AddExpiringAccessKey {
        record: Box<KeyRecord>,
        expires_in_ms: u64,
    },
    /// Appends notes to channels of attempts.
    NoteAttempts {
        notes: Vec<Publish>,
        /// The sequence of each note's job.
        jobs: Vec<Seq>,
    },
}
}

impl Command {
    /// Whether it writes the leases of a proxy to the log.
    pub fn records_leases(&self) -> bool {
        matches!(self, Command::RecordLeases { .. } | Command::RecordJobs { .. })
    }

    /// Its transaction, if it is one.
    pub fn transaction(&self) -> Option<&Transact> {
        match self {
            Command::Transact(transact) | Command::TransactIf(transact, _) => Some(transact),
            _ => None,
        }
    }

    /// The commands of a list of changes, or else this one alone.
    pub fn parts(&self) -> &[Command] {
        match self {
            Command::Redefine(parts) => &parts.0,
            one => slice::from_ref(one),
        }
    }
}
