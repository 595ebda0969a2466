//! Tracks the members' protocol versions, so that the log gets no command that one cannot read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::machine::Command;
use crate::types::{Code, NodeId, Rejection};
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

    /// Refuses `feature` while this node, `me`, or one of `members` speaks less than `since`.
    pub fn check(
        &self,
        (me, members): (NodeId, impl Iterator<Item = NodeId>),
        since: u16,
        feature: &str,
    ) -> Result<(), Rejection> {
        let known = self.peers.lock();
        let peers = members.filter_map(|id| Some((*known.get(&id)?, id)));
        match peers.fold((self.own, me), std::cmp::min) {
            (speaks, node) if speaks < since => {
                Err(needs_version(feature, since, &format!("node {node}"), speaks))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a command that this node, `me`, or a member cannot read. Every command passes here, so
    /// `members` is called only if the command is newer than some peer.
    ///
    /// Members never contacted are ignored: one that is down must not stop an operator's change.
    pub fn check_command(
        &self,
        command: &Command,
        me: NodeId,
        members: impl FnOnce() -> Vec<NodeId>,
    ) -> Result<(), Rejection> {
        let since = command.since();
        if self.all_peers_speak(since) {
            return Ok(());
        }
        self.check((me, members().into_iter()), since, &format!("the command {}", command.name()))
    }

    fn all_peers_speak(&self, version: u16) -> bool {
        self.own >= version && self.peers.lock().values().all(|newest| *newest >= version)
    }
}

/// The rejection of a feature of protocol version `since`, while `member` speaks less.
fn needs_version(feature: &str, since: u16, member: &str, speaks: u16) -> Rejection {
    let message = format!(
        "{feature} cannot be used yet: all nodes must speak protocol version {since}, and {member} speaks {speaks}"
    );
    Rejection::new(Code::VersionMismatch, message)
        .hint("upgrade every node, and remove `protocol_version_max` from its settings")
}
