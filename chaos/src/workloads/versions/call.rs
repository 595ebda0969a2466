//! What the clients of [`super`] have seen, which is all that its invariants know.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::transport::Net;
use aqueduct::types::Seq;
use aqueduct::unstable::env::Runtime;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::CALL_NOTE;
use crate::workloads::actor::Actor;

/// What a client did with a key, and between which times.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// It is empty for a replay.
    pub key: String,
    /// The body of the event that was published or delivered, if it has one. No two publishes have the same.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub event: String,
    pub began_us: u64,
    pub ended_us: u64,
    pub kind: CallKind,
}

/// The answer to a call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallKind {
    /// An event was published.
    Accepted { expected: Seq, seq: Seq },
    /// An event was refused.
    Conflict { expected: Seq, version: Seq },
    /// An event was refused, because another has its id.
    IdTaken { expected: Seq },
    /// An accepted event was sent again with its id and its expectation. There is no sequence if it was refused.
    Repeated { seq: Option<Seq> },
    /// The key's events were listed.
    Read { version: Seq, events: Vec<Seq> },
    /// The key's events were erased. An attempt without an answer may have taken effect even after this call.
    Erased { is_repeated: bool },
    /// Events of other keys were published.
    Filled { events: u64 },
    /// The dead letter of the sequence `of` was replayed. If that is not sure, an attempt got no answer, and the
    /// next one did not find the letter.
    Replayed { of: Seq, to_all: bool, is_sure: bool },
    /// An event was delivered. The call begins before the reader first subscribes.
    Delivered { to: Reader, seq: Seq },
}

/// The consumers of the channel. Each starts from `all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reader {
    /// A proxy that is there from the beginning, and gives events up.
    Failing,
    /// A proxy that is created while dead letters are replayed.
    Later,
    /// A proxy that is created in the drain.
    Last,
    /// A plain subscriber, which reads the channel again and again.
    Plain,
}

impl Reader {
    pub(in crate::workloads) const ALL: [Reader; 4] =
        [Reader::Failing, Reader::Later, Reader::Last, Reader::Plain];

    /// The name of its proxy.
    pub(super) fn proxy(self) -> Option<&'static str> {
        match self {
            Reader::Failing => Some("versions-failing"),
            Reader::Later => Some("versions-later"),
            Reader::Last => Some("versions-last"),
            Reader::Plain => None,
        }
    }
}

/// The calls of all clients.
#[derive(Clone, Default)]
pub struct Calls(pub Arc<Mutex<Vec<Call>>>);

impl Calls {
    /// Records a call that ends now.
    pub(super) fn record<N: Net, E: Runtime>(
        &self,
        actor: &Actor<N, E>,
        (key, event): (&str, &str),
        began: Duration,
        kind: CallKind,
    ) {
        let (began_us, ended_us) = (began.as_micros() as u64, actor.now().as_micros() as u64);
        let call = Call { key: key.into(), event: event.into(), began_us, ended_us, kind };
        actor.note(CALL_NOTE, serde_json::json!(call).to_string());
        self.0.lock().push(call);
    }
}
