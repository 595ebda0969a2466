//! Asking and changing a cluster: status, audit, membership, channels.
//!
//! [`AdminClient`] talks to any member. What only the leader can do is passed on by the member; what
//! fails for a moment (a dead member, an election) is tried again elsewhere until the client's
//! patience ends. A *change* whose answer got lost is not repeated: the error says that its outcome
//! is unknown. One that is harmless to repeat is repeated, and ends as done or unknown. Long answers
//! arrive in pages, which the client joins.
//!
//! ```no_run
//! # async fn example() -> Result<(), aqueduct_client::AdminError> {
//! use aqueduct_client::{AdminClient, AdminOptions};
//!
//! let admin = AdminClient::new(AdminOptions::new(["127.0.0.1:7402"]));
//! let status = admin.status(false).await?;
//! println!("node {:?} leads", status.value.leader);
//! # Ok(())
//! # }
//! ```

mod bridges;
mod call;
mod clusters;
mod dead_letters;
mod dial;
mod qos;

use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;

pub use dial::{DialError, dial_admin};

use self::call::{Link, request};
use crate::transport::{Net, TcpNet};
use crate::types::{ClusterId, Name, NodeId, Rejection, debug_without_token};
use crate::wire::admin::{
    Answer, Audit, BackupBegun, BackupPiece, BackupPlan, ChannelList, ChannelReport, ClusterInfo,
    ClusterStatus, Joined, Member, Members, NodeAudit, NodeReport, Transferred,
};

/// How to reach a cluster, and how patient to be.
#[derive(Clone)]
pub struct AdminOptions {
    /// Client or admin addresses of members, any of them, tried in turn.
    pub servers: Vec<String>,
    /// The client token of the cluster; empty if it asks for none.
    pub token: String,
    /// What the servers' logs call this client.
    pub name: String,
    /// Servers of another cluster than this are not asked; `None`: of any.
    pub cluster: Option<ClusterId>,
    /// A request is tried again for so long; [`Duration::MAX`] means for ever.
    pub patience: Duration,
}

debug_without_token!(AdminOptions { servers, name, cluster, patience });

impl AdminOptions {
    /// The defaults, for a cluster reached by any of `servers`.
    pub fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> AdminOptions {
        AdminOptions {
            servers: servers.into_iter().map(Into::into).collect(),
            token: String::new(),
            name: "admin".into(),
            cluster: None,
            patience: Duration::from_secs(15),
        }
    }
}

/// Why there is no answer.
#[derive(Debug, Error)]
pub enum AdminError {
    /// The cluster understood, and said no.
    #[error(transparent)]
    Refused(Rejection),
    /// No server answered in time; nothing was changed.
    #[error("no server answered within {patience:?}; last: {last}")]
    Unreachable { patience: Duration, last: String },
    /// The change was sent and its answer got lost.
    #[error("whether the change took effect is unknown: {reason}; look before trying again")]
    Unknown { reason: String },
}

/// An asker of a cluster. One connection, made when needed; share it by reference.
#[derive(Debug)]
pub struct AdminClient<N: Net = TcpNet> {
    options: AdminOptions,
    net: N,
    /// The newest protocol version to offer; `None`: the default of a hello.
    version_max: Option<u16>,
    link: Mutex<Link>,
}

impl AdminClient {
    /// A client over TCP. Connects with the first request.
    pub fn new(options: AdminOptions) -> AdminClient {
        AdminClient::over(TcpNet, options)
    }
}

/// What can be asked; [`crate::wire::admin::AdminService`] says what each answer means.
impl<N: Net> AdminClient<N> {
    /// A client over any network.
    pub fn over(net: N, options: AdminOptions) -> AdminClient<N> {
        AdminClient { options, net, version_max: None, link: Mutex::default() }
    }

    /// Offers no protocol version above `version_max`. For the clients that a node runs itself.
    #[doc(hidden)]
    pub fn at_most(self, version_max: u16) -> AdminClient<N> {
        AdminClient { version_max: Some(version_max), ..self }
    }

