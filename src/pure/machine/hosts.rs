//! The facts about hosts with an agent. Their load is soft state, in `hosts`.

use serde::{Deserialize, Serialize};

use super::Machine;
use super::capacity::commonest_prefix;
use crate::types::{
    Code, HOSTS_MAX, HostState, Name, Rejection, Timestamp, advice, is_host_of_node,
};

/// What a leader last found out about a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HostHealth {
    Healthy,
    /// It reports that its service fails.
    Failing,
    /// It has been down for lack of reports since this time.
    Silent(Timestamp),
}

/// A host with an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Host {
    pub pool: Option<Name>,
    /// The address of its service.
    pub service: Option<String>,
    pub health: HostHealth,
    pub drained: bool,
}

impl Host {
    pub fn state(&self) -> HostState {
        match self.health {
            HostHealth::Healthy if self.drained => HostState::Draining,
            HostHealth::Healthy => HostState::Up,
            HostHealth::Failing | HostHealth::Silent(_) => HostState::Down,
        }
    }

    /// Since when it has been down for lack of reports.
    pub fn silent_since(&self) -> Option<Timestamp> {
        match self.health {
            HostHealth::Silent(since) => Some(since),
            _ => None,
        }
    }

    /// Whether `ExpireHosts` with this time removes it. A drained host stays, or it would take
    /// requests as soon as it is back.
    pub fn expires(&self, silent_before: Timestamp) -> bool {
        !self.drained && matches!(self.health, HostHealth::Silent(since) if since < silent_before)
    }
}

impl Machine {
    /// All hosts with an agent, by name.
    pub fn hosts(&self) -> impl Iterator<Item = (&Name, &Host)> {
        self.hosts.iter()
    }

    /// The host of this name.
    pub fn host(&self, name: &Name) -> Option<&Host> {
        self.hosts.get(name)
    }

    /// Refuses a host that neither exists nor can be added.
    pub fn admit_host(&self, name: &Name) -> Result<(), Rejection> {
        if is_host_of_node(name) {
            let message = format!("the name '{name}' is reserved for a node of the cluster");
            return Err(Rejection::new(Code::BadRequest, message)
                .hint("give the agent another one with --name"));
        }
        if self.hosts.len() >= HOSTS_MAX && self.host(name).is_none() {
            let most = commonest_prefix(self.hosts.keys());
            let message = format!("the cluster has {HOSTS_MAX} hosts, which is the limit{most}");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!("remove those that are gone with ", advice!(hosts_forget))));
        }
        Ok(())
    }

    /// The host to forget so that `name` can be added to a full list: the one that has been silent
    /// longest, and a drained one only if there is no other.
    pub fn host_in_the_way(&self, name: &Name) -> Option<&Name> {
        if self.hosts.len() < HOSTS_MAX || self.host(name).is_some() || is_host_of_node(name) {
            return None;
        }
        let silent = self
            .hosts()
            .filter_map(|(name, host)| Some((host.drained, host.silent_since()?, name)));
        silent.min().map(|(.., name)| name)
    }

    /// Whether a snapshot needs the version that came with hosts.
    pub(super) fn uses_hosts(&self) -> bool {
        !self.hosts.is_empty() || self.users().any(|user| !user.rights.hosts.is_empty())
    }
}

/// The rejection for a name that no agent has reported.
pub fn unknown_host(name: &Name) -> Rejection {
    Rejection::new(Code::BadRequest, format!("there is no host '{name}' with an agent")).hint(
        concat!(
            advice!(hosts_ls),
            " lists the hosts; nodes are in no pool, and cannot be drained or forgotten"
        ),
    )
}
