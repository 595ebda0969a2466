//! Testbed configuration.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// How nodes and clients are connected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkKind {
    /// Namespaces where that is permitted, else proxies.
    #[default]
    Auto,
    /// A network namespace per node and a switch in this process. Needs root.
    Namespaces,
    /// Loopback, with a proxy in front of each port.
    Proxies,
}

/// The kind of storage for node data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskKind {
    /// Images where mounting is permitted, else plain directories.
    #[default]
    Auto,
    /// Directories of the file system that the run's directory is on.
    Plain,
    /// A loop-mounted ext4 per node: it can lose power and be full. Needs root.
    Ext4Images,
    /// A tmpfs of fixed size per node: it can be full. Needs root.
    Tmpfs,
}

/// Settings of a testbed.
#[derive(Debug, Clone)]
pub struct TestbedOptions {
    /// Nodes to begin with.
    pub nodes: usize,
    /// Where everything of the run is; created when absent, and never removed.
    pub dir: PathBuf,
    /// The `aqueduct` program; see [`super::binary::find`].
    pub binary: PathBuf,
    /// Another build of it, for [`super::Testbed::swap_builds`].
    pub next_binary: Option<PathBuf>,
    pub network: NetworkKind,
    pub disks: DiskKind,
    /// Size of an image or a tmpfs. Images are sparse.
    pub disk_bytes: u64,
    /// Further flags of `aqueduct node`.
    pub node_flags: Vec<String>,
    /// Further lines of the nodes' configuration files (TOML).
    pub node_config: String,
    /// Whether damaged nodes rejoin automatically (`rejoin = "auto"`).
    pub rejoins: bool,
    /// Whether the nodes get certificates, and require TLS on every port.
    pub tls: bool,
    /// Whether the nodes require tokens, and accept the JWTs of an issuer on loopback.
    pub oidc: bool,
    /// Further environment of the nodes.
    pub node_env: Vec<(String, String)>,
    /// Loads the shim into the nodes: failing and slow syncs, full disk, clock jumps.
    pub shim: bool,
    /// All nodes have the same `initial_cluster` and go by names, and the testbed starts none of them by
    /// itself. It needs the shim. Neither TLS nor commands of `aqueduct` work with these names.
    pub orchestrated: bool,
    /// The seed for packet loss, jitter and duplication.
    pub seed: u64,
    /// The worker threads of each node.
    pub worker_threads: u64,
}

/// The worker threads that nodes have in a run of this seed. Left to itself, a node has one for two
/// processors, so a small machine would never run two of its tasks at once.
pub fn worker_threads(seed: u64) -> u64 {
    [8, 2, 1][(seed % 3) as usize]
}

impl TestbedOptions {
    /// The defaults for `nodes` nodes of `binary` in `dir`.
    pub fn new(
        nodes: usize,
        dir: impl Into<PathBuf>,
        binary: impl Into<PathBuf>,
    ) -> TestbedOptions {
        TestbedOptions {
            nodes,
            dir: dir.into(),
            binary: binary.into(),
            next_binary: None,
            network: NetworkKind::Auto,
            disks: DiskKind::Auto,
            disk_bytes: 2 << 30,
            node_flags: Vec::new(),
            node_config: String::new(),
            rejoins: false,
            tls: false,
            oidc: false,
            node_env: Vec::new(),
            shim: false,
            orchestrated: false,
            seed: 1,
            worker_threads: 2,
        }
    }
}
