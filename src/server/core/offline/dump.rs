//! Read-only dumps of a stopped node's log and event store. Corruption is reported where it occurs,
//! the digests of tokens and the secrets of webhooks are shown as zeros, and URLs as their origins.

use std::ops::{ControlFlow, RangeInclusive};
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

use super::OfflineError;
use super::replay::decode;
use crate::core::consensus::Member;
use crate::core::consensus::stored::{Proposal, RaftPayload, RaftVote, live_keys, unpack};
use crate::core::machine::{Batch, Command, UserData, events};
use crate::core::storage::{
    Entry, HighWaterMark, Identity, Inspector, LogPiece, RegisterLook, Salvaged, SegmentSummary,
    SnapshotInfo,
};
use crate::types::{Counts, EntryId, EventBytes, NodeId, Outcome, PayloadKey, limits};

/// The registers of a data directory, as text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedRegisters {
    pub identity: String,
    pub vote: String,
    /// The last entry purged from the log.
    pub floor: String,
    /// How far the log is known to have been durable.
    pub mark: String,
}

/// One item of a log dump.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LogItem {
    Entry(DumpedEntry),
    /// An unreadable stretch between two entries.
    Damage(String),
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DumpedEntry {
    pub index: u64,
    pub term: u64,
    /// The leader that proposed it.
    pub node: NodeId,
    /// The entry is purged but not yet deleted from disk.
    pub purged: bool,
    pub bytes: usize,
    #[serde(flatten)]
    pub content: Content,
}

/// What an entry holds.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Content {
    Blank,
    Membership {
        /// Two sets while a change is under way.
        voters: Vec<Vec<u64>>,
        members: Vec<Member>,
    },
    Batch {
        tenure: u64,
        /// Replicated time in microseconds since the Unix epoch.
        stamp: u64,
        commands: Vec<DumpedCommand>,
    },
    /// The checksum is valid, but this build cannot decode the entry.
    Unreadable {
        reason: String,
    },
}

/// One command.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum DumpedCommand {
    Publish { publish: DumpedPublish },
    Other(Command),
}

/// A publish; event bodies are included only on request.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DumpedPublish {
    pub channel: u64,
    pub lane: String,
    pub epoch: u32,
    pub first_sequence: u64,
    pub count: u32,
    pub bytes: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bodies_base64: Vec<String>,
}

/// What to show of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFilter {
    /// Indexes of entries.
    pub indexes: RangeInclusive<u64>,
    /// Whether to include event bodies.
    pub bodies: bool,
}

/// Dumps the log of a stopped node: calls `registers` once, then `visit` for each item until it
/// breaks.
pub fn dump_log(
    dir: &Path,
    filter: &LogFilter,
    registers: &mut dyn FnMut(DumpedRegisters),
    visit: &mut dyn FnMut(LogItem) -> ControlFlow<()>,
) -> Result<(), OfflineError> {
    let inspector = Inspector::open(dir)?;
    registers(DumpedRegisters::of(&inspector));
    Ok(show_log(&inspector, filter, visit)?)
}

pub(super) fn show_log(
    inspector: &Inspector,
    filter: &LogFilter,
    visit: &mut dyn FnMut(LogItem) -> ControlFlow<()>,
) -> Result<(), crate::core::storage::StorageError> {
    let purged = inspector.floor.value().copied().flatten().map(|floor| floor.index);
    let mut end = purged.map_or(0, |purged| purged + 1);
    let mut ended = false;
    inspector.log(&mut |piece| {
        let flow = match piece {
            LogPiece::Damage(what) => visit(LogItem::Damage(what)),
            LogPiece::Entry(entry) if entry.id.index > *filter.indexes.end() => {
                ControlFlow::Break(())
            }
            LogPiece::Entry(entry) => {
                end = end.max(entry.id.index + 1);
                let is_purged = purged.is_some_and(|purged| entry.id.index <= purged);
                match filter.indexes.contains(&entry.id.index) {
                    true => visit(LogItem::Entry(DumpedEntry::of(entry, is_purged, filter.bodies))),
                    false => ControlFlow::Continue(()),
                }
            }
        };
        ended = flow.is_break();
        flow
    })?;
    // sled silently drops everything after a corrupt record.
    let durable = inspector.mark.value().map_or(0, |mark| mark.end);
    if durable > end && !ended {
        let what =
            format!("the log ends before entry {end}, but entries before {durable} were durable");
        let _ = visit(LogItem::Damage(what));
    }
    Ok(())
}

