//! What release 99b86551 (0.3.0) documents beyond 37c257e8.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, Client, Committed, Delivery, DeliveryToken, Job, JobError, LeaseGuard,
    Publisher, PullSupplier, Puller, Receipt, Settler, SubscribeOptions, Subscriber, Transaction,
    TransactionError, Worker,
};
use aqueduct::node::config::{ByteSize, ConsensusSettings, Settings};
use aqueduct::types::{
    BridgeUpdate, ClusterId, Direction, Event, EventBytes, EventError, JobPage, JobQuery,
    JobReport, JobState, Lease, LegUpdate, Name, NodeId, Placement, ProxyActivity, ProxyCondition,
    ProxyId, ProxyUpdate, QosKey, QosSetting, Rejection, Seq, Subscription, TokenDigest,
    TransactionItem, TypePattern, limits,
};
use aqueduct::wire::admin::{
    self, AdminServiceRequest, AdminServiceResponse, Answer, BacklogList, BalancerEntry,
    BridgeCheck, BridgeDetailList, BridgeDetails, BridgeUpdated, ChannelSummary, ChannelTotals,
    DeadLetterFilter, DeadLetterList, DeadLettersFound, EventPage, EventQuery, EventState,
    ExplainDetails, HostEntry, HostList, HostReport, HostWarning, HostWeight, JobsChanged,
    LegDetails, MemberDetailList, MemberDetails, NodeDifference, NodeList, Overview, OverviewQuery,
    RateSample, RefusedJob, RetainedEvent, ScheduleList, ScheduleReport, ScheduleSpec,
    StatusReport, StretchedTiming, SubjectCancelled, TroubledProxy,
};
use aqueduct::wire::{
    ClientMessage, LeaseRule, Payload, Predecessors, PullLeased, PullNamed, ServerMessage, Settle,
    SettleReported, Suspect, Transact, Transacted,
};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

