//! The handle to the event store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::damage::Damage;
use super::files::{self, DIR, FileInfo};
use super::keys::Keys;
use super::manifest::{self, Manifest};
use super::segment::Segment;
use super::snapshot::{self, Snapshot, SnapshotInfo};
use crate::env::disk::Disk;
use crate::env::{Watch, WatchSender, watch};
use crate::planted::{Bug, planted};
use crate::storage::error::StorageError;
use crate::storage::lock::DirLock as DirectoryHold;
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
    /// Held by whoever builds a snapshot, and counts on the events that he found here.
    building: Arc<()>,
    pins: Mutex<BTreeMap<String, usize>>,
    /// Files that stayed only because they were pinned, and are not any more.
    leftovers: WatchSender<BTreeSet<String>>,
    leftovers_seen: Watch<BTreeSet<String>>,
    damage: WatchSender<Damage>,
    damage_seen: Watch<Damage>,
    /// What blocks are read into, while nobody reads.
    room: Mutex<Vec<u8>>,
    /// Nobody else has the directory before the last handle is gone: work that a node began may outlive
    /// it, and would take the files of the next for its own.
    directory: OnceLock<Arc<DirectoryHold>>,
}

/// What counts, as one manifest said it.
#[derive(Debug, Default)]
pub(super) struct State {
    pub current: Option<Arc<Snapshot>>,
    pub previous: Option<Arc<Snapshot>>,
    pub segments: Vec<Arc<Segment>>,
}