impl DumpedRegisters {
    fn of(inspector: &Inspector) -> DumpedRegisters {
        let identity = |identity: &Identity| {
            let Identity { cluster, node, incarnation } = identity;
            format!("node {node} of cluster {cluster}, start {incarnation}")
        };
        let vote = |bytes: &bytes::Bytes| match postcard::from_bytes::<RaftVote>(bytes) {
            Ok(vote) => format!(
                "term {} for node {}{}",
                vote.leader_id.term,
                vote.leader_id.node_id,
                if vote.committed { ", which leads" } else { "" }
            ),
            Err(error) => format!("does not parse: {error}"),
        };
        let floor = |floor: &Option<EntryId>| match floor {
            Some(id) => id.to_string(),
            None => "nothing is purged".into(),
        };
        let mark = |mark: &HighWaterMark| format!("entries before {} were durable", mark.end);
        DumpedRegisters {
            identity: describe_register(&inspector.identity, identity),
            vote: describe_register(&inspector.vote, vote),
            floor: describe_register(&inspector.floor, floor),
            mark: describe_register(&inspector.mark, mark),
        }
    }
}

fn describe_register<T>(register: &RegisterLook<T>, describe: impl Fn(&T) -> String) -> String {
    match register {
        RegisterLook::Held(value) => describe(value),
        RegisterLook::Missing => "missing".into(),
        RegisterLook::Damaged(why) => format!("DAMAGED: {why}"),
    }
}

impl DumpedEntry {
    fn of(entry: Entry, purged: bool, bodies: bool) -> DumpedEntry {
        let (id, bytes) = (entry.id, entry.body.len());
        let content = match unpack(entry) {
            Ok(entry) => Content::of(entry.payload, bodies),
            Err(error) => Content::Unreadable { reason: error.to_string() },
        };
        DumpedEntry { index: id.index, term: id.term, node: id.node, purged, bytes, content }
    }
}

impl Content {
    fn of(payload: RaftPayload, bodies: bool) -> Content {
        match payload {
            RaftPayload::Blank => Content::Blank,
            RaftPayload::Membership(membership) => Content::Membership {
                voters: membership
                    .get_joint_config()
                    .iter()
                    .map(|set| set.iter().copied().collect())
                    .collect(),
                members: membership.nodes().map(|(_, member)| member.clone()).collect(),
            },
            RaftPayload::Normal(Proposal(bytes)) => match Batch::decode(bytes) {
                Ok(batch) => Content::Batch {
                    tenure: batch.tenure.0,
                    stamp: batch.stamp.0,
                    commands: batch.commands.into_iter().map(|c| dump_command(c, bodies)).collect(),
                },
                Err(error) => Content::Unreadable { reason: error.to_string() },
            },
        }
    }
}

fn dump_command(mut command: Command, bodies: bool) -> DumpedCommand {
    // Dumps are passed on in bug reports.
    command.hide(&[UserData::Credentials, UserData::Selection]);
    let Command::Publish(publish) = command else {
        if !bodies {
            command.hide(&[UserData::Events, UserData::Template, UserData::Hashes]);
        }
        return DumpedCommand::Other(command);
    };
    let body = |event: bytes::Bytes| {
        let event = EventBytes::check(event, limits::EVENT_BYTES_CEILING);
        event.map_or_else(|error| error.to_string(), |e| BASE64_STANDARD.encode(e.body()))
    };
    let bodies_base64 = if bodies { events(&publish).map(body).collect() } else { Vec::new() };
    DumpedCommand::Publish {
        publish: DumpedPublish {
            channel: publish.channel.0,
            lane: publish.lane.to_string(),
            epoch: publish.epoch,
            first_sequence: publish.first_sequence,
            count: publish.count,
            bytes: publish.events.len(),
            bodies_base64,
        },
    }
}

/// The contents of a directory's event store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedStore {
    pub registers: DumpedRegisters,
    /// The newest first.
    pub snapshots: Vec<DumpedSnapshot>,
    pub segments: Vec<DumpedSegment>,
    /// Descriptions of the corruption found.
    pub findings: Vec<String>,
}

/// One snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedSnapshot {
    pub name: String,
    pub last_index: u64,
    pub last_term: u64,
    pub machine_bytes: u64,
    /// Its state, unless that is damaged.
    pub state: Option<DumpedState>,
}

/// The replicated state in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedState {
    /// As `aqueduct audit` shows it.
    pub hash: String,
    pub tenure: u64,
    pub stamp: u64,
    pub members: Vec<Member>,
    pub voters: Vec<u64>,
    /// The greatest node id ever given out.
    pub last_node: u64,
    pub lanes: usize,
    /// Number of events whose payloads are still needed.
    pub live_events: u64,
    pub channels: Vec<DumpedChannel>,
}

