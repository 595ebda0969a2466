//! Sends a snapshot to a follower; [`super::receive`] is the other end.
//!
//! ```text
//! Offer  ─► Wanted         announces the snapshot; the receiver asks for its main file
//! Piece… ─► Stored         the main file, piece by piece
//! Pages  ─► Wanted         if it has pages: the receiver lists some of their files that it lacks,
//! Piece… ─► Stored         which are sent whole; repeated until it lacks none
//! Events ─► Missing        the receiver lists the events that it lacks
//! Events ─► Missing …      repeated until it lacks none
//! Install ─► Installed
//! ```
//!
//! The sender pins its newest snapshot and sends what the receiver asks for. The receiver tracks
//! what it already has, so any other sender can resume an interrupted transfer. One piece is in
//! flight at a time, rate-limited and on its own connection, so that entries and heartbeats are not
//! delayed.
//!
//! The receiver also needs all that the log gains meanwhile. So the rate limit is never below twice
//! the log's growth.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;

use crate::core::storage::{Pinned, StorageError};
use crate::support::planted::{Bug, planted};
use crate::types::{NodeId, limits};

use super::build::{RaftSnapshot, SnapshotData};
use crate::core::consensus::peer::link::Link;
use crate::core::consensus::peer::rpc::{FileRequest, Request, Response};
use crate::core::consensus::raft::config::{RaftRuntime, RaftVote, SnapshotMeta};
use crate::core::consensus::shared_state::SharedState;

/// How long the log after a snapshot is kept once a transfer has ended, so that the follower can
/// continue from there or the transfer can be retried.
const LOG_KEPT_FOR: Duration = Duration::from_secs(10);

/// Sends this node's snapshots. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SnapshotSender {
    /// Weak, so that the sender does not keep a stopped node's storage open.
    pub shared: Weak<SharedState>,
    /// The rate limit while the log grows slowly.
    pub bytes_per_s: u64,
}

impl SnapshotSender {
    /// Whether a follower that has confirmed `last` is to be sent a snapshot and no entries.
    pub fn has_left_behind(&self, last: u64) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.is_left_behind(last))
    }

    /// Records that the follower has confirmed `last`, and keeps the later entries in memory for it.
    pub fn note_confirmed(&self, follower: NodeId, incarnation: u64, last: u64) {
        let Some(shared) = self.shared.upgrade() else { return };
        shared.progress.confirmed(follower, incarnation, last);
        if !planted(Bug::TailLeavesFollower) {
            shared.payloads.log.keep_for(follower, last + 1);
        }
    }

    /// Records that the follower has stored `bytes` of entries.
    pub fn note_stored(&self, follower: NodeId, bytes: u64, now: Duration) {
        if let Some(shared) = self.shared.upgrade() {
            shared.progress.stored(follower, bytes, now);
        }
    }

    /// Whether this node has applied the entry at `index`.
    pub fn has_applied(&self, index: u64) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.read().applied() >= index)
    }

    /// Sends `snapshot`; the vote in the answer is the receiver's. Each step may take `ttl`.
    pub async fn send<E: RaftRuntime>(
        &self,
        follower: NodeId,
        link: &Link<E>,
        env: &E,
        vote: RaftVote,
        snapshot: RaftSnapshot,
        ttl: Duration,
    ) -> Result<RaftVote, String> {
        let SnapshotData::Held(pinned) = snapshot.snapshot else {
            return Err("only a snapshot on this disk can be sent".to_string());
        };
        let shared = self.shared.upgrade().ok_or("the node is stopping")?;
        let kept = shared.keep_log_after(pinned.snapshot.last.index);
        let bytes_per_s = self.bytes_per_s;
        let sending =
            Sending { shared: &shared, follower, bytes_per_s, link, env, pinned: &pinned, ttl };
        let sent = sending.run(vote, snapshot.meta).await;
        let ending = env.clone();
        env.spawn(async move {
            ending.sleep(LOG_KEPT_FOR).await;
            drop(kept);
        });
        sent
    }
}

struct Sending<'a, E> {
    shared: &'a SharedState,
    follower: NodeId,
    bytes_per_s: u64,
    link: &'a Link<E>,
    env: &'a E,
    pinned: &'a Arc<Pinned>,
    ttl: Duration,
}

