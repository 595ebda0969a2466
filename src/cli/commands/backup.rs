//! `backup` writes a cluster's state to a file; `restore` creates a new cluster from that file.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use crate::cli::args::{Backup, Common, Restore};
use crate::cli::support::connect::Admin;
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::{connect, output};
use crate::consensus::offline::{self, BackupHead, BackupWriter, Restored};
use crate::storage::FileInfo;
use crate::types::ClusterId;
use crate::wire::admin::{BackupFile, BackupPlan};

/// Runs `backup`.
pub async fn backup(common: &Common, flags: &Backup) -> Result<Exit, Failure> {
    if flags.file.exists() && !flags.file.is_dir() {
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
    let saved = save(&admin, id, &flags.file).await;
    // The backup would time out by itself, but block other backups until then.
    let _ = admin.backup_end(id).await;
    let (path, head) = saved?;
    let bytes = head.bytes();
    let document = json!({
        "file": path, "bytes": bytes, "cluster_id": head.cluster_id, "node_id": head.node_id,
        "last_index": head.last_index, "last_term": head.last_term, "files": head.files.len(),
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

/// Downloads a started backup to a file, or into a directory. Returns its path and header.
async fn save(admin: &Admin, id: u64, to: &Path) -> Result<(PathBuf, BackupHead), Failure> {
    let plan = loop {
        if let Some(plan) = admin.backup_plan(id).await? {
            break plan;
        }
    };
    let head = head(plan);
    let path = match to.is_dir() {
        true => to.join(format!("{}-{}.backup", head.cluster_id, head.last_index)),
        false => to.to_path_buf(),
    };
    let bar = progress(head.bytes());
    let mut writer = BackupWriter::create(&path, &head)?;
    download(admin, id, &mut writer, &bar).await?;
    writer.finish()?;
    bar.finish_and_clear();
    Ok((path, head))
}

async fn download(
    admin: &Admin,
    id: u64,
    writer: &mut BackupWriter,
    bar: &ProgressBar,
) -> Result<(), Failure> {
    while let Some((file, offset)) = writer.next() {
        let piece = admin.backup_piece(id, &file.name, offset).await?;
        let bytes = BASE64_STANDARD.decode(&piece.base64).map_err(anyhow::Error::from)?;
        writer.add(&bytes).map_err(|error| {
            Failure::from(error).hint("back up from another node, and check this node's disk")
        })?;
        bar.inc(bytes.len() as u64);
    }
    Ok(())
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
    // An id of zero would read as "no cluster".
    let cluster = ClusterId(fastrand::u64(1..));
    let restored = offline::restore(&flags.file, &flags.data_dir, cluster)?;
    output::result(common.output, &restored, restored_text);
    Ok(Exit::Ok)
}

fn restored_text(restored: &Restored) -> String {
    let Restored { backup, data_dir, .. } = restored;
    let mut lines = vec![format!(
        "backup    of cluster {} up to log entry {}, taken from node {} by release {}",
        backup.cluster_id, backup.last_index, backup.node_id, backup.release
    )];
    lines.extend(restored.channels.iter().map(super::recover::channel));
    lines.push(format!(
        "{} is now node {} of the new cluster {}.\nStart it, then join new nodes with empty \
         directories.",
        data_dir.display(),
        restored.node_id,
        restored.cluster_id
    ));
    lines.join("\n")
}