impl State {
    /// Whether a file of this name counts.
    pub(super) fn names(&self, name: &str) -> bool {
        let snapshots = self.current.iter().chain(&self.previous).map(|snapshot| &snapshot.file);
        let segments = self.segments.iter().map(|segment| &segment.info.file);
        snapshots.chain(segments).any(|file| file.name == name)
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
    /// Lays down an empty event store.
    pub(in crate::storage) fn create(disk: &dyn Disk) -> Result<(), StorageError> {
        disk.make_dir(DIR).map_err(StorageError::io("creating the event store"))?;
        Manifest::default().write(disk)
    }

    /// Whether a disk holds no file of an event store but a manifest.
    pub(in crate::storage) fn is_empty(disk: &dyn Disk) -> Result<bool, StorageError> {
        let names = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
        Ok(names.iter().all(|name| files::number(name).is_none()))
    }

    /// Opens the store of `node` and verifies snapshots and segment indexes, changing nothing.
    /// `floor` is the last entry purged from the log: a snapshot that ends before it is useless.
    pub(in crate::storage) fn open(
        disk: Arc<dyn Disk>,
        node: NodeId,
        floor: Option<EntryId>,
    ) -> Result<EventStore, StorageError> {
        let lost = || StorageError::corrupt("the event store", "its manifest is missing");
        // A killed process may have renamed the manifest and not got further: others go by what it says.
        match disk.sync_dir(DIR) {
            // Then its manifest is missing, too.
            Err(error) if files::is_cut(&error) => {}
            other => other.map_err(StorageError::io("syncing the event store"))?,
        }
        let manifest = Manifest::read(&*disk)?.ok_or_else(lost)?;
        let names = disk.list(DIR).map_err(StorageError::io("listing the event store"))?;
        let used = names.iter().filter_map(|name| files::number(name)).max();
        let next = AtomicU64::new(manifest.next.max(used.map_or(0, |number| number + 1)));
        let state = open_state(&*disk, manifest, floor)?;
        Ok(EventStore::new(disk, node, next, state))
    }

    /// A store to be looked at, never changed.
    pub(super) fn to_look_at(disk: Arc<dyn Disk>, state: State) -> EventStore {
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
            room: Mutex::default(),
            directory: OnceLock::new(),
        }))
    }

    /// Makes what was found at open current, and sweeps what does not count.
    pub(in crate::storage) fn settle(&self) -> Result<(), StorageError> {
        let state = self.state();
        let found = Manifest::read(self.disk())?;
        if found != Some(state.manifest(found.as_ref().map_or(0, |manifest| manifest.next))) {
            state.manifest(self.0.next.load(Ordering::Relaxed)).write(self.disk())?;
        }
        self.sweep(|_| true)
    }

    /// Keeps the directory held as long as there is a handle.
    pub(in crate::storage) fn hold_directory(&self, hold: Arc<DirectoryHold>) {
        // There is one hold.
        let _ = self.0.directory.set(hold);
    }

    /// The newest snapshot.
    pub fn current(&self) -> Option<SnapshotInfo> {
        self.state().current.as_ref().map(|snapshot| snapshot.info.clone())
    }

    /// The one before. The log must reach back to the end of it.
    pub fn previous(&self) -> Option<SnapshotInfo> {
        self.state().previous.as_ref().map(|snapshot| snapshot.info.clone())
    }

    /// Reads the machine of a retained snapshot, verified.
    pub fn read_machine(&self, snapshot: &SnapshotInfo) -> Result<Bytes, StorageError> {
        snapshot::read_machine(self.disk(), &snapshot.name)
    }

    /// Whether the payload is here. Never touches the disk.
    pub fn holds(&self, key: PayloadKey) -> bool {
        self.state().segments.iter().any(|segment| segment.keys.contains(key))
    }

    /// Those of the keys whose payloads are not here.
    pub fn missing(&self, keys: &Keys) -> Keys {
        keys.minus(&Keys::union(self.state().segments.iter().map(|segment| &segment.keys)))
    }

    /// Room to read blocks into: new memory for each frame of a backlog would have to be filled with
    /// zeros first.
    pub(super) fn take_room(&self) -> Vec<u8> {
        std::mem::take(&mut *lock(&self.0.room))
    }

    /// Gives it back.
    pub(super) fn leave_room(&self, room: Vec<u8>) {
        let mut left = lock(&self.0.room);
        if (left.len()..=BLOCKS_READ_BYTES).contains(&room.len()) {
            *left = room;
        }
    }

    /// Returns a token that keeps [`EventStore::is_building`] true while it lives. The caller holds
    /// the commit lock.
    pub(super) fn building_token(&self) -> Arc<()> {
        self.0.building.clone()
    }

    /// Holds on to the files of the current snapshot; `None` if there is no snapshot.
    pub(super) fn hold_current(&self) -> Option<(SnapshotInfo, Vec<Arc<Segment>>, FileGuard)> {
        // Before anybody sweeps what another snapshot has made superfluous.
        let mut pins = lock(&self.0.pins);
        let state = self.state();
        let snapshot = state.current.as_ref()?;
        let needed = |segment: &&Arc<Segment>| !segment.keys.both(&snapshot.held).is_empty();
        let segments: Vec<_> = state.segments.iter().filter(needed).cloned().collect();
        let names = segments.iter().map(|segment| segment.info.file.clone());
        let files = std::iter::once(snapshot.file.clone()).chain(names).collect();
        let hold = self.hold_with(&mut pins, files);
        Some((snapshot.info.clone(), segments, hold))
    }

    /// Holds on to files that count. The caller holds the commit lock.
    pub(super) fn hold(&self, files: Vec<FileInfo>) -> FileGuard {
        self.hold_with(&mut lock(&self.0.pins), files)
    }

    fn hold_with(&self, pins: &mut BTreeMap<String, usize>, files: Vec<FileInfo>) -> FileGuard {
        for file in &files {
            *pins.entry(file.name.clone()).or_default() += 1;
        }
        FileGuard { store: self.clone(), files }
    }

    /// Names more segments in the manifest: events of a snapshot on its way in.
    pub(super) fn take_in(&self, fresh: Vec<Arc<Segment>>) -> Result<(), StorageError> {
        if fresh.is_empty() {
            return Ok(());
        }
        let _commit = self.lock_commit();
        let old = self.state();
        let (current, previous) = (old.current.clone(), old.previous.clone());
        let segments = old.segments.iter().cloned().chain(fresh).collect();
        self.commit(State { current, previous, segments })
    }

    /// Whether a snapshot is being built: nobody knows yet which events it needs.
    pub(super) fn is_building(&self) -> bool {
        Arc::strong_count(&self.0.building) > 1
    }

    /// Lets go of what came for snapshots that never arrived: segments that neither a snapshot here
    /// needs nor the one that is on its way now. If room `is_short`, also those of which that one needs
    /// less than half: it brings that again. Says no, and does nothing, while one is being built.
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
            let mut is_in_vain =
                living.is_empty() || is_short && segment.is_sparse(self.disk(), &living);
            if planted(Bug::NextSenderBeginsAnew) {
                is_in_vain = true;
            }
            !is_in_vain || !segment.keys.both(&held).is_empty()
        };
        let segments: Vec<_> = old.segments.iter().filter(is_needed).cloned().collect();
        if segments.len() < old.segments.len() {
            self.commit(State { current, previous, segments })?;
        }
        Ok(true)
    }

    /// Bytes of segments with events that no snapshot here covers yet: what has arrived of one that
    /// is on its way in.
    pub fn staged_bytes(&self) -> u64 {
        let state = self.state();
        let last = state.current.as_ref().map_or(0, |current| current.info.last.index);
        let staged = state.segments.iter().filter(|segment| segment.is_beyond(last));
        staged.map(|segment| segment.info.file.len).sum()
    }

    pub(super) fn free_bytes(&self) -> Result<u64, StorageError> {
        self.disk().free_bytes().map_err(StorageError::io("looking for free space"))
    }

    /// Whether there is room for more than the log needs; want of it is [`StorageError::Full`].
    pub(super) fn check_room(&self, what: &str) -> Result<(), StorageError> {
        match self.free_bytes()? < SNAPSHOT_FREE_BYTES_MIN {
            true => Err(StorageError::Full { what: what.into() }),
            false => Ok(()),
        }
    }

    /// Bytes of all files that count.
    pub fn bytes(&self) -> u64 {
        self.counting().iter().map(|file| file.len).sum()
    }

    /// All files that count but the manifest.
    pub(super) fn counting(&self) -> Vec<FileInfo> {
        let Manifest { current, previous, segments, .. } = self.state().manifest(0);
        let segments = segments.into_iter().map(|segment| segment.file);
        current.into_iter().chain(previous).chain(segments).collect()
    }

    /// Makes this state what the manifest says. The caller holds the commit lock.
    pub(super) fn write_manifest(&self, state: &State) -> Result<(), StorageError> {
        state.manifest(self.0.next.load(Ordering::Relaxed)).write(self.disk())
    }

    /// What is known of damage.
    pub fn damage(&self) -> Watch<Damage> {
        self.0.damage_seen.clone()
    }

    pub(super) fn set_damage(&self, change: impl FnOnce(&mut Damage)) {
        self.0.damage.modify(change);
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

    /// Gives no file this name from now on. Names are unique in a cluster, but every new incarnation begins
    /// with those of node 0, and a backup brings them to the next.
    pub(super) fn avoid_name(&self, name: &str) {
        let next = files::number(name).map_or(0, |number| number + 1);
        self.0.next.fetch_max(next, Ordering::Relaxed);
    }

    /// Keeps others from changing the manifest.
    pub(super) fn lock_commit(&self) -> MutexGuard<'_, ()> {
        lock(&self.0.commit)
    }

    /// Makes a state current: names durable, then the manifest in one step. What no longer counts
    /// goes, unless pinned. The caller holds the commit lock.
    pub(super) fn commit(&self, state: State) -> Result<(), StorageError> {
        self.disk().sync_dir(DIR).map_err(StorageError::io("syncing the event store"))?;
        self.write_manifest(&state)?;
        let old = {
            let mut current = self.0.state.write();
            std::mem::replace(&mut *current, Arc::new(state))
        };
        let old = old.manifest(0);
        self.sweep(|name| old.names(name))
    }

    /// Lets go of files held, which may be done where nothing must block: so it removes nothing.
    fn unpin(&self, pinned: &[FileInfo]) {
        let mut pins = lock(&self.0.pins);
        for file in pinned {
            if let Some(count) = pins.get_mut(&file.name) {
                *count -= 1;
            }
        }
        pins.retain(|_, count| *count > 0);
        let state = self.state();
        let gone = |name: &&String| !pins.contains_key(*name) && !state.names(name);
        let names = pinned.iter().map(|file| &file.name).filter(gone);
        self.0.leftovers.modify(|leftovers| leftovers.extend(names.cloned()));
    }

    /// Files that nobody needs any more since a snapshot was let go of: see
    /// [`EventStore::clear_leftovers`].
    pub fn leftovers(&self) -> Watch<BTreeSet<String>> {
        self.0.leftovers_seen.clone()
    }

    /// Removes them.
    pub fn clear_leftovers(&self) -> Result<(), StorageError> {
        let mut names = BTreeSet::new();
        self.0.leftovers.modify(|leftovers| names = std::mem::take(leftovers));
        self.sweep(|name| names.contains(name))
    }

    /// Removes files by name that neither count nor are pinned.
    pub(super) fn sweep(&self, which: impl Fn(&str) -> bool) -> Result<(), StorageError> {
        let pins = lock(&self.0.pins);
        let manifest = self.state().manifest(0);
        let names = self.disk().list(DIR).map_err(StorageError::io("listing the event store"))?;
        let counts = |name: &str| {
            manifest.names(name) || pins.contains_key(name) || files::path(name) == manifest::path()
        };
        for name in names.iter().filter(|name| which(name) && !counts(name)) {
            let failed = StorageError::io(format!("removing {name}"));
            self.disk().remove(&files::path(name)).map_err(failed)?;
        }
        Ok(())
    }
}

/// Files that stay while this lives.
pub(super) struct FileGuard {
    pub store: EventStore,
    pub files: Vec<FileInfo>,
}

impl Drop for FileGuard {
    fn drop(&mut self) {
        self.store.unpin(&self.files);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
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
                tracing::warn!(%error, "falling back to the snapshot before");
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
            tracing::warn!(%error, "going on without the snapshot before");
            None
        }
        other => other?,
    };
    Ok(State { current: current.map(Arc::new), previous: previous.map(Arc::new), segments })
}

/// A file that the manifest names must be there, and be read: else it is damaged.
fn as_damage(error: StorageError) -> StorageError {
    match error {
        StorageError::Io { what, error } if files::is_damage(&error) => {
            StorageError::corrupt(what, error.to_string())
        }
        other => other,
    }
}