impl<E: RaftRuntime> Sending<'_, E> {
    async fn run(&self, vote: RaftVote, meta: SnapshotMeta) -> Result<RaftVote, String> {
        let files = self.pinned.files_without_pages().to_vec();
        let wanted = match self.ask(&Request::Offer { vote, meta, files }, Vec::new()).await? {
            Response::Wanted { files } => files,
            // The receiver has a later vote.
            Response::Installed { vote } => return Ok(vote),
            other => return Err(unexpected(&other)),
        };
        for FileRequest { name, arrived } in wanted {
            self.file(name, arrived).await?;
        }
        if self.pinned.has_pages() {
            self.pages().await?;
        }
        self.events().await?;
        match self.ask(&Request::Install, Vec::new()).await {
            Ok(Response::Installed { vote }) => {
                self.shared.transfers.sent.fetch_add(1, Ordering::Relaxed);
                Ok(vote)
            }
            Ok(other) => Err(unexpected(&other)),
            Err(reason) => {
                // The local file may be corrupt. If it is intact, the check clears it at once.
                self.suspect_snapshot_file();
                Err(reason)
            }
        }
    }

    /// Sends a file from `offset` on.
    async fn file(&self, file: String, mut offset: u64) -> Result<(), String> {
        loop {
            let began = self.env.monotonic();
            let name = file.clone();
            let read = move |pinned: &Pinned| {
                pinned.read_chunk(&name, offset, limits::SNAPSHOT_PIECE_BYTES)
            };
            let piece = self.read(read).await?;
            if piece.is_empty() {
                return Ok(());
            }
            let (len, crc) = (piece.len() as u64, crc32fast::hash(&piece));
            let request = Request::Piece { file: file.clone(), offset, crc };
            match self.ask(&request, vec![piece.into()]).await {
                Ok(Response::Stored) => {}
                Ok(other) => return Err(unexpected(&other)),
                Err(reason) => {
                    // It is sent unverified. If it is intact, the check clears it at once.
                    self.pinned.suspect(&file);
                    return Err(reason);
                }
            }
            offset += len;
            self.throttle(len, began).await;
        }
    }

    /// Sends the page files that the receiver asks for, until it has all.
    async fn pages(&self) -> Result<(), String> {
        loop {
            let files = match self.ask(&Request::Pages, Vec::new()).await? {
                Response::Wanted { files } if files.is_empty() => return Ok(()),
                Response::Wanted { files } => files,
                other => return Err(unexpected(&other)),
            };
            for FileRequest { name, arrived } in files {
                self.file(name, arrived).await?;
            }
        }
    }

    /// Sends the events that the receiver asks for, until it has all.
    async fn events(&self) -> Result<(), String> {
        let mut records = Bytes::new();
        let mut began = self.env.monotonic();
        loop {
            let (bytes, asked) = (records.len() as u64, self.env.monotonic());
            let keys = match self.ask(&Request::Events, vec![records]).await? {
                Response::Missing { keys } if keys.is_empty() => return Ok(()),
                Response::Missing { keys } => keys,
                other => return Err(unexpected(&other)),
            };
            let next = piece_bytes(self.env.monotonic().saturating_sub(asked), self.rate_limit());
            self.throttle(bytes, began).await;
            began = self.env.monotonic();
            let read = move |pinned: &Pinned| pinned.records(&keys, next);
            records = self.read(read).await?.into();
        }
    }

    async fn read(
        &self,
        read: impl FnOnce(&Pinned) -> Result<Vec<u8>, StorageError> + Send + 'static,
    ) -> Result<Vec<u8>, String> {
        let pinned = self.pinned.clone();
        let read = self.env.blocking(move || read(&pinned)).await;
        read.ok_or("reading the snapshot was aborted")?.map_err(|e| e.to_string())
    }

    async fn ask(&self, request: &Request, bulk: Vec<Bytes>) -> Result<Response, String> {
        match self.link.call(request, bulk, self.ttl).await {
            Ok((Response::Failed(reason), _)) => Err(reason),
            Ok((response, _)) => Ok(response),
            Err(error) => Err(error.to_string()),
        }
    }

    fn rate_limit(&self) -> u64 {
        self.bytes_per_s.max(self.shared.progress.growth().saturating_mul(2))
    }

    /// Counts a stored piece, and waits for the rest of its time. Its reading `began` that time.
    async fn throttle(&self, bytes: u64, began: Duration) {
        self.shared.transfers.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        let now = self.env.monotonic();
        self.shared.progress.stored(self.follower, bytes, now);
        let allotted = Duration::from_secs_f64(bytes as f64 / self.rate_limit() as f64);
        self.env.sleep((began + allotted).saturating_sub(now)).await;
    }

    /// Marks the snapshot's own file, which is sent unverified, for a corruption check.
    fn suspect_snapshot_file(&self) {
        self.pinned.files().first().into_iter().for_each(|file| self.pinned.suspect(&file.name));
    }
}

/// The size of the next piece. Each piece costs a round trip and a sync, so after one that `took`
/// long the next carries what the rate limit allowed meanwhile. Otherwise a slow or distant
/// follower might never catch up.
fn piece_bytes(took: Duration, bytes_per_s: u64) -> usize {
    let allowed = (took.as_secs_f64() * bytes_per_s as f64) as usize;
    allowed.clamp(limits::SNAPSHOT_PIECE_BYTES, limits::SNAPSHOT_PIECE_BYTES_MAX)
}

fn unexpected(response: &Response) -> String {
    format!("unexpected response from the peer: {response:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_grow_with_the_time_that_the_receiver_takes() {
        let after = |ms| piece_bytes(Duration::from_millis(ms), 4 << 20) >> 10;
        assert_eq!([3, 125, 30_000].map(after), [256, 512, 4096]);
    }
}