fields! {
    BacklogList { activities: BTreeMap<Name, ProxyActivity> }
    BalancerEntry { name: Name, pool: Name, age_ms: u64 }
    BridgeCheck { warnings: Vec<(String, String)> }
    BridgeDetailList { bridges: BTreeMap<Name, BridgeDetails> }
    BridgeDetails {
        lag_known: bool, discarded: u64, expired: u64, last_error_ms: Option<u64>,
        ledgers: Vec<LegDetails>,
    }
    BridgeUpdate {
        servers: Option<Vec<String>>, token: Option<String>, legs: Vec<LegUpdate>,
        removed: Vec<(Direction, Name)>, priorities: BTreeMap<i16, i16>, qos: Vec<QosSetting>,
        known_as: Option<Name>, standby_for: Option<Name>,
    }
    BridgeUpdated { left_at_peer: Vec<String> }
    ChannelSummary { replay_allowance_bytes: u64 }
    ChannelTotals { troubled_proxies: u64 }
    Committed { accepted: Vec<Placement>, repeated: bool }
    ConsensusSettings {
        election_timeout: Duration, snapshot_bytes_per_s: ByteSize, scrub_bytes_per_s: ByteSize,
        audit_interval: Duration,
    }
    DeadLetterFilter { proxy: Option<Name>, reason: Option<String> }
    DeadLettersFound { matched: u64, list: DeadLetterList }
    EventPage { predecessors: Vec<(Seq, ClusterId)> }
    ExplainDetails {
        last_error: Option<String>, activity: Option<ProxyActivity>, replayed_as: Option<Seq>,
        replay_state: Option<EventState>,
    }
    HostEntry { held_weight: Option<u32>, conflict: bool }
    HostList { balancers: Vec<BalancerEntry>, warnings: Vec<HostWarning> }
    HostWarning { message: String, hint: String }
    HostWeight { held: bool }
    Job { event: Event, delivery: Delivery }
    JobPage { activity: ProxyActivity, jobs: Vec<JobReport>, next: Option<Seq> }
    JobQuery { state: Option<JobState>, from: Seq, max: u64 }
    JobReport {
        seq: Seq, state: JobState, worker: Option<String>, age_ms: u64, running_ms: Option<u64>,
        lease_ends_us: Option<u64>, attempts: u32, failed_attempts: u32, last_error: Option<String>,
        suspect: bool, next_try_us: Option<u64>,
    }
    JobsChanged { done: Vec<u64>, refused: Vec<RefusedJob> }
    LegDetails { lag_known: bool, pending: u64, discarded: u64, expired: u64 }
    LegUpdate {
        way: Direction, source: Name, destination: Option<Name>, patterns: Option<Vec<TypePattern>>,
        filter: Option<String>,
    }
    MemberDetailList { members: BTreeMap<Name, MemberDetails> }
    MemberDetails { relay: bool, old_token_until_ms: Option<u64> }
    NodeDifference { setting: Option<String>, nodes: Vec<NodeId>, message: String, hint: String }
    NodeList {
        stretched_timing: Vec<StretchedTiming>, cluster_name: Option<String>,
        differences: Vec<NodeDifference>,
    }
    Overview {
        troubled_proxies: Vec<TroubledProxy>, last_hour: Vec<RateSample>,
        stretched_timing: Option<StretchedTiming>, cluster_id: Option<ClusterId>,
        cluster_name: Option<String>,
    }
    OverviewQuery { last_hour: bool, last_hour_of: Option<Name> }
    Placement { seq: Seq, duplicate: bool }
    Predecessors { consumer: u32, clusters: Vec<(Seq, ClusterId)> }
    ProxyActivity {
        condition: ProxyCondition, running: u64, retrying: u64, delayed: u64, failed_attempts: u64,
        oldest_due_ms: u64, longest_running_ms: u64,
    }
    ProxyUpdate { patterns: Option<Vec<TypePattern>>, filter: Option<String>, qos: Vec<QosSetting> }
    PullNamed { leased: PullLeased, id: Option<u64>, worker: Option<String>, rule: LeaseRule }
    RateSample { age_ms: u64, accepted_per_min: u64, acked_per_min: u64, pending: u64 }
    RefusedJob { seq: Seq, error: Rejection }
    ScheduleList { schedules: Vec<ScheduleReport> }
    ScheduleReport {
        channel: Name, name: Name, schedule: String, zone: String, no_overlap: bool, paused: bool,
        next: Vec<String>, fired: u64, missed: u64, overlapped: u64, last_seq: Option<Seq>,
        last_time: Option<String>, blocked: Option<String>, created: bool, changed: bool,
        cloud_event: Option<String>,
    }
    ScheduleSpec { schedule: String, zone: String, no_overlap: bool, event: EventBytes }
    Settings {
        consensus: ConsensusSettings, cluster_name: Option<String>,
        bridge_http_proxy: Option<String>,
    }
    SettleReported {
        settle: Settle, lease: Option<Lease>, length_ms: Option<u64>, worker: Option<String>,
        reasons: BTreeMap<Seq, String>, rule: LeaseRule,
    }
    StatusReport {
        stretched_timing: Vec<StretchedTiming>, cluster_name: Option<String>,
        differences: Vec<NodeDifference>, bridge_details: BTreeMap<Name, BridgeDetails>,
        host_warnings: Vec<HostWarning>,
    }
    StretchedTiming { node: NodeId, cause: String, message: String }
    SubjectCancelled {
        cancelled: Option<Seq>, forgotten: Option<Seq>, may_have_been_delivered: bool,
    }
    Suspect { consumer: u32, seq: Seq, lease: Lease }
    Transact {
        request: u64, id: u128, acks: Vec<(ProxyId, Seq, u64)>,
        proxy_names: BTreeSet<(ProxyId, Name, Name)>, channels: Vec<Name>, events: Bytes,
    }
    Transacted {
        request: u64, accepted: Vec<Placement>, repeated: bool, refused: Option<Rejection>,
        at: Option<TransactionItem>,
    }
    TransactionError { rejection: Rejection, at: Option<TransactionItem>, is_unknown: bool }
    TroubledProxy { channel: Name, proxy: Name, activity: ProxyActivity }
}

