//! The standing connections to the other members.
//!
//! Each peer has three, so that small messages never wait behind large ones. They outlive elections.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::dial::Dialer;
use super::link::Link;
use super::restarts::PeerRun;
use crate::core::consensus::member::Member;
use crate::support::env::Runtime;
use crate::transport::Net;
use crate::types::NodeId;

/// Which of a peer's connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkKind {
    Log,
    /// Also for votes and handovers.
    Heartbeat,
    Snapshot,
}

/// Opens links on demand, and keeps them. Clones share them.
#[derive(Clone)]
pub(crate) struct Links<E>(Arc<Shared<E>>);

struct Shared<E> {
    /// A closure, so that this type does not name the network.
    open: Box<dyn Fn(PeerRun, Member) -> Link<E> + Send + Sync>,
    peers: Mutex<BTreeMap<NodeId, PeerLinks<E>>>,
}

struct PeerLinks<E> {
    run: PeerRun,
    links: BTreeMap<LinkKind, (Member, Link<E>)>,
}

impl<E: Runtime> Links<E> {
    pub fn new<N: Net>(dialer: Dialer<N>, env: E) -> Links<E> {
        let open = move |run, member| Link::sharing(run, member, dialer.clone(), env.clone());
        Links(Arc::new(Shared { open: Box::new(open), peers: Mutex::default() }))
    }

    /// The link of this kind to `member` at its present addresses.
    pub fn get(&self, member: &Member, kind: LinkKind) -> Link<E> {
        let mut peers = self.0.peers.lock();
        let new = || PeerLinks { run: PeerRun::new(), links: BTreeMap::new() };
        let peer = peers.entry(member.id).or_insert_with(new);
        match peer.links.get(&kind) {
            Some((known, link)) if known == member => link.clone(),
            _ => {
                let link = (self.0.open)(peer.run.clone(), member.clone());
                peer.links.insert(kind, (member.clone(), link.clone()));
                link
            }
        }
    }

    /// Replaces that link by a new one, because an idle connection may have died unnoticed.
    pub fn renew(&self, member: &Member, kind: LinkKind) -> Link<E> {
        if let Some(peer) = self.0.peers.lock().get_mut(&member.id) {
            peer.links.remove(&kind);
        }
        self.get(member, kind)
    }

    /// The bytes of entries and snapshots that `peer` has read from these links.
    pub fn delivered_bytes(&self, peer: NodeId) -> u64 {
        self.0.peers.lock().get(&peer).map_or(0, |peer| peer.run.delivered_bytes())
    }

    /// A link to `member` that is not kept.
    pub fn separate(&self, member: Member) -> Link<E> {
        (self.0.open)(PeerRun::new(), member)
    }

    /// Closes the links that nobody else holds.
    pub fn close(&self) {
        self.0.peers.lock().clear();
    }
}
