//! The file `members` in the data directory: the last known peer addresses of the other members.
//!
//! A node that cannot read its data asks these addresses to remove it, and a node whose data was
//! moved aside joins them instead of bootstrapping a new cluster. Apart from that the file is only
//! a hint: it may be stale, missing or damaged.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;

use crate::core::consensus::{RaftRuntime, Replica};
use crate::core::storage::StorageError;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::warn;

const PATH: &str = "members";
/// How often the file's contents are compared with the membership.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A larger file was not written by a node, and is ignored.
const BYTES_MAX: u64 = 64 << 10;

/// Keeps the file up to date until dropped.
pub async fn save_periodically<E: RaftRuntime>(replica: Replica<E>, disk: Arc<dyn Disk>, env: E) {
    let (mut written, mut warned) = (String::new(), false);
    loop {
        let others = replica.members().into_iter().filter(|info| info.member.id != replica.me());
        let text: String = others.map(|info| info.member.peer_addr + "\n").collect();
        if text != written && !text.is_empty() {
            let (disk, bytes) = (disk.clone(), text.clone());
            match env.blocking(move || disk.replace(PATH, bytes.as_bytes())).boxed().await {
                Some(Err(_)) if warned => {}
                Some(Err(error)) => {
                    warn!(%error, "cannot save the members' addresses; retrying");
                    warned = true;
                }
                _ => (written, warned) = (text, false),
            }
        }
        env.sleep(CHECK_EVERY).await;
    }
}

/// Saves `members` in a data directory that is about to be cleared. Durable on return.
pub fn write(dir: &Path, members: &[String]) -> Result<(), StorageError> {
    let text: String = members.iter().map(|addr| format!("{addr}\n")).collect();
    let disk = RealDisk::open(dir);
    disk.and_then(|disk| disk.replace(PATH, text.as_bytes()))
        .map_err(StorageError::io(format!("saving the members' addresses in {}", dir.display())))
}

/// The peer addresses saved in a data directory; empty if the file is unusable.
pub fn read(dir: &Path) -> Vec<String> {
    let path = dir.join(PATH);
    let fits = std::fs::metadata(&path).is_ok_and(|found| found.len() <= BYTES_MAX);
    let text = fits.then(|| std::fs::read_to_string(&path).ok()).flatten().unwrap_or_default();
    text.lines().filter(|line| line.contains(':')).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_read_is_no_address() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()), Vec::<String>::new());
        write(dir.path(), &["a:1".into(), "nonsense".into(), "b:2".into()]).unwrap();
        assert_eq!(read(dir.path()), ["a:1", "b:2"]);
        std::fs::write(dir.path().join(PATH), [0xff; 20]).unwrap();
        assert_eq!(read(dir.path()), Vec::<String>::new());
    }
}
