//! The handle to the event store: its live files, and the atomic commit that changes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::damage::Damage;
use super::files::{self, DIR, FileInfo};
use super::keys::Keys;
use super::manifest::{self, Manifest};
use super::pages::{PageIndexes, page_of};
use super::segment::Segment;
use super::snapshot::{self, Snapshot, SnapshotInfo};
use crate::core::storage::error::StorageError;
use crate::core::storage::lock::DirLock;
use crate::support::env::disk::Disk;
use crate::support::env::{Watch, WatchSender, watch};
use crate::support::log::warn;
use crate::support::planted::{Bug, planted};
use crate::types::limits::{BLOCKS_READ_BYTES, SNAPSHOT_FREE_BYTES_MIN};
use crate::types::{EntryId, NodeId, PayloadKey};

/// The event store of one node. Clones are handles to the same store.
#[derive(Clone)]
pub struct EventStore(Arc<Inner>);

struct Inner {
    disk: Arc<dyn Disk>,
    node: NodeId,
    next: AtomicU64,
    state: RwLock<Arc<State>>,
    /// Held while a manifest is prepared and written.
    commit: Mutex<()>,
    /// Cloned by each snapshot writer, which relies on the stored events staying.
    building: Arc<()>,
    pins: Mutex<BTreeMap<String, usize>>,
    /// Obsolete files whose last pin was released. They can be deleted.
    leftovers: WatchSender<BTreeSet<String>>,
    leftovers_seen: Watch<BTreeSet<String>>,
    damage: WatchSender<Damage>,
    damage_seen: Watch<Damage>,
    /// A read buffer, kept for the next reader.
    buffer: Mutex<Vec<u8>>,
    page_indexes: PageIndexes,
    is_short: AtomicBool,
    keeps_dead_events: AtomicBool,
    /// Keeps the directory locked until the last handle is dropped. Background work may outlive its
    /// node, and must not touch the files of the next one.
    directory: OnceLock<Arc<DirLock>>,
}

/// The live snapshots and segments, as one manifest lists them.
#[derive(Debug, Default)]
pub(super) struct State {
    pub current: Option<Arc<Snapshot>>,
    pub previous: Option<Arc<Snapshot>>,
    pub segments: Vec<Arc<Segment>>,
}

impl State {
    /// Whether the named file is live.
    pub(super) fn names(&self, name: &str) -> bool {
        self.page_file(name).is_some() || self.listed().any(|file| file.name == name)
    }

    /// The names of the live files, for many lookups.
    fn name_set(&self) -> BTreeSet<&str> {
        self.files().map(|file| file.name.as_str()).collect()
    }

    fn files(&self) -> impl Iterator<Item = &FileInfo> {
        self.listed().chain(self.page_files().map(|file| &file.info.file))
    }

    /// The files that the manifest lists itself.
    fn listed(&self) -> impl Iterator<Item = &FileInfo> {
        let snapshots = self.current.iter().chain(&self.previous).map(|snapshot| &snapshot.file);
        snapshots.chain(self.segments.iter().map(|segment| &segment.info.file))
    }

    pub(super) fn manifest(&self, next: u64) -> Manifest {
        let file = |snapshot: &Option<Arc<Snapshot>>| snapshot.as_ref().map(|s| s.file.clone());
        Manifest {
            next,
            current: file(&self.current),
            previous: file(&self.previous),
            segments: self.segments.iter().map(|segment| segment.info.clone()).collect(),
        }
    }
}

impl EventStore {
    /// Creates an empty event store.
    pub(in crate::core::storage) fn create(disk: &dyn Disk) -> Result<(), StorageError> {
        disk.make_dir(DIR).map_err(StorageError::io("creating the event store"))?;
        Manifest::default().write(disk)
    }

    /// Whether a disk holds no snapshot or segment files.
    pub(in crate::core::storage) fn is_empty(disk: &dyn Disk) -> Result<bool, StorageError> {
        let names = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
        Ok(names.iter().all(|name| files::number(name).is_none()))
    }

