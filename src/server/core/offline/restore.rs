//! Creates a new incarnation of a cluster from a backup, and from the log after it if an archive has that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use serde::Serialize;

use super::OfflineError;
use super::archive::{ArchivedEntry, ArchivedLog};
use super::archive_replay::{ArchiveReplay, ReplayError};
use super::backup::{BackupHead, BackupReader};
use super::held::held_in;
use super::later_erasures::{ErasureReport, LaterErasures};
use super::recover::{LostEvents, RecoveredChannel, channels};
use super::reinit::{FirstMember, NewCluster};
use super::salvage::Salvage;
use crate::core::consensus::Member;
use crate::core::consensus::PayloadError;
use crate::core::consensus::stored::{EntryEvents, Sources, add_payloads, log_id};
use crate::core::machine::{AgeLimit, Machine};
use crate::core::storage::{
    EventStore, FileInfo, NestedStaging, NewDataDir, Staging, StorageError,
};
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::{ClusterId, EntryId, Name, NodeId, Payload, PayloadKey, Seq, Timestamp};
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
    /// The events of damaged files, which were given up.
    pub lost: Vec<LostEvents>,
    /// As the old cluster had them.
    pub age_limits: Vec<AgeLimit>,
    /// Whether those have been raised.
    pub keeps_history: bool,
    pub as_copy: bool,
    pub later_erasures: ErasureReport,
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
    /// Is set if files may be damaged.
    salvage: Option<Salvage>,
    target: Option<(PathBuf, NestedStaging)>,
}

impl Installing {
    pub fn begin(head: BackupHead, dir: &Path) -> Result<Installing, OfflineError> {
        let place = NestedStaging::for_restore(dir)?;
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
        Ok(Installing { head, staging, fresh, salvage: None, target: None })
    }

    /// Takes a piece of a file. The files must come in the order of their list.
    pub fn write(&mut self, name: &str, offset: u64, piece: &[u8]) -> Result<(), StorageError> {
        self.staging.write_chunk(name, offset, piece)
    }

    /// Takes what is left of a file, in place of [`Installing::write`] for all of them. Only the first, which is
    /// the snapshot, must be whole. [`Restoring::give_up_lost`] has to follow.
    pub fn write_remains(&mut self, file: &FileInfo, bytes: Bytes) -> Result<(), OfflineError> {
        let Some(salvage) = &mut self.salvage else {
            let base = ArchiveReplay::of_snapshot(&file.name, bytes.clone())?;
            self.salvage = Some(Salvage::new(base.machine()));
            return Ok(self.write(&file.name, 0, &bytes)?);
        };
        match salvage.add_file(file, &bytes)? {
            Some(intact) => Ok(self.staging.keep_remains(intact)?),
            None => Ok(self.write(&file.name, 0, &bytes)?),
        }
    }

    /// Like [`Installing::read`], and gives up the events that are damaged.
    pub fn read_remains(mut self, backup: &mut BackupReader) -> Result<Restoring, OfflineError> {
        backup.read_unverified(|file, bytes| self.write_remains(file, bytes.into()))?;
        let mut restoring = self.install()?;
        restoring.give_up_lost()?;
        Ok(restoring)
    }

    /// Takes all files from a backup, and installs them.
    pub fn read(mut self, backup: &mut BackupReader) -> Result<Restoring, OfflineError> {
        backup.read(&mut |file, offset, piece| self.write(&file.name, offset, piece))?;
        self.install()
    }

