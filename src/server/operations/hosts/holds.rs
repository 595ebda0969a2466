//! Keeps traffic going to a pool whose agents have all fallen silent.
//!
//! Silence says nothing about a service: a revoked token or a cut link silences all agents at once. So if
//! it would leave a pool without a host, the hosts that fell silent together keep their last weights.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::machine::{Host, Machine};
use crate::types::{HostState, Name};
use crate::wire::admin::HostEntry;

/// Hosts whose silence began within this time fell silent together.
const TOGETHER_MS: u64 = 5_000;

/// The holds of one tenure. A hold ends at the latest when its hosts are forgotten, after an hour.
#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The hosts that each hold began with, by pool.
    members: BTreeMap<Name, BTreeSet<Name>>,
    /// The hosts that took no requests before their silence.
    was_out: BTreeSet<Name>,
}

impl Holds {
    /// Continues the holds in an earlier leader's list. Without that list, as after a restart of all
    /// nodes, the facts alone decide.
    pub fn inherit(earlier: &[HostEntry], machine: &Machine) -> Holds {
        let mut holds = Holds::default();
        for host in earlier {
            if let (Some(pool), Some(_)) = (&host.pool, host.held_weight) {
                holds.members.entry(pool.clone()).or_default().insert(host.name.clone());
            } else if host.state != HostState::Up {
                holds.was_out.insert(host.name.clone());
            }
        }
        let pools: BTreeSet<_> =
            machine.hosts().filter_map(|(_, host)| host.pool.as_ref()).collect();
        for pool in pools {
            if !holds.members.contains_key(pool) {
                holds.begin(pool, machine);
            }
        }
        holds.end(machine);
        holds
    }

    /// Follows a change of the facts, which were `before`.
    pub fn follow(&mut self, before: &BTreeMap<Name, Host>, machine: &Machine) {
        self.was_out.retain(|name| machine.host(name).is_some());
        let mut silenced = BTreeSet::new();
        for (name, host) in machine.hosts().filter(|(_, host)| host.silent_since().is_some()) {
            let Some(old) = before.get(name).filter(|old| old.silent_since().is_none()) else {
                continue;
            };
            if old.state() == HostState::Up {
                self.was_out.remove(name);
                silenced.extend(host.pool.as_ref());
            } else {
                self.was_out.insert(name.clone());
            }
        }
        silenced.into_iter().for_each(|pool| self.begin(pool, machine));
        self.end(machine);
    }

    /// Whether load balancers are to keep the weight of this host.
    pub fn holds(&self, name: &Name, host: &Host) -> bool {
        let members = host.pool.as_ref().and_then(|pool| self.members.get(pool));
        members.is_some_and(|members| members.contains(name)) && self.may_hold(name, host)
    }

    fn may_hold(&self, name: &Name, host: &Host) -> bool {
        host.silent_since().is_some() && !host.drained && !self.was_out.contains(name)
    }

    /// Begins or extends the hold of a pool, unless a host is up: then dead hosts would get requests.
    fn begin(&mut self, pool: &Name, machine: &Machine) {
        if count_up(pool, machine) > 0 {
            return;
        }
        let silent = hosts_of(pool, machine).filter(|(name, host)| self.may_hold(name, host));
        let silent: Vec<_> =
            silent.filter_map(|(name, host)| Some((host.silent_since()?, name))).collect();
        let Some((latest, _)) = silent.iter().max() else { return };
        let together =
            silent.iter().filter(|(since, _)| latest.millis_since(*since) <= TOGETHER_MS);
        self.members
            .entry(pool.clone())
            .or_default()
            .extend(together.map(|(_, name)| (*name).clone()));
    }

    /// Ends a hold when most of its hosts are up or replaced. The first one back would else get all requests.
    fn end(&mut self, machine: &Machine) {
        let mut members = std::mem::take(&mut self.members);
        members.retain(|pool, members| {
            members.retain(|name| machine.host(name).is_some());
            let is_held = |(name, host)| members.contains(name) && self.may_hold(name, host);
            2 * count_up(pool, machine) <= members.len() && hosts_of(pool, machine).any(is_held)
        });
        self.members = members;
    }
}

fn hosts_of<'a>(
    pool: &'a Name,
    machine: &'a Machine,
) -> impl Iterator<Item = (&'a Name, &'a Host)> {
    machine.hosts().filter(move |(_, host)| host.pool.as_ref() == Some(pool))
}

fn count_up(pool: &Name, machine: &Machine) -> usize {
    hosts_of(pool, machine).filter(|(_, host)| host.state() == HostState::Up).count()
}
