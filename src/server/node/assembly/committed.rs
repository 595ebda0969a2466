//! The file `committed`: the log's key entries, by which a node that has restarted still knows what it
//! had committed, and so does not let a leader overwrite it.
//!
//! ```text
//! postcard of (version 1, cluster id, key entries), u32 LE crc32 of that, leftovers
//! ```
//!
//! The file is never synced. An older content is still true, and an unreadable one is ignored.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;

use crate::core::consensus::{KeyEntry, RaftRuntime, Replica};
use crate::support::env::disk::Disk;
use crate::support::log::warn;
use crate::types::ClusterId;

const PATH: &str = "committed";
const VERSION: u8 = 1;
const SAVE_EVERY: Duration = Duration::from_millis(100);
/// More than a node writes.
const BYTES_MAX: u64 = 16 << 10;

/// The file of a running node.
#[derive(Clone)]
pub struct CommittedFile<E> {
    pub disk: Arc<dyn Disk>,
    pub cluster: ClusterId,
    pub env: E,
}

impl<E: RaftRuntime> CommittedFile<E> {
    /// The saved entries; none if the file is unusable.
    pub async fn read(&self) -> Vec<KeyEntry> {
        let disk = self.disk.clone();
        let read = move || disk.read(PATH, 0, disk.len(PATH)?.min(BYTES_MAX) as usize);
        let bytes = self.env.blocking(read).boxed().await.and_then(Result::ok);
        bytes.and_then(|bytes| decode(self.cluster, &bytes)).unwrap_or_default()
    }

    /// Keeps the file up to date, and completes after a last write when the replica has stopped.
    pub async fn save_until_stopped(self, replica: Replica<E>) {
        let mut saved = Vec::new();
        let mut has_warned = false;
        let mut has_stopped = false;
        while !has_stopped {
            has_stopped = tokio::select! { biased;
                () = replica.stopped() => true,
                () = self.env.sleep(SAVE_EVERY) => false,
            };
            let keys = replica.key_entries();
            // After a failure, the directory may be another node's.
            if keys == saved || replica.failure().is_some() {
                continue;
            }
            let disk = self.disk.clone();
            let bytes = encode(self.cluster, &keys);
            match self.env.blocking(move || disk.write_at(PATH, 0, &bytes)).boxed().await {
                Some(Err(_)) if has_warned => {}
                Some(Err(error)) => {
                    warn!(%error, "cannot save which entries are committed; retrying");
                    has_warned = true;
                }
                _ => saved = keys,
            }
        }
    }
}

fn encode(cluster: ClusterId, keys: &[KeyEntry]) -> Vec<u8> {
    // Plain data into memory: postcard has nothing to refuse here.
    let mut bytes = postcard::to_stdvec(&(VERSION, cluster.0, keys)).unwrap_or_default();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(cluster: ClusterId, bytes: &[u8]) -> Option<Vec<KeyEntry>> {
    let (_, _, keys): (u8, u64, Vec<KeyEntry>) = postcard::from_bytes(bytes).ok()?;
    bytes.starts_with(&encode(cluster, &keys)).then_some(keys)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EntryId, NodeId};

    const VERSION_1: [u8; 12] = [1, 7, 1, 2, 3, 40, 1, 5, 196, 28, 41, 144];

    #[test]
    fn a_stored_file_is_read_unless_it_is_damaged_or_of_another_cluster() {
        let key = KeyEntry { id: EntryId { term: 2, node: NodeId(3), index: 40 }, crc: Some(5) };
        assert_eq!(decode(ClusterId(7), &[&VERSION_1[..], b"leftover"].concat()), Some(vec![key]));
        assert_eq!(decode(ClusterId(8), &VERSION_1), None);
        for bit in 0..8 * VERSION_1.len() {
            let mut bytes = VERSION_1;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(ClusterId(7), &bytes), None);
            assert_eq!(decode(ClusterId(7), &VERSION_1[..bit / 8]), None);
        }
    }
}
