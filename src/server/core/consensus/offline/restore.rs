//! Creates a new incarnation of a cluster from a backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use crate::core::machine::Machine;
use crate::core::storage::{NestedStaging, NewDataDir, StorageError};
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::{ClusterId, Name, NodeId};

use super::super::member::Member;
use super::OfflineError;
use super::backup::{BackupHead, BackupReader};
use super::outgoing::Outgoing;
use super::recover::{RecoveredChannel, channels};
use super::reinit::{FirstMember, NewCluster};
use super::replay::unsound;
use crate::core::consensus::snapshot::build::SnapshotHeader;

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

/// Whose tokens a restored cluster accepts, even if they were revoked after the backup.
#[derive(Debug, Serialize)]
pub struct RestoredAccess {
    pub users: Vec<Name>,
    pub member_clusters: Vec<Name>,
}

/// Makes a data directory from a backup, for the only member of a new incarnation of the cluster.
/// `dir` must be absent or hold no node's data; it may be a mount point.
pub fn restore(file: &Path, dir: &Path, cluster: ClusterId) -> Result<Restored, OfflineError> {
    restore_from(BackupReader::open(file)?, dir, cluster.into()).map(|(restored, ..)| restored)
}

/// Like [`restore`], from an open backup.
pub fn restore_from(
    mut backup: BackupReader,
    dir: &Path,
    cluster: NewCluster,
) -> Result<(Restored, RestoredAccess, Outgoing), OfflineError> {
    let staging_dir = NestedStaging::in_empty(dir)?;
    let opening = StorageError::io(format!("opening {}", staging_dir.dir().display()));
    let disk = RealDisk::open(staging_dir.dir()).map_err(opening)?;
    let (first_member, machine) = restore_on(&mut backup, Arc::new(disk), cluster)?;
    staging_dir.place()?;
    let mut access = RestoredAccess {
        users: machine.users().map(|user| user.name.clone()).collect(),
        member_clusters: machine.member_clusters().map(|member| member.name.clone()).collect(),
    };
    access.member_clusters.sort();
    let restored = Restored {
        backup: backup.head,
        cluster_id: first_member.cluster,
        node_id: first_member.node,
        data_dir: dir.to_path_buf(),
        channels: channels(&machine),
    };
    Ok((restored, access, Outgoing::of(&machine, cluster.is_copy)))
}

/// Like [`restore`], onto an empty disk.
pub(super) fn restore_on(
    backup: &mut BackupReader,
    disk: Arc<dyn Disk>,
    cluster: NewCluster,
) -> Result<(FirstMember, Machine), OfflineError> {
    let fresh = NewDataDir::begin(disk)?;
    let mut staging = fresh.events.stage(backup.head.files.clone())?;
    backup.read(&mut |file, offset, piece| staging.write_chunk(&file.name, offset, piece))?;
    let snapshot = staging.complete()?.install()?;
    let mut machine = Machine::decode(&fresh.events.read_machine(&snapshot)?).map_err(unsound)?;
    machine.record_predecessor(backup.head.cluster_id);
    let header = SnapshotHeader::decode(&snapshot.meta)?;
    let first_member = FirstMember::after(&header, 0, cluster, Member::default());
    let writer = fresh.events.writer();
    first_member.write(fresh, writer, machine.clone(), header)?;
    Ok((first_member, machine))
}
