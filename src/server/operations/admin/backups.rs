//! Admin operations on backups. Each pins a snapshot until the client ends it or goes idle.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::context::AdminContext;
use super::state::backups::State;
use crate::core::storage::{BackupFiles, StorageError};
use crate::support::env::Runtime;
use crate::types::{Code, Rejection, advice, limits};
use crate::wire::admin::{BackupFile, BackupPiece, BackupPlan};

/// How long a request for the plan waits for the snapshot.
const PLAN_WAIT: Duration = Duration::from_secs(2);
/// How often that request checks for the snapshot.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl AdminContext {
    /// Begins a backup that covers the log at least up to `index`, and returns its id.
    pub fn backup_begin(&self, index: u64) -> Result<u64, Rejection> {
        let env = self.env();
        // Some readers of JSON have 53 bits for a number.
        let id = env.random() >> 11;
        self.backups().begin(id, env.monotonic())?;
        let admin = self.clone();
        env.spawn(async move { admin.backup(id, index).await });
        Ok(id)
    }

    /// Pins the snapshot, and releases it when the backup is idle or the replica stops.
    async fn backup(self, id: u64, index: u64) {
        let idle = async {
            loop {
                self.env().sleep(Duration::from_millis(limits::BACKUP_IDLE_MS / 4)).await;
                if self.backups().forget_idle(id, self.env().monotonic()) {
                    return;
                }
            }
        };
        let pin = async {
            let state = match self.replica().snapshot_for_backup(index).await {
                Ok((pinned, has_removed)) => {
                    let files = self.on_disk(move || BackupFiles::new(pinned)).await;
                    let ready = |files| State::Ready { files: Arc::new(files), has_removed };
                    files.map_or_else(State::Failed, ready)
                }
                Err(error) => State::Failed(error.into()),
            };
            self.backups().set_state(id, state);
            std::future::pending::<()>().await;
        };
        tokio::select! { biased;
            () = self.replica().stopped() => {}
            () = idle => {}
            () = pin => {}
        }
        let _ = self.backups().end(id);
    }

    /// Lists the backup's files, or returns `None` while its snapshot is being built.
    pub async fn backup_plan(&self, id: u64) -> Result<Option<BackupPlan>, Rejection> {
        let deadline = self.env().monotonic() + PLAN_WAIT;
        loop {
            let now = self.env().monotonic();
            match self.backups().touch(id, now)? {
                State::Ready { files, .. } => return Ok(Some(self.plan(&files))),
                State::Failed(rejection) => return Err(rejection),
                State::Building if now >= deadline => return Ok(None),
                State::Building => self.env().sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn plan(&self, files: &BackupFiles) -> BackupPlan {
        let last = files.last();
        let file = |file: &crate::core::storage::FileInfo| BackupFile {
            name: file.name.clone(),
            len: file.len,
            crc: file.crc,
        };
        BackupPlan {
            cluster_id: self.cluster(),
            node_id: self.me(),
            last_index: last.index,
            last_term: last.term,
            files: files.files().iter().map(file).collect(),
        }
    }

    /// Reads a piece of a backup's file. The piece is empty beyond the end of the file.
    pub async fn backup_piece(
        &self,
        id: u64,
        name: String,
        offset: u64,
    ) -> Result<BackupPiece, Rejection> {
        let (files, _) = self.ready_backup(id)?;
        let read = move || {
            files
                .read(&name, offset, limits::BACKUP_PIECE_BYTES)
                .map(|bytes| BASE64_STANDARD.encode(bytes))
        };
        Ok(BackupPiece { base64: self.on_disk(read).await? })
    }

    /// Whether a backup may have events that were removed before it began.
    pub(crate) fn backup_has_removed(&self, id: u64) -> Result<bool, Rejection> {
        Ok(self.ready_backup(id)?.1)
    }

    fn ready_backup(&self, id: u64) -> Result<(Arc<BackupFiles>, bool), Rejection> {
        match self.backups().touch(id, self.env().monotonic())? {
            State::Ready { files, has_removed } => Ok((files, has_removed)),
            _ => Err(Rejection::new(Code::BadRequest, "the backup has no plan yet")
                .hint("ask for the plan first")),
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Rejection> {
        match self.env().blocking(read).await {
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => {
                let channel = self
                    .replica()
                    .damaged_channel(&error)
                    .map_or("CHANNEL".into(), |name| name.to_string());
                Err(Rejection::new(Code::StorageFailed, error.to_string()).hint(format!(
                    "try again after the repair, or from another node, and check this node's \
                     disk; if no member has the damaged events, run {}",
                    advice!(give_up_lost, channel)
                )))
            }
            None => Err(Rejection::new(Code::ShuttingDown, "the node is stopping")),
        }
    }

    /// Ends a backup and releases its snapshot.
    pub fn backup_end(&self, id: u64) -> Result<(), Rejection> {
        self.backups().end(id)
    }
}
