//! Reads a backup that a node holds, for `backup` and for an archive's bases.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::connect::Admin;
use super::exit::Failure;
use crate::server::offline::BackupHead;
use crate::server::storage::FileInfo;
use crate::wire::admin::BackupFile;

/// Waits until the backup's snapshot is built, and lists its files.
pub async fn head(admin: &Admin, id: u64) -> Result<BackupHead, Failure> {
    let plan = loop {
        if let Some(plan) = admin.backup_plan(id).await? {
            break plan;
        }
    };
    let file = |BackupFile { name, len, crc }| FileInfo { name, len, crc };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(BackupHead {
        cluster_id: plan.cluster_id,
        node_id: plan.node_id,
        release: env!("CARGO_PKG_VERSION").into(),
        taken_at: now.as_secs(),
        last_index: plan.last_index,
        last_term: plan.last_term,
        files: plan.files.into_iter().map(file).collect(),
    })
}

/// The next bytes of one of its files.
pub async fn piece(admin: &Admin, id: u64, name: &str, offset: u64) -> Result<Vec<u8>, Failure> {
    let piece = admin.backup_piece(id, name, offset).await?;
    Ok(BASE64_STANDARD.decode(&piece.base64).map_err(anyhow::Error::from)?)
}
