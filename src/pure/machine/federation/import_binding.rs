//! Records the remote proxy that an import reads, and the proxies it read before.
//!
//! The remote proxy can vanish: through `proxy rm`, with its channel, or when the peer's disks are
//! restored. Attaching by name then creates a new one. The binding detects this, so that the new
//! proxy starts where the import began and events already received from former proxies are skipped.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::machine::Channel;
use crate::planted::{Bug, planted};
use crate::types::{ClusterId, ProxyId, Seq, Start, Timestamp, limits};

/// The proxies that one import has consumed from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportBinding {
    /// The cluster that has them.
    pub peer: ClusterId,
    /// The present one, unless it is known to be gone.
    pub proxy: Option<ProxyId>,
    /// How often the proxy was lost, along with the events that only it retained.
    pub lost: u64,
    /// When the current proxy was bound, by this cluster's clock.
    pub found: Timestamp,
    /// When the first proxy was bound.
    began: Timestamp,
    /// The last [`limits::FORMER_PROXIES_MAX`] that are gone.
    former: VecDeque<ProxyId>,
}

impl ImportBinding {
    pub fn new((peer, proxy): (ClusterId, ProxyId), now: Timestamp) -> ImportBinding {
        ImportBinding {
            peer,
            proxy: Some(proxy),
            lost: 0,
            found: now,
            began: now,
            former: VecDeque::new(),
        }
    }

    /// The import consumes from this proxy now. `peer` may be a cluster restored from the one before.
    pub(crate) fn move_to(&mut self, (peer, proxy): (ClusterId, ProxyId), now: Timestamp) {
        let mut before = self.proxy.replace(proxy);
        if before != self.proxy {
            if planted(Bug::FormerForgotten) {
                before = None;
            }
            self.former.extend(before);
            (self.lost, self.found) = (self.lost + 1, now);
        }
        // Ids only rise. If one did not, the peer's disks were restored, and events that later
        // proxies skipped may exist again.
        let is_same_peer = std::mem::replace(&mut self.peer, peer) == peer;
        self.former.retain(|former| is_same_peer && *former < proxy);
        if self.former.len() > limits::FORMER_PROXIES_MAX {
            self.former.pop_front();
        }
    }

    /// Forgets a proxy id that another import now uses: a restored peer reuses ids.
    pub fn give_up(&mut self, (peer, proxy): (ClusterId, ProxyId)) {
        if peer == self.peer {
            self.proxy.take_if(|own| *own == proxy);
            self.former.retain(|former| *former != proxy);
        }
    }

    /// Where a replacement proxy must start. This is a time, because a recreated channel restarts
    /// its sequences.
    pub fn start(&self) -> Start {
        if planted(Bug::ImportBeginsAnew) {
            return Start::New;
        }
        Start::Time(self.began.millis_since(Timestamp(0)).saturating_sub(limits::PEER_SKEW_MS))
    }

    /// Whether a former proxy had already delivered or skipped the event that the peer accepted as
    /// `seq` at that time. `into` is the local channel.
    pub fn had(&self, into: &Channel, seq: Seq, accepted: Timestamp) -> bool {
        self.former.iter().any(|proxy| into.hop_dedup.passed((self.peer, *proxy), seq, accepted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_of_a_history_that_was_undone_vouch_for_nothing() {
        let at = |peer, proxy| (ClusterId(peer), ProxyId(proxy));
        let mut import_binding = ImportBinding::new(at(1, 3), Timestamp(1));
        for proxy in [4, 5, 6, 5] {
            import_binding.move_to(at(1, proxy), Timestamp(2));
        }
        assert_eq!(import_binding.former, [3, 4].map(ProxyId), "5 is back, so 6 never was");
        [at(1, 4), at(1, 5), at(2, 3)].into_iter().for_each(|taken| import_binding.give_up(taken));
        import_binding.move_to(at(1, 7), Timestamp(3));
        assert_eq!(import_binding.former, [ProxyId(3)], "4 and 5 bring the events of others now");
        import_binding.move_to(at(2, 7), Timestamp(4));
        assert_eq!(
            (import_binding.former.len(), import_binding.lost),
            (0, 5),
            "restored, with the proxy"
        );
    }
}
