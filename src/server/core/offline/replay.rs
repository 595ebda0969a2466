//! Rebuilds a stopped node's state from its newest readable snapshot and the intact log after it.
//!
//! Entries that may never have been committed are applied too: with the other nodes lost, one of
//! them may hold the only copy of an acknowledged event.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use super::OfflineError;
use crate::core::consensus::stored::{
    EntryError, EntryEvents, Proposal, RaftPayload, SnapshotHeader, entry_id, log_id, page_keys,
    unpack,
};
use crate::core::machine::{Batch, BatchError, Machine, SnapshotError};
use crate::core::storage::{
    Entry, Inspector, Keys, LogPiece, Salvaged, SnapshotInfo, SnapshotWriter, StorageError,
};
use crate::support::planted::{Bug, planted};
use crate::types::{EntryId, Payload, PayloadKey};

/// Findings beyond this number are only counted.
const FINDINGS_MAX: usize = 50;
/// The keys whose payloads are checked together.
const READ_KEYS: u32 = 256;

/// The state rebuilt from a snapshot and the log.
pub(super) struct ReplayedState {
    pub machine: Machine,
    pub header: SnapshotHeader,
    /// The last entry of the snapshot that replay started from.
    pub snapshot: Option<EntryId>,
    /// The index after the last entry of the intact part of the log.
    pub log_end: u64,
    /// The greatest index seen in the log after the place where it breaks.
    pub beyond: Option<u64>,
    pub findings: Vec<String>,
    /// The log holds the last entry of the state so far, so both share one history.
    linked: bool,
}

/// Rebuilds the state of a directory. [`ReplayedState::payloads`] finds the payloads afterwards.
pub(super) fn replay_state(
    inspector: &Inspector,
    salvaged: &Salvaged,
    dir: &str,
) -> Result<ReplayedState, OfflineError> {
    let mut findings = salvaged.findings.clone();
    let (machine, header) = newest(salvaged, &mut findings)?.unwrap_or_default();
    let snapshot = header.last.as_ref().map(entry_id);
    let floor = inspector.floor.value().copied().flatten();
    let mut replay = Replay {
        floor_fits: floor.is_some() && floor == snapshot,
        replayed: ReplayedState {
            log_end: floor.map_or(0, |floor| floor.index + 1),
            beyond: None,
            linked: false,
            machine,
            header,
            snapshot,
            findings,
        },
        broken: false,
        newer: None,
    };
    inspector.log(&mut |piece| replay.take(piece))?;
    if let Some(what) = replay.newer {
        return Err(OfflineError::Newer { what });
    }
    let mut replayed = replay.replayed;
    if replayed.header.last.is_none() {
        let reason = match replayed.beyond {
            Some(index) => format!(
                "no snapshot can be read, and of the log only parts (an entry {index} is there)"
            ),
            None => "neither a snapshot nor a log can be read".to_string(),
        };
        return Err(OfflineError::Nothing { dir: dir.to_owned(), reason });
    }
    let more = replayed.findings.len().saturating_sub(FINDINGS_MAX);
    if more > 0 {
        replayed.findings.truncate(FINDINGS_MAX);
        replayed.findings.push(format!("{more} more findings are not shown"));
    }
    Ok(replayed)
}

/// The newest snapshot that can be read and decoded.
fn newest(
    salvaged: &Salvaged,
    findings: &mut Vec<String>,
) -> Result<Option<(Machine, SnapshotHeader)>, OfflineError> {
    for snapshot in &salvaged.snapshots {
        match decode(salvaged, snapshot) {
            Ok(found) => return Ok(Some(found)),
            Err(error @ OfflineError::Newer { .. }) => return Err(error),
            Err(error) => findings.push(format!("snapshot {}: {error}", snapshot.name)),
        }
    }
    Ok(None)
}

/// Decodes the state in a snapshot.
pub(super) fn decode(
    salvaged: &Salvaged,
    snapshot: &SnapshotInfo,
) -> Result<(Machine, SnapshotHeader), OfflineError> {
    let machine = Machine::decode(&salvaged.machine(snapshot)?).map_err(unsound)?;
    Ok((machine, SnapshotHeader::decode(&snapshot.meta)?))
}