    /// Opens the store of `node` and verifies snapshots and segment indexes, changing nothing.
    /// `floor` is the last entry purged from the log: a snapshot that ends before it is useless.
    pub(in crate::core::storage) fn open(
        disk: Arc<dyn Disk>,
        node: NodeId,
        floor: Option<EntryId>,
    ) -> Result<EventStore, StorageError> {
        let lost = || StorageError::corrupt("the event store", "its manifest is missing");
        // A killed process may have renamed the manifest without syncing the directory.
        match disk.sync_dir(DIR) {
            // Then its manifest is missing, too.
            Err(error) if files::is_missing(&error) => {}
            other => other.map_err(StorageError::io("syncing the event store"))?,
        }
        let manifest = Manifest::read(&*disk)?.ok_or_else(lost)?;
        let names = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
        let used = names.iter().filter_map(|name| files::number(name)).max();
        let next = AtomicU64::new(manifest.next.max(used.map_or(0, |number| number + 1)));
        let state = open_state(&*disk, manifest, floor)?;
        let store = EventStore::new(disk, node, next, state);
        let present: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        for file in store.state().page_files().filter(|file| !present.contains(file.name())) {
            store.suspect(file.name());
        }
        Ok(store)
    }

    /// Creates a store for inspection, which must not be changed.
    pub(super) fn read_only(disk: Arc<dyn Disk>, state: State) -> EventStore {
        EventStore::new(disk, NodeId(0), AtomicU64::new(0), state)
    }

    fn new(disk: Arc<dyn Disk>, node: NodeId, next: AtomicU64, state: State) -> EventStore {
        let (damage, damage_seen) = watch(Damage::default());
        let (leftovers, leftovers_seen) = watch(BTreeSet::new());
        EventStore(Arc::new(Inner {
            disk,
            node,
            next,
            state: RwLock::new(Arc::new(state)),
            commit: Mutex::default(),
            building: Arc::default(),
            pins: Mutex::default(),
            leftovers,
            leftovers_seen,
            damage,
            damage_seen,
            buffer: Mutex::default(),
            page_indexes: PageIndexes::default(),
            is_short: AtomicBool::new(false),
            keeps_dead_events: AtomicBool::new(false),
            directory: OnceLock::new(),
        }))
    }

    /// Completes opening: records any fallback in the manifest, and deletes unlisted files.
    pub(in crate::core::storage) fn finish_open(&self) -> Result<(), StorageError> {
        let state = self.state();
        let found = Manifest::read(self.disk())?;
        if found != Some(state.manifest(found.as_ref().map_or(0, |manifest| manifest.next))) {
            state.manifest(self.0.next.load(Ordering::Relaxed)).write(self.disk())?;
        }
        self.sweep(|name| !state.awaits(name))
    }

    /// Keeps the directory locked as long as a handle exists.
    pub(in crate::core::storage) fn keep_lock(&self, guard: Arc<DirLock>) {
        // This is called only once.
        let _ = self.0.directory.set(guard);
    }

    /// The newest snapshot.
    pub fn current(&self) -> Option<SnapshotInfo> {
        self.state().current.as_ref().map(|snapshot| snapshot.info.clone())
    }

    /// The previous snapshot. The log must reach back to its last entry.
    pub fn previous(&self) -> Option<SnapshotInfo> {
        self.state().previous.as_ref().map(|snapshot| snapshot.info.clone())
    }

    /// Whether the previous snapshot needs nothing that the newest does not.
    pub(crate) fn are_snapshots_alike(&self) -> bool {
        let state = self.state();
        let both = state.current.as_ref().zip(state.previous.as_ref());
        both.is_some_and(|(new, old)| {
            new.info.last.index == old.info.last.index && new.pages == old.pages
        })
    }

    /// Whether the disk is short, so that a smaller gain is worth copying events.
    pub(crate) fn is_short(&self) -> bool {
        self.0.is_short.load(Ordering::Relaxed)
    }

    pub(crate) fn set_short(&self, is_short: bool) {
        self.0.is_short.store(is_short, Ordering::Relaxed);
    }

    /// Whether the latest snapshot has kept all events, because a page's records could not be read.
    pub(crate) fn keeps_dead_events(&self) -> bool {
        self.0.keeps_dead_events.load(Ordering::Relaxed)
    }

    pub(crate) fn set_keeps_dead_events(&self, keeps: bool) {
        self.0.keeps_dead_events.store(keeps, Ordering::Relaxed);
    }

    /// Reads and verifies the state machine bytes of a retained snapshot.
    pub fn read_machine(&self, snapshot: &SnapshotInfo) -> Result<Bytes, StorageError> {
        snapshot::read_machine(self.disk(), &snapshot.name)
    }