    /// The cluster: nodes, channels, ledgers. `stale`: as the answering node knows it.
    pub async fn status(&self, stale: bool) -> Result<Answer<ClusterStatus>, AdminError> {
        request!(self, Status { stale })
    }

    /// The answering node alone.
    pub async fn node_status(&self) -> Result<NodeReport, AdminError> {
        request!(self, NodeStatus {})
    }

    /// Whether all nodes have the same state at one place of the log.
    pub async fn audit(&self) -> Result<Answer<Audit>, AdminError> {
        request!(self, Audit {})
    }

    /// Commits a checkpoint; its log index.
    pub async fn checkpoint(&self) -> Result<u64, AdminError> {
        request!(self, Checkpoint {})
    }

    /// The answering node's part of an audit at a checkpoint.
    pub async fn node_audit(&self, index: u64) -> Result<NodeAudit, AdminError> {
        request!(self, NodeAudit { index })
    }

    /// The members and their parts.
    pub async fn cluster(&self) -> Result<Answer<Members>, AdminError> {
        request!(self, Cluster {})
    }

    /// Identity and members, as the answering node knows them.
    pub async fn cluster_info(&self) -> Result<ClusterInfo, AdminError> {
        request!(self, ClusterInfo {})
    }

    /// Asks for an id (`member.id` 0), or to be taken in under a promised one. Repeating either is
    /// harmless. Needs the cluster token and peer addresses.
    pub async fn join(&self, member: Member) -> Result<Joined, AdminError> {
        request!(self, Join { member })
    }

    /// Makes a learner that has caught up a voter; harmless to repeat. Needs the cluster token and
    /// peer addresses.
    pub async fn promote(&self, node: NodeId) -> Result<Answer<Members>, AdminError> {
        request!(self, Promote { node })
    }

    /// Takes a member out for good.
    pub async fn remove(&self, node: NodeId) -> Result<Answer<Members>, AdminError> {
        request!(self, Remove { node })
    }

    /// Asks the answering node to leave the cluster and stop.
    pub async fn leave(&self) -> Result<Answer<Members>, AdminError> {
        request!(self, Leave {})
    }

    /// Hands leadership to `to`, or to the voter best suited.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<Answer<Transferred>, AdminError> {
        request!(self, Transfer { to })
    }

    /// All channels, by name.
    pub async fn channels(&self) -> Result<Answer<ChannelList>, AdminError> {
        request!(self, Channels {})
    }

    /// One channel with its ledger and proxies.
    pub async fn channel(&self, name: &Name) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, Channel { name: name.clone() })
    }

    /// Removes a channel with all its events and proxies; what it was.
    pub async fn remove_channel(&self, name: &Name) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, RemoveChannel { name: name.clone() })
    }

    /// Removes a durable proxy of a channel.
    pub async fn remove_proxy(
        &self,
        channel: &Name,
        proxy: &Name,
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, RemoveProxy { channel: channel.clone(), proxy: proxy.clone() })
    }

    /// Begins a backup on the node that answers; it goes on over the same connection.
    pub async fn backup_begin(&self) -> Result<Answer<BackupBegun>, AdminError> {
        request!(self, BackupBegin {})
    }

    /// What the backup consists of; `None`: ask again.
    pub async fn backup_plan(&self, backup: u64) -> Result<Option<BackupPlan>, AdminError> {
        request!(self, BackupPlan { backup })
    }

    /// A piece of a file of the backup.
    pub async fn backup_piece(
        &self,
        backup: u64,
        file: &str,
        offset: u64,
    ) -> Result<BackupPiece, AdminError> {
        request!(self, BackupPiece { backup, file: file.to_string(), offset })
    }

    /// Lets go of the backup.
    pub async fn backup_end(&self, backup: u64) -> Result<(), AdminError> {
        request!(self, BackupEnd { backup })
    }
}