/// Converts an error from decoding a snapshot's machine state.
pub(super) fn unsound(error: SnapshotError) -> OfflineError {
    match error {
        SnapshotError::Version(_) => OfflineError::Newer { what: error.to_string() },
        error => OfflineError::Unsound(error.to_string()),
    }
}

/// Applies a log, entry by entry.
struct Replay {
    replayed: ReplayedState,
    /// The log was purged exactly up to the snapshot, so its first entry follows the snapshot.
    floor_fits: bool,
    /// Nothing more can be applied.
    broken: bool,
    newer: Option<String>,
}

impl Replay {
    fn take(&mut self, piece: LogPiece) -> ControlFlow<()> {
        match piece {
            LogPiece::Damage(what) => {
                self.replayed.findings.push(format!("log: {what}"));
                // Corruption before the snapshot's last entry does not matter.
                self.broken |= self.replayed.linked;
            }
            LogPiece::Entry(entry) => self.enter(entry),
        }
        if self.newer.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn enter(&mut self, entry: Entry) {
        let last = self.replayed.header.last.as_ref().map(entry_id);
        let next = last.map_or(0, |last| last.index + 1);
        let id = entry.id;
        if !self.broken && id.index <= next {
            self.replayed.log_end = self.replayed.log_end.max(id.index + 1);
        }
        if self.broken {
            self.replayed.beyond = self.replayed.beyond.max(Some(id.index).filter(|i| *i >= next));
        } else if id.index + 1 == next {
            self.replayed.linked = last == Some(id);
            if !self.replayed.linked {
                self.stop(format!("the log holds {id} where the state ends with {last:?}"));
            }
        } else if id.index > next {
            self.replayed.beyond = Some(id.index);
            self.stop(format!("entries {next} to {} of the log are missing", id.index - 1));
        } else if id.index == next {
            // A log that an installed snapshot made obsolete has only terms older than the
            // snapshot's.
            let follows = self.replayed.linked
                || self.floor_fits
                || last.is_none_or(|last| id.term >= last.term);
            match follows {
                true => self.apply(entry),
                false => self.stop(format!("{id} does not follow the snapshot")),
            }
        }
    }

    fn stop(&mut self, why: String) {
        self.replayed.findings.push(format!("log: {why}; it ends here"));
        self.broken = true;
    }

    fn apply(&mut self, entry: Entry) {
        let ReplayedState { machine, header, .. } = &mut self.replayed;
        if planted(Bug::LogNotRecovered) && header.last.is_some() {
            return;
        }
        match apply_entry(machine, header, entry) {
            Ok(()) => self.replayed.linked = true,
            Err(Unreadable::Newer(what)) => self.newer = Some(what),
            Err(Unreadable::Damaged(why)) => self.stop(why),
        }
    }
}

/// Why an entry does not decode, although its checksum is valid.
pub(super) enum Unreadable {
    Newer(String),
    Damaged(String),
}

/// Applies the entry that follows a state.
pub(super) fn apply_entry(
    machine: &mut Machine,
    header: &mut SnapshotHeader,
    entry: Entry,
) -> Result<(), Unreadable> {
    let id = entry.id;
    let unpacked = unpack(entry).map_err(|error| match error {
        EntryError::Kind { .. } => Unreadable::Newer(error.to_string()),
        error => Unreadable::Damaged(error.to_string()),
    })?;
    match unpacked.payload {
        RaftPayload::Normal(Proposal(bytes)) => {
            let batch = Batch::decode(bytes).map_err(|error| match error {
                BatchError::Version(_) | BatchError::Tag(..) => {
                    Unreadable::Newer(format!("log entry {id}: {error}"))
                }
                error => Unreadable::Damaged(format!("{id}: {error}")),
            })?;
            machine.apply_batch(id.index, &batch);
        }
        RaftPayload::Membership(membership) => {
            machine.pass(id.index);
            header.enter(log_id(id), membership);
        }
        RaftPayload::Blank => machine.pass(id.index),
    }
    header.last = Some(log_id(id));
    Ok(())
}

impl ReplayedState {
    /// Copies the pages whose payloads are all in the event store. The others end, so that each of their events
    /// is looked for by itself. Returns the sealed pages whose records are lost.
    pub fn pages(
        &mut self,
        inspector: &Inspector,
        salvaged: &Salvaged,
        mut writer: Option<&mut SnapshotWriter>,
    ) -> Result<BTreeSet<PayloadKey>, OfflineError> {
        let covered = self.snapshot.map_or(0, |last| last.index + 1);
        let read = |keys: &[PayloadKey]| salvaged.read_all(keys);
        let mut ending = BTreeMap::new();
        for (channel, page) in self.machine.pages() {
            let records = read(&[page.id]).pop().flatten().filter(|_| page.id.index < covered);
            let is_whole = match (records.as_ref().and_then(page_keys), &mut writer) {
                (Some(keys), Some(writer)) => {
                    writer.write_page(page.id, (&keys, page.bytes), &read)?
                }
                (Some(keys), None) => keys.portions(READ_KEYS).iter().all(|portion| {
                    read(&Vec::from_iter(portion.iter())).iter().all(Option::is_some)
                }),
                (None, _) => false,
            };
            if !is_whole {
                ending.insert(page.id, (channel, page.range.first));
            }
        }
        let mut machine = self.machine.clone();
        let ids = ending.keys().copied().collect();
        let mut lost = self.payloads(&ids, inspector, salvaged, &mut |id, records| {
            let (channel, first) = ending[&id];
            machine.end_page(channel, first, Some(&records.event.body()));
            Ok(())
        })?;
        lost.retain(|id| {
            let (channel, first) = ending[id];
            machine.end_page(channel, first, None);
            machine.channel(channel).is_some_and(|channel| channel.sealed_at(first).is_some())
        });
        self.machine = machine;
        Ok(lost)
    }

