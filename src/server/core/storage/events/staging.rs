//! Receiving a snapshot.
//!
//! ```text
//! the snapshot's file   ─► a `.part` file, verified when complete; it lists the needed events
//! events, by their keys ─► new local segments, added to the manifest as they are completed
//! whole segment files   ─► a `.part` file, verified, then added to the manifest
//! page files            ─► a `.part` file, verified, then renamed; the snapshot lists it
//! ```
//!
//! An event is identical on every node, so received events stay useful when the sender changes: the
//! next sender sends only the missing ones. No local snapshot needs them yet, but compaction keeps
//! segments that lie beyond the newest snapshot. The snapshot file differs between senders, so a
//! partial one is resumed only if the same file is offered again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::files::{self, DIR, FileInfo};
use super::keys::Keys;
use super::manifest::SegmentInfo;
use super::orphans::OrphanFiles;
use super::pages::{PageFile, PageFiles, page_of};
use super::record;
use super::salvage::intact_payloads;
use super::segment::Segment;
use super::snapshot::{self, Snapshot, SnapshotInfo};
use super::store::{EventStore, FileGuard, State};
use super::writer::SegmentWriter;
use crate::core::storage::error::StorageError;
use crate::support::planted::{Bug, planted};
use crate::types::{Payload, PayloadKey, limits};

/// A snapshot that is being received.
pub struct Staging {
    store: EventStore,
    files: Vec<FileInfo>,
    image: FileInfo,
    /// The snapshot, once its file is complete and verified.
    opened: Option<Arc<Snapshot>>,
    /// The missing keys, in the batches in which they are requested. Computed on first use.
    wanted: Option<VecDeque<Keys>>,
    /// The number of missing events.
    left: u64,
    /// Whether the unneeded segments of earlier transfers have been deleted.
    released: bool,
    writer: SegmentWriter,
    /// The snapshot's page files that are missing, by name.
    missing_pages: BTreeMap<String, SegmentInfo>,
    /// The payloads in all its page files, and in the missing ones.
    page_events: (u64, u64),
    /// Keeps those that are here.
    page_pins: Option<FileGuard>,
}

impl EventStore {
    /// Prepares to receive a snapshot consisting of `files` (one snapshot, its segments).
    pub fn stage(&self, files: Vec<FileInfo>) -> Result<Staging, StorageError> {
        Staging::new(self.clone(), files)
    }
}

impl Staging {
    pub(super) fn new(store: EventStore, files: Vec<FileInfo>) -> Result<Staging, StorageError> {
        if let Some(file) = files.iter().find(|file| !files::is_name(&file.name)) {
            return Err(StorageError::UnknownFile(file.name.clone()));
        }
        let mut snapshots = files.iter().filter(|file| files::is_snapshot(&file.name));
        let (Some(image), None) = (snapshots.next().cloned(), snapshots.next()) else {
            let detail = "it must name exactly one snapshot file";
            return Err(StorageError::corrupt("the list of files of a snapshot", detail));
        };
        files.iter().for_each(|file| store.avoid_name(&file.name));
        let opened = store.state().current.clone().filter(|current| current.file == image);
        let writer = SegmentWriter::new(OrphanFiles::of(&store));
        let (wanted, left, released) = (None, 0, opened.is_some());
        let mut staging = Staging {
            store,
            files,
            image,
            opened,
            wanted,
            left,
            released,
            writer,
            missing_pages: BTreeMap::new(),
            page_events: (0, 0),
            page_pins: None,
        };
        staging.resume()?;
        Ok(staging)
    }

    /// Resumes partial files of this snapshot, and deletes all other partial files.
    fn resume(&mut self) -> Result<(), StorageError> {
        let disk = self.store.disk();
        let found = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
        for name in found.iter().filter(|name| files::is_part(name)) {
            let mine = self.files.iter().any(|file| files::part(&file.name) == files::path(name));
            if !mine {
                let failed = StorageError::io(format!("removing {name}"));
                disk.remove(&files::path(name)).map_err(failed)?;
            }
        }
        match self.arrived(&self.image.name) == self.image.len {
            true => self.check_part(&self.image.clone()).or_else(|error| match error {
                StorageError::Corrupt { .. } => Ok(()),
                other => Err(other),
            }),
            false => Ok(()),
        }
    }

