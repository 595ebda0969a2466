//! [`Config`], the part of a node's settings that release 0.1.0 had.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::optional;
use super::size::ByteSize;
use crate::types::limits;
use crate::wire::PROTOCOL_VERSION;

/// The basic part of a node's [`Settings`](super::Settings). It does not grow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Directory for all persistent data. Each node needs its own.
    pub data_dir: PathBuf,

    /// Listen address for clients. In all four addresses, port 0 picks a free port.
    pub listen: String,
    /// Listen address for the other nodes of the cluster.
    pub peer: String,
    /// Listen address for administrators.
    pub admin: String,
    /// Listen address for the HTTP API, health checks and metrics.
    pub http: String,
    /// The address at which clients reach `listen`, if it differs.
    #[serde(with = "optional")]
    pub advertise_listen: Option<String>,
    /// The address at which other nodes reach `peer`, if it differs.
    #[serde(with = "optional")]
    pub advertise_peer: Option<String>,
    /// The address at which administrators and other nodes reach `admin`, if it differs.
    #[serde(with = "optional")]
    pub advertise_admin: Option<String>,

    /// Create a cluster with this node as its first member, if the data directory is empty.
    pub bootstrap: bool,
    /// Peer addresses of members to join through, if the data directory is empty.
    pub join: Vec<String>,

    /// File with the secret that the nodes of the cluster share.
    #[serde(with = "optional")]
    pub cluster_token_file: Option<PathBuf>,
    /// File with the secret that clients and administrators present.
    #[serde(with = "optional")]
    pub client_token_file: Option<PathBuf>,
    /// Allow listening on addresses other than loopback without a token file.
    pub insecure_bind: bool,

    /// A snapshot is taken when the log has grown by this much since the last one.
    pub snapshot_log_bytes: ByteSize,
    /// Memory for the newest log entries; older ones are read from disk. A leader uses up to eight
    /// times as much while a follower lags.
    pub log_tail_bytes: ByteSize,
    /// Free disk space below which publishes are refused.
    pub free_space_floor: ByteSize,
    /// Size of a reserve file that is deleted when the disk is full; 0 for none.
    pub ballast: ByteSize,
    /// Largest event, header and body.
    pub event_bytes_max: ByteSize,

    /// When to poll instead of sleeping between the entries of a busy log. The default is never.
    pub busy_poll: Polling,
    /// Milliseconds that a stopping node waits for its client connections to end.
    pub shutdown_grace_ms: u64,
    /// Exit if the data directory is damaged, instead of staying up to report it.
    pub exit_if_quarantined: bool,
    /// Whether a quarantined node replaces itself.
    pub rejoin: Rejoin,
    /// The newest protocol version to speak. Set it to an older build's version to keep a rollback
    /// to that build possible.
    pub protocol_version_max: u16,
    /// What to log: a level, or `tracing` directives such as `info,aqueduct::consensus=debug`.
    pub log: String,
}

/// What a quarantined node does about its damaged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Rejoin {
    /// Wait for an operator to replace the node. The cause of the damage may affect other nodes
    /// too, so its data may still be needed.
    Manual,
    /// Ask the cluster to remove the node, move the data aside once that is committed, and join
    /// under a new id.
    Auto,
}

/// When a node spends idle processor time to acknowledge sooner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Polling {
    /// On a virtual machine whose host is slow to resume idle processors.
    Auto,
    /// On any machine with two processors or more.
    Always,
    /// Never; the default.
    Never,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            data_dir: "aqueduct-data".into(),
            listen: "127.0.0.1:7400".into(),
            peer: "127.0.0.1:7401".into(),
            admin: "127.0.0.1:7402".into(),
            http: "127.0.0.1:7403".into(),
            advertise_listen: None,
            advertise_peer: None,
            advertise_admin: None,
            bootstrap: false,
            join: Vec::new(),
            cluster_token_file: None,
            client_token_file: None,
            insecure_bind: false,
            snapshot_log_bytes: ByteSize::mib(64),
            log_tail_bytes: ByteSize(limits::LOG_TAIL_BYTES as u64),
            free_space_floor: ByteSize::mib(512),
            ballast: ByteSize::mib(64),
            event_bytes_max: ByteSize::mib(1),
            busy_poll: Polling::Never,
            shutdown_grace_ms: 5000,
            exit_if_quarantined: false,
            rejoin: Rejoin::Manual,
            protocol_version_max: PROTOCOL_VERSION,
            log: "info,openraft=warn,openraft::core::heartbeat=error,tarpc=warn".into(),
        }
    }
}
