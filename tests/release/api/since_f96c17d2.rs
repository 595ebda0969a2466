//! What release f96c17d2 (0.5.0) documents beyond a67930a8.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use aqueduct::client::{AdminClient, AdminError, Interruption, Job, Worker};
use aqueduct::node::config::{ByteSize, ConsensusSettings, Settings};
use aqueduct::types::{
    ChannelSet, ExpectedLoss, Forecast, ForecastWarning, LossKind, Name, Outcome, QosKey,
    Rejection, Right, Rights, Seq, Start, limits,
};
use aqueduct::wire::admin::{
    AdminServiceRequest, AdminServiceResponse, Answer, CancelledJob, JobStage, JobsCancelled,
    RecordsReport, TimeChange, UserChange,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fields! {
    CancelledJob { seq: u64, was: JobStage, outcome: Option<Outcome> }
    ConsensusSettings { erase_within: Duration, event_records_max: u64 }
    ExpectedLoss {
        kind: LossKind, channel: Option<Name>, name: Option<Name>, events: Option<u64>, exact: bool,
        message: String, step: usize,
    }
    Forecast {
        losses: Vec<ExpectedLoss>, warnings: Vec<ForecastWarning>,
        refusal: Option<(usize, Rejection)>,
    }
    ForecastWarning { message: String, hint: String, step: usize }
    JobsCancelled { jobs: Vec<CancelledJob>, next: Option<u64> }
    RecordsReport { in_memory: u64, on_disk: u64, pages: u64 }
    Rights { read: ChannelSet }
    Settings { memory_bytes_max: Option<ByteSize> }
    TimeChange { keeps_past_dates: bool }
    UserChange { read: Option<ChannelSet> }
}

variants! {
    AdminServiceRequest {
        CancelJobById { channel: Name, proxy: Name, id: String, from: Option<Seq> },
        CancelJobs { channel: Name, proxy: Name, seqs: Vec<Seq> },
        Forecast { requests: Vec<AdminServiceRequest> }, Records { channel: Name },
        // The type of its other field is hidden.
        Redefine { requests: Vec<AdminServiceRequest> },
    }
    AdminServiceResponse {
        CancelJobById { 0: Result<Answer<JobsCancelled>, Rejection> },
        CancelJobs { 0: Result<Answer<JobsCancelled>, Rejection> },
        Forecast { 0: Result<Answer<Forecast>, Rejection> },
        Records { 0: Result<Answer<RecordsReport>, Rejection> },
        // The type of its answer is hidden.
        Redefine,
    }
    Interruption { Cancelled, LeaseLost, Stop, Timeout }
    JobStage { Ended, Running, Waiting }
    LossKind { DeadLetters, History, LastValues, Other, Pending, Route, Webhook, Workers }
    Right { Read }
}

/// What most types below implement.
trait Value: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync {}
impl<T: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync> Value for T {}

traits! {
    CancelledJob { Value, Copy }
    ExpectedLoss { Value, Eq }
    Forecast { Value, Default }
    ForecastWarning { Value, Eq }
    Interruption { Copy, Debug, Eq, Hash, Send, Sync }
    JobStage { Value, Copy, Eq }
    JobsCancelled { Value, Default }
    LossKind { Value, Copy, Ord }
    RecordsReport { Value, Default, Eq }
}

constants! {
    limits::ATOMIC_CHANGES_MAX: usize,
    limits::ATOMIC_CHANGE_BYTES_MAX: usize,
    QosKey::LOSS_PROTECTION: QosKey,
    QosKey::RETENTION: QosKey,
}

const _: fn(&Job) -> Option<Interruption> = Job::interruption;
const _: fn(u64) -> Start = Start::last;
const _: fn(Start) -> Option<u64> = Start::last_count;
const _: fn(Worker, bool) -> Worker = Worker::interrupt;
const _: fn(Worker, Duration) -> Worker = Worker::stop_timeout;

#[rustfmt::skip]
mod async_functions {
    use super::*;

    fn cancel_job_by_id(this: &AdminClient, channel: &Name, proxy: &Name, id: String, from: Option<Seq>) -> impl Future<Output = Result<Answer<JobsCancelled>, AdminError>> + Send {
        AdminClient::cancel_job_by_id(this, channel, proxy, id, from)
    }
    fn cancel_jobs(this: &AdminClient, channel: &Name, proxy: &Name, seqs: Vec<Seq>) -> impl Future<Output = Result<Answer<JobsCancelled>, AdminError>> + Send {
        AdminClient::cancel_jobs(this, channel, proxy, seqs)
    }
    fn forecast(this: &AdminClient, requests: Vec<AdminServiceRequest>) -> impl Future<Output = Result<Answer<Forecast>, AdminError>> + Send {
        AdminClient::forecast(this, requests)
    }
    fn records(this: &AdminClient, channel: &Name) -> impl Future<Output = Result<Answer<RecordsReport>, AdminError>> + Send {
        AdminClient::records(this, channel)
    }
    fn cancelled(this: &Job) -> impl Future<Output = Interruption> + Send {
        Job::cancelled(this)
    }
}
