//! Disaster recovery: creates a new incarnation of a cluster from one node's data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use super::OfflineError;
use super::held::held_in;
use super::reinit::{FirstMember, NewCluster};
use super::replay::{ReplayedState, replay_state};
use crate::core::consensus::Member;
use crate::core::consensus::stored::{RaftVote, entry_id, live_keys};
use crate::core::machine::{Loss, Machine};
use crate::core::storage::{
    Identity, Inspector, NestedStaging, NewDataDir, RegisterLook, StorageError, finish_moving,
};
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::{ClusterId, NodeId, SeqRanges, Timestamp};
use crate::wire::admin::Held;

/// Where the new directory goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// A dry run: report only.
    Nowhere,
    /// Replace the old directory, which is kept next to it. In a mount point, or under a parent that
    /// is not writable, the old files are kept in a subdirectory.
    InPlace,
    /// A directory that is absent or holds no node's data.
    Into(PathBuf),
}

/// What a recovery found, kept and lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Recovery {
    pub from: SourceNode,
    pub known: LogExtent,
    /// The new incarnation.
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    /// The new data directory; `None` in a dry run.
    pub data_dir: Option<PathBuf>,
    /// Where the old directory was moved, if it was replaced.
    pub kept: Option<PathBuf>,
    pub channels: Vec<RecoveredChannel>,
    /// Events that the state refers to but whose payloads are gone.
    pub lost: Vec<LostEvents>,
    /// Corruption found, including any that would have quarantined the node.
    pub findings: Vec<String>,
    /// What this node's data cannot tell about the lost members.
    pub doubts: Vec<String>,
}

/// The node that the data came from. An id that cannot be read is `None`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SourceNode {
    pub cluster_id: Option<ClusterId>,
    pub node_id: Option<NodeId>,
    /// The other members, as far as this node knew.
    pub other_members: Vec<NodeId>,
}

/// How far the node's snapshot, log and vote reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogExtent {
    /// Everything up to here was committed: the last entry of its snapshot.
    pub snapshot_index: Option<u64>,
    /// Last entry that is kept. Those after the snapshot may not have been committed.
    pub last_index: u64,
    pub last_term: u64,
    /// The term of the saved vote.
    pub vote_term: Option<u64>,
    pub vote_for: Option<NodeId>,
    /// Whether the node knew that its candidate had won.
    pub vote_led: Option<bool>,
    /// Entries up to here, exclusive, were durable here.
    pub durable_end: Option<u64>,
}

/// A channel of the new incarnation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecoveredChannel {
    pub name: String,
    pub accepted: u64,
    /// Events that some durable consumer waits for.
    pub pending: u64,
    pub consumers: usize,
}

/// Events of a channel whose bytes are gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LostEvents {
    pub channel: String,
    pub events: u64,
    /// First and last sequence of each range.
    pub sequences: Vec<(u64, u64)>,
    /// Durable consumers that waited for some of them, and for how many; they count as `discarded`.
    pub consumers: Vec<(String, u64)>,
}

/// Turns the stopped node in `dir` into the only member of a new incarnation of its cluster, with
/// everything readable in its snapshot and log. The old files are never modified; they are moved
/// aside if the new ones replace them.
pub fn recover(
    dir: &Path,
    target: &Destination,
    cluster: ClusterId,
) -> Result<Recovery, OfflineError> {
    recover_as(dir, target, cluster.into()).map(|(recovery, ..)| recovery)
}