variants! {
    AdminServiceRequest {
        BridgeDetails, CancelSubject { channel: Name, subject: String }, CheckBridge { name: Name },
        FindLetters { channel: Name, filter: DeadLetterFilter, from: Seq, limit: u32 },
        GiveUpJobs { channel: Name, proxy: Name, seqs: Vec<Seq>, reason: Option<String> },
        Jobs { channel: Name, proxy: Name, query: JobQuery },
        LastOfSubject { channel: Name, subject: String, after: Seq, wait_ms: u64 }, MemberDetails,
        PauseSchedule { channel: Name, name: Name, paused: bool },
        PermitRelay { name: Name, relay: bool }, RemoveSchedule { channel: Name, name: Name },
        RetryJobs { channel: Name, proxy: Name, seqs: Vec<Seq> },
        RotateCluster { name: Name, token: TokenDigest, overlap_ms: u64 },
        Schedule { channel: Name, name: Name }, Schedules { channel: Option<Name> },
        SetSchedule { channel: Name, name: Name, spec: ScheduleSpec },
        Subjects { channel: Name, query: EventQuery },
        UpdateBridge { name: Name, update: BridgeUpdate },
    }
    AdminServiceResponse {
        BridgeDetails { 0: Result<Answer<BridgeDetailList>, Rejection> },
        CancelSubject { 0: Result<Answer<SubjectCancelled>, Rejection> },
        CheckBridge { 0: Result<Answer<BridgeCheck>, Rejection> },
        FindLetters { 0: Result<Answer<DeadLettersFound>, Rejection> },
        GiveUpJobs { 0: Result<Answer<JobsChanged>, Rejection> },
        Jobs { 0: Result<Answer<JobPage>, Rejection> },
        LastOfSubject { 0: Result<Answer<EventPage>, Rejection> },
        MemberDetails { 0: Result<Answer<MemberDetailList>, Rejection> },
        PauseSchedule { 0: Result<Answer<ScheduleReport>, Rejection> },
        PermitRelay { 0: Result<Answer<MemberDetails>, Rejection> },
        RemoveSchedule { 0: Result<Answer<ScheduleReport>, Rejection> },
        RetryJobs { 0: Result<Answer<JobsChanged>, Rejection> },
        RotateCluster { 0: Result<Answer<MemberDetails>, Rejection> },
        Schedule { 0: Result<Answer<ScheduleReport>, Rejection> },
        Schedules { 0: Result<Answer<ScheduleList>, Rejection> },
        SetSchedule { 0: Result<Answer<ScheduleReport>, Rejection> },
        Subjects { 0: Result<Answer<EventPage>, Rejection> },
        UpdateBridge { 0: Result<Answer<BridgeUpdated>, Rejection> },
    }
    ClientMessage {
        PullNamed { 0: PullNamed }, SettleReported { 0: SettleReported }, Transact { 0: Transact },
    }
    JobState { Delayed, Retrying, Running }
    LeaseRule { Lenient, Native, Strict }
    ProxyCondition { Abandoned, Failing, Ok, Stuck }
    ServerMessage {
        Predecessors { 0: Predecessors }, Suspect { 0: Suspect }, Transacted { 0: Transacted },
    }
    TransactionItem { Ack { 0: u32 }, Publish { 0: u32 } }
}

/// What most types below implement.
trait Value: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync {}
impl<T: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync> Value for T {}

traits! {
    BalancerEntry { Value, Eq }
    BridgeCheck { Value, Default, Eq }
    BridgeDetailList { Value, Default }
    BridgeDetails { Value, Default }
    BridgeUpdate { Value, Default, Eq }
    BridgeUpdated { Value, Default, Eq }
    Committed { Clone, Debug, Eq, PartialEq, Send, Sync }
    ConsensusSettings { Value, Default }
    DeadLetterFilter { Value, Default, Eq }
    DeadLettersFound { Value }
    HostWarning { Value, Eq }
    Job { Clone, Debug, Send, Sync }
    JobError { Debug, Send, Sync }
    JobPage { Value, Default, Eq }
    JobQuery { Value, Copy, Default, Eq }
    JobReport { Value, Default, Eq }
    JobState { Value, Copy, Default, Eq }
    JobsChanged { Value, Default }
    LeaseRule { Value, Copy, Default, Eq }
    LegDetails { Value, Copy, Default, Eq }
    LegUpdate { Value, Eq }
    MemberDetailList { Value, Default, Eq }
    MemberDetails { Value, Default, Eq }
    NodeDifference { Value, Default, Eq }
    Placement { Value, Copy, Eq }
    Predecessors { Value, Eq }
    ProxyActivity { Value, Copy, Default, Eq }
    ProxyCondition { Value, Copy, Default, Eq }
    ProxyUpdate { Value, Default, Eq }
    PullNamed { Value, Eq }
    RateSample { Value, Copy, Default, Eq }
    RefusedJob { Value }
    ScheduleList { Value, Default, Eq }
    ScheduleReport { Value, Eq }
    ScheduleSpec { Value, Eq }
    SettleReported { Value, Eq }
    StretchedTiming { Value, Eq }
    SubjectCancelled { Value, Default, Eq }
    Suspect { Value, Copy, Eq }
    Transact { Value, Default, Eq, Payload }
    Transacted { Value, Default, Eq }
    Transaction { Clone, Debug, Default, Send, Sync }
    TransactionError { Clone, Debug, Eq, Error, From<Rejection>, PartialEq, Send, Sync }
    TransactionItem { Value, Copy, Display, Eq }
    TroubledProxy { Value, Eq }
    Worker { Debug, Send }
}

