//! The errors that keep a node from starting or make it stop.

use thiserror::Error;

use super::config::{Finding, Level};
use super::token::SecretError;
use crate::client::AdminError;
use crate::core::consensus::StartError;
use crate::core::storage::StorageError;
use crate::types::{ClusterId, NodeId};

/// Why a node did not start, or stopped. The messages tell the operator what to do.
#[derive(Debug, Error)]
pub enum NodeError {
    #[error("the configuration is not usable: {}", one_line(.0))]
    Config(Vec<Finding>),
    #[error(transparent)]
    Token(#[from] SecretError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{0}; choose another address with the setting '{1}'")]
    Listen(std::io::Error, &'static str),
    #[error(
        "{dir} holds no node yet: found a new cluster with --bootstrap, join one with \
         --join HOST:PEER_PORT, or list all its nodes with --initial-cluster"
    )]
    Nowhere { dir: String },
    /// No longer returned: such a node starts, and warns.
    #[doc(hidden)]
    #[error(
        "{dir} belongs to a node of cluster {mine}, but a node of --join {through} answers for \
         cluster {other}; give the right --join, or another --data-dir"
    )]
    OtherCluster { dir: String, mine: ClusterId, through: String, other: ClusterId },
    #[error("cannot join through {through}: {error}")]
    Join { through: String, error: AdminError },
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(
        "the data directory is damaged: {0}; keep it, and see 'Quarantine' in docs/operate/damage.md"
    )]
    Quarantined(String),
    #[error(
        "node {0} was removed from its cluster and stops; to bring this machine back, move its \
         data directory away and join under a new id"
    )]
    Removed(NodeId),
    /// The disk is full. The supervisor restarts the node once there is space.
    #[error("{0}")]
    Full(StorageError),
    /// Damage was found while running. The supervisor reopens the data directory, which decides
    /// whether the node is quarantined.
    #[error("{0}")]
    Damaged(StorageError),
    #[error("the node cannot go on: {0}")]
    Failed(String),
}

impl NodeError {
    /// The storage error, if a full disk is the only problem.
    pub fn full(&self) -> Option<&StorageError> {
        match self {
            NodeError::Full(error)
            | NodeError::Storage(error)
            | NodeError::Start(StartError::Full(error)) => Some(error).filter(|e| e.is_full()),
            _ => None,
        }
    }
}

/// The error for one setting that cannot be used.
pub(super) fn bad_setting(key: &str, why: impl ToString) -> NodeError {
    let message = why.to_string();
    NodeError::Config(vec![Finding { level: Level::Error, key: key.into(), message }])
}

/// The program escapes line breaks in an error, because it may quote a user's text.
fn one_line(findings: &[Finding]) -> String {
    findings.iter().map(Finding::to_string).collect::<Vec<_>>().join("; also ")
}
