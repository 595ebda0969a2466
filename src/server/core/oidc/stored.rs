//! The file `oidc-keys.json` in the data directory, with which a node can restart while an issuer
//! is down. It has only what issuers publish.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::fetch::Published;
use super::issuer::Issuer;
use super::limits::{ANSWER_BYTES_MAX, ISSUERS_MAX, LEEWAY};
use super::now;
use super::request::Url;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::warn;

pub(super) const FILE: &str = "oidc-keys.json";
/// No more is read. It has room for the keys and the URLs of all issuers.
const BYTES_MAX: usize = ISSUERS_MAX * 2 * ANSWER_BYTES_MAX;

/// The file is a list of these. Keys count only for the source that they came from.
#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    url: String,
    jwks_url: Option<Url>,
    published: Published,
}

/// Gives the stored keys to the issuers that have none.
pub(super) async fn restore(issuers: &[Arc<Issuer>], dir: &Path) {
    if issuers.iter().all(|issuer| issuer.published().is_some()) {
        return;
    }
    let path = dir.join(FILE);
    let entries = match spawn_blocking(move || read(&path)).await {
        Ok(Ok(entries)) => entries,
        Ok(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
            return warn!(%error, "ignoring {FILE}, which the next fetch of keys replaces");
        }
        _ => return,
    };
    // Keys with a time in the future would serve for too long.
    let latest_s = (now() + LEEWAY).as_secs();
    for entry in entries.into_iter().filter(|entry| entry.published.fetched_s <= latest_s) {
        let jwks_url = entry.jwks_url.as_ref();
        if let Some(issuer) = issuers.iter().find(|it| it.has_source(&entry.url, jwks_url)) {
            issuer.start_with(entry.published);
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<Entry>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Replaces the file. A failure is only logged, because the keys in memory still serve.
pub(super) async fn save(issuers: &[Arc<Issuer>], dir: &Path) {
    let entry = |issuer: &Arc<Issuer>| {
        let (url, jwks_url) = (issuer.settings.url.clone(), issuer.settings.jwks_url.clone());
        Some(Entry { url, jwks_url, published: issuer.published()? })
    };
    let (entries, dir) = (Vec::from_iter(issuers.iter().filter_map(entry)), dir.to_path_buf());
    let write = move || RealDisk::open(dir)?.replace(FILE, &serde_json::to_vec(&entries)?);
    if let Ok(Err(error)) = spawn_blocking(write).await {
        warn!(%error, "cannot write {FILE}, so a restart will need the issuers");
    }
}
