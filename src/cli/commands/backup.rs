//! `backup` writes a cluster's state to a file or a stream; `restore` creates a new cluster from it.

mod stream;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use self::stream::Stream;
use crate::args::{Backup, Common, Restore};
use crate::server::consensus::offline::{
    self, BackupHead, BackupReader, BackupWriter, OfflineError, Outgoing, Restored, RestoredAccess,
};
use crate::server::storage::FileInfo;
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::output::{Extended, escape};
use crate::support::{connect, output};
use crate::types::{Name, limits};
use crate::wire::admin::{BackupFile, BackupPlan};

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
    // A node before protocol 18 does not know.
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
    let plan = loop {
        if let Some(plan) = admin.backup_plan(id).await? {
            break plan;
        }
    };
    let head = head(plan);
    let download = Download { admin, id, is_stream: stream.is_some() };
    let path = match to.is_dir() && !download.is_stream {
        true => to.join(format!("{}-{}.backup", head.cluster_id, head.last_index)),
        false => to.to_path_buf(),
    };
    let bar = progress(head.bytes());
    let mut writer = match (stream, head.clone()) {
        (Some(Stream { name, file }), head) => {
            download.write(move || BackupWriter::to_stream(name, file, &head)).await?
        }
        (None, head) => BackupWriter::create(&path, &head)?,
    };
    while let Some((file, offset)) = writer.next() {
        let piece = admin.backup_piece(id, &file.name, offset).await?;
        let bytes = BASE64_STANDARD.decode(&piece.base64).map_err(anyhow::Error::from)?;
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

fn head(plan: BackupPlan) -> BackupHead {
    let file = |BackupFile { name, len, crc }| FileInfo { name, len, crc };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    BackupHead {
        cluster_id: plan.cluster_id,
        node_id: plan.node_id,
        release: env!("CARGO_PKG_VERSION").into(),
        taken_at: now.as_secs(),
        last_index: plan.last_index,
        last_term: plan.last_term,
        files: plan.files.into_iter().map(file).collect(),
    }
}

/// A progress bar of bytes on stderr; hidden where stderr is not a terminal.
fn progress(total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total);
    let style = "{elapsed} {wide_bar} {bytes}/{total_bytes} ({bytes_per_sec})";
    if let Ok(style) = ProgressStyle::with_template(style) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// Runs `restore`.
pub fn restore(common: &Common, flags: &Restore) -> Result<Exit, Failure> {
    let cluster = super::recover::new_cluster(flags.as_copy);
    let backup = match stream::input(&flags.file)? {
        Some(Stream { name, file }) => BackupReader::from_stream(name, file)?,
        None => BackupReader::open(&flags.file)?,
    };
    let (report, added, outgoing) = offline::restore_from(backup, &flags.data_dir, cluster)?;
    let document = Extended { report: Extended { report, added }, added: outgoing };
    output::result(common.output, &document, |all| restored_text(&all.report, &all.added));
    Ok(Exit::Ok)
}

fn restored_text(restored: &Extended<Restored, RestoredAccess>, outgoing: &Outgoing) -> String {
    let Extended { report: restored, added: access } = restored;
    let Restored { backup, data_dir, .. } = restored;
    let mut lines = vec![format!(
        "backup    of cluster {} up to log entry {}, taken from node {} by release {}",
        backup.cluster_id,
        backup.last_index,
        backup.node_id,
        escape(&backup.release)
    )];
    lines.push(format!("taken     {}", output::time(backup.taken_at.saturating_mul(1000))));
    lines.extend(restored.channels.iter().map(super::recover::channel));
    let list = |names: &[Name]| names.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
    if !access.users.is_empty() {
        lines.push(format!(
            "users     {}\n          Their tokens of that time work again: repeat any later `user rm` \
             or `user rotate`.",
            escape(&list(&access.users))
        ));
    }
    if !access.member_clusters.is_empty() {
        lines.push(format!(
            "clusters  {}\n          Their tokens of that time work again: repeat any later \
             `clusters rm`.",
            escape(&list(&access.member_clusters))
        ));
    }
    lines.extend(super::recover::outgoing_lines(outgoing));
    lines.push(format!(
        "{} is now node {} of the new cluster {}.\nStart it, then join new nodes with empty \
         directories.",
        data_dir.display(),
        restored.node_id,
        restored.cluster_id
    ));
    lines.push(
        "Do not restore on the other nodes: each restore makes a separate cluster.\nKeep clients \
         away until those nodes have joined: this one serves at once, with the only copy of the data."
            .into(),
    );
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClusterId, NodeId};

    fn text_of_restore(taken_at: u64) -> String {
        let backup = BackupHead {
            cluster_id: ClusterId(1),
            node_id: NodeId(1),
            release: "0.3.0".into(),
            taken_at,
            last_index: 9,
            last_term: 1,
            files: Vec::new(),
        };
        let report = Restored {
            backup,
            cluster_id: ClusterId(2),
            node_id: NodeId(4),
            data_dir: "data".into(),
            channels: Vec::new(),
        };
        let added = RestoredAccess { users: Vec::new(), member_clusters: Vec::new() };
        let outgoing =
            Outgoing { as_copy: false, webhooks: vec![], bridges: vec![], schedules: vec![] };
        restored_text(&Extended { report, added }, &outgoing)
    }

    #[test]
    fn a_restore_prints_the_date_of_the_backup() {
        assert!(text_of_restore(1_700_000_000).contains("\ntaken     2023-11-14T22:13:20Z\n"));
        assert!(text_of_restore(u64::MAX).contains("\ntaken     9999-12-31T23:59:59Z\n"));
    }

    #[test]
    fn a_restore_warns_of_further_restores_and_of_early_clients() {
        let text = text_of_restore(0);
        assert!(text.contains("Do not restore on the other nodes"), "{text}");
        assert!(text.contains("Keep clients away until"), "{text}");
    }
}