// New traits of older types.
traits! {
    AdminClient { Clone }
    Client { Debug }
    LeaseGuard { Debug }
    Publisher { Clone, Debug }
    Puller { Debug }
    PullSupplier { Debug }
    Receipt { Debug }
    Settler { Debug }
    Subscriber { Debug }
}

constants! {
    admin::OVERVIEW_PROXIES_MAX: usize,
    HostReport::STOPPED: &str,
    limits::DEAD_LETTERS_CEILING: u64,
    limits::JOBS_PER_REQUEST_MAX: u64,
    limits::SCHEDULE_EVENT_BYTES_MAX: usize,
    limits::SCHEDULE_EXPRESSION_BYTES_MAX: usize,
    limits::SCHEDULE_MISSED_MAX: u64,
    limits::SCHEDULES_BYTES_MAX: usize,
    limits::SCHEDULES_MAX: usize,
    limits::SUBJECT_WAIT_MS_MAX: u64,
    limits::TRANSACTION_BYTES_MAX: usize,
    limits::TRANSACTION_ITEMS_MAX: usize,
    Predecessors::SINCE: u16,
    PullNamed::SINCE: u16,
    QosKey::DELETION_PROTECTION: QosKey,
    QosKey::FAIR_BY_KEY: QosKey,
    QosKey::KEEP_LAST: QosKey,
    QosKey::KEEP_LAST_AGE: QosKey,
    QosKey::KEEP_LAST_BYTES: QosKey,
    QosKey::MAX_DEAD_LETTER_BYTES: QosKey,
    QosKey::MAX_DEAD_LETTERS: QosKey,
    QosKey::MAX_IN_FLIGHT_PER_KEY: QosKey,
    QosKey::MAX_SUBJECTS: QosKey,
    QosKey::ON_SAME_SUBJECT: QosKey,
    SettleReported::SINCE: u16,
    Suspect::SINCE: u16,
    Transact::SINCE: u16,
}

const _: fn(Name, Name, u64) -> BalancerEntry = BalancerEntry::new;
const _: fn(&Client, Name, SubscribeOptions) -> Worker = Client::worker;
const _: fn(&DeadLetterFilter) -> bool = DeadLetterFilter::is_empty;
const _: fn(Option<Name>, Option<String>) -> DeadLetterFilter = DeadLetterFilter::new;
const _: fn(u64, DeadLetterList) -> DeadLettersFound = DeadLettersFound::new;
const _: fn(&Event) -> Option<&str> = Event::event_type;
const _: fn(&Event) -> Option<&str> = Event::id;
const _: fn(&Event) -> Option<&str> = Event::key;
const _: fn(&Event) -> Option<&str> = Event::source;
const _: fn(&Event) -> Option<&str> = Event::subject;
const _: fn(String, &str) -> HostWarning = HostWarning::new;
const _: fn(&Job, Name, &Event) -> Result<(), Rejection> = Job::publish;
const _: fn(Duration) -> JobError = JobError::retry;
const _: fn(&mut JobsChanged, Seq, Result<(), Rejection>) = JobsChanged::add;
const _: fn(JobState) -> &'static str = JobState::as_str;
const _: fn(Direction, Name) -> LegUpdate = LegUpdate::new;
const _: fn(Seq, bool) -> Placement = Placement::new;
const _: fn(u32, Vec<(Seq, ClusterId)>) -> Predecessors = Predecessors::new;
const _: fn(ProxyCondition) -> &'static str = ProxyCondition::as_str;
const _: fn(&ProxyUpdate, &Subscription) -> Subscription = ProxyUpdate::applied_to;
const _: fn(&mut ProxyUpdate, ProxyUpdate) = ProxyUpdate::merge;
const _: fn(&Puller, &Delivery) -> bool = Puller::is_suspect;
const _: fn(PullLeased, Option<u64>, Option<String>) -> PullNamed = PullNamed::new;
const _: fn(Name, Name, String, String) -> ScheduleReport = ScheduleReport::new;
const _: fn(&str, &Event) -> Result<ScheduleSpec, EventError> = ScheduleSpec::new;
const _: fn(Settle, Option<Lease>) -> SettleReported = SettleReported::new;
const _: fn(NodeId, String, String) -> StretchedTiming = StretchedTiming::new;
const _: fn(&Subscriber) -> bool = Subscriber::has_received_suspect;
const _: fn(u32, Seq, Lease) -> Suspect = Suspect::new;
const _: fn(usize, usize) -> Result<(), Rejection> = Transact::check_counts;
const _: fn(&mut Transaction, DeliveryToken) -> &mut Transaction = Transaction::ack;
const _: fn(&mut Transaction, Name, Name, DeliveryToken) -> &mut Transaction = Transaction::ack_at;
const _: fn(&mut Transaction, Duration) -> &mut Transaction = Transaction::deadline;
const _: fn() -> Transaction = Transaction::new;
const _: fn(&mut Transaction, Name, EventBytes) -> &mut Transaction = Transaction::publish;
const _: fn(&mut Transaction) -> &mut Transaction = Transaction::wait_for_room;
const _: fn(Name, Name, ProxyActivity) -> TroubledProxy = TroubledProxy::new;
const _: fn(Worker, u32) -> Worker = Worker::concurrency;
const _: fn(Worker, Duration) -> Worker = Worker::job_timeout;

