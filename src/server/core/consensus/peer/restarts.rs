//! What all connections to a peer know together: its incarnation, its latest answer, and what it has read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::support::env::{Watch, WatchSender, watch};

/// The peer's latest incarnation, shared by all links to it. When one link sees a new incarnation,
/// the others know that their connections are dead. They could not tell otherwise, because a host
/// that loses power closes no connections.
#[derive(Clone)]
pub(crate) struct PeerRun {
    /// The incarnation met last; 0: none so far.
    met: Arc<WatchSender<u64>>,
    seen: Watch<u64>,
    answered_at: Arc<Mutex<Option<Duration>>>,
    delivered_bytes: Arc<AtomicU64>,
}

impl PeerRun {
    pub fn new() -> PeerRun {
        let (met, seen) = watch(0);
        PeerRun {
            met: Arc::new(met),
            seen,
            answered_at: Arc::default(),
            delivered_bytes: Arc::default(),
        }
    }

    /// Records an answer on any link.
    pub fn answered(&self, now: Duration) {
        *self.answered_at.lock() = Some(now);
    }

    /// When the peer last answered on any link.
    pub fn answered_at(&self) -> Option<Duration> {
        *self.answered_at.lock()
    }

    /// Counts bytes of entries or of a snapshot that the peer has read.
    pub fn delivered(&self, bytes: usize) {
        self.delivered_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The sum of those bytes.
    pub fn delivered_bytes(&self) -> u64 {
        self.delivered_bytes.load(Ordering::Relaxed)
    }

    /// Records the incarnation that a handshake reported.
    pub fn observe(&self, incarnation: u64) {
        self.met.set(incarnation);
    }

    /// The incarnation met last.
    pub fn incarnation(&self) -> u64 {
        self.seen.peek()
    }

    /// Completes when a handshake has reported a different incarnation.
    pub async fn ended(&self, incarnation: u64) {
        let mut seen = self.seen.clone();
        // `self` holds the sender, so the watch cannot close.
        let _ = seen.wait_for(|met| *met != incarnation).await;
    }
}
