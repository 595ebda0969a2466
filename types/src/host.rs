//! Hosts: their load and state, and the limits on them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Name, NodeId};

/// The interval at which a host reports.
pub const HOST_REPORT_EVERY_MS: u64 = 1_000;
/// A host is down after this long without a report. A new leader counts from its election.
pub const HOST_DOWN_AFTER_MS: u64 = 3_000;
/// A silent host is forgotten after it has been down for this long, unless it is drained: an hour.
pub const HOST_FORGET_AFTER_MS: u64 = 3_600_000;
/// Hosts with an agent per cluster. The report of one more is refused with `not_allowed`.
pub const HOSTS_MAX: usize = 1024;
/// Bytes of a text in a report. A longer `service` is refused, and a longer `problem` is cut.
pub const HOST_TEXT_BYTES_MAX: usize = 300;
/// The weight of an idle host.
pub const WEIGHT_MAX: u32 = 100;

const NODE_PREFIX: &str = "node.";

/// The name under which a node is listed among the hosts: `node.1` for node 1.
pub fn host_of_node(node: NodeId) -> Name {
    Name::made(format!("{NODE_PREFIX}{}", node.0))
}

/// Whether a name has the form of [`host_of_node`]. No agent can have it.
pub fn is_host_of_node(name: &Name) -> bool {
    let id = name.as_str().strip_prefix(NODE_PREFIX);
    id.is_some_and(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The percentage of each resource that is in use. `None` if it was not measured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct HostLoad {
    /// Processor time, over all processors.
    pub cpu: Option<u8>,
    /// Memory.
    pub memory: Option<u8>,
    /// Disk space.
    pub disk: Option<u8>,
}

impl HostLoad {
    /// Creates a load from percentages.
    pub fn new(cpu: Option<u8>, memory: Option<u8>, disk: Option<u8>) -> HostLoad {
        HostLoad { cpu, memory, disk }
    }
}

/// Whether a host takes requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HostState {
    /// It reports, and its service is healthy.
    Up,
    /// It would be up, but an operator has drained it.
    Draining,
    /// It is silent, or its service fails its check.
    Down,
}

impl HostState {
    /// The state as JSON has it.
    pub fn as_str(self) -> &'static str {
        match self {
            HostState::Up => "up",
            HostState::Draining => "draining",
            HostState::Down => "down",
        }
    }
}

impl fmt::Display for HostState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_nodes_are_reserved() {
        assert!(is_host_of_node(&host_of_node(NodeId(12))));
        for name in ["node", "node.", "node1", "node-1", "node.example.org", "node.1a"] {
            assert!(!is_host_of_node(&Name::new(name).unwrap()), "{name}");
        }
    }
}
