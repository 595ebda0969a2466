//! `backup` writes a cluster's state to a file or a stream.

pub(super) mod stream;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use self::stream::Stream;
use crate::args::{Backup, Common};
use crate::server::offline::{BackupHead, BackupWriter, OfflineError};
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{backups, connect, output};
use crate::types::limits;

/// How often a backup that waits for its reader tells the node that it is still wanted.
const KEEP_ALIVE: Duration = Duration::from_millis(limits::BACKUP_IDLE_MS / 12);

/// Runs `backup`.
pub async fn backup(common: &Common, flags: &Backup) -> Result<Exit, Failure> {
    let stream = stream::output(&flags.file).await?;
    if stream.is_none() && flags.file.exists() && !flags.file.is_dir() {
        return Err(Failure::usage(format!("{} exists already", flags.file.display()))
            .hint("name another file, or a directory, where each backup gets its own file name"));
    }
    if !flags.file.exists() && flags.file.to_string_lossy().ends_with('/') {
        let message = format!("there is no directory {}", flags.file.display());
        return Err(Failure::usage(message).hint("create it, or name a file"));
    }
    let admin = connect::admin(common)?;
    let begun = admin.backup_begin().await?;
    let id = begun.value.backup;
    let saved = save(&admin, id, &flags.file, stream).await;
    // The backup is complete even if this question fails.
    let has_removed = if saved.is_ok() { admin.backup_has_removed(id).await.ok() } else { None };
    // The backup would time out by itself, but block other backups until then.
    let _ = admin.backup_end(id).await;
    let (path, head) = saved?;
    if has_removed == Some(true) {
        output::warn(
            "this backup is complete, but may also have events that were removed before it began",
            "if they must be gone, take another one when the node has a leader and room on its disk",
        );
    }
    let bytes = head.bytes();
    let document = json!({
        "file": path, "bytes": bytes, "cluster_id": head.cluster_id, "node_id": head.node_id,
        "last_index": head.last_index, "last_term": head.last_term, "files": head.files.len(),
        "may_have_removed_events": has_removed,
    });
    output::result(common.output, &document, |_| {
        format!(
            "{}: cluster {} up to log entry {}, {}, from node {}",
            path.display(),
            head.cluster_id,
            head.last_index,
            output::bytes(bytes),
            head.node_id
        )
    });
    Ok(Exit::Ok)
}

/// Downloads a started backup to `stream`, or else to the file or into the directory `to`. Returns
/// its path and header.
async fn save(
    admin: &Admin,
    id: u64,
    to: &Path,
    stream: Option<Stream>,
) -> Result<(PathBuf, BackupHead), Failure> {
    let head = backups::head(admin, id).await?;
    let download = Download { admin, id, is_stream: stream.is_some() };
    let path = match to.is_dir() && !download.is_stream {
        true => to.join(format!("{}-{}.backup", head.cluster_id, head.last_index)),
        false => to.to_path_buf(),
    };
    let bar = output::progress(head.bytes());
    let mut writer = match (stream, head.clone()) {
        (Some(Stream { name, file }), head) => {
            download.write(move || BackupWriter::to_stream(name, file, &head)).await?
        }
        (None, head) => BackupWriter::create(&path, &head)?,
    };
    while let Some((file, offset)) = writer.next() {
        let bytes = backups::piece(admin, id, &file.name, offset).await?;
        bar.inc(bytes.len() as u64);
        writer = download.write(move || writer.add(&bytes).map(|()| writer)).await?;
    }
    download.write(move || writer.finish()).await?;
    bar.finish_and_clear();
    Ok((path, head))
}

/// A backup that a node holds for this command.
struct Download<'a> {
    admin: &'a Admin,
    id: u64,
    is_stream: bool,
}

impl Download<'_> {
    /// Runs one write. A stream blocks for as long as its reader likes, so it is written on another
    /// thread, while this one keeps the backup from going idle and notices signals. A file is written
    /// here, so that it is removed before an interrupted command exits.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, OfflineError> + Send + 'static,
    ) -> Result<T, Failure> {
        let written = if self.is_stream {
            let mut writing = tokio::task::spawn_blocking(work);
            loop {
                match tokio::time::timeout(KEEP_ALIVE, &mut writing).await {
                    Ok(written) => break written.map_err(anyhow::Error::from)?,
                    Err(_) => drop(self.admin.backup_plan(self.id).await?),
                }
            }
        } else {
            work()
        };
        written.map_err(|error| match &error {
            OfflineError::Storage(cause) if cause.is_corruption() => {
                Failure::from(error).hint("back up from another node, and check this node's disk")
            }
            _ => error.into(),
        })
    }
}
