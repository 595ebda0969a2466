//! The nodes of a testbed and their states, shared between faults and observers.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::transport::Network;
use tokio::sync::watch;

use super::network::Host;

/// A node's process, as the testbed sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// Started, and has not reported a state yet.
    Starting,
    /// Reported that it is ready.
    Ready,
    /// Reported that its disk is full, and is waiting for space.
    Full(String),
    /// Reported damaged data. Holds the reason.
    Quarantined(String),
    /// Reported that it was removed and cleared its data. It rejoins under a new id.
    Cleared,
    /// Reported that it was removed from the cluster.
    Removed,
    /// It has ended: by itself with a code, or by a signal.
    Exited { code: Option<i32>, signal: Option<i32> },
}

/// Describes the state for messages.
impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            State::Starting => f.write_str("is starting"),
            State::Ready => f.write_str("is ready"),
            State::Full(why) => write!(f, "waits for room ({why})"),
            State::Quarantined(why) => write!(f, "is quarantined ({why})"),
            State::Cleared => f.write_str("has given its data up"),
            State::Removed => f.write_str("was taken out"),
            State::Exited { signal: Some(signal), .. } => write!(f, "ended by signal {signal}"),
            State::Exited { code: Some(code), .. } => write!(f, "ended with code {code}"),
            State::Exited { .. } => f.write_str("has no process"),
        }
    }
}

impl State {
    /// Whether there is a process.
    pub fn is_running(&self) -> bool {
        !matches!(self, State::Exited { .. })
    }
}

/// An upper bound on how often one process waits for disk space.
const LIVES_PER_PROCESS: u64 = 10_000;

/// One node.
#[derive(Debug, Clone)]
pub struct NodeInfo {
    /// Where it is in the network. Stays the same when the node's data is wiped.
    pub host: Host,
    /// Selects its IP address. It is the number of its host until the node is moved.
    pub place: u8,
    /// Its id in the cluster; 0 while it has none.
    pub id: u64,
    /// Earlier ids of this node, whose data it cleared by itself.
    pub cleared: Vec<u64>,
    pub data_dir: PathBuf,
    /// What it writes to stderr.
    pub log: PathBuf,
    /// Addresses as clients and administrators reach them.
    pub client_addr: String,
    pub peer_addr: String,
    pub admin_addr: String,
    pub http_addr: String,
    /// While there is a process.
    pub pid: Option<u32>,
    /// How many times it was started.
    pub life: u64,
    /// How many times its processes have waited for disk space.
    pub waits: u64,
    pub state: State,
    /// When it last said that it is ready.
    pub ready_at: Option<Instant>,
    /// Whether the cluster counts on it: from its first ready line until it has left.
    pub member: bool,
    /// Stopped by SIGSTOP.
    pub paused: bool,
    /// Whether the testbed has asked the process to exit.
    pub told: bool,
    /// Unexpected exits: the node id and the exit status.
    pub exits: Vec<(u64, String)>,
}

impl NodeInfo {
    /// Identifies the node's current run. A new run begins with each process, and after each wait
    /// for disk space.
    pub fn lives(&self) -> u64 {
        self.life * LIVES_PER_PROCESS + self.waits
    }

    /// The addresses at which its four ports are dialled.
    pub fn addresses(&self) -> [&str; 4] {
        [&self.client_addr, &self.peer_addr, &self.admin_addr, &self.http_addr]
    }

    /// Whether its process is there and not paused.
    pub fn is_live(&self) -> bool {
        self.state.is_running() && !self.paused
    }
}

/// The current state of all nodes. Clones share it.
#[derive(Debug, Clone)]
pub struct NodeRegistry {
    nodes: watch::Sender<Vec<NodeInfo>>,
    dialer: Network,
    pub(super) token: String,
}

impl Default for NodeRegistry {
    fn default() -> NodeRegistry {
        NodeRegistry::new(Network::default())
    }
}

/// An admin client for nodes with or without TLS.
pub type Admin = AdminClient<Network>;

impl NodeRegistry {
    /// A registry without nodes. Clients will reach them through `dialer`.
    pub(super) fn new(dialer: Network) -> NodeRegistry {
        NodeRegistry { nodes: watch::Sender::new(Vec::new()), dialer, token: String::new() }
    }

    /// How clients reach the nodes.
    pub fn dialer(&self) -> Network {
        self.dialer.clone()
    }

    /// The token of root; empty if the nodes require none.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// An admin client called `name` that uses these nodes.
    pub fn admin<'a>(
        &self,
        name: &str,
        nodes: impl IntoIterator<Item = &'a NodeInfo>,
        patience: Duration,
    ) -> Admin {
        let options = AdminOptions::new(nodes.into_iter().map(|node| node.admin_addr.clone()));
        let (name, token) = (name.into(), self.token.clone());
        AdminClient::over(self.dialer(), AdminOptions { name, token, patience, ..options })
    }

    /// The nodes as they are now, by host.
    pub fn nodes(&self) -> Vec<NodeInfo> {
        self.nodes.borrow().clone()
    }

    /// The node of this id.
    pub fn node(&self, id: u64) -> Result<NodeInfo> {
        let nodes = self.nodes.borrow();
        let found = nodes.iter().find(|node| node.id == id).cloned();
        found.with_context(|| format!("there is no node {id}"))
    }

    /// The node that has this id, or had it before clearing its data.
    pub fn successor(&self, id: u64) -> Result<NodeInfo> {
        let nodes = self.nodes.borrow();
        let found = nodes.iter().find(|node| node.id == id || node.cleared.contains(&id)).cloned();
        found.with_context(|| format!("there is no node {id}, and there was none"))
    }

    /// Waits until the nodes satisfy `wanted`, and shows them as they were then.
    pub async fn until(
        &self,
        what: &str,
        within: Duration,
        wanted: impl Fn(&[NodeInfo]) -> bool,
    ) -> Result<Vec<NodeInfo>> {
        let mut watching = self.nodes.subscribe();
        let waiting = watching.wait_for(|nodes| wanted(nodes));
        match tokio::time::timeout(within, waiting).await {
            Ok(Ok(nodes)) => Ok(nodes.clone()),
            _ => {
                let nodes = self.nodes();
                let states = nodes.iter().map(|node| format!("node {} {}", node.id, node.state));
                let states: Vec<_> = states.collect();
                bail!("not within {within:?}: {what}; {}", states.join(", "))
            }
        }
    }

    pub(super) fn add(&self, node: NodeInfo) {
        self.nodes.send_modify(|nodes| nodes.push(node));
    }

    /// Updates a node, unless it has been restarted since `life`.
    pub(super) fn change(&self, host: Host, life: u64, change: impl FnOnce(&mut NodeInfo)) {
        self.nodes.send_modify(|nodes| {
            if let Some(node) = nodes.iter_mut().find(|n| n.host == host && n.life == life) {
                change(node);
            }
        });
    }
}
