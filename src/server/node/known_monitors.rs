//! The file `monitors` in the data directory: the digests of the tokens that may read `/metrics`.
//!
//! A node that is quarantined, or whose disk is full, cannot read its users. Its metrics raise the alerts
//! about just that, so it goes by this file. Those metrics name no channel, proxy or user.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;

use super::router::Services;
use crate::core::access::Principal;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::debug;
use crate::types::{Code, Name, Rejection, Rights, TokenDigest, User, UserRole};

const PATH: &str = "monitors";
/// How often the file's contents are compared with the users.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A larger file was not written by a node, and is ignored.
const BYTES_MAX: u64 = 4 << 20;

/// Keeps the file up to date until dropped.
pub async fn save_periodically(services: Arc<Services>, dir: PathBuf) {
    let path = dir.clone();
    let mut written = spawn_blocking(move || read(&path)).await.unwrap_or_default();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let text = listed(&services);
        if text == written {
            continue;
        }
        let (dir, bytes) = (dir.clone(), text.clone());
        match spawn_blocking(move || RealDisk::open(&dir)?.replace(PATH, bytes.as_bytes())).await {
            Ok(Ok(())) => written = text,
            failed => debug!(?failed, "cannot save the monitors; retrying"),
        }
    }
}

/// A line for each valid token of a user with a role. Each role includes that of a monitor.
fn listed(services: &Services) -> String {
    let tokens: Vec<TokenDigest> = services.node.replica.read(|machine| {
        let users = machine.users().filter(|user| user.rights.role.is_some());
        let tokens = users.map(|user| [Some(user.token), user.previous.map(|(old, _)| old)]);
        tokens.flatten().flatten().collect()
    });
    let valid = tokens.iter().filter(|token| services.admin_context.principal(token).is_some());
    valid.map(|token| format!("{token}\n")).collect()
}

/// A monitor, if the file in `dir` lists this token.
pub async fn find(dir: PathBuf, token: TokenDigest) -> Result<Principal, Rejection> {
    let (text, wanted) = (spawn_blocking(move || read(&dir)).await, token.to_string());
    if !text.is_ok_and(|text| text.lines().any(|line| line == wanted)) {
        let message = "this node is out of service, and knows no monitor with this token";
        return Err(Rejection::new(Code::Unauthorized, message)
            .hint("/readyz says why; the client token reads the metrics of any node"));
    }
    let mut rights = Rights::default();
    rights.role = Some(UserRole::Monitor);
    Ok(Principal::User(Arc::new(User::new(Name::made("monitor".into()), rights, token))))
}

/// Empty if the file is unusable.
fn read(dir: &Path) -> String {
    let path = dir.join(PATH);
    let fits = std::fs::metadata(&path).is_ok_and(|found| found.len() <= BYTES_MAX);
    fits.then(|| std::fs::read_to_string(&path).ok()).flatten().unwrap_or_default()
}