/// A channel in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedChannel {
    pub id: u64,
    pub name: String,
    pub accepted: u64,
    pub retained: u64,
    pub first_retained: u64,
    pub pending: u64,
    pub consumers: Vec<DumpedConsumer>,
}

/// A durable consumer in a snapshot, with its ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedConsumer {
    pub id: u64,
    pub name: String,
    pub start_seq: u64,
    pub floor: u64,
    pub pending: u64,
    /// The number of events settled with each outcome.
    pub outcomes: Vec<(String, u64)>,
}

/// A segment file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DumpedSegment {
    pub name: String,
    pub bytes: u64,
    pub events: usize,
    /// Payload keys, `index.position`.
    pub first: Option<String>,
    pub last: Option<String>,
}

/// Dumps the event store of a stopped node.
pub fn dump_store(dir: &Path) -> Result<DumpedStore, OfflineError> {
    show_store(&Inspector::open(dir)?)
}

pub(super) fn show_store(inspector: &Inspector) -> Result<DumpedStore, OfflineError> {
    let salvaged = inspector.events()?;
    let mut findings = salvaged.findings.clone();
    let mut snapshots = Vec::new();
    for info in &salvaged.snapshots {
        let state = match decode(&salvaged, info) {
            Ok((machine, header)) => Some(state(&machine, &header)),
            Err(error) => {
                findings.push(format!("snapshot {}: {error}", info.name));
                None
            }
        };
        snapshots.push(snapshot(info, state));
    }
    let segment = |summary: SegmentSummary| DumpedSegment {
        name: summary.file.name,
        bytes: summary.file.len,
        events: summary.keys.len(),
        first: summary.keys.first().map(ToString::to_string),
        last: summary.keys.last().map(ToString::to_string),
    };
    let segments = salvaged.segments();
    findings.extend(segments.iter().filter_map(|summary| damage(&salvaged, summary)));
    findings.extend(salvaged.damaged_pages());
    let segments = segments.into_iter().map(segment).collect();
    Ok(DumpedStore { registers: DumpedRegisters::of(inspector), snapshots, segments, findings })
}

/// Reads every event of a segment and describes the corrupt ones, if any.
fn damage(salvaged: &Salvaged, summary: &SegmentSummary) -> Option<String> {
    let bad = |key: &&PayloadKey| !matches!(salvaged.read(**key), Ok(Some(_)));
    let mut damaged = summary.keys.iter().filter(bad);
    let first = damaged.next()?;
    let (count, of, name) = (1 + damaged.count(), summary.keys.len(), &summary.file.name);
    Some(format!("segment {name}: {count} of {of} events are damaged, {first} is the first"))
}

fn snapshot(info: &SnapshotInfo, state: Option<DumpedState>) -> DumpedSnapshot {
    DumpedSnapshot {
        name: info.name.clone(),
        last_index: info.last.index,
        last_term: info.last.term,
        machine_bytes: info.machine_bytes,
        state,
    }
}

fn state(
    machine: &crate::core::machine::Machine,
    header: &crate::core::consensus::stored::SnapshotHeader,
) -> DumpedState {
    let membership = header.membership.membership();
    let consumer = |proxy: &crate::core::machine::Proxy| DumpedConsumer {
        id: proxy.id().0,
        name: proxy.name().to_string(),
        start_seq: proxy.start_seq(),
        floor: proxy.floor(),
        pending: machine.pending(proxy),
        outcomes: outcomes(proxy.counts()),
    };
    let channel = |channel: &crate::core::machine::Channel| DumpedChannel {
        id: channel.id().0,
        name: channel.name().to_string(),
        accepted: channel.accepted(),
        retained: channel.retained().events,
        first_retained: channel.first_retained(),
        pending: channel.pending().events,
        consumers: machine.proxies(channel.id()).map(consumer).collect(),
    };
    DumpedState {
        hash: format!("{:016x}", machine.hash()),
        tenure: machine.tenure().0,
        stamp: machine.stamp().0,
        members: membership.nodes().map(|(_, member)| member.clone()).collect(),
        voters: membership.voter_ids().collect(),
        last_node: header.last_node,
        lanes: machine.lanes().count(),
        live_events: live_keys(machine).count()
            + machine.pages().map(|(_, page)| page.events).sum::<u64>(),
        channels: machine.channels().filter(|channel| !channel.is_system()).map(channel).collect(),
    }
}

fn outcomes(counts: &Counts) -> Vec<(String, u64)> {
    let count = |outcome: Outcome| (outcome.to_string(), counts.get(outcome));
    Outcome::ALL.map(count).into_iter().filter(|(_, n)| *n > 0).collect()
}