    /// Whether a segment holds the payload. Never touches the disk.
    pub fn holds(&self, key: PayloadKey) -> bool {
        self.state().segments.iter().any(|segment| segment.keys.contains(key))
    }

    /// Returns the keys whose payloads the segments lack.
    pub fn missing(&self, keys: &Keys) -> Keys {
        keys.minus(&Keys::union(self.state().segments.iter().map(|segment| &segment.keys)))
    }

    /// Takes the shared read buffer. A new one for each frame of a backlog would have to be zeroed
    /// first.
    pub(super) fn take_buffer(&self) -> Vec<u8> {
        std::mem::take(&mut *self.0.buffer.lock())
    }

    /// Returns a read buffer for reuse.
    pub(super) fn return_buffer(&self, buffer: Vec<u8>) {
        let mut left = self.0.buffer.lock();
        if (left.len()..=BLOCKS_READ_BYTES).contains(&buffer.len()) {
            *left = buffer;
        }
    }

    /// Returns a token that keeps [`EventStore::is_building`] true while it lives. The caller holds
    /// the commit lock.
    pub(super) fn building_token(&self) -> Arc<()> {
        self.0.building.clone()
    }

    /// Pins the current snapshot and the files it needs; `None` if there is no snapshot.
    pub(super) fn pin_current(&self) -> Option<(Arc<Snapshot>, Vec<Arc<Segment>>, FileGuard)> {
        // Lock the pins first, so that a concurrent commit cannot delete these files.
        let mut pins = self.0.pins.lock();
        let state = self.state();
        let snapshot = state.current.as_ref()?;
        let needed = |segment: &&Arc<Segment>| !segment.keys.both(&snapshot.held).is_empty();
        let segments: Vec<_> = state.segments.iter().filter(needed).cloned().collect();
        let names = segments.iter().map(|segment| segment.info.file.clone());
        let pages = snapshot.pages.all().iter().map(|page| page.info.file.clone());
        let files = std::iter::once(snapshot.file.clone()).chain(names).chain(pages).collect();
        let guard = self.pin_with(&mut pins, files);
        Some((snapshot.clone(), segments, guard))
    }

    /// Pins files. For live ones, the caller holds the commit lock.
    pub(super) fn pin_files(&self, files: Vec<FileInfo>) -> FileGuard {
        self.pin_with(&mut self.0.pins.lock(), files)
    }

    fn pin_with(&self, pins: &mut BTreeMap<String, usize>, files: Vec<FileInfo>) -> FileGuard {
        for file in &files {
            *pins.entry(file.name.clone()).or_default() += 1;
        }
        FileGuard { store: self.clone(), files }
    }

    /// Whether a pin keeps a file that is no longer live. That of a page newer than the snapshot is not yet.
    pub(super) fn has_pinned_leftovers(&self) -> bool {
        let pins = self.0.pins.lock();
        let state = self.state();
        let live = state.name_set();
        pins.keys().any(|name| !live.contains(name.as_str()) && !state.awaits(name))
    }

    /// Adds received segments of an incoming snapshot to the manifest.
    pub(super) fn add_segments(&self, fresh: Vec<Arc<Segment>>) -> Result<(), StorageError> {
        if fresh.is_empty() {
            return Ok(());
        }
        let _commit = self.lock_commit();
        let old = self.state();
        let (current, previous) = (old.current.clone(), old.previous.clone());
        let segments = old.segments.iter().cloned().chain(fresh).collect();
        self.commit(State { current, previous, segments })
    }

    /// Whether a snapshot is being built. It is not yet known which events that one needs.
    pub(super) fn is_building(&self) -> bool {
        Arc::strong_count(&self.0.building) > 1
    }

