//! The admin client: inspects and changes a cluster's status, membership, channels and bridges.
//!
//! [`AdminClient`] connects to any member, which forwards requests to the leader where necessary.
//! After a transient failure, such as a dead member or an election, the client retries on the next
//! server until [`AdminOptions::patience`] has passed. If an answer is lost:
//!
//! - A read is repeated.
//! - An idempotent change is repeated, and ends as done or as [`AdminError::Unknown`].
//! - Any other change is not repeated, and ends as [`AdminError::Unknown`].
//!
//! Long answers arrive in pages, which the client joins.
//!
//! A client that was given a member's own address learns those of the others, and uses them while the
//! given ones fail. Requests about the connected node, such as `leave`, `node_status`, a stale
//! `status` and backups, go only to given addresses.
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
mod connections;
mod dead_letters;
mod dedup;
mod dial;
mod events;
mod filters;
mod following;
mod hosts;
mod overview;
mod qos;
mod repair;
mod system;
mod users;
mod webhooks;

use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;

pub use dial::{DialError, dial_admin, dial_admin_with};
pub use users::IssuedToken;

use self::call::{Link, request};
use super::KnownMembers;
use crate::transport::{Net, TcpNet};
use crate::types::{ClusterId, Name, NodeId, Rejection, debug_without_token};
use crate::wire::admin::{
    Answer, Audit, BackupBegun, BackupPiece, BackupPlan, ChannelList, ChannelReport, ClusterInfo,
    ClusterStatus, Joined, Member, Members, NodeAudit, NodeReport, Transferred,
};

/// Connection and retry settings of an [`AdminClient`].
#[derive(Clone)]
pub struct AdminOptions {
    /// Client or admin addresses (`host:port`) of any members. They are tried in turn.
    pub servers: Vec<String>,
    /// A user's token or the cluster's client token, or empty if the cluster requires none.
    pub token: String,
    /// The name of this client in the servers' logs.
    pub name: String,
    /// If set, only servers of this cluster are used.
    pub cluster: Option<ClusterId>,
    /// The time limit of one request, including retries: 15 s by default. [`Duration::MAX`] means
    /// no limit.
    pub patience: Duration,
}

debug_without_token!(AdminOptions { servers, name, cluster, patience });

impl AdminOptions {
    /// Default options for the cluster at `servers`.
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

/// Why an admin request failed.
#[derive(Debug, Error)]
pub enum AdminError {
    /// The cluster rejected the request. The rejection has a code, a message and a hint.
    #[error(transparent)]
    Refused(Rejection),
    /// No server answered within [`AdminOptions::patience`], and nothing was changed. `last`
    /// describes the last failure.
    #[error("no server answered within {patience:?}; last: {last}")]
    Unreachable { patience: Duration, last: String },
    /// A change was sent but not confirmed, so it may or may not have taken effect. Check the
    /// cluster's state before repeating it.
    #[error("whether the change took effect is unknown: {reason}; check before trying again")]
    Unknown { reason: String },
}

/// A client for inspecting and changing a cluster.
///
/// It keeps one connection, which it opens on demand. Share it by reference for concurrent
/// requests. See the [module documentation](self) for the retry rules.
#[derive(Debug)]
pub struct AdminClient<N: Net = TcpNet> {
    options: AdminOptions,
    net: N,
    /// The newest protocol version to offer; `None`: the default of a hello.
    version_max: Option<u16>,
    members: KnownMembers,
    link: Mutex<Link>,
}

impl AdminClient {
    /// Creates a client that uses TCP. It connects at the first request.
    pub fn new(options: AdminOptions) -> AdminClient {
        AdminClient::over(TcpNet, options)
    }
}

/// Status, membership, channels and backups.
impl<N: Net> AdminClient<N> {
    /// Creates a client that uses the given network.
    pub fn over(net: N, options: AdminOptions) -> AdminClient<N> {
        let members = KnownMembers::new(&options.servers);
        AdminClient { options, net, version_max: None, members, link: Mutex::default() }
    }

    /// Shares what it learns with the holders of `members`.
    #[doc(hidden)]
    pub fn knowing(self, members: KnownMembers) -> AdminClient<N> {
        AdminClient { members, ..self }
    }

    /// Offers no protocol version above `version_max`. For the clients that a node runs itself.
    #[doc(hidden)]
    pub fn at_most(self, version_max: u16) -> AdminClient<N> {
        AdminClient { version_max: Some(version_max), ..self }
    }

