//! [`NodeTrouble`]: the states of a node that other nodes and the command line act on.

use std::fmt::Display;

/// What is wrong with a node. Its state is these words, and often a reason after them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeTrouble {
    /// It is in service, but has too little disk space for publishes.
    DiskShort,
    /// It is out of service until its disk has space.
    DiskFull,
    /// It makes no progress with writing, committing or receiving entries.
    Stalled,
    /// It takes no part in its cluster.
    Quarantined,
    /// It is quarantined because its log contradicts the cluster's.
    Diverged,
}

impl NodeTrouble {
    pub(crate) const ALL: [NodeTrouble; 5] = [
        NodeTrouble::DiskShort,
        NodeTrouble::DiskFull,
        NodeTrouble::Stalled,
        NodeTrouble::Quarantined,
        NodeTrouble::Diverged,
    ];

    /// Its words. Protocol 18 carries nothing else, so they must not change while it is spoken.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeTrouble::DiskShort => "disk short",
            NodeTrouble::DiskFull => "disk full",
            NodeTrouble::Stalled => "stalled",
            NodeTrouble::Quarantined => "quarantined",
            NodeTrouble::Diverged => "this node has diverged from its cluster",
        }
    }

    /// Its words, followed by a reason.
    pub fn because(self, reason: impl Display) -> String {
        format!("{}: {reason}", self.as_str())
    }
}
