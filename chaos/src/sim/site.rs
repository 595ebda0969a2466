//! The host names and addresses of a cluster on the simulated network.

use aqueduct::types::{ClusterId, NodeId};
use aqueduct::unstable::consensus::Member;

/// A cluster's id and the domain of its hosts.
#[derive(Debug, Clone)]
pub struct Site {
    pub cluster: ClusterId,
    /// The domain of its hosts; empty in a single-cluster run.
    domain: String,
}

impl Site {
    /// The site of a single-cluster run.
    pub fn alone() -> Site {
        Site { cluster: ClusterId(0x5eed), domain: String::new() }
    }

    /// The site of one of several clusters.
    pub fn of(number: usize, name: &str) -> Site {
        Site { cluster: ClusterId(0x5eed_0000 + number as u64), domain: format!(".{name}") }
    }

    /// The full name of a host here.
    pub fn host(&self, name: &str) -> String {
        format!("{name}{}", self.domain)
    }

    /// The name of a node's host.
    pub fn node(&self, slot: u64) -> String {
        self.host(&format!("n{slot}"))
    }

    /// The one address of the node on a host, for everybody.
    pub fn addr(&self, slot: u64) -> String {
        self.node(slot) + ":1"
    }

    /// The member that lives, or is to live, on a host.
    pub fn member(&self, slot: u64, id: u64) -> Member {
        let addr = self.addr(slot);
        Member {
            id: NodeId(id),
            peer_addr: addr.clone(),
            client_addr: addr.clone(),
            admin_addr: addr,
        }
    }
}
