//! Where an import is tied to the other cluster: its proxy there, and those it had before.
//!
//! That proxy is not ours to keep. It goes with `proxy rm`, with its channel, or with disks that are
//! put back, and asking for it by name makes another. The *mooring* tells the new one from the old:
//! it is made to begin where the import began, and what came from the former ones is passed over.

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
    /// How often one was gone, and with it what the peer kept for it alone.
    pub lost: u64,
    /// When the present one was found, by the time here.
    pub found: Timestamp,
    /// When the first one was.
    began: Timestamp,
    /// The last [`limits::FORMER_PROXIES_MAX`] that are gone.
    former: VecDeque<ProxyId>,
}

impl ImportBinding {
    pub(crate) fn new((peer, proxy): (ClusterId, ProxyId), now: Timestamp) -> ImportBinding {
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
        // Ids only rise. Where they do not, disks were put back, and what later proxies passed over may be
        // there again.
        let is_same_peer = std::mem::replace(&mut self.peer, peer) == peer;
        self.former.retain(|former| is_same_peer && *former < proxy);
        if self.former.len() > limits::FORMER_PROXIES_MAX {
            self.former.pop_front();
        }
    }

    /// Another import consumes from this proxy: a peer whose disks were put back gives out ids anew.
    pub(crate) fn give_up(&mut self, (peer, proxy): (ClusterId, ProxyId)) {
        if peer == self.peer {
            self.proxy.take_if(|own| *own == proxy);
            self.former.retain(|former| *former != proxy);
        }
    }

    /// Where a proxy is to begin that takes the place of the present one. By time: sequences begin
    /// anew with a channel.
    pub fn start(&self) -> Start {
        if planted(Bug::ImportBeginsAnew) {
            return Start::New;
        }
        Start::Time(self.began.millis_since(Timestamp(0)).saturating_sub(limits::PEER_SKEW_MS))
    }

    /// Whether a former proxy was done with the event that the peer accepted as `seq` at that time.
    /// `into`: the channel here.
    pub fn had(&self, into: &Channel, seq: Seq, accepted: Timestamp) -> bool {
        self.former.iter().any(|proxy| into.crossings.passed((self.peer, *proxy), seq, accepted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_of_a_history_that_was_undone_vouch_for_nothing() {
        let at = |peer, proxy| (ClusterId(peer), ProxyId(proxy));
        let mut mooring = ImportBinding::new(at(1, 3), Timestamp(1));
        for proxy in [4, 5, 6, 5] {
            mooring.move_to(at(1, proxy), Timestamp(2));
        }
        assert_eq!(mooring.former, [3, 4].map(ProxyId), "5 is back, so 6 never was");
        [at(1, 4), at(1, 5), at(2, 3)].into_iter().for_each(|taken| mooring.give_up(taken));
        mooring.move_to(at(1, 7), Timestamp(3));
        assert_eq!(mooring.former, [ProxyId(3)], "4 and 5 bring the events of others now");
        mooring.move_to(at(2, 7), Timestamp(4));
        assert_eq!((mooring.former.len(), mooring.lost), (0, 5), "restored, with the proxy");
    }
}