mod generic_functions {
    use super::*;

    fn event_json<'a, T: Deserialize<'a>>(this: &'a Event) -> Result<T, serde_json::Error> {
        Event::json(this)
    }
    fn event_of_json(data: &(impl Serialize + ?Sized)) -> Result<Event, serde_json::Error> {
        Event::of_json(data)
    }
    fn event_with_id(this: Event, value: impl ToString) -> Event {
        Event::with_id(this, value)
    }
    fn event_with_key(this: Event, value: impl ToString) -> Event {
        Event::with_key(this, value)
    }
    fn event_with_source(this: Event, value: impl Into<String>) -> Event {
        Event::with_source(this, value)
    }
    fn event_with_subject(this: Event, value: impl Into<String>) -> Event {
        Event::with_subject(this, value)
    }
    fn event_with_type(this: Event, value: impl Into<String>) -> Event {
        Event::with_type(this, value)
    }
    fn job_error_from(error: impl Into<Box<dyn Error + Send + Sync>>) -> JobError {
        JobError::from(error)
    }
    fn job_error_give_up(reason: impl Display) -> JobError {
        JobError::give_up(reason)
    }
    fn transaction_with_id(id: impl Into<String>) -> Transaction {
        Transaction::with_id(id)
    }
    fn worker_until(this: Worker, stop: impl Future + Send + 'static) -> Worker {
        Worker::until(this, stop)
    }
}

#[rustfmt::skip]
mod async_functions {
    use super::*;

