//! Which protocol versions the other members speak: the log takes nothing that one of them cannot read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::NodeId;
use crate::wire::newest_version;

/// The newest version of each peer, as of the last handshake. Cheap to clone; clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Versions(Arc<Mutex<BTreeMap<NodeId, u16>>>);

impl Versions {
    /// A peer has called, or answered.
    pub fn note(&self, peer: NodeId, newest: u16) {
        self.0.lock().insert(peer, newest);
    }

    /// The newest that this node and these speak. One that was never met does not count: a leader has
    /// heard from a majority.
    pub fn common(&self, members: impl Iterator<Item = NodeId>) -> u16 {
        let known = self.0.lock();
        members.filter_map(|id| known.get(&id).copied()).fold(newest_version(), u16::min)
    }
}