    /// Fails if a file is missing that was not passed to [`Installing::write_remains`].
    pub fn install(self) -> Result<Restoring, OfflineError> {
        let Installing { head, staging, fresh, salvage, target } = self;
        let snapshot = match salvage {
            Some(_) => staging.install_remains()?,
            None => staging.complete()?.install()?,
        };
        let replay = ArchiveReplay::new(&snapshot.meta, &fresh.events.read_machine(&snapshot)?)?;
        Ok(Restoring {
            head,
            fresh,
            replay,
            recent: BTreeMap::new(),
            recent_bytes: 0,
            erasures: ErasureReport::default(),
            erased_after: None,
            snapshot_every_bytes: SNAPSHOT_EVERY_BYTES,
            salvage,
            lost: Vec::new(),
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
    erasures: ErasureReport,
    /// The old cluster's last entry, if the state has gone past it for the later erasures.
    erased_after: Option<u64>,
    pub(super) snapshot_every_bytes: usize,
    /// Is set while the state may have events without a payload.
    salvage: Option<Salvage>,
    lost: Vec<LostEvents>,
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
        if let Some(salvage) = &mut self.salvage {
            salvage.add_log(log, &self.replay.machine);
        }
        if self.recent_bytes >= self.snapshot_every_bytes {
            self.snapshot()?;
        }
        Ok(())
    }

    /// Writes off the events of damaged files that the state still has. No more of the log can be applied then.
    pub fn give_up_lost(&mut self) -> Result<(), OfflineError> {
        if let Some(salvage) = self.salvage.take() {
            self.lost = salvage.give_up(&mut self.replay.machine)?;
        }
        Ok(())
    }

    /// Begins the search for the erasures after the state.
    pub fn later_erasures(&self) -> LaterErasures {
        LaterErasures::after(&self.replay.machine, self.head.cluster_id)
    }

    /// Applies them, and takes their events out of the files. No more of the log can follow.
    pub fn erase(&mut self, erasures: LaterErasures) -> Result<(), OfflineError> {
        let read = |key| {
            let payload = read_payloads(&self.recent, &self.fresh.events, &[key], false).remove(0);
            payload.map_err(|error| OfflineError::Unsound(error.to_string()))
        };
        if !erasures.apply(&mut self.replay.machine, &read, &mut self.erasures)? {
            return Ok(());
        }
        // The store takes no second snapshot of one index.
        let last = self.replay.last();
        self.erased_after = Some(last.index);
        self.replay.machine.pass(last.index + 1);
        self.replay.header.last = Some(log_id(EntryId { index: last.index + 1, ..last }));
        self.snapshot()?;
        for name in self.fresh.events.begin_erasure()? {
            self.fresh.events.rewrite(&[name], &[])?;
        }
        Ok(())
    }

    /// The events that have been written off.
    pub fn lost(&self) -> &[LostEvents] {
        &self.lost
    }

    /// Writes a snapshot as a node does, with files for the pages that were sealed since the last one.
    fn snapshot(&mut self) -> Result<(), OfflineError> {
        let store = &self.fresh.events;
        let sources = Sources {
            store,
            read: &|keys| read_payloads(&self.recent, store, keys, self.salvage.is_some()),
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
        self,
        cluster: NewCluster,
        keeps_history: bool,
    ) -> Result<RestoreReport, OfflineError> {
        self.finish_and(cluster, keeps_history, |_| ())
    }

    /// The same, and calls `show` with the report. A restore that is killed before that returns can be repeated.
    pub fn finish_and(
        mut self,
        cluster: NewCluster,
        keeps_history: bool,
        show: impl FnOnce(&RestoreReport),
    ) -> Result<RestoreReport, OfflineError> {
        if !self.recent.is_empty() {
            self.snapshot()?;
        }
        let last_index = self.erased_after.unwrap_or(self.replay.last().index);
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
        let restored = Restored {
            backup: self.head,
            cluster_id: first_member.cluster,
            node_id: first_member.node,
            data_dir: data_dir.unwrap_or_default(),
            channels: channels(&machine),
        };
        let report = RestoreReport {
            restored,
            last_index,
            data_until_ms: machine.date().0 / 1000,
            next_sequences: next_sequences(&machine),
            lost: self.lost,
            age_limits,
            keeps_history,
            as_copy: cluster.is_copy,
            later_erasures: self.erasures,
            held: held_in(&machine),
        };
        staging.map(|staging| staging.place_and(|| show(&report))).transpose()?;
        Ok(report)
    }
}

fn next_sequences(machine: &Machine) -> BTreeMap<Name, Seq> {
    machine.channels().map(|channel| (channel.name().clone(), channel.next_seq())).collect()
}

/// Reads payloads from the entries since the last snapshot, or else from the store. A snapshot goes on without
/// an older payload that is unreadable, so with `may_lack` a missing one counts as that.
fn read_payloads(
    recent: &BTreeMap<u64, ArchivedEntry>,
    store: &EventStore,
    keys: &[PayloadKey],
    may_lack: bool,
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
            Ok(None) if may_lack => {
                Err(PayloadError::Unreadable { key: *key, reason: "its file is damaged".into() })
            }
            Ok(payload) => payload.ok_or(PayloadError::Missing(*key)),
            Err(error) => Err(PayloadError::Unreadable { key: *key, reason: error.to_string() }),
        }));
    }
    found
}
