//! Detects a peer's restart across all connections to that peer.

use std::sync::Arc;

use crate::support::env::{Watch, WatchSender, watch};

/// The peer's latest incarnation, shared by all links to it. When one link sees a new incarnation,
/// the others know that their connections are dead. They could not tell otherwise, because a host
/// that loses power closes no connections.
#[derive(Clone)]
pub(crate) struct PeerRun {
    /// The incarnation met last; 0: none so far.
    met: Arc<WatchSender<u64>>,
    seen: Watch<u64>,
}

impl PeerRun {
    pub fn new() -> PeerRun {
        let (met, seen) = watch(0);
        PeerRun { met: Arc::new(met), seen }
    }

    /// Records the incarnation that a handshake reported.
    pub fn observe(&self, incarnation: u64) {
        self.met.set(incarnation);
    }

    /// Completes when a handshake has reported a different incarnation.
    pub async fn ended(&self, incarnation: u64) {
        let mut seen = self.seen.clone();
        // `self` holds the sender, so the watch cannot close.
        let _ = seen.wait_for(|met| *met != incarnation).await;
    }
}
