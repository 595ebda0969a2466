//! Sends the files of a base that the store lacks.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use tracing::{info, warn};

use super::archiver::{LOG_TARGET, read_log};
use super::failure;
use super::inventory::{Base, Inventory};
use super::object::{BaseId, FILES, Object};
use super::store::Folder;
use crate::server::offline::ArchivedBase;
use crate::server::storage::FileInfo;
use crate::support::backups;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::types::unstable::NodeTrouble;

/// The files that are in memory at once.
const SENT_AT_ONCE: usize = 3;
/// A backup keeps its node from deleting files. So a new one begins after this time while page files remain,
/// which are the same in every backup.
const PINNED_MAX: Duration = Duration::from_secs(3600);
/// On a node whose disk is short, the base fails after this time.
const PINNED_ON_SHORT_DISK_MAX: Duration = Duration::from_secs(10);
/// How often the node is told that its backup is still wanted.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A base whose files have been sent.
pub struct Sent {
    pub base: ArchivedBase,
    pub bytes: u64,
}

/// Takes backups from one node until all files of one are in the store.
pub async fn send(
    admin: &Admin,
    folder: &Folder,
    previous: Option<&Base>,
) -> Result<Sent, Failure> {
    let mut bytes = 0;
    let mut plan = None;
    loop {
        // This comes first, so that the node builds no snapshot while the store is down.
        let stored = list_files(folder).await?;
        if let Some(previous) = previous.filter(|_| plan.is_none()) {
            warn_of_missing(folder, &stored, previous).await;
        }
        let id = admin.backup_begin().await?.value.backup;
        let mut upload = Upload { admin, folder, id, bytes: &mut bytes, plan: &mut plan };
        let sent = upload.run(&stored).await;
        // It would time out by itself, but keep its files until then.
        let _ = admin.backup_end(id).await;
        if let Some(base) = sent? {
            return Ok(Sent { base, bytes });
        }
    }
}

/// Makes a base count, if a listing shows all its files.
pub async fn complete(folder: &Folder, base: &ArchivedBase) -> Result<(), Failure> {
    let stored = list_files(folder).await?;
    if let Some(file) = folder.files(base).into_iter().find(|file| !stored.has_file(file)) {
        let message = format!("{} was sent, but is not in the store", folder.name(&file));
        return Err(Failure {
            retryable: true,
            ..failure(message, "check what else deletes objects there")
        });
    }
    let id = BaseId::of(&base.head);
    folder.put(&Object::Base(id), base.encode()).await?;
    // Keys that may not delete are a good protection, and a plan that stays does no harm.
    let _ = folder.delete(&[Object::Plan(id)]).await;
    Ok(())
}

async fn list_files(folder: &Folder) -> Result<Inventory, Failure> {
    let mut stored = Inventory::default();
    stored.list(folder, FILES, "").await.map(|()| stored)
}

async fn warn_of_missing(folder: &Folder, stored: &Inventory, previous: &Base) {
    let Ok(base) = folder.get_base(&Object::Base(previous.id)).await else { return };
    let missing = folder.files(&base).iter().filter(|file| !stored.has_file(file)).count();
    if missing > 0 {
        warn!(
            target: LOG_TARGET,
            missing,
            "files of the previous base are gone, and those that the cluster still has are sent again; \
             only --keep may delete there, so remove any expiry rule"
        );
    }
}

/// One backup on its way into the store.
struct Upload<'a> {
    admin: &'a Admin,
    folder: &'a Folder,
    id: u64,
    bytes: &'a mut u64,
    /// The plan of the backup before this one.
    plan: &'a mut Option<BaseId>,
}

impl Upload<'_> {
    /// `None` if a new backup has to begin.
    async fn run(&mut self, stored: &Inventory) -> Result<Option<ArchivedBase>, Failure> {
        let head = backups::head(self.admin, self.id).await?;
        let taken = read_log(self.admin, None).await?.log.until;
        let key = self.folder.store.keys.writing().map(|key| key.0);
        let base = ArchivedBase { log_after: head.last_index, head, taken, key };
        let (admin, id) = (self.admin, self.id);
        let began = Instant::now();
        let watch = async {
            loop {
                tokio::time::sleep(KEEP_ALIVE).await;
                // Any request about the backup keeps it, and this one has the shortest answer.
                admin.backup_has_removed(id).await?;
                if began.elapsed() >= PINNED_ON_SHORT_DISK_MAX
                    && NodeTrouble::of(&admin.node_status().await?.state)
                        == Some(NodeTrouble::DiskShort)
                {
                    let message =
                        "the node's disk is short, and a backup keeps it from deleting files";
                    let hint = "make room there, or name another node first; the files that were sent stay";
                    return Err(Failure { retryable: true, ..failure(message.into(), hint) });
                }
            }
        };
        let is_sent: Result<bool, Failure> = tokio::select! { biased;
            is_sent = self.send_files(&base, stored, began) => is_sent,
            given_up = watch => given_up,
        };
        Ok(is_sent?.then_some(base))
    }

    async fn send_files(
        &mut self,
        base: &ArchivedBase,
        stored: &Inventory,
        began: Instant,
    ) -> Result<bool, Failure> {
        let id = BaseId::of(&base.head);
        self.folder.put(&Object::Plan(id), base.encode()).await?;
        if let Some(earlier) = self.plan.replace(id).filter(|earlier| *earlier != id) {
            let _ = self.folder.delete(&[Object::Plan(earlier)]).await;
        }
        let missing =
            base.head.files.iter().filter(|file| !stored.has_file(&self.folder.file(base, file)));
        let (pages, others): (Vec<_>, Vec<_>) =
            missing.partition(|file| file.name.starts_with("page-"));
        let bytes: u64 = pages.iter().chain(&others).map(|file| file.len).sum();
        info!(target: LOG_TARGET, index = id.index, node = id.node, bytes, "sending the new files of a base");
        let mut in_time = pages.iter().copied().take_while(|_| began.elapsed() < PINNED_MAX);
        if self.send(base, &mut in_time).await? < pages.len() {
            return Ok(false);
        }
        self.send(base, &mut others.into_iter()).await.map(|_| true)
    }

    /// Returns the number of files. The node is asked for one at a time, because it encodes one at a time.
    async fn send(
        &mut self,
        base: &ArchivedBase,
        files: &mut dyn Iterator<Item = &FileInfo>,
    ) -> Result<usize, Failure> {
        let (admin, folder, id) = (self.admin, self.folder, self.id);
        let downloaded = stream::iter(files).then(async |file| {
            let bytes = download(admin, id, file).await?;
            Ok::<_, Failure>(async move {
                folder.put(&folder.file(base, file), bytes).await.map(|()| file.len)
            })
        });
        let mut sent = std::pin::pin!(downloaded.try_buffer_unordered(SENT_AT_ONCE - 1));
        let mut count = 0;
        while let Some(len) = sent.try_next().await? {
            *self.bytes += len;
            count += 1;
        }
        Ok(count)
    }
}

async fn download(admin: &Admin, id: u64, file: &FileInfo) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    while (bytes.len() as u64) < file.len {
        let piece = backups::piece(admin, id, &file.name, bytes.len() as u64).await?;
        if piece.is_empty() {
            break;
        }
        bytes.extend(piece);
    }
    if (bytes.len() as u64, crc32fast::hash(&bytes)) != (file.len, file.crc) {
        let message = format!("the node's file {} has a wrong checksum", file.name);
        return Err(Failure { retryable: true, ..failure(message, "check that node's disk") });
    }
    Ok(bytes)
}
