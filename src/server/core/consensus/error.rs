//! Errors of proposals, membership changes and startup, and their rejections for clients.

use thiserror::Error;

use crate::core::storage::StorageError;
use crate::types::{Code, NodeId, Rejection, advice};

use super::member::Member;

/// Why a command has no reply.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The command never entered the log: this node is not the leader, or has no quorum.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
    /// Leadership was lost while the command was in flight; it may or may not have taken effect.
    #[error("the leader changed meanwhile; whether the command took effect is unknown")]
    TenureLost,
    /// The proposal queue is full; the text names the limit.
    #[error("{0}")]
    Overloaded(String),
    /// The command never entered the log: the node is stopping.
    #[error("the node is stopping")]
    ShuttingDown,
    /// The command never entered the log: too few disks have free space.
    #[error("there is not enough room on the disks: {0}")]
    NoRoom(String),
    /// The node's storage failed, which stopped its replica.
    #[error("storage failed: {0}")]
    Storage(String),
}

impl From<ProposeError> for Rejection {
    fn from(error: ProposeError) -> Rejection {
        let code = match &error {
            ProposeError::NotLeader { .. } => Code::NoLeader,
            ProposeError::TenureLost => Code::TenureLost,
            ProposeError::Overloaded(_) => Code::Overloaded,
            ProposeError::ShuttingDown => Code::ShuttingDown,
            ProposeError::NoRoom(_) | ProposeError::Storage(_) => Code::StorageFailed,
        };
        let hint = match &error {
            ProposeError::NotLeader { leader: Some(leader) } => {
                format!("ask node {} at {}", leader.id, leader.client_addr)
            }
            ProposeError::NotLeader { leader: None } => "try again in a moment".to_string(),
            ProposeError::TenureLost => "resume through the new leader".to_string(),
            ProposeError::Overloaded(_) => "wait for answers, then send again".to_string(),
            ProposeError::ShuttingDown => "use another node".to_string(),
            ProposeError::NoRoom(_) => concat!(
                "let consumers settle what is pending, or free space on the disks of these \
                 nodes; then publishes are accepted again. ",
                advice!(status),
                " names the channel that holds the most"
            )
            .to_string(),
            ProposeError::Storage(_) => "check the disk of the node".to_string(),
        };
        Rejection::new(code, error.to_string()).hint(hint)
    }
}

/// Why a change of the cluster's membership was not made.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MembershipError {
    /// This node is not the leader.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
    /// The node is not in the configuration.
    #[error("node {0} is not a member of the cluster")]
    Unknown(NodeId),
    /// The node is the only voter.
    #[error("node {0} is the last voter: a cluster needs one")]
    LastVoter(NodeId),
    /// The remaining voters would have no responsive majority.
    #[error("no majority would be left: only {answering} of the other {left} voters answered")]
    NoMajority {
        /// Voters without the one to be removed.
        left: usize,
        answering: usize,
    },
    /// Another change has not finished.
    #[error("another change of the membership is under way")]
    InProgress,
    /// The node did not catch up, or did not take over, in time.
    #[error("node {node} has not caught up within {seconds} s")]
    Behind { node: NodeId, seconds: u64 },
    /// Leadership was lost; the change may or may not have taken effect.
    #[error("the leader changed meanwhile; check the members before trying again")]
    TenureLost,
    /// openraft refused the change for another reason.
    #[error("the change failed: {0}")]
    Failed(String),
}

impl From<MembershipError> for Rejection {
    fn from(error: MembershipError) -> Rejection {
        let (code, hint) = match &error {
            MembershipError::NotLeader { leader } => {
                return ProposeError::NotLeader { leader: leader.clone() }.into();
            }
            MembershipError::TenureLost => (Code::TenureLost, "try again"),
            MembershipError::InProgress => {
                (Code::MembershipRefused, "wait for it to finish, then try again")
            }
            MembershipError::Behind { .. } => {
                (Code::MembershipRefused, "it stays a learner; promote it when it has caught up")
            }
            MembershipError::NoMajority { .. } => (
                Code::MembershipRefused,
                "the cluster would lose its majority: first bring back or remove members that do not answer",
            ),
            _ => (Code::MembershipRefused, concat!("list the members with ", advice!(cluster))),
        };
        Rejection::new(code, error.to_string()).hint(hint)
    }
}

/// Why a replica could not start.
#[derive(Debug, Clone, Error)]
pub enum StartError {
    /// The options are invalid or do not match the disk.
    #[error("the consensus configuration is invalid: {0}")]
    Config(String),
    /// The stored state could not be loaded.
    #[error("the consensus could not start from what is on disk: {0}")]
    Storage(String),
    /// The disk is full; the node can start again once there is space.
    #[error("{0}")]
    Full(StorageError),
    /// The first configuration could not be written.
    #[error("the cluster could not be bootstrapped: {0}")]
    Bootstrap(String),
}