    fn bridge_details(this: &AdminClient) -> impl Future<Output = Result<Answer<BridgeDetailList>, AdminError>> + Send {
        AdminClient::bridge_details(this)
    }
    fn check_bridge(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<BridgeCheck>, AdminError>> + Send {
        AdminClient::check_bridge(this, name)
    }
    fn find_letters(this: &AdminClient, channel: &Name, filter: &DeadLetterFilter, from: Seq, limit: u32) -> impl Future<Output = Result<Answer<DeadLettersFound>, AdminError>> + Send {
        AdminClient::find_letters(this, channel, filter, from, limit)
    }
    fn give_up_jobs(this: &AdminClient, channel: &Name, proxy: &Name, seqs: Vec<Seq>, reason: Option<String>) -> impl Future<Output = Result<Answer<JobsChanged>, AdminError>> + Send {
        AdminClient::give_up_jobs(this, channel, proxy, seqs, reason)
    }
    fn jobs(this: &AdminClient, channel: &Name, proxy: &Name, query: JobQuery) -> impl Future<Output = Result<Answer<JobPage>, AdminError>> + Send {
        AdminClient::jobs(this, channel, proxy, query)
    }
    fn member_details(this: &AdminClient) -> impl Future<Output = Result<Answer<MemberDetailList>, AdminError>> + Send {
        AdminClient::member_details(this)
    }
    fn pause_schedule(this: &AdminClient, channel: &Name, name: &Name, paused: bool) -> impl Future<Output = Result<Answer<ScheduleReport>, AdminError>> + Send {
        AdminClient::pause_schedule(this, channel, name, paused)
    }
    fn permit_relay(this: &AdminClient, name: &Name, relay: bool) -> impl Future<Output = Result<Answer<MemberDetails>, AdminError>> + Send {
        AdminClient::permit_relay(this, name, relay)
    }
    fn remove_schedule(this: &AdminClient, channel: &Name, name: &Name) -> impl Future<Output = Result<Answer<ScheduleReport>, AdminError>> + Send {
        AdminClient::remove_schedule(this, channel, name)
    }
    fn retry_jobs(this: &AdminClient, channel: &Name, proxy: &Name, seqs: Vec<Seq>) -> impl Future<Output = Result<Answer<JobsChanged>, AdminError>> + Send {
        AdminClient::retry_jobs(this, channel, proxy, seqs)
    }
    fn rotate_cluster(this: &AdminClient, name: &Name, token: TokenDigest, overlap_ms: u64) -> impl Future<Output = Result<Answer<MemberDetails>, AdminError>> + Send {
        AdminClient::rotate_cluster(this, name, token, overlap_ms)
    }
    fn schedule(this: &AdminClient, channel: &Name, name: &Name) -> impl Future<Output = Result<Answer<ScheduleReport>, AdminError>> + Send {
        AdminClient::schedule(this, channel, name)
    }
    fn schedules(this: &AdminClient, channel: Option<Name>) -> impl Future<Output = Result<Answer<ScheduleList>, AdminError>> + Send {
        AdminClient::schedules(this, channel)
    }
    fn set_schedule(this: &AdminClient, channel: &Name, name: &Name, spec: &ScheduleSpec) -> impl Future<Output = Result<Answer<ScheduleReport>, AdminError>> + Send {
        AdminClient::set_schedule(this, channel, name, spec)
    }
    fn subjects(this: &AdminClient, channel: &Name, query: &EventQuery) -> impl Future<Output = Result<Answer<EventPage>, AdminError>> + Send {
        AdminClient::subjects(this, channel, query)
    }
    fn update_bridge(this: &AdminClient, name: &Name, update: &BridgeUpdate) -> impl Future<Output = Result<Answer<BridgeUpdated>, AdminError>> + Send {
        AdminClient::update_bridge(this, name, update)
    }
    fn cancel_subject(this: &AdminClient, channel: &Name, subject: &str) -> impl Future<Output = Result<Answer<SubjectCancelled>, AdminError>> + Send {
        AdminClient::cancel_subject(this, channel, subject)
    }
    fn last_event(this: &AdminClient, channel: &Name, subject: &str) -> impl Future<Output = Result<Option<RetainedEvent>, AdminError>> + Send {
        AdminClient::last_event(this, channel, subject)
    }
    fn wait_for_subject(this: &AdminClient, channel: &Name, subject: &str, after: Seq, wait: Duration) -> impl Future<Output = Result<Option<RetainedEvent>, AdminError>> + Send {
        AdminClient::wait_for_subject(this, channel, subject, after, wait)
    }
    fn fail_tokens(this: &Client, tokens: &[DeliveryToken], delay: Duration, reason: &str) -> impl Future<Output = Vec<Result<(), Rejection>>> + Send {
        Client::fail_tokens(this, tokens, delay, reason)
    }
    fn release_tokens(this: &Client, tokens: &[DeliveryToken]) -> impl Future<Output = Vec<Result<(), Rejection>>> + Send {
        Client::release_tokens(this, tokens)
    }
    fn transact(this: &Client, transaction: &Transaction) -> impl Future<Output = Result<Committed, TransactionError>> + Send {
        Client::transact(this, transaction)
    }
    fn fail(this: &Settler, seq: Seq, delay: Duration, reason: &str) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::fail(this, seq, delay, reason)
    }
    fn run<F>(this: Worker, handler: impl Fn(Job) -> F + Send + Sync + 'static) -> impl Future<Output = Result<(), Rejection>> + Send
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        Worker::run(this, handler)
    }
}