    /// Deletes segments left by abandoned transfers: those that neither a retained snapshot nor the
    /// `incoming` one needs. If space `is_short`, also deletes those of which the incoming snapshot
    /// needs less than half; the sender resends these events. Returns false, and does nothing,
    /// while a snapshot is being built.
    pub(super) fn release(&self, incoming: &Keys, is_short: bool) -> Result<bool, StorageError> {
        let _commit = self.lock_commit();
        if self.is_building() {
            return Ok(false);
        }
        let old = self.state();
        let (current, previous) = (old.current.clone(), old.previous.clone());
        let held = current.iter().chain(&previous).map(|snapshot| &snapshot.held);
        let held = Keys::union(held);
        let is_needed = |segment: &&Arc<Segment>| {
            let living = segment.keys.both(incoming);
            let mut is_unneeded =
                living.is_empty() || is_short && segment.is_sparse(self.disk(), &living);
            if planted(Bug::NextSenderBeginsAnew) {
                is_unneeded = true;
            }
            !is_unneeded || !segment.keys.both(&held).is_empty()
        };
        let segments: Vec<_> = old.segments.iter().filter(is_needed).cloned().collect();
        if segments.len() < old.segments.len() {
            self.commit(State { current, previous, segments })?;
        }
        // The incoming snapshot has pinned its own.
        self.sweep(|name| page_of(name).is_some())?;
        Ok(true)
    }

    /// Bytes received so far for an incoming snapshot: the size of the segments with events beyond
    /// the current snapshot.
    pub fn staged_bytes(&self) -> u64 {
        let state = self.state();
        let last = state.current.as_ref().map_or(0, |current| current.info.last.index);
        let staged = state.segments.iter().filter(|segment| segment.is_beyond(last));
        staged.map(|segment| segment.info.file.len).sum()
    }

    pub(super) fn free_bytes(&self) -> Result<u64, StorageError> {
        self.disk().free_bytes().map_err(StorageError::io("reading the free disk space"))
    }

    /// The bytes that may be copied in order to free more. Concurrent writers get half of the space beyond
    /// the reserve. A little of that is used too, or a few events could keep a disk full for ever.
    pub(crate) fn spare_bytes(&self) -> Result<u64, StorageError> {
        let free = self.free_bytes()?;
        Ok((free.saturating_sub(SNAPSHOT_FREE_BYTES_MIN) / 2).max(free / 16))
    }

    /// Fails with [`StorageError::Full`] if free space is below the reserve for the log.
    pub(super) fn check_free_space(&self, what: &str) -> Result<(), StorageError> {
        match self.free_bytes()? < SNAPSHOT_FREE_BYTES_MIN {
            true => Err(StorageError::Full { what: what.into() }),
            false => Ok(()),
        }
    }

    /// Total size of the live files.
    pub fn bytes(&self) -> u64 {
        self.state().files().map(|file| file.len).sum()
    }

    /// The live snapshot and segment files.
    pub(super) fn live_files(&self) -> Vec<FileInfo> {
        self.state().files().cloned().collect()
    }

    /// Writes the manifest for `state`. The caller holds the commit lock.
    pub(super) fn write_manifest(&self, state: &State) -> Result<(), StorageError> {
        state.manifest(self.0.next.load(Ordering::Relaxed)).write(self.disk())
    }

    /// Watches the damage found in the store.
    pub fn damage(&self) -> Watch<Damage> {
        self.0.damage_seen.clone()
    }

    pub(super) fn set_damage(&self, change: impl FnOnce(&mut Damage)) {
        self.0.damage.modify(change);
    }

    pub(super) fn page_indexes(&self) -> &PageIndexes {
        &self.0.page_indexes
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.0.disk
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.0.state.read().clone()
    }

