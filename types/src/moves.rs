//! What a cluster records about the events that pass through a `dead_letter_channel`, for SQS.
//! Snapshots and log entries hold these types, so their fields cannot change.

use serde::{Deserialize, Serialize};

use super::{ChannelId, Name, Seq, Timestamp};

/// A durable proxy, by names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QueueName {
    /// The channel's name.
    pub channel: Name,
    /// The proxy's name.
    pub proxy: Name,
}

impl QueueName {
    /// Names a proxy of a channel.
    pub fn new(channel: Name, proxy: Name) -> QueueName {
        QueueName { channel, proxy }
    }
}

/// The past of an event that came from another channel, as a dead letter or by a move task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Provenance {
    /// The proxy that gave it up. `None` if a move task has brought it here.
    pub failed_in: Option<QueueName>,
    /// When it was published, or last moved by a task.
    pub sent: Timestamp,
    /// Its failed attempts since then, in earlier channels.
    pub attempts: u32,
    /// Whether a task has ever moved it.
    pub was_moved: bool,
}

impl Provenance {
    /// Takes the fields in their order.
    pub fn new(
        failed_in: Option<QueueName>,
        sent: Timestamp,
        attempts: u32,
        was_moved: bool,
    ) -> Provenance {
        Provenance { failed_in, sent, attempts, was_moved }
    }
}

/// The provenances of some events of a channel.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Provenances {
    /// The answering node knows all events that were accepted before this time.
    pub known_before: Timestamp,
    /// Those of the events that have one.
    pub events: Vec<(Seq, Provenance)>,
}

impl Provenances {
    /// A node's answer.
    pub fn new(known_before: Timestamp, events: Vec<(Seq, Provenance)>) -> Provenances {
        Provenances { known_before, events }
    }
}

/// What a move task is to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MoveSpec {
    /// Chosen by the caller. A repeat with the same id starts no second task.
    pub id: u64,
    /// The proxy whose pending events it moves.
    pub source: QueueName,
    /// The proxy that gets them. `None`: for each event, the proxy that gave it up.
    pub destination: Option<QueueName>,
    /// The most events to move in a second.
    pub rate: Option<u64>,
}

impl MoveSpec {
    /// Takes the fields in their order.
    pub fn new(
        id: u64,
        source: QueueName,
        destination: Option<QueueName>,
        rate: Option<u64>,
    ) -> MoveSpec {
        MoveSpec { id, source, destination, rate }
    }
}

/// A task that moves the pending events of a proxy to other proxies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MoveTask {
    /// What it is to do.
    pub spec: MoveSpec,
    /// The source's channel. A later channel of the same name has other tasks.
    pub channel: ChannelId,
    /// It moves only events below this sequence, so it ends even if they fail again.
    pub end: Seq,
    /// When it began.
    pub started: Timestamp,
    /// The earliest time of its next step.
    pub due: Timestamp,
    /// The events that were pending when it began.
    pub total: u64,
    /// The events that it has moved.
    pub moved: u64,
    /// Whether it runs, or how it has ended.
    pub state: MoveState,
}

impl MoveTask {
    /// A running task whose first step is due.
    pub fn new(
        spec: MoveSpec,
        channel: ChannelId,
        end: Seq,
        started: Timestamp,
        total: u64,
    ) -> MoveTask {
        MoveTask {
            spec,
            channel,
            end,
            started,
            due: started,
            total,
            moved: 0,
            state: MoveState::Running,
        }
    }
}

/// Whether a move task runs, or how it has ended. What it has not moved stays in its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MoveState {
    /// It has events left.
    Running,
    /// It has no events left.
    Completed,
    /// A user has stopped it.
    Cancelled,
    /// Its source or a destination does not exist.
    NoQueue,
    /// It has no destination, and an event did not come as a dead letter.
    NoProvenance,
    /// It has failed for this other reason.
    Failed(String),
}
