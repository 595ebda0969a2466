//! The scrub: slowly rereads everything on disk, to find corruption while other nodes have copies.
//!
//! ```text
//! segments, snapshots ─► marked suspect, then repaired by `repair`
//! manifest            ─► rewritten
//! log, registers      ─► the replica stops, and is quarantined at its next start
//! ```
//!
//! Reads are rate-limited. Each round starts at a random file, so that a node which restarts often
//! still covers them all. Corruption of the log counts only after it was seen three times, because
//! a read can race with a write.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::core::storage::{LogStore, Registers, StorageError};
use crate::support::log::warn;
use crate::support::planted::{Bug, planted};

use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::shared_state::SharedState;

/// Bytes read at once.
const PIECE_BYTES: u64 = 64 << 10;
/// How often corruption of the log or a register must be seen in a row to count.
const CONFIRMATIONS: u32 = 3;
const CONFIRM_PAUSE: Duration = Duration::from_millis(200);

/// The scrub's read rate, and the pause between its rounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    pub bytes_per_s: u64,
    /// Between the end of a round and the next.
    pub pause: Duration,
}

/// The task that scrubs.
pub(crate) struct Scrubber<E> {
    pub shared: Arc<SharedState>,
    pub registers: Registers,
    pub pace: Pace,
    pub env: E,
}

impl<E: RaftRuntime> Scrubber<E> {
    /// Runs until dropped.
    pub async fn run(self) {
        loop {
            if let Err(error) = self.round().await {
                warn!(%error, "the scrub failed; trying again later");
            }
            self.env.sleep(self.pace.pause).await;
        }
    }

    async fn round(&self) -> Result<(), StorageError> {
        self.files().await?;
        let store = self.shared.payloads.store.clone();
        self.blocking(move || store.mend_manifest()).await?;
        self.registers().await?;
        self.log().await
    }

    /// Reads segments and snapshots once.
    pub async fn files(&self) -> Result<(), StorageError> {
        let store = &self.shared.payloads.store;
        let mut checks = store.checks();
        if planted(Bug::ScrubSkipsSegments) {
            checks.clear();
        }
        if !checks.is_empty() {
            let first = self.env.random() as usize % checks.len();
            checks.rotate_left(first);
        }
        for mut check in checks {
            loop {
                let store = store.clone();
                let read = self.blocking(move || {
                    let read = store.check_piece(&mut check, PIECE_BYTES)?;
                    Ok((check, read))
                });
                let (same, Some(bytes)) = read.await? else { break };
                check = same;
                self.throttle(bytes).await;
            }
        }
        Ok(())
    }

    async fn registers(&self) -> Result<(), StorageError> {
        let registers = self.registers.clone();
        let check = move |_: &LogStore| registers.check().map(Some);
        self.check_repeatedly(check).await.map(drop)
    }

    /// Verifies the log up to its current end: a busy log grows faster than the scrub reads.
    async fn log(&self) -> Result<(), StorageError> {
        let Some(last) = self.shared.payloads.log.state().last else { return Ok(()) };
        let (mut from, mut upto) = (0, last.index);
        if planted(Bug::ScrubChasesLog) {
            upto = u64::MAX;
        }
        while from <= upto {
            let verify = move |log: &LogStore| log.verify(from, PIECE_BYTES as usize);
            let Some((next, bytes)) = self.check_repeatedly(verify).await? else { break };
            from = next;
            self.throttle(bytes).await;
        }
        Ok(())
    }

    /// Runs a check up to [`CONFIRMATIONS`] times. If every run finds corruption, the log is failed.
    async fn check_repeatedly<T: Send + 'static>(
        &self,
        check: impl Fn(&LogStore) -> Result<Option<T>, StorageError> + Clone + Send + 'static,
    ) -> Result<Option<T>, StorageError> {
        let log = &self.shared.payloads.log;
        for again in (0..CONFIRMATIONS).rev() {
            let (log, check) = (log.clone(), check.clone());
            match self.blocking(move || check(&log)).await {
                Err(error) if error.is_corruption() && again > 0 => {
                    self.env.sleep(CONFIRM_PAUSE).await;
                }
                Err(error) if error.is_corruption() => {
                    self.shared.payloads.log.condemn(error.clone());
                    return Err(error);
                }
                other => return other,
            }
        }
        Ok(None)
    }

    async fn throttle(&self, bytes: u64) {
        self.shared.scrubbed.fetch_add(bytes, Ordering::Relaxed);
        let millis = bytes.saturating_mul(1000) / self.pace.bytes_per_s.max(1);
        self.env.sleep(Duration::from_millis(millis)).await;
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        self.env.blocking(work).await.unwrap_or(Err(StorageError::Closed))
    }
}
