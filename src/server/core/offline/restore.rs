//! Creates a new incarnation of a cluster from a backup, and from the log after it if an archive has that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use serde::Serialize;

use super::OfflineError;
use super::archive::{ArchivedEntry, ArchivedLog};
use super::archive_replay::{ArchiveReplay, ReplayError};
use super::backup::{BackupHead, BackupReader};
use super::held::held_in;
use super::recover::{RecoveredChannel, channels};
use super::reinit::{FirstMember, NewCluster};
use crate::core::consensus::Member;
use crate::core::consensus::PayloadError;
use crate::core::consensus::stored::{EntryEvents, Sources, add_payloads};
use crate::core::machine::{AgeLimit, Machine};
use crate::core::storage::{EventStore, NestedStaging, NewDataDir, Staging, StorageError};
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::{ClusterId, Name, NodeId, Payload, PayloadKey, Seq, Timestamp};
use crate::wire::admin::Held;

/// The memory of applied entries after which their payloads go into a snapshot.
const SNAPSHOT_EVERY_BYTES: usize = 128 << 20;

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Restored {
    /// The backup's header.
    pub backup: BackupHead,
    /// The new incarnation.
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    pub data_dir: PathBuf,
    pub channels: Vec<RecoveredChannel>,
}

/// All that a restore reports.
#[derive(Debug, Serialize)]
pub struct RestoreReport {
    #[serde(flatten)]
    pub restored: Restored,
    /// The old cluster's last entry that was restored, and its date.
    pub last_index: u64,
    pub data_until_ms: u64,
    /// The sequence that each channel gives its next event.
    pub next_sequences: BTreeMap<Name, Seq>,
    /// As the old cluster had them.
    pub age_limits: Vec<AgeLimit>,
    /// Whether those have been raised.
    pub keeps_history: bool,
    pub as_copy: bool,
    #[serde(flatten)]
    pub held: Held,
}

/// Makes a data directory from a backup, for the only member of a new incarnation of the cluster.
/// `dir` must be absent or hold no node's data; it may be a mount point.
pub fn restore(file: &Path, dir: &Path, cluster: ClusterId) -> Result<Restored, OfflineError> {
    let mut backup = BackupReader::open(file)?;
    let restoring = Installing::begin(backup.head.clone(), dir)?.read(&mut backup)?;
    Ok(restoring.finish(cluster.into(), false)?.restored)
}

/// A restore that copies the files of its backup. If it is dropped, it leaves nothing.
pub struct Installing {
    head: BackupHead,
    staging: Staging,
    fresh: NewDataDir,
    target: Option<(PathBuf, NestedStaging)>,
}

impl Installing {
    pub fn begin(head: BackupHead, dir: &Path) -> Result<Installing, OfflineError> {
        let place = NestedStaging::in_empty(dir)?;
        let opening = StorageError::io(format!("opening {}", place.dir().display()));
        let disk = RealDisk::open(place.dir()).map_err(opening)?;
        let installing = Installing::begin_on(head, Arc::new(disk))?;
        Ok(Installing { target: Some((dir.to_path_buf(), place)), ..installing })
    }

    /// The same, onto an empty disk.
    pub(super) fn begin_on(
        head: BackupHead,
        disk: Arc<dyn Disk>,
    ) -> Result<Installing, OfflineError> {
        let fresh = NewDataDir::begin(disk)?;
        let staging = fresh.events.stage(head.files.clone())?;
        Ok(Installing { head, staging, fresh, target: None })
    }

    /// Takes a piece of a file. The files must come in the order of their list.
    pub fn write(&mut self, name: &str, offset: u64, piece: &[u8]) -> Result<(), StorageError> {
        self.staging.write_chunk(name, offset, piece)
    }

    /// Takes all files from a backup, and installs them.
    pub fn read(mut self, backup: &mut BackupReader) -> Result<Restoring, OfflineError> {
        backup.read(&mut |file, offset, piece| self.write(&file.name, offset, piece))?;
        self.install()
    }

    /// Fails if a file is missing.
    pub fn install(self) -> Result<Restoring, OfflineError> {
        let Installing { head, staging, fresh, target } = self;
        let snapshot = staging.complete()?.install()?;
        let replay = ArchiveReplay::new(&snapshot.meta, &fresh.events.read_machine(&snapshot)?)?;
        Ok(Restoring {
            head,
            fresh,
            replay,
            recent: BTreeMap::new(),
            recent_bytes: 0,
            snapshot_every_bytes: SNAPSHOT_EVERY_BYTES,
            target,
        })
    }
}

