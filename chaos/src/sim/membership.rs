//! Adds and removes simulated nodes, in the steps that an operator would take.

use std::time::Duration;

use super::cluster::{Cluster, Slot, Standing, until};
use super::env::now;
use super::executor;
use crate::history::What;

/// Pause before a change that was refused is asked for again.
const AGAIN: Duration = Duration::from_millis(100);

impl Cluster {
    /// Bootstraps the cluster on the first host and joins the others. Returns false on failure.
    pub async fn found(&self) -> bool {
        self.start(1, Some(1)).await;
        let Some(first) = self.replica(1) else { return false };
        if first.bootstrap().await.is_err() {
            return false;
        }
        self.advance(1, Standing::Voter);
        let lead = || self.leader().is_some();
        if !until(self.allow(Duration::from_secs(5), 5), lead).await {
            return false;
        }
        for slot in self.founders().skip(1) {
            if !self.join(slot, self.allow(Duration::from_secs(10), 10)).await {
                return false;
            }
        }
        true
    }

    /// Joins a new node on an empty host as a voter. Returns false after `longest`, possibly
    /// leaving a learner.
    pub async fn join(&self, slot: Slot, longest: Duration) -> bool {
        let deadline = now() + longest;
        let id = loop {
            if now() >= deadline {
                return false;
            }
            match self.leader().and_then(|leader| self.replica(leader)) {
                Some(leader) => match leader.admit(self.site().member(slot, 0)).await {
                    Ok(id) => break id,
                    Err(_) => executor::sleep(AGAIN).await,
                },
                None => executor::sleep(AGAIN).await,
            }
        };
        self.start(slot, Some(id.0)).await;
        while now() < deadline {
            if let Some(leader) = self.leader().and_then(|leader| self.replica(leader)) {
                let promoted = tokio::select! { biased;
                    promoted = leader.promote(id) => promoted.is_ok(),
                    () = executor::sleep(deadline.saturating_sub(now())) => false,
                };
                if promoted {
                    self.advance(slot, Standing::Voter);
                    return true;
                }
            }
            executor::sleep(AGAIN).await;
        }
        false
    }

    /// Removes a host's node from the cluster and stops it. Returns false, leaving the host
    /// unchanged, if the cluster does not agree within `longest`.
    pub async fn leave(&self, slot: Slot, longest: Duration) -> bool {
        let id = aqueduct::types::NodeId(self.id(slot));
        self.advance(slot, Standing::Leaving);
        let deadline = now() + longest;
        while now() < deadline {
            if let Some(leader) = self.leader().and_then(|leader| self.replica(leader)) {
                // A leader with a damaged disk may be unable to send others what they need.
                if leader.me() == id && self.slots().len() > 1 {
                    tokio::select! { biased;
                        _ = leader.transfer(None) => {}
                        () = executor::sleep(deadline.saturating_sub(now())) => {}
                    }
                    executor::sleep(AGAIN).await;
                    continue;
                }
                let removed = tokio::select! { biased;
                    removed = leader.remove(id) => removed.is_ok(),
                    () = executor::sleep(deadline.saturating_sub(now())) => false,
                };
                if removed {
                    // The node exits by itself, or else is killed.
                    executor::sleep(Duration::from_millis(300)).await;
                    self.retire(slot);
                    return true;
                }
            }
            executor::sleep(AGAIN).await;
        }
        false
    }

    /// Waits for nodes with damaged relocated events to repair them, whether or not those were
    /// read. Returns false if one does not.
    pub async fn wait_for_repairs(&self, longest: Duration) -> bool {
        for slot in self.damaged().into_iter().filter(|slot| self.is_repairable(*slot)) {
            let damage = || self.replica(slot).map(|replica| replica.status().damage);
            let quiet = || damage().is_some_and(|damage| damage.suspects.is_empty());
            let whole = || quiet() && self.is_repaired(slot);
            // A removal that was under way can end the node first.
            let is_removed = || !self.slots().contains(&slot);
            if !until(longest, || whole() || is_removed()).await {
                return false;
            }
            if damage().is_some_and(|damage| damage.repaired > 0) {
                self.note("mended", &format!("node {}", self.id(slot)));
            }
            self.mark_repaired(slot);
        }
        true
    }

    /// Replaces nodes with damaged disks, even if the damage is undetected: removes each, then
    /// joins a fresh disk. Returns false on failure.
    pub async fn replace_damaged(&self, longest: Duration) -> bool {
        let mut damaged = self.damaged();
        // A leader refuses to remove a running voter if too few of the others run.
        damaged.sort_by_key(|slot| self.is_up(*slot));
        for slot in damaged {
            let node = self.id(slot);
            if !self.leave(slot, longest).await {
                return false;
            }
            self.record("nemesis", What::Wiped { node });
            self.note("replaced", &format!("node {node}"));
            if !self.join(self.new_host(), longest).await {
                return false;
            }
        }
        true
    }
}
