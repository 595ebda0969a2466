//! The connections that a node has accepted, as the kernel lists them.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::network::{holds, in_table};
use super::registry::NodeInfo;

/// The state of an open connection in the kernel's table.
const ESTABLISHED: &str = "01";

/// A connection that a node has accepted.
#[derive(Debug, Clone)]
pub struct Socket {
    pub node: u64,
    /// The port that accepted it.
    pub port: u16,
    pid: u32,
    inode: u64,
}

impl Socket {
    /// Whether the node's process still has it open.
    pub fn is_open(&self) -> bool {
        holds(self.pid, &format!("socket:[{}]", self.inode))
    }
}

/// The open connections of a node's process at these listen addresses. One may be missing while
/// others come and go.
pub(super) fn accepted(node: &NodeInfo, listen: &[String]) -> Result<Vec<Socket>> {
    let pid = node.pid.with_context(|| format!("node {} has no process", node.id))?;
    let table = std::fs::read_to_string(format!("/proc/{pid}/net/tcp"));
    let table = table.with_context(|| format!("list the connections of node {}", node.id))?;
    let mut sockets = Vec::new();
    for addr in listen {
        let addr: SocketAddr = addr.parse()?;
        let local = in_table(addr).context("a node listens on IPv6")?;
        let inodes = table.lines().filter_map(|line| established(line, &local));
        sockets.extend(inodes.map(|inode| Socket { node: node.id, port: addr.port(), pid, inode }));
    }
    Ok(sockets)
}

/// The inode on a line of the table, if it is that of an open connection at `local`.
fn established(line: &str, local: &str) -> Option<u64> {
    let mut fields = line.split_whitespace();
    let found = (fields.nth(1)? == local) & (fields.nth(1)? == ESTABLISHED);
    found.then(|| fields.nth(5)?.parse().ok()).flatten()
}
