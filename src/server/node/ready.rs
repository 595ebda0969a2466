//! A node's standard output: one line of JSON for each state change that scripts wait for.

use std::io::Write;

use serde::Serialize;

use super::listeners::{LISTENERS, Listener};
use super::sockets::Addresses;
use crate::types::{ClusterId, NodeId};

/// A state change of a node, printed as one line of JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Announcement {
    /// The node is listening, belongs to a cluster, and serves clients.
    Ready {
        node_id: NodeId,
        cluster_id: ClusterId,
        client_addr: String,
        peer_addr: String,
        admin_addr: String,
        http_addr: String,
        pid: u32,
    },
    /// The disk is full. The node only answers status requests until there is space, and then
    /// announces `Ready` again.
    DiskFull { reason: String, admin_addr: String, http_addr: String, pid: u32 },
    /// The data directory is damaged. The node only answers status requests.
    Quarantined { reason: String, admin_addr: String, http_addr: String, pid: u32 },
    /// The cluster has removed the damaged node, and its data was moved to `kept`. Later
    /// announcements come from a new node id.
    Cleared { node_id: NodeId, kept: String },
    /// The cluster has removed the node, which now stops.
    Removed { node_id: NodeId },
}

impl Announcement {
    /// Prints the line. Write errors are ignored, since the reader may have exited.
    pub fn print(&self) {
        self.print_line(None);
    }

    pub(super) fn print_line(&self, addresses: Option<&Addresses>) {
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{}", self.line(addresses)).and_then(|()| out.flush());
    }

    /// With `addresses`, a ready line ends with those of the optional listeners.
    fn line(&self, addresses: Option<&Addresses>) -> String {
        let mut line = serde_json::to_string(self).unwrap_or_default();
        let Some(addresses) = addresses.filter(|_| matches!(self, Announcement::Ready { .. }))
        else {
            return line;
        };
        line.pop();
        for Listener { key, .. } in LISTENERS.iter().filter(|listener| listener.is_optional()) {
            line += &format!(",\"{key}_addr\":{}", serde_json::json!(addresses.get(key)));
        }
        line + "}"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ready_line_is_what_scripts_expect() {
        let ready = Announcement::Ready {
            node_id: NodeId(2),
            cluster_id: ClusterId(255),
            client_addr: "c:1".into(),
            peer_addr: "p:2".into(),
            admin_addr: "a:3".into(),
            http_addr: "h:4".into(),
            pid: 9,
        };
        assert_eq!(
            ready.line(Some(&[("rpc", "r:5".into()), ("peer", "p:2".into())].into())),
            "{\"event\":\"ready\",\"node_id\":2,\"cluster_id\":\"00000000000000ff\",\
             \"client_addr\":\"c:1\",\"peer_addr\":\"p:2\",\"admin_addr\":\"a:3\",\
             \"http_addr\":\"h:4\",\"pid\":9,\"quic_addr\":null,\"rpc_addr\":\"r:5\",\
             \"udp_addr\":null}"
        );
    }
}