    /// Passes the payloads of these keys to `keep`, and returns the keys not found.
    pub fn payloads(
        &self,
        keys: &Keys,
        inspector: &Inspector,
        salvaged: &Salvaged,
        keep: &mut dyn FnMut(PayloadKey, &Payload) -> Result<(), StorageError>,
    ) -> Result<BTreeSet<PayloadKey>, OfflineError> {
        let covered = self.snapshot.map_or(0, |last| last.index + 1);
        let mut missing = BTreeSet::new();
        for key in keys.iter() {
            if key.index >= covered {
                missing.insert(key);
                continue;
            }
            match salvaged.read(key) {
                Ok(Some(payload)) => keep(key, &payload)?,
                // Damaged or gone: the log may still have it.
                Ok(None) | Err(_) => drop(missing.insert(key)),
            }
        }
        if missing.is_empty() {
            return Ok(missing);
        }
        let first = if self.linked { 0 } else { covered };
        let end = self.header.last.map_or(0, |last| last.index + 1);
        let mut failed = None;
        inspector.log(&mut |piece| {
            if let LogPiece::Entry(entry) = piece
                && (first..end).contains(&entry.id.index)
                && let Err(error) = take_from(entry, &mut missing, keep)
            {
                failed = Some(error);
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        match failed {
            Some(error) => Err(error.into()),
            None => Ok(missing),
        }
    }
}

/// Passes the `wanted` payloads of an entry to `keep` and removes them from `wanted`.
fn take_from(
    entry: Entry,
    wanted: &mut BTreeSet<PayloadKey>,
    keep: &mut dyn FnMut(PayloadKey, &Payload) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let at = |position| PayloadKey { index: entry.id.index, position };
    let keys: Vec<PayloadKey> = wanted.range(at(0)..=at(u32::MAX)).copied().collect();
    if keys.is_empty() {
        return Ok(());
    }
    let Ok(batch) = Batch::decode(entry.body) else { return Ok(()) };
    let events = EntryEvents::new(batch);
    for key in keys {
        if let Some(payload) = events.payload(key.position) {
            keep(key, &payload)?;
            wanted.remove(&key);
        }
    }
    Ok(())
}
