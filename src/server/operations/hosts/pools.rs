//! What operators are told about pools and their load balancers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::types::{HOST_FORGET_AFTER_MS, HOSTS_MAX, HostState, Name, advice};
use crate::wire::admin::{BalancerEntry, HostEntry, HostList, HostWarning};

/// The age at which a balancer's weights are stale.
const STALE_AFTER_MS: u64 = 10_000;

/// When each balancer's agent last had current weights, by pool and name.
#[derive(Debug, Default)]
pub(super) struct Balancers(BTreeMap<(Name, Name), Instant>);

impl Balancers {
    /// Continues an earlier leader's list. The time without a leader does not count.
    pub fn inherit(earlier: &[BalancerEntry], now: Instant) -> Balancers {
        let at = |balancer: &BalancerEntry| {
            now.checked_sub(Duration::from_millis(balancer.age_ms)).unwrap_or(now)
        };
        Balancers(
            earlier
                .iter()
                .map(|balancer| ((balancer.pool.clone(), balancer.name.clone()), at(balancer)))
                .collect(),
        )
    }

    /// Records a report. Beyond [`HOSTS_MAX`] balancers, the one that has been silent longest goes.
    pub fn report(&mut self, name: Name, pool: Name, stops: bool, now: Instant) {
        if stops {
            self.0.remove(&(pool, name));
            return;
        }
        self.0.insert((pool, name), now);
        if self.0.len() > HOSTS_MAX
            && let Some(oldest) =
                self.0.iter().min_by_key(|(_, at)| **at).map(|(key, _)| key.clone())
        {
            self.0.remove(&oldest);
        }
    }

    /// Those that have reported within the last hour.
    pub fn list(&self, now: Instant) -> Vec<BalancerEntry> {
        let entry = |((pool, name), at): (&(Name, Name), &Instant)| {
            BalancerEntry::new(name.clone(), pool.clone(), (now - *at).as_millis() as u64)
        };
        self.0.iter().map(entry).filter(|entry| entry.age_ms < HOST_FORGET_AFTER_MS).collect()
    }
}

/// The numbers of a pool's hosts that take requests.
#[derive(Debug, Default, Clone, Copy)]
pub struct PoolCounts {
    pub up: u32,
    pub held: u32,
}

/// The counts of each pool that has a host.
pub fn pool_counts(hosts: &[HostEntry]) -> BTreeMap<&Name, PoolCounts> {
    let mut pools = BTreeMap::<_, PoolCounts>::new();
    for (pool, host) in hosts.iter().filter_map(|host| Some((host.pool.as_ref()?, host))) {
        let counts = pools.entry(pool).or_default();
        counts.up += u32::from(host.state == HostState::Up);
        counts.held += u32::from(host.held_weight.is_some());
    }
    pools
}

/// The warnings for a list.
pub(super) fn warnings(list: &HostList) -> Vec<HostWarning> {
    let of_pool = |(pool, counts): (&Name, PoolCounts)| match counts {
        PoolCounts { held: held @ 1.., .. } => Some(HostWarning::new(
            format!(
                "pool '{pool}' is held: {held} of its hosts get requests although their agents are silent"
            ),
            concat!(
                "check those agents and their tokens; ",
                advice!(hosts_forget),
                " takes out a host that is gone"
            ),
        )),
        PoolCounts { up: 0, .. } => Some(HostWarning::new(
            format!("pool '{pool}' has no host that is up"),
            concat!(advice!(hosts_ls), " says why"),
        )),
        _ => None,
    };
    let of_balancer = |BalancerEntry { name, pool, age_ms, .. }: &BalancerEntry| {
        let message = format!(
            "the balancer {name} has had no weights of pool '{pool}' for {} s",
            age_ms / 1000
        );
        (*age_ms > STALE_AFTER_MS)
            .then(|| HostWarning::new(message, "check its agent and that agent's token"))
    };
    let of_name = |host: &HostEntry| {
        let message = format!("several agents report as host '{}'", host.name);
        HostWarning::new(message, "give each agent a name of its own with --name")
    };
    (pool_counts(&list.hosts).into_iter().filter_map(of_pool))
        .chain(list.balancers.iter().filter_map(of_balancer))
        .chain(list.hosts.iter().filter(|host| host.conflict).map(of_name))
        .collect()
}
