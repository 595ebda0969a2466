//! Creates a new incarnation of a cluster from a backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use crate::env::disk::{Disk, RealDisk};
use crate::machine::Machine;
use crate::storage::{NewDataDir, StagingDir, StorageError};
use crate::types::{ClusterId, NodeId};

use super::super::member::Member;
use super::OfflineError;
use super::backup::{BackupHead, BackupReader};
use super::recover::{RecoveredChannel, channels};
use super::reinit::FirstMember;
use super::replay::unsound;
use crate::consensus::snapshot::build::SnapshotHeader;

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

/// Creates a data directory at the unused path `dir` from a backup. The directory belongs to the
/// only member of a new incarnation of the cluster.
pub fn restore(file: &Path, dir: &Path, cluster: ClusterId) -> Result<Restored, OfflineError> {
    let mut backup = BackupReader::open(file)?;
    StagingDir::check_free(dir)?;
    let staging_dir = StagingDir::beside(dir)?;
    let opening = StorageError::io(format!("opening {}", staging_dir.dir().display()));
    let disk = RealDisk::open(staging_dir.dir()).map_err(opening)?;
    let (first_member, machine) = restore_on(&mut backup, Arc::new(disk), cluster)?;
    staging_dir.place()?;
    Ok(Restored {
        backup: backup.head,
        cluster_id: first_member.cluster,
        node_id: first_member.node,
        data_dir: dir.to_path_buf(),
        channels: channels(&machine),
    })
}

/// Like [`restore`], onto an empty disk.
pub(super) fn restore_on(
    backup: &mut BackupReader,
    disk: Arc<dyn Disk>,
    cluster: ClusterId,
) -> Result<(FirstMember, Machine), OfflineError> {
    let fresh = NewDataDir::begin(disk)?;
    let mut staging = fresh.events.stage(backup.head.files.clone())?;
    backup.read(&mut |file, offset, piece| staging.write_chunk(&file.name, offset, piece))?;
    let snapshot = staging.complete()?.install()?;
    let machine = Machine::decode(&fresh.events.read_machine(&snapshot)?).map_err(unsound)?;
    let header = SnapshotHeader::decode(&snapshot.meta)?;
    let first_member = FirstMember::after(&header, 0, cluster, Member::default());
    let writer = fresh.events.writer();
    first_member.write(fresh, writer, machine.clone(), header)?;
    Ok((first_member, machine))
}