    pub(super) fn next_segment_name(&self) -> String {
        files::segment_name(self.0.node, self.0.next.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn next_snapshot_name(&self) -> String {
        files::snapshot_name(self.0.node, self.0.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Ensures that no new file gets this name. Names are unique within a cluster, but each new
    /// incarnation starts with names of node 0, and a backup carries those into the next one.
    pub(super) fn avoid_name(&self, name: &str) {
        let next = files::number(name).map_or(0, |number| number + 1);
        self.0.next.fetch_max(next, Ordering::Relaxed);
    }

    /// Takes the commit lock, which serializes changes to the manifest.
    pub(super) fn lock_commit(&self) -> MutexGuard<'_, ()> {
        self.0.commit.lock()
    }

    /// Makes `state` current: syncs the directory, then replaces the manifest atomically. Deletes
    /// obsolete files unless they are pinned. The caller holds the commit lock.
    pub(super) fn commit(&self, state: State) -> Result<(), StorageError> {
        self.disk().sync_dir(DIR).map_err(StorageError::io("syncing the event store"))?;
        self.write_manifest(&state)?;
        let old = {
            let mut current = self.0.state.write();
            std::mem::replace(&mut *current, Arc::new(state))
        };
        let old = old.name_set();
        let new = self.state();
        self.sweep(|name| old.contains(name) || (page_of(name).is_some() && !new.awaits(name)))
    }

    /// Releases pins. It deletes nothing, because it may run where blocking is not allowed.
    fn unpin(&self, pinned: &[FileInfo]) {
        let mut pins = self.0.pins.lock();
        for file in pinned {
            if let Some(count) = pins.get_mut(&file.name) {
                *count -= 1;
            }
        }
        pins.retain(|_, count| *count > 0);
        let state = self.state();
        let listed: BTreeSet<&str> = state.listed().map(|file| file.name.as_str()).collect();
        let is_live = |name: &str| listed.contains(name) || state.page_file(name).is_some();
        let gone = |name: &&String| !pins.contains_key(*name) && !is_live(name);
        let names = pinned.iter().map(|file| &file.name).filter(gone);
        self.0.leftovers.modify(|leftovers| leftovers.extend(names.cloned()));
    }

    /// Watches the obsolete files whose last pin was released. [`EventStore::clear_leftovers`]
    /// deletes them.
    pub fn leftovers(&self) -> Watch<BTreeSet<String>> {
        self.0.leftovers_seen.clone()
    }

    /// Deletes the files that [`EventStore::leftovers`] reports.
    pub fn clear_leftovers(&self) -> Result<(), StorageError> {
        let mut names = BTreeSet::new();
        self.0.leftovers.modify(|leftovers| names = std::mem::take(leftovers));
        let state = self.state();
        self.sweep(|name| names.contains(name) && !state.awaits(name))
    }

    /// Deletes the files that `which` selects, unless they are live or pinned.
    pub(super) fn sweep(&self, which: impl Fn(&str) -> bool) -> Result<(), StorageError> {
        let pins = self.0.pins.lock();
        let state = self.state();
        let live = state.name_set();
        let names = self.disk().list(DIR).map_err(StorageError::io("listing the event store"))?;
        let counts = |name: &str| {
            live.contains(name) || pins.contains_key(name) || files::path(name) == manifest::path()
        };
        for name in names.iter().filter(|name| which(name) && !counts(name)) {
            let failed = StorageError::io(format!("removing {name}"));
            self.disk().remove(&files::path(name)).map_err(failed)?;
        }
        Ok(())
    }
}

/// Pins files against deletion until it is dropped.
pub(super) struct FileGuard {
    pub store: EventStore,
    pub files: Vec<FileInfo>,
}

impl Drop for FileGuard {
    fn drop(&mut self) {
        self.store.unpin(&self.files);
    }
}

/// Opens the files of a manifest, falling back to the previous snapshot if need be.
fn open_state(
    disk: &dyn Disk,
    manifest: Manifest,
    floor: Option<EntryId>,
) -> Result<State, StorageError> {
    let reaches = |snapshot: &Snapshot| floor.is_none_or(|f| snapshot.info.last.index >= f.index);
    let mut segments = Vec::new();
    for info in manifest.segments {
        segments.push(Arc::new(Segment::open(disk, info).map_err(as_damage)?));
    }
    let open = |file: FileInfo| Snapshot::open(disk, file).map_err(as_damage);
    let previous = manifest.previous.map(open).transpose();
    let current = match manifest.current.map(open).transpose() {
        Err(error) if error.is_corruption() => match previous {
            Ok(Some(snapshot)) if reaches(&snapshot) => {
                warn!(%error, "falling back to the previous snapshot");
                let current = Some(Arc::new(snapshot));
                return Ok(State { current, previous: None, segments });
            }
            _ => return Err(error),
        },
        other => other?,
    };
    if let Some(floor) = floor.filter(|_| !current.as_ref().is_some_and(reaches)) {
        let detail = format!("the log is purged up to {floor}, but no snapshot reaches it");
        return Err(StorageError::corrupt("the event store", detail));
    }
    let previous = match previous {
        Err(error) if error.is_corruption() => {
            warn!(%error, "continuing without the previous snapshot");
            None
        }
        other => other?,
    };
    Ok(State { current: current.map(Arc::new), previous: previous.map(Arc::new), segments })
}

/// Reports a listed file that is missing, truncated or unreadable as damage.
fn as_damage(error: StorageError) -> StorageError {
    match error {
        StorageError::Io { what, error } if files::is_damage(&error) => {
            StorageError::corrupt(what, error.to_string())
        }
        other => other,
    }
}