    /// Reports the nodes, channels, ledgers and bridges. With `stale`, the connected node answers
    /// from its own state, which works without a leader.
    pub async fn status(&self, stale: bool) -> Result<Answer<ClusterStatus>, AdminError> {
        request!(self, Status { stale })
    }

    /// Reports the connected node alone.
    pub async fn node_status(&self) -> Result<NodeReport, AdminError> {
        request!(self, NodeStatus {})
    }

    /// Checks that all nodes have the same state at one log index.
    pub async fn audit(&self) -> Result<Answer<Audit>, AdminError> {
        request!(self, Audit {})
    }

    /// Commits a checkpoint and returns its log index.
    pub async fn checkpoint(&self) -> Result<u64, AdminError> {
        request!(self, Checkpoint {})
    }

    /// Returns the connected node's audit result for the checkpoint at log index `index`.
    pub async fn node_audit(&self, index: u64) -> Result<NodeAudit, AdminError> {
        request!(self, NodeAudit { index })
    }

    /// Lists the members and their roles.
    pub async fn cluster(&self) -> Result<Answer<Members>, AdminError> {
        request!(self, Cluster {})
    }

    /// Returns the cluster's id and members as the connected node knows them. Without the role
    /// `monitor`, their peer and admin addresses are empty.
    pub async fn cluster_info(&self) -> Result<ClusterInfo, AdminError> {
        request!(self, ClusterInfo {})
    }

    /// Adds a node as a learner: under a new id if `member.id` is 0, otherwise under the id from an
    /// earlier join. Idempotent. The client must use the cluster token and peer addresses.
    pub async fn join(&self, member: Member) -> Result<Joined, AdminError> {
        request!(self, Join { member })
    }

    /// Promotes a learner that has caught up to voter. Idempotent. The client must use the cluster
    /// token and peer addresses.
    pub async fn promote(&self, node: NodeId) -> Result<Answer<Members>, AdminError> {
        request!(self, Promote { node })
    }

    /// Removes a member. Its id is never used again.
    pub async fn remove(&self, node: NodeId) -> Result<Answer<Members>, AdminError> {
        request!(self, Remove { node })
    }

    /// Makes the connected node leave the cluster and stop.
    pub async fn leave(&self) -> Result<Answer<Members>, AdminError> {
        request!(self, Leave {})
    }

    /// Transfers leadership to the voter `to`, or to the most up-to-date one. If no other node
    /// leads within the server's time limit, the result is [`AdminError::Unknown`], because the
    /// transfer may still complete.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<Answer<Transferred>, AdminError> {
        request!(self, Transfer { to })
    }

    /// Lists all channels, sorted by name.
    pub async fn channels(&self) -> Result<Answer<ChannelList>, AdminError> {
        request!(self, Channels {})
    }

    /// Reports one channel with its ledger and proxies.
    pub async fn channel(&self, name: &Name) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, Channel { name: name.clone() })
    }

    /// Removes a channel with all its events and proxies, and returns its last report.
    pub async fn remove_channel(&self, name: &Name) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, RemoveChannel { name: name.clone() })
    }

    /// Removes a durable proxy, and returns the channel's new report.
    pub async fn remove_proxy(
        &self,
        channel: &Name,
        proxy: &Name,
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, RemoveProxy { channel: channel.clone(), proxy: proxy.clone() })
    }

    /// Begins a backup on the connected node. Use the same client for the other backup requests,
    /// because only that node knows the backup.
    pub async fn backup_begin(&self) -> Result<Answer<BackupBegun>, AdminError> {
        request!(self, BackupBegin {})
    }

    /// Lists the files of a backup. `None` means that its snapshot is still being built: call
    /// again.
    pub async fn backup_plan(&self, backup: u64) -> Result<Option<BackupPlan>, AdminError> {
        request!(self, BackupPlan { backup })
    }

    /// Reads a piece of a backup's file, starting at `offset`.
    pub async fn backup_piece(
        &self,
        backup: u64,
        file: &str,
        offset: u64,
    ) -> Result<BackupPiece, AdminError> {
        request!(self, BackupPiece { backup, file: file.to_string(), offset })
    }

    /// Ends a backup and releases its snapshot.
    pub async fn backup_end(&self, backup: u64) -> Result<(), AdminError> {
        request!(self, BackupEnd { backup })
    }
}