    /// The snapshot's own file.
    pub fn image(&self) -> &FileInfo {
        &self.image
    }

    /// The files that this node does not have.
    pub fn missing(&self) -> Vec<FileInfo> {
        self.files.iter().filter(|file| !self.has(file)).cloned().collect()
    }

    /// The page files that are still to be sent. They are known once the snapshot file has arrived.
    pub(crate) fn missing_pages(&self) -> impl Iterator<Item = &FileInfo> {
        self.missing_pages.values().map(|info| &info.file)
    }

    /// Pins the snapshot's page files, and finds the missing ones.
    fn find_pages(&mut self, snapshot: &Snapshot) {
        let pages = || snapshot.pages.all().iter().map(|page| &page.info);
        self.page_pins =
            Some(self.store.pin_files(pages().map(|info| info.file.clone()).collect()));
        let is_here = |file: &FileInfo| {
            self.store.disk().len(&files::path(&file.name)).ok() == Some(file.len)
        };
        let missing = pages().filter(|info| !is_here(&info.file));
        self.missing_pages = missing.map(|info| (info.file.name.clone(), info.clone())).collect();
        let missing_events = self.missing_pages.values().map(|info| info.events).sum();
        self.page_events = (pages().map(|info| info.events).sum(), missing_events);
    }

    /// Bytes of a missing file that have arrived.
    pub fn arrived(&self, name: &str) -> u64 {
        self.store.disk().len(&files::part(name)).unwrap_or(0)
    }

    /// Stores a chunk of a missing file. The last chunk triggers verification; a damaged file is
    /// deleted, so that it is requested again.
    pub fn write_chunk(
        &mut self,
        name: &str,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        let page = self.missing_pages.get(name).map(|info| &info.file);
        let file = page.map_or_else(|| files::find(&self.files, name), Ok)?.clone();
        let end = offset.checked_add(bytes.len() as u64).filter(|end| *end <= file.len);
        let Some(end) = end else {
            let detail = format!("{} bytes at {offset} reach beyond its end", bytes.len());
            return Err(StorageError::corrupt(format!("file {name} of a snapshot"), detail));
        };
        // Accept the snapshot file even on a short disk: it tells which segments may be deleted.
        if file != self.image {
            self.store.check_free_space("receiving a snapshot")?;
        }
        let failed = StorageError::io(format!("writing {name}"));
        self.store.disk().write_at(&files::part(name), offset, bytes).map_err(failed)?;
        if end == file.len { self.check_part(&file) } else { Ok(()) }
    }

    /// The next batch of missing events to request; `None` if none is missing, or if the snapshot
    /// file has not arrived yet.
    pub fn wanted(&mut self) -> Option<&Keys> {
        let opened = self.opened.as_ref()?;
        let (store, left) = (&self.store, &mut self.left);
        let find = || {
            let missing = store.missing(&opened.held);
            *left = missing.count();
            missing.portions(limits::SNAPSHOT_KEYS_MAX).into()
        };
        self.wanted.get_or_insert_with(find).front()
    }

    /// Returns the numbers of needed and of missing events. Both are 0 until the snapshot file has
    /// arrived, and all events count as missing until [`Staging::wanted`] is called.
    pub fn events(&self) -> (u64, u64) {
        let needed = self.opened.as_ref().map_or(0, |opened| opened.held.count());
        let missing = if self.wanted.is_some() { self.left } else { needed };
        (needed + self.page_events.0, missing + self.page_events.1)
    }

    /// Stores records of requested events, and returns their number. They are written as they
    /// arrive, because writing a whole segment at once would delay all other syncs on the disk.
    /// They survive a restart once their segment is full, or after [`Staging::keep`].
    pub fn put(&mut self, mut records: Bytes) -> Result<u64, StorageError> {
        let refused = |detail: String| StorageError::corrupt("a piece of a snapshot", detail);
        self.release()?;
        self.store.check_free_space("receiving a snapshot")?;
        let Some(asked) = self.wanted.as_mut().and_then(VecDeque::pop_front) else {
            return Err(refused("no events were requested".into()));
        };
        let mut came = Vec::new();
        while let Some((key, bytes)) = record::next(&mut records) {
            let Some(payload) = record::decode(bytes).filter(|_| asked.contains(key)) else {
                return Err(refused(format!("event {key} is damaged, or was not asked for")));
            };
            came.push((key, payload));
        }
        if came.is_empty() || !records.is_empty() {
            return Err(refused("it is cut short".into()));
        }
        let arrived: Keys = came.iter().map(|(key, _)| *key).collect();
        self.left = self.left.saturating_sub(arrived.count());
        let rest = asked.minus(&arrived);
        if let Some(wanted) = self.wanted.as_mut().filter(|_| !rest.is_empty()) {
            wanted.push_front(rest);
        }
        came.into_iter().try_for_each(|(key, payload)| self.writer.put(key, payload))?;
        self.store.add_segments(self.writer.written())?;
        if let Some(next) = self.wanted().and_then(Keys::first) {
            self.writer.write_below(next)?;
        }
        Ok(arrived.count())
    }

