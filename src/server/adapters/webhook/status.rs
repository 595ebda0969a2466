//! What the leader knows about its webhooks: their state, counts and last answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::limits::FAILURES_KEPT_MAX;
use crate::core::leases::DELETED_TEXT;
use crate::types::{Name, Seq, Timestamp};

/// What a webhook is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// It posts events, and its last request, if any, succeeded.
    Running,
    /// Its last request failed.
    Failing,
    /// The endpoint has asked it to wait.
    Waiting,
    /// Its proxy or that proxy's admin is suspended.
    Suspended,
    /// It may not or cannot run, for [`Status::reason`].
    Blocked,
}

impl State {
    /// The stable name used in JSON, tables and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Running => "running",
            State::Failing => "failing",
            State::Waiting => "waiting",
            State::Suspended => "suspended",
            State::Blocked => "blocked",
        }
    }
}

/// An endpoint's answer to one request, or the reason why there was none.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer {
    /// When the request ended.
    pub at: Timestamp,
    /// The event that was posted.
    pub seq: Seq,
    /// The status code, if there was an answer.
    pub status: Option<u16>,
    /// One short line without control characters. It may quote the endpoint.
    pub text: String,
    /// How long the request took.
    pub took_ms: u64,
}

/// One webhook in the current tenure.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The name of its channel.
    pub channel: Name,
    /// The name of its proxy.
    pub proxy: Name,
    /// What it is doing.
    pub state: State,
    /// Why it is blocked.
    pub reason: Option<String>,
    /// The end of its pause, if it makes no requests for now.
    pub next_attempt: Option<Timestamp>,
    /// The result of its latest request.
    pub last_answer: Option<Answer>,
    /// The result of its latest request that did not succeed.
    pub last_failure: Option<Answer>,
    /// Requests that were answered with 2xx.
    pub delivered: u64,
    /// Other requests.
    pub failed: u64,
    /// Requests that are open.
    pub in_flight: u64,
}

/// The status of one webhook, which its worker writes and others read.
pub(super) type SharedRecord = Arc<Mutex<Record>>;

pub(super) struct Record {
    pub status: Status,
    /// Events that have failed and are not settled.
    failures: BTreeMap<Seq, Failure>,
}

struct Failure {
    /// The failed attempts that count towards `max_deliveries`.
    attempts: u32,
    last: Answer,
}

impl Record {
    pub fn new(channel: Name, proxy: Name) -> Record {
        let status = Status {
            channel,
            proxy,
            state: State::Running,
            reason: None,
            next_attempt: None,
            last_answer: None,
            last_failure: None,
            delivered: 0,
            failed: 0,
            in_flight: 0,
        };
        Record { status, failures: BTreeMap::new() }
    }

    pub fn succeeded(&mut self, answer: Answer) {
        self.forget(answer.seq);
        self.status.delivered += 1;
        self.status.last_answer = Some(answer);
    }

    /// Records a failure, after which its event has used up `attempts`.
    pub fn failed(&mut self, answer: Answer, attempts: u32) {
        self.status.failed += 1;
        self.status.last_failure = Some(answer.clone());
        self.status.last_answer = Some(answer.clone());
        if self.failures.len() >= FAILURES_KEPT_MAX && !self.failures.contains_key(&answer.seq) {
            self.failures.pop_first();
        }
        self.failures.insert(answer.seq, Failure { attempts, last: answer });
    }

    /// The attempts that an event is known to have used up.
    pub fn attempts(&self, seq: Seq) -> u32 {
        self.failures.get(&seq).map_or(0, |failure| failure.attempts)
    }

    pub fn last_failure(&self, seq: Seq) -> Option<Answer> {
        self.failures.get(&seq).map(|failure| failure.last.clone())
    }

    /// Deletes the texts of answers, which can quote an event.
    pub fn delete_texts(&mut self) {
        let latest =
            [&mut self.status.last_answer, &mut self.status.last_failure].into_iter().flatten();
        for answer in latest.chain(self.failures.values_mut().map(|failure| &mut failure.last)) {
            answer.text = DELETED_TEXT.into();
        }
    }

    /// Deletes the texts of the answers to an event that is no longer pending.
    pub fn delete_texts_of(&mut self, seq: Seq) {
        self.forget(seq);
        let latest = [&mut self.status.last_answer, &mut self.status.last_failure];
        for answer in latest.into_iter().flatten().filter(|answer| answer.seq == seq) {
            answer.text = "the text was not kept, because its event is no longer pending".into();
        }
    }

    pub fn forget(&mut self, seq: Seq) {
        self.failures.remove(&seq);
    }

    pub fn forget_all(&mut self) {
        self.failures.clear();
    }
}