/// Like [`recover`], and also for a copy. It also returns the date of the last entry that is kept,
/// which is 0 if no entry has one.
pub fn recover_as(
    dir: &Path,
    target: &Destination,
    cluster: NewCluster,
) -> Result<(Recovery, Held, Timestamp), OfflineError> {
    if *target != Destination::Nowhere {
        finish_moving(dir)?;
    }
    let mut inspector = Inspector::open(dir)?;
    let name = dir.display().to_string();
    let write = |inspector: &mut Inspector, to: &Path| {
        inspector.offer_scratch(to);
        let disk = RealDisk::open(to);
        let disk = disk.map_err(StorageError::io(format!("opening {}", to.display())))?;
        recover_on(inspector, Some(Arc::new(disk)), cluster, &name)
    };
    let ((recovery, held, until), data_dir, kept) = match target {
        Destination::Nowhere => return recover_on(&inspector, None, cluster, &name),
        Destination::Into(new) => {
            let staging = NestedStaging::in_empty(new)?;
            let recovery = write(&mut inspector, staging.dir())?;
            staging.place()?;
            (recovery, new.as_path(), None)
        }
        Destination::InPlace => {
            let staging = NestedStaging::in_place(dir, &inspector)?;
            let recovery = write(&mut inspector, staging.dir())?;
            (recovery, dir, Some(staging.replace()?))
        }
    };
    Ok((Recovery { data_dir: Some(data_dir.to_path_buf()), kept, ..recovery }, held, until))
}

/// Like [`recover`], from an open directory to an empty disk. Without a disk it only reports.
pub(super) fn recover_on(
    inspector: &Inspector,
    disk: Option<Arc<dyn Disk>>,
    cluster: NewCluster,
    dir: &str,
) -> Result<(Recovery, Held, Timestamp), OfflineError> {
    let salvaged = inspector.events()?;
    let mut replayed = replay_state(inspector, &salvaged, dir)?;
    let vote = vote(inspector, &mut replayed.findings);
    let identity = inspector.identity.value().copied();
    let term = vote.map_or(0, |vote| vote.leader_id.term);
    let first_member =
        FirstMember::after(&replayed.header, term, cluster, own_member(&replayed, identity));
    let fresh = disk.map(NewDataDir::begin).transpose()?;
    let mut writer = fresh.as_ref().map(|fresh| fresh.events.writer());
    let lost_pages = replayed.pages(inspector, &salvaged, writer.as_mut())?;
    let live = live_keys(&replayed.machine);
    let mut lost =
        replayed.payloads(&live, inspector, &salvaged, &mut |key, payload| match &mut writer {
            Some(writer) => writer.relocate(key, payload.clone()),
            None => Ok(()),
        })?;
    lost.extend(lost_pages);
    let losses = replayed.machine.give_up(&lost);
    replayed.machine.check_ledger().map_err(OfflineError::Unsound)?;
    match identity {
        Some(identity) => replayed.machine.record_predecessor(identity.cluster),
        None => replayed.findings.push(
            "the old cluster's id is unknown: its events get another default source and webhook-id"
                .into(),
        ),
    }
    let held = held_in(&replayed.machine);
    let until = replayed.machine.date();
    let recovery = report(inspector, &replayed, vote, &first_member, &losses);
    if let (Some(fresh), Some(writer)) = (fresh, writer) {
        first_member.write(fresh, writer, replayed.machine, replayed.header)?;
    }
    Ok((recovery, held, until))
}

fn vote(inspector: &Inspector, findings: &mut Vec<String>) -> Option<RaftVote> {
    let vote = postcard::from_bytes::<RaftVote>(inspector.vote.value()?);
    vote.map_err(|error| findings.push(format!("the saved vote does not parse: {error}"))).ok()
}

/// The node's own entry in its last configuration.
fn own_member(replayed: &ReplayedState, identity: Option<Identity>) -> Member {
    let membership = replayed.header.membership.membership();
    let known = identity.and_then(|identity| membership.get_node(&identity.node.0));
    known.cloned().unwrap_or_default()
}

