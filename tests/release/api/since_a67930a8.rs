//! What release a67930a8 (0.4.0) documents beyond 99b86551.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, Client, Delivery, DeliveryToken, JobError, PublishError, Publisher,
    Receipt, Settler,
};
use aqueduct::types::{
    ChannelSet, ClusterId, ConsumeSet, EventBytes, EventIdentity, JobQuery, JobReport, LaneId,
    Name, ProxyActivity, ProxyPattern, ProxyPatternError, ProxySet, QosKey, QuotaResource,
    QuotaSpec, QuotaUsage, Rejection, Rights, Seq, limits,
};
use aqueduct::wire::admin::{
    AdminServiceRequest, AdminServiceResponse, Answer, ExplainDetails, JobsChanged, Overview,
    QuotaList, QuotaReport, ScheduleReport, ScheduleSpec, ScheduleStall, ScheduleStallList,
    ScheduleWarning, StatusReport, SubjectCancelled, TimeChange, TroubledProxy, UserChange,
};
use aqueduct::wire::{ClientMessage, CloseLane, PullNamed, SettleAndPull, SettleReported};
use serde::Serialize;
use serde::de::DeserializeOwned;

fields! {
    CloseLane { request: u32, lane: LaneId, epoch: u32 }
    ConsumeSet { channels: ChannelSet, proxies: ProxySet }
    EventIdentity { id: Option<String>, kind: Option<String>, key: Option<String> }
    ExplainDetails { full_channel: Option<Name> }
    JobQuery { identify: bool }
    JobReport { waits_for_room: bool, identity: EventIdentity }
    Overview { stalled_schedules: ScheduleStallList, publishes_refused: Option<String> }
    ProxyActivity { waiting_for_room: u64 }
    QuotaList { quotas: Vec<QuotaReport> }
    QuotaReport { name: Name, spec: QuotaSpec, used: QuotaUsage }
    QuotaSpec {
        channels: ChannelSet, max_bytes: Option<u64>, max_channels: Option<u64>,
        max_proxies: Option<u64>, max_webhooks: Option<u64>, max_schedules: Option<u64>,
        max_events_per_s: Option<u64>,
    }
    QuotaUsage {
        bytes: u64, history_bytes: u64, channels: u64, proxies: u64, webhooks: u64, schedules: u64,
        events_per_s: u64,
    }
    Rights { consume_proxies: ProxySet }
    ScheduleReport {
        deadline_ms: Option<u64>, runs: u64, last_run_seq: Option<Seq>,
        stall: Option<ScheduleStall>, warnings: Vec<ScheduleWarning>,
    }
    ScheduleSpec { deadline_ms: Option<u64> }
    ScheduleStall {
        channel: Name, name: Name, cause: String, stalled_ms: u64, reason: String, hint: String,
    }
    ScheduleStallList { schedules: Vec<ScheduleStall>, omitted: u64 }
    ScheduleWarning { message: String, hint: String }
    SettleAndPull { settlements: Vec<SettleReported>, pulls: Vec<PullNamed> }
    StatusReport {
        stalled_schedules: ScheduleStallList, troubled_proxies: Vec<TroubledProxy>,
        troubled_proxy_count: u64,
    }
    SubjectCancelled { pending: Vec<Seq> }
    TimeChange {
        changed: bool, before_ms: u64, after_ms: u64, schedules_repeating: u64, schedules_due: u64,
    }
    UserChange { consume_proxies: Option<ProxySet> }
}

