//! The admin service's soft state. The context holds it, and the files of the operations use it.

pub mod backups;
pub mod importers;
pub mod last_hour;
pub mod object_locks;
pub mod reports;

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use crate::operations::hosts::{LastKnown, Watch};
use crate::types::{NodeId, Tenure};
use crate::wire::admin::AdminServiceClient;

/// A node's soft state about hosts.
#[derive(Default)]
pub struct Hosts {
    /// Of this node's latest tenure.
    pub watch: Mutex<Option<(Tenure, Watch)>>,
    pub last: Mutex<LastKnown>,
    /// The connection to a leader's peer port.
    pub link: Mutex<Option<(NodeId, AdminServiceClient)>>,
}

/// What this node has published as leader. The lock keeps the events in order.
#[derive(Debug, Default)]
pub struct SystemPublisher(pub tokio::sync::Mutex<Published>);

#[derive(Debug, Default)]
pub struct Published {
    /// The latest tenure whose election is in the channel.
    pub elected: Option<Tenure>,
    /// The events proposed so far, which gives each a lane sequence.
    pub count: u64,
}

/// What the admin service needs of a node's settings.
#[derive(Debug, Default)]
pub struct Deployment {
    /// The peer addresses in `initial_cluster`.
    pub founders: Vec<String>,
    /// Whether the node founds a cluster by itself beyond loopback, and so must stay the only member.
    pub stays_alone: bool,
    pub advertise_host: Option<String>,
    pub event_bytes_max: Option<usize>,
    /// Whether this run has seen all founders vote. Until `@system` exists, there is no other record of it.
    pub was_complete: AtomicBool,
}