    /// Makes the received events durable, so that they survive a failure of the sender or of this
    /// node.
    pub fn keep(&mut self) -> Result<(), StorageError> {
        let written = self.writer.finish()?;
        self.store.add_segments(written)
    }

    /// Ends the transfer; fails if anything is missing. Pins the needed segments, so that only a
    /// disk error can prevent the installation.
    pub fn complete(mut self) -> Result<Received, StorageError> {
        self.keep()?;
        let what = || format!("snapshot {}", self.image.name);
        let absent = || StorageError::corrupt(what(), "its file has not arrived");
        let snapshot = self.opened.clone().ok_or_else(absent)?;
        if let Some(name) = self.missing_pages.keys().next() {
            return Err(StorageError::corrupt(what(), format!("its file {name} has not arrived")));
        }
        let _commit = self.store.lock_commit();
        let needed = |segment: &Arc<Segment>| !segment.keys.both(&snapshot.held).is_empty();
        let mut segments = self.store.state().segments.clone();
        segments.retain(needed);
        let held = Keys::union(segments.iter().map(|segment| &segment.keys));
        let mut missing = snapshot.held.minus(&held);
        if planted(Bug::InstallForgetsSegment) {
            segments.pop();
            missing = Keys::default();
        }
        if let Some(first) = missing.first() {
            let detail = format!("{} events are missing, {first} is the first", missing.count());
            return Err(StorageError::corrupt(what(), detail));
        }
        let guard = self.store.pin_files(segments.iter().map(|s| s.info.file.clone()).collect());
        let guards = [Some(guard), self.page_pins.take()];
        Ok(Received { store: self.store.clone(), snapshot, segments, _guards: guards })
    }

    /// Stores the payloads that are left of a damaged file, for [`Staging::install_remains`].
    pub(crate) fn keep_remains(
        &mut self,
        payloads: BTreeMap<PayloadKey, Payload>,
    ) -> Result<(), StorageError> {
        let new = self.store.missing(&payloads.keys().copied().collect());
        for (key, payload) in payloads.into_iter().filter(|(key, _)| new.contains(*key)) {
            self.writer.put(key, payload)?;
        }
        self.keep()
    }

    /// Installs the snapshot's state with the payloads that have arrived. A page that lacks a file has the rest of
    /// its payloads in segments. The caller must give up the missing events.
    pub(crate) fn install_remains(mut self) -> Result<SnapshotInfo, StorageError> {
        let (store, name) = (self.store.clone(), self.image.name.clone());
        let absent = || StorageError::corrupt(format!("snapshot {name}"), "it has not arrived");
        let arrived = self.opened.clone().ok_or_else(absent)?;
        let damaged: BTreeSet<_> =
            self.missing_pages.keys().filter_map(|name| page_of(name)).collect();
        let (others, whole): (Vec<PageFile>, Vec<PageFile>) =
            arrived.pages.all().iter().cloned().partition(|file| damaged.contains(&file.page));
        for file in others {
            if !self.missing_pages.contains_key(file.name()) {
                let failed = StorageError::io(format!("reading {}", file.name()));
                let bytes = store.disk().read_all(&files::path(file.name())).map_err(failed)?;
                self.keep_remains(intact_payloads(&file.info.file, &bytes)?)?;
            }
        }
        let part = files::part(&name);
        let machine = snapshot::read_machine_at(store.disk(), &part, &name)?;
        store.disk().remove(&part).map_err(StorageError::io(format!("removing {part}")))?;
        let segments = store.state().segments.clone();
        let held = Keys::union(segments.iter().map(|segment| &segment.keys));
        let head = (arrived.info.last, arrived.info.meta.clone(), held, PageFiles::new(whole));
        let written = Snapshot::write(store.disk(), store.next_snapshot_name(), head, &machine)?;
        let info = written.info.clone();
        // The commit then deletes the other files of the damaged pages.
        drop(self);
        let _commit = store.lock_commit();
        store.commit(State { current: Some(Arc::new(written)), previous: None, segments })?;
        Ok(info)
    }

