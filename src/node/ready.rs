//! A node's standard output: one line of JSON for each state change that scripts wait for.

use serde::Serialize;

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

/// The addresses of the listeners that are off unless they are configured. The ready line ends with
/// them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AdapterAddresses {
    /// For `quic://` clients.
    pub quic_addr: Option<String>,
    /// For `rpc://` clients.
    pub rpc_addr: Option<String>,
    /// For datagrams.
    pub udp_addr: Option<String>,
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    announcement: &'a Announcement,
    #[serde(flatten)]
    adapters: Option<&'a AdapterAddresses>,
}

impl Announcement {
    /// Prints the line. Write errors are ignored, since the reader may have exited.
    pub fn print(&self) {
        print(&Line { announcement: self, adapters: None });
    }

    /// Like [`Announcement::print`], but a ready line also has these addresses.
    pub fn print_with(&self, adapters: &AdapterAddresses) {
        let is_ready = matches!(self, Announcement::Ready { .. });
        print(&Line { announcement: self, adapters: is_ready.then_some(adapters) });
    }
}

fn print(line: &Line) {
    use std::io::Write;
    let line = serde_json::to_string(line).unwrap_or_default();
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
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
        let adapters = AdapterAddresses { rpc_addr: Some("r:5".into()), ..Default::default() };
        let line = Line { announcement: &ready, adapters: Some(&adapters) };
        assert_eq!(
            serde_json::to_string(&line).unwrap(),
            "{\"event\":\"ready\",\"node_id\":2,\"cluster_id\":\"00000000000000ff\",\
             \"client_addr\":\"c:1\",\"peer_addr\":\"p:2\",\"admin_addr\":\"a:3\",\
             \"http_addr\":\"h:4\",\"pid\":9,\"quic_addr\":null,\"rpc_addr\":\"r:5\",\
             \"udp_addr\":null}"
        );
    }
}
