//! Tracks the members' protocol versions, so that the log gets no command that one cannot read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::NodeId;
use crate::wire::PROTOCOL_VERSION;

/// The newest version of each peer, as of the last handshake. Cheap to clone; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Versions {
    own: u16,
    peers: Arc<Mutex<BTreeMap<NodeId, u16>>>,
}

impl Default for Versions {
    fn default() -> Versions {
        Versions::new(PROTOCOL_VERSION)
    }
}

impl Versions {
    /// For a node that speaks no version above `own`.
    pub fn new(own: u16) -> Versions {
        Versions { own, peers: Arc::default() }
    }

    /// The newest version that this node speaks.
    pub fn own(&self) -> u16 {
        self.own
    }

    /// Records the version from a handshake with `peer`, inbound or outbound.
    pub fn note(&self, peer: NodeId, newest: u16) {
        self.peers.lock().insert(peer, newest);
    }

    /// The newest version that this node and all `members` speak. Members never contacted are
    /// ignored; a leader has heard from a majority.
    pub fn common(&self, members: impl Iterator<Item = NodeId>) -> u16 {
        let known = self.peers.lock();
        members.filter_map(|id| known.get(&id).copied()).fold(self.own, u16::min)
    }
}