fn report(
    inspector: &Inspector,
    replayed: &ReplayedState,
    vote: Option<RaftVote>,
    first_member: &FirstMember,
    losses: &[Loss],
) -> Recovery {
    let identity = inspector.identity.value();
    let node = identity.map(|identity| identity.node);
    let members = replayed.header.membership.membership().nodes().map(|(id, _)| NodeId(*id));
    let last = replayed.header.last.as_ref().map(entry_id).unwrap_or_default();
    let known = LogExtent {
        snapshot_index: replayed.snapshot.map(|id| id.index),
        last_index: last.index,
        last_term: last.term,
        vote_term: vote.map(|vote| vote.leader_id.term),
        vote_for: vote.map(|vote| NodeId(vote.leader_id.node_id)),
        vote_led: vote.map(|vote| vote.committed),
        durable_end: inspector.mark.value().map(|mark| mark.end),
    };
    Recovery {
        from: SourceNode {
            cluster_id: identity.map(|identity| identity.cluster),
            node_id: node,
            other_members: members.filter(|id| Some(*id) != node).collect(),
        },
        cluster_id: first_member.cluster,
        node_id: first_member.node,
        data_dir: None,
        kept: None,
        channels: channels(&replayed.machine),
        lost: losses.iter().map(lost).collect(),
        findings: findings(inspector, replayed, &known),
        doubts: doubts(replayed, &known),
        known,
    }
}

pub(super) fn channels(machine: &Machine) -> Vec<RecoveredChannel> {
    let channel = |channel: &crate::core::machine::Channel| RecoveredChannel {
        name: channel.name().to_string(),
        accepted: channel.accepted(),
        pending: channel.pending().events,
        consumers: channel.proxies().count(),
    };
    machine.channels().filter(|channel| !channel.is_system()).map(channel).collect()
}

pub(super) fn lost(loss: &Loss) -> LostEvents {
    let ranges = |set: &SeqRanges| set.iter().map(|range| (range.first, range.last)).collect();
    LostEvents {
        channel: loss.name.to_string(),
        events: loss.sequences.count(),
        sequences: ranges(&loss.sequences),
        consumers: loss.waited.iter().map(|(name, count)| (name.to_string(), *count)).collect(),
    }
}

fn findings(inspector: &Inspector, replayed: &ReplayedState, known: &LogExtent) -> Vec<String> {
    let mut findings = replayed.findings.clone();
    for (name, problem) in [
        ("identity", register_problem(&inspector.identity)),
        // A node that never voted has none.
        (
            "vote",
            register_problem(&inspector.vote).filter(|_| inspector.vote != RegisterLook::Missing),
        ),
        ("floor", register_problem(&inspector.floor)),
        ("mark", register_problem(&inspector.mark)),
    ] {
        findings.extend(problem.map(|problem| format!("register {name}: {problem}")));
    }
    let end = known.last_index + 1;
    let durable = known.durable_end.unwrap_or(0);
    if replayed.log_end < durable && durable <= end {
        findings.push(format!(
            "the log ends before entry {}, but entries before {durable} were durable: the snapshot \
             covers them, and what came after it is lost",
            replayed.log_end
        ));
    }
    if durable > end {
        findings.push(format!(
            "entries {end} to {} were durable here and cannot be read: what they held is lost, \
             acknowledged events perhaps",
            durable - 1
        ));
    }
    if let Some(beyond) = replayed.beyond {
        findings
            .push(format!("the log has entries up to {beyond} at least, after a gap: not kept"));
    }
    findings
}

fn register_problem<T>(register: &RegisterLook<T>) -> Option<String> {
    match register {
        RegisterLook::Held(_) => None,
        RegisterLook::Missing => Some("it is missing".into()),
        RegisterLook::Damaged(why) => Some(why.clone()),
    }
}

fn doubts(replayed: &ReplayedState, known: &LogExtent) -> Vec<String> {
    let mut doubts = vec![format!(
        "how much the lost members acknowledged after entry {}; all of it is lost",
        known.last_index
    )];
    let first = known.snapshot_index.map_or(0, |index| index + 1);
    if first <= known.last_index {
        doubts.push(format!(
            "which of the entries {first} to {} were committed; all are kept, so events may appear \
             whose publish was never acknowledged",
            known.last_index
        ));
    }
    if replayed.machine.channels().any(|channel| channel.proxies().count() > 0) {
        doubts.push("which events were settled after that entry; they are delivered again".into());
    }
    doubts
}