/// A restore whose backup is installed. If it is dropped, it leaves nothing.
pub struct Restoring {
    head: BackupHead,
    fresh: NewDataDir,
    replay: ArchiveReplay,
    /// The entries since the last snapshot, which have the only copies of their payloads.
    recent: BTreeMap<u64, ArchivedEntry>,
    recent_bytes: usize,
    pub(super) snapshot_every_bytes: usize,
    /// The data directory, and the place inside it that is written first.
    target: Option<(PathBuf, NestedStaging)>,
}

impl Restoring {
    /// Applies those entries of a piece of the log that follow the state, up to the index `until`.
    pub fn apply(&mut self, log: &ArchivedLog, until: u64) -> Result<(), ReplayError> {
        self.replay.apply(log, until, &mut |_, entry| {
            self.recent_bytes += entry.memory_bytes();
            self.recent.insert(entry.id.index, entry.clone());
        })?;
        if self.recent_bytes >= self.snapshot_every_bytes {
            self.snapshot()?;
        }
        Ok(())
    }

    /// Writes a snapshot as a node does, with files for the pages that were sealed since the last one.
    fn snapshot(&mut self) -> Result<(), OfflineError> {
        let store = &self.fresh.events;
        let sources = Sources {
            store,
            read: &|keys| read_payloads(&self.recent, store, keys),
            spill: None,
            interval: self.snapshot_every_bytes as u64,
            lacks_space: false,
            has_survivors_left: &AtomicBool::default(),
        };
        let ArchiveReplay { machine, header, .. } = &self.replay;
        let mut writer = store.writer();
        let (live, _) = add_payloads(machine, &mut writer, &sources)?;
        writer.finish(
            header.encode()?.into(),
            self.replay.last(),
            machine.encode().into(),
            &live,
        )?;
        self.recent.clear();
        self.recent_bytes = 0;
        Ok(())
    }

    /// The channels that would lose their whole history if the new cluster started at the date `today`.
    pub fn outdated_channels(&self, today: Timestamp) -> Vec<Name> {
        self.replay.machine.outdated_channels(today)
    }

    /// Makes the state that of a new cluster, and completes the directory.
    pub fn finish(
        mut self,
        cluster: NewCluster,
        keeps_history: bool,
    ) -> Result<RestoreReport, OfflineError> {
        if !self.recent.is_empty() {
            self.snapshot()?;
        }
        let last_index = self.replay.last().index;
        let ArchiveReplay { mut machine, header, .. } = self.replay;
        machine.record_predecessor(self.head.cluster_id);
        let age_limits = machine.age_limits();
        if keeps_history {
            machine.keep_history().map_err(|why| OfflineError::Unsound(why.message))?;
        }
        let first_member = FirstMember::after(&header, 0, cluster, Member::default());
        let writer = self.fresh.events.writer();
        first_member.write(self.fresh, writer, machine.clone(), header)?;
        let (data_dir, staging) = self.target.unzip();
        staging.map(NestedStaging::place).transpose()?;
        let restored = Restored {
            backup: self.head,
            cluster_id: first_member.cluster,
            node_id: first_member.node,
            data_dir: data_dir.unwrap_or_default(),
            channels: channels(&machine),
        };
        Ok(RestoreReport {
            restored,
            last_index,
            data_until_ms: machine.date().0 / 1000,
            next_sequences: next_sequences(&machine),
            age_limits,
            keeps_history,
            as_copy: cluster.is_copy,
            held: held_in(&machine),
        })
    }
}

fn next_sequences(machine: &Machine) -> BTreeMap<Name, Seq> {
    machine.channels().map(|channel| (channel.name().clone(), channel.next_seq())).collect()
}

/// Reads payloads from the entries since the last snapshot, or else from the store.
fn read_payloads(
    recent: &BTreeMap<u64, ArchivedEntry>,
    store: &EventStore,
    keys: &[PayloadKey],
) -> Vec<Result<Payload, PayloadError>> {
    let mut found = Vec::with_capacity(keys.len());
    let is_recent = |key: &PayloadKey| recent.contains_key(&key.index);
    let have_one_place =
        |a: &PayloadKey, b: &PayloadKey| a.index == b.index || !(is_recent(a) || is_recent(b));
    for keys in keys.chunk_by(have_one_place) {
        let payloads = match recent.get(&keys[0].index) {
            Some(entry) => {
                let events = entry.batch().map(EntryEvents::new);
                let read = |key: &PayloadKey| events.as_ref()?.payload(key.position);
                keys.iter().map(read).map(Ok).collect()
            }
            None => store.read_all(keys),
        };
        found.extend(keys.iter().zip(payloads).map(|(key, payload)| match payload {
            Ok(payload) => payload.ok_or(PayloadError::Missing(*key)),
            Err(error) => Err(PayloadError::Unreadable { key: *key, reason: error.to_string() }),
        }));
    }
    found
}
