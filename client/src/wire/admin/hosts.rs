//! Admin values that report and list hosts, and the weights of their pools.

use serde::{Deserialize, Serialize};

use crate::types::{HostLoad, HostState, Name, NodeId};

/// What an agent says about its host, every [`HOST_REPORT_EVERY_MS`](crate::types::HOST_REPORT_EVERY_MS).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostReport {
    /// The host's name.
    pub name: Name,
    /// The pool among whose hosts a load balancer divides requests.
    pub pool: Option<Name>,
    /// The address of the host's service, for load balancers. The cluster never connects to it.
    pub service: Option<String>,
    /// The host's load.
    #[serde(default)]
    pub load: HostLoad,
    /// Why the service is not healthy. With a problem the host is down at once.
    pub problem: Option<String>,
    /// A random number for each start of the agent. Of two agents with one name, the later one is
    /// refused with `fenced` while the earlier one reports.
    #[serde(default)]
    pub instance: u64,
    /// Whether the answer is to have the weights of the whole pool.
    #[serde(default)]
    pub with_pool: bool,
}

impl HostReport {
    /// The `problem` of an agent's last report. It says nothing about the service.
    pub const STOPPED: &str = "the agent has stopped";

    /// The report of a healthy host in no pool, whose load is not known. It asks for the weights of
    /// the pool.
    pub fn new(name: Name) -> HostReport {
        let (pool, service, load, problem) = Default::default();
        HostReport { name, pool, service, load, problem, instance: 0, with_pool: true }
    }
}

/// The answer to a [`HostReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostReported {
    /// The host, as the leader sees it after the report.
    pub host: HostEntry,
    /// The weights of its pool, if it has one and the report asked for them.
    pub pool: Option<PoolWeights>,
}

impl HostReported {
    /// Creates the answer.
    pub fn new(host: HostEntry, pool: Option<PoolWeights>) -> HostReported {
        HostReported { host, pool }
    }
}

/// A host with an agent, or a node of the cluster.
///
/// `service` and `reason` come from the agent. Escape them for a terminal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HostEntry {
    /// The host's name. That of node 1 is `node.1`.
    pub name: Name,
    /// Its pool. A node has none.
    pub pool: Option<Name>,
    /// Whether it takes requests.
    pub state: HostState,
    /// Its weight, from 0 to 100. It is 0 exactly if the host is not up.
    pub weight: u32,
    /// The load in its last report.
    #[serde(flatten)]
    pub load: HostLoad,
    /// The age of its last report, in milliseconds.
    pub age_ms: u64,
    /// Whether an operator has drained it. It stays drained while it is down.
    pub drained: bool,
    /// Why it is down.
    pub reason: Option<String>,
    /// The address of its service.
    pub service: Option<String>,
    /// Its id, if it is a node of the cluster.
    pub node: Option<NodeId>,
    /// The weight that load balancers keep for it although it is silent, because its pool would have no
    /// host otherwise.
    pub held_weight: Option<u32>,
    /// Whether another agent is being refused this name.
    #[serde(default)]
    pub conflict: bool,
}

impl HostEntry {
    /// The entry of a host of which nothing else is known.
    pub fn new(name: Name, state: HostState) -> HostEntry {
        let (pool, weight, load, age_ms, drained, reason, service, node) = Default::default();
        let (held_weight, conflict) = Default::default();
        HostEntry {
            name,
            pool,
            state,
            weight,
            load,
            age_ms,
            drained,
            reason,
            service,
            node,
            held_weight,
            conflict,
        }
    }
}

/// The nodes by id, and then the hosts with an agent by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HostList {
    /// The hosts.
    pub hosts: Vec<HostEntry>,
    /// The agents that only serve a load balancer.
    #[serde(default)]
    pub balancers: Vec<BalancerEntry>,
    /// The trouble of pools, balancers and names.
    #[serde(default)]
    pub warnings: Vec<HostWarning>,
}

/// An agent that reads the weights of a pool for a load balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BalancerEntry {
    /// The name of its machine.
    pub name: Name,
    /// The pool.
    pub pool: Name,
    /// How long ago it last had current weights, in milliseconds.
    pub age_ms: u64,
}

impl BalancerEntry {
    /// Creates the entry.
    pub fn new(name: Name, pool: Name, age_ms: u64) -> BalancerEntry {
        BalancerEntry { name, pool, age_ms }
    }
}

/// Something about hosts that an operator should mend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HostWarning {
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub hint: String,
}

impl HostWarning {
    /// Creates the warning.
    pub fn new(message: String, hint: &str) -> HostWarning {
        HostWarning { message, hint: hint.into() }
    }
}

impl HostList {
    /// Creates a list of these hosts.
    pub fn new(hosts: Vec<HostEntry>) -> HostList {
        HostList { hosts, ..HostList::default() }
    }
}

/// The weights of the hosts of one pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PoolWeights {
    /// The pool's name.
    pub pool: Name,
    /// Its hosts, sorted by name.
    pub hosts: Vec<HostWeight>,
}

impl PoolWeights {
    /// Creates the weights of a pool.
    pub fn new(pool: Name, hosts: Vec<HostWeight>) -> PoolWeights {
        PoolWeights { pool, hosts }
    }
}

/// What a load balancer needs to know of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HostWeight {
    /// The host's name.
    pub name: Name,
    /// Whether it takes requests.
    pub state: HostState,
    /// Its weight, from 0 to 100. It is 0 exactly if the host is not up.
    pub weight: u32,
    /// The address of its service, as its agent gave it.
    pub service: Option<String>,
    /// Whether it is `up` only because its agent is silent, and the pool would have no host otherwise.
    #[serde(default)]
    pub held: bool,
}

impl From<HostEntry> for HostWeight {
    fn from(host: HostEntry) -> HostWeight {
        let HostEntry { name, state, weight, service, held_weight, .. } = host;
        let (state, weight) = held_weight.map_or((state, weight), |held| (HostState::Up, held));
        HostWeight { name, state, weight, service, held: held_weight.is_some() }
    }
}