variants! {
    AdminServiceRequest {
        CancelPending { channel: Name, subject: String }, CountLastValues { channel: Name },
        DeleteProxy { channel: Name, proxy: Name },
        ForgetBridge { tag: u64, leaving: Option<ClusterId> },
        Identities { channel: Name, seqs: Vec<Seq> }, Quotas, RemoveQuota { name: Name },
        RetryWaitingJobs { channel: Name, proxy: Name, seqs: Vec<Seq> },
        RunSchedule { channel: Name, name: Name }, SetQuota { name: Name, spec: QuotaSpec },
        SetTime { dry_run: bool }, StalledSchedules,
        StartJobs { channel: Name, proxy: Name, seqs: Vec<Seq> },
    }
    AdminServiceResponse {
        CancelPending { 0: Result<Answer<SubjectCancelled>, Rejection> },
        CountLastValues { 0: Result<u64, Rejection> },
        DeleteProxy { 0: Result<(), Rejection> },
        ForgetBridge { 0: Result<(), Rejection> },
        // The type of its answer is hidden.
        Identities,
        Quotas { 0: Result<Answer<QuotaList>, Rejection> },
        RemoveQuota { 0: Result<Answer<QuotaReport>, Rejection> },
        RetryWaitingJobs { 0: Result<Answer<JobsChanged>, Rejection> },
        RunSchedule { 0: Result<Answer<ScheduleReport>, Rejection> },
        SetQuota { 0: Result<Answer<QuotaReport>, Rejection> },
        SetTime { 0: Result<Answer<TimeChange>, Rejection> },
        StalledSchedules { 0: Result<Answer<ScheduleStallList>, Rejection> },
        StartJobs { 0: Result<Answer<JobsChanged>, Rejection> },
    }
    ClientMessage { CloseLane { 0: CloseLane }, SettleAndPull { 0: SettleAndPull } }
    QuotaResource { Bytes, Channels, EventsPerS, Proxies, Schedules, Webhooks }
}

/// What most types below implement.
trait Value: Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync {}
impl<T: Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync> Value for T {}

traits! {
    CloseLane { Value }
    ConsumeSet {
        Value, Default, Display, FromIterator<ConsumeSet>, FromStr<Err = ProxyPatternError>,
        TryFrom<Vec<String>, Error = ProxyPatternError>,
    }
    EventIdentity { Value, Default }
    ProxyPattern {
        Value, Display, FromStr<Err = ProxyPatternError>, Hash, Ord,
        TryFrom<String, Error = ProxyPatternError>,
    }
    ProxyPatternError { Clone, Eq, Error, Send, Sync }
    ProxySet {
        Value, Default, Display, FromIterator<ProxyPattern>, FromStr<Err = ProxyPatternError>,
    }
    QuotaList { Value, Default, FromIterator<QuotaReport> }
    QuotaReport { Value }
    QuotaResource { Value, Copy, Display, Ord }
    QuotaSpec { Value, Default }
    QuotaUsage { Value, Copy, Default }
    ScheduleStall { Value, Display }
    ScheduleStallList { Value, Default }
    ScheduleWarning { Value, Default }
    SettleAndPull { Value }
    String { From<ProxyPattern> }
    TimeChange { Value, Default }
    Vec<String> { From<ConsumeSet> }
}

constants! {
    limits::DEFINITIONS_BYTES_MAX: usize,
    limits::QUOTAS_MAX: usize,
    QosKey::RATE_LIMIT_PERIOD: QosKey,
    QosKey::REDELIVERY_DELAY_MAX: QosKey,
    QuotaResource::ALL: &[QuotaResource],
    SettleAndPull::PARTS_MAX: usize,
    SettleAndPull::SINCE: u16,
}

const _: fn(u32, LaneId, u32) -> CloseLane = CloseLane::new;
const _: fn(&ConsumeSet) -> bool = ConsumeSet::is_empty;
const _: fn(Duration) -> JobError = JobError::snooze;
const _: fn(&ProxySet, &Name, &Name) -> bool = ProxySet::has;
const _: fn(&ProxySet, &Name) -> bool = ProxySet::has_any_of;
const _: fn(&ProxySet) -> bool = ProxySet::is_empty;
const _: fn(Name, QuotaSpec, QuotaUsage) -> QuotaReport = QuotaReport::new;
const _: fn(QuotaResource) -> &'static str = QuotaResource::as_str;
const _: fn(&QuotaSpec) -> Result<(), Rejection> = QuotaSpec::check;
const _: fn(&QuotaSpec, &Name) -> bool = QuotaSpec::covers;
const _: fn(&QuotaSpec, QuotaResource) -> Option<u64> = QuotaSpec::limit;
const _: fn(ChannelSet) -> QuotaSpec = QuotaSpec::new;
const _: fn(&QuotaUsage, QuotaResource) -> u64 = QuotaUsage::of;
const _: fn(&Rejection) -> Option<&str> = Rejection::quota;
const _: fn(&Rights, &Name, &Name) -> bool = Rights::allow_proxy;
const _: fn(&Rights) -> ConsumeSet = Rights::consume_set;
const _: fn(Name, Name, &str, String, String) -> ScheduleStall = ScheduleStall::new;
const _: fn(Vec<SettleReported>, Vec<PullNamed>) -> SettleAndPull = SettleAndPull::new;