    /// Whether the store already has this exact file.
    fn has(&self, file: &FileInfo) -> bool {
        if *file == self.image {
            return self.opened.is_some();
        }
        let state = self.store.state();
        let mut segments = state.segments.iter().map(|segment| &segment.info.file);
        segments.any(|held| held == file)
    }

    /// Verifies a completely received file and makes it durable; deletes it if it is damaged.
    fn check_part(&mut self, file: &FileInfo) -> Result<(), StorageError> {
        let (disk, part) = (self.store.disk(), files::part(&file.name));
        let failed = || StorageError::io(format!("receiving {}", file.name));
        let checked = files::verify(disk, &part, file);
        if checked.as_ref().is_err_and(StorageError::is_corruption) {
            disk.remove(&part).map_err(failed())?;
        }
        checked?;
        if let Err(error) = disk.sync(&part) {
            // A resumed transfer would sync again, find nothing to write, and trust the file.
            disk.remove(&part).map_err(failed())?;
            return Err(failed()(error));
        }
        if *file == self.image {
            let snapshot = Snapshot::open_at(disk, &part, file.clone())?;
            self.find_pages(&snapshot);
            self.opened = Some(Arc::new(snapshot));
            return self.release();
        }
        disk.rename(&part, &files::path(&file.name)).map_err(failed())?;
        if let Some(info) = self.missing_pages.remove(&file.name) {
            disk.evict(&files::path(&file.name));
            self.page_events.1 -= info.events;
            return Ok(());
        }
        let segment = Segment::adopt(disk, file.clone())?;
        self.store.add_segments(vec![Arc::new(segment)])
    }

    /// Deletes unneeded segments of earlier transfers, so that failing senders cannot fill the
    /// disk.
    fn release(&mut self) -> Result<(), StorageError> {
        if let Some(opened) = self.opened.as_ref().filter(|_| !self.released) {
            // Once the missing keys are computed, all other needed events must stay.
            let is_short =
                self.wanted.is_none() && self.store.check_free_space("receiving").is_err();
            self.released = self.store.release(&opened.held, is_short)?;
        }
        Ok(())
    }
}

/// A completely received snapshot that is not installed yet.
pub struct Received {
    store: EventStore,
    snapshot: Arc<Snapshot>,
    segments: Vec<Arc<Segment>>,
    _guards: [Option<FileGuard>; 2],
}

impl Received {
    /// The snapshot's description.
    pub fn info(&self) -> &SnapshotInfo {
        &self.snapshot.info
    }

    /// Reads and verifies the snapshot's state machine bytes.
    pub fn read_machine(&self) -> Result<Bytes, StorageError> {
        let name = &self.snapshot.info.name;
        let (path, part) = (files::path(name), files::part(name));
        let looking = StorageError::io(format!("looking for {name}"));
        let arrived = self.store.disk().exists(&part).map_err(looking)?;
        snapshot::read_machine_at(self.store.disk(), if arrived { &part } else { &path }, name)
    }

    /// Makes the snapshot current atomically, and deletes the old ones. If the store has a snapshot
    /// at least as new by now, returns that one instead.
    pub fn install(self) -> Result<SnapshotInfo, StorageError> {
        let _commit = self.store.lock_commit();
        let (disk, name) = (self.store.disk(), &self.snapshot.info.name);
        let (path, part) = (files::path(name), files::part(name));
        let failed = || StorageError::io(format!("installing {name}"));
        let incoming = self.snapshot.info.last.index;
        if let Some(current) = self.store.current().filter(|c| c.last.index >= incoming) {
            disk.remove(&part).map_err(failed())?;
            return Ok(current);
        }
        disk.rename(&part, &path).map_err(failed())?;
        let Received { snapshot, segments, .. } = &self;
        let (current, segments) = (Some(snapshot.clone()), segments.clone());
        self.store.commit(State { current, previous: None, segments })?;
        Ok(snapshot.info.clone())
    }
}
