//! Read-only access to an event store that may be damaged.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::files::{self, DIR, FileInfo};
use super::manifest::{Manifest, SegmentInfo};
use super::reader::Reader;
use super::segment::Segment;
use super::snapshot::{Snapshot, SnapshotInfo};
use super::store::{EventStore, State};
use crate::core::storage::error::StorageError;
use crate::support::env::disk::{Disk, MemDisk};
use crate::types::{Payload, PayloadKey};

/// The readable part of an event store.
pub struct Salvaged {
    store: EventStore,
    /// The intact snapshots, newest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// Descriptions of the damage found.
    pub findings: Vec<String>,
}

/// A segment's file and keys, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentSummary {
    pub file: FileInfo,
    pub keys: Vec<PayloadKey>,
}

/// Opens the files that the manifest lists. If the manifest is unreadable or none of its snapshots
/// is intact, opens every valid file in the directory instead. Fails only on a newer format, or if
/// the directory cannot be listed.
pub fn salvage(disk: Arc<dyn Disk>) -> Result<Salvaged, StorageError> {
    let mut findings = Vec::new();
    let names = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
    let manifest = match note(Manifest::read(&*disk), &mut findings)? {
        Some(None) => {
            findings.push("the manifest of the event store is missing".into());
            None
        }
        other => other.flatten(),
    };
    let mut snapshots = match &manifest {
        Some(manifest) => named_snapshots(&*disk, manifest, &mut findings)?,
        None => Vec::new(),
    };
    let promised = manifest.as_ref().is_none_or(|manifest| manifest.current.is_some());
    let search = snapshots.is_empty() && promised;
    if search {
        snapshots = found_snapshots(&*disk, &names, &mut findings)?;
    }
    let named = manifest.filter(|_| !search).map(|manifest| manifest.segments);
    let listed: Vec<(String, Option<SegmentInfo>)> = match named {
        Some(segments) => segments.into_iter().map(|s| (s.file.name.clone(), Some(s))).collect(),
        None => complete_names(&names, "seg-").map(|name| (name.clone(), None)).collect(),
    };
    let mut segments = Vec::new();
    for (name, info) in listed {
        if let Some((segment, wrong)) = note(Segment::salvage(&*disk, &name, info), &mut findings)?
        {
            findings.extend(wrong);
            segments.push(Arc::new(segment));
        }
    }
    snapshots.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.info.last.index));
    let infos = snapshots.iter().map(|snapshot| snapshot.info.clone()).collect();
    let mut snapshots = snapshots.into_iter().map(Arc::new);
    let state = State { current: snapshots.next(), previous: snapshots.next(), segments };
    let store = EventStore::read_only(disk, state);
    Ok(Salvaged { store, snapshots: infos, findings })
}

impl Salvaged {
    /// Reads the state machine bytes of one of the snapshots.
    pub fn machine(&self, snapshot: &SnapshotInfo) -> Result<bytes::Bytes, StorageError> {
        self.store.read_machine(snapshot)
    }

    /// A payload, verified; `None` if it is not here.
    pub fn read(&self, key: PayloadKey) -> Result<Option<Payload>, StorageError> {
        self.store.read(key)
    }

    /// Like [`Salvaged::read`] for several payloads; `None` also for a damaged one.
    pub(crate) fn read_all(&self, keys: &[PayloadKey]) -> Vec<Option<Payload>> {
        self.store.read_all(keys).into_iter().map(|found| found.ok().flatten()).collect()
    }

    /// Verifies the page files, and describes the damaged ones.
    pub(crate) fn damaged_pages(&self) -> Vec<String> {
        let verify =
            |file: &FileInfo| files::verify(self.store.disk(), &files::path(&file.name), file);
        let state = self.store.state();
        let errors = state.page_files().filter_map(|file| verify(&file.info.file).err());
        errors.map(|error| error.to_string()).collect()
    }

    /// The segments and what they hold.
    pub fn segments(&self) -> Vec<SegmentSummary> {
        let state = self.store.state();
        let summarize = |segment: &Arc<Segment>| SegmentSummary {
            file: segment.info.file.clone(),
            keys: segment.keys.iter().collect(),
        };
        state.segments.iter().map(summarize).collect()
    }
}

/// The payloads that can be read from these bytes, which are what is left of a segment or a page file.
pub(crate) fn intact_payloads(
    file: &FileInfo,
    bytes: &[u8],
) -> Result<BTreeMap<PayloadKey, Payload>, StorageError> {
    let memory = MemDisk::new();
    memory.make_dir(DIR).map_err(StorageError::io(format!("reading {}", file.name)))?;
    files::create(&memory, &file.name, bytes)?;
    let info = SegmentInfo { file: file.clone(), events: 0 };
    let (segment, _) = Segment::salvage(&memory, &file.name, Some(info))?;
    let keys = Vec::from_iter(segment.keys.iter());
    let mut reader = Reader::new(&memory);
    let read = |at: usize| Some((keys[at], reader.event(&segment, &keys[at..]).ok()?.1));
    Ok((0..keys.len()).filter_map(read).collect())
}

fn named_snapshots(
    disk: &dyn Disk,
    manifest: &Manifest,
    findings: &mut Vec<String>,
) -> Result<Vec<Snapshot>, StorageError> {
    let mut found = Vec::new();
    for file in manifest.current.iter().chain(&manifest.previous) {
        found.extend(note(Snapshot::open(disk, file.clone()), findings)?);
    }
    Ok(found)
}

fn found_snapshots(
    disk: &dyn Disk,
    names: &[String],
    findings: &mut Vec<String>,
) -> Result<Vec<Snapshot>, StorageError> {
    let mut found = Vec::new();
    for name in complete_names(names, "snap-") {
        let opened = files::found(disk, name).and_then(|file| Snapshot::open(disk, file));
        found.extend(note(opened, findings)?);
    }
    Ok(found)
}

/// The names with `prefix`, except partly received files. A segment among them may be unfinished.
fn complete_names<'a>(names: &'a [String], prefix: &'a str) -> impl Iterator<Item = &'a String> {
    names.iter().filter(move |name| name.starts_with(prefix) && files::is_name(name))
}

/// Turns a read error into a finding. A newer format stays an error.
fn note<T>(
    read: Result<T, StorageError>,
    findings: &mut Vec<String>,
) -> Result<Option<T>, StorageError> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(error @ StorageError::NewerFormat { .. }) => Err(error),
        Err(error) => {
            findings.push(error.to_string());
            Ok(None)
        }
    }
}