mod iterators {
    use super::*;

    fn consume_set_patterns(this: &ConsumeSet) -> impl Iterator<Item = String> {
        ConsumeSet::patterns(this)
    }
    fn proxy_set_patterns(this: &ProxySet) -> impl Iterator<Item = &ProxyPattern> {
        ProxySet::patterns(this)
    }
}

#[rustfmt::skip]
mod async_functions {
    use super::*;

    fn cancel_pending(this: &AdminClient, channel: &Name, subject: &str) -> impl Future<Output = Result<Answer<SubjectCancelled>, AdminError>> + Send {
        AdminClient::cancel_pending(this, channel, subject)
    }
    fn quotas(this: &AdminClient) -> impl Future<Output = Result<Answer<QuotaList>, AdminError>> + Send {
        AdminClient::quotas(this)
    }
    fn remove_quota(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<QuotaReport>, AdminError>> + Send {
        AdminClient::remove_quota(this, name)
    }
    fn retry_waiting_jobs(this: &AdminClient, channel: &Name, proxy: &Name, seqs: Vec<Seq>) -> impl Future<Output = Result<Answer<JobsChanged>, AdminError>> + Send {
        AdminClient::retry_waiting_jobs(this, channel, proxy, seqs)
    }
    fn run_schedule(this: &AdminClient, channel: &Name, name: &Name) -> impl Future<Output = Result<Answer<ScheduleReport>, AdminError>> + Send {
        AdminClient::run_schedule(this, channel, name)
    }
    fn set_quota(this: &AdminClient, name: &Name, spec: &QuotaSpec) -> impl Future<Output = Result<Answer<QuotaReport>, AdminError>> + Send {
        AdminClient::set_quota(this, name, spec)
    }
    fn set_time(this: &AdminClient, dry_run: bool) -> impl Future<Output = Result<Answer<TimeChange>, AdminError>> + Send {
        AdminClient::set_time(this, dry_run)
    }
    fn stalled_schedules(this: &AdminClient) -> impl Future<Output = Result<Answer<ScheduleStallList>, AdminError>> + Send {
        AdminClient::stalled_schedules(this)
    }
    fn start_jobs(this: &AdminClient, channel: &Name, proxy: &Name, seqs: Vec<Seq>) -> impl Future<Output = Result<Answer<JobsChanged>, AdminError>> + Send {
        AdminClient::start_jobs(this, channel, proxy, seqs)
    }
    fn snooze_tokens(this: &Client, tokens: &[DeliveryToken], delay: Duration) -> impl Future<Output = Vec<Result<(), Rejection>>> + Send {
        Client::snooze_tokens(this, tokens, delay)
    }
    fn close(this: Publisher) -> impl Future<Output = ()> + Send {
        Publisher::close(this)
    }
    fn send_batch(this: &Publisher, events: &[EventBytes]) -> impl Future<Output = Vec<Result<Receipt, PublishError>>> + Send {
        Publisher::send_batch(this, events)
    }
    fn back_off(this: &Settler, delivery: &Delivery, reason: &str) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::back_off(this, delivery, reason)
    }
    fn snooze(this: &Settler, seq: Seq, delay: Duration) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::snooze(this, seq, delay)
    }
}
