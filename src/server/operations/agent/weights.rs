//! The last weights that the agent has heard of, and the answers to load balancers that follow.

use parking_lot::Mutex;

use crate::types::{HostState, Name};
use crate::wire::admin::{HostEntry, HostWeight, PoolWeights};

/// Shared between the reports and the agent-check port. Nothing in it expires.
pub struct Weights {
    /// The agent's own host, if it reports one.
    name: Option<Name>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    is_unhealthy: bool,
    is_drained: bool,
    /// The own host's weight when it was last up.
    weight: Option<u32>,
    pool: Option<Vec<HostWeight>>,
}

impl Weights {
    pub fn new(name: Option<Name>) -> Weights {
        Weights { name, known: Mutex::default() }
    }

    /// Whether the agent has a host of its own to answer for.
    pub fn has_own(&self) -> bool {
        self.name.is_some()
    }

    /// The own service's health counts at once, with or without a leader.
    pub fn set_healthy(&self, is_healthy: bool) {
        self.known.lock().is_unhealthy = !is_healthy;
    }

    pub fn set_own(&self, host: &HostEntry) {
        let mut known = self.known.lock();
        known.is_drained = host.drained;
        if host.state == HostState::Up {
            known.weight = Some(host.weight);
        }
    }

    pub fn set_pool(&self, pool: PoolWeights) {
        self.known.lock().pool = Some(pool.hosts);
    }

    /// The last host has left the pool. A pool that was never known stays unknown, since its name may be
    /// mistyped.
    pub fn empty_pool(&self) {
        self.known.lock().pool.iter_mut().for_each(Vec::clear);
    }

    /// The agent-check answer for the host `name`, or for the own host if that is empty. A load
    /// balancer keeps what an answer does not mention, so an unknown value is left out.
    pub fn answer(&self, name: &str) -> String {
        let known = self.known.lock();
        if self.name.as_ref().is_some_and(|own| name.is_empty() || own.as_str() == name) {
            return match (known.is_unhealthy, known.is_drained, known.weight) {
                (true, ..) => "down #the service fails its check".into(),
                (_, true, _) => line(HostState::Draining, 0),
                (.., Some(weight)) => line(HostState::Up, weight),
                (.., None) => "up".into(),
            };
        }
        if name.is_empty() {
            return "#name a host with agent-send".into();
        }
        let Some(pool) = &known.pool else { return "#the agent knows no pool's weights".into() };
        match pool.iter().find(|host| host.name.as_str() == name) {
            Some(host) => line(host.state, host.weight),
            None => "down #no such host in the pool".into(),
        }
    }
}

/// `up` ends an earlier `down`. A drain is a weight of 0, which the next weight ends. The words
/// `drain` and `ready` would each end a maintenance that an operator has set in HAProxy.
fn line(state: HostState, weight: u32) -> String {
    match state {
        HostState::Up => format!("up {weight}%"),
        HostState::Draining => "up 0% #drained".into(),
        _ => "down".into(),
    }
}

#[cfg(test)]
mod tests {
    use HostState::{Down, Draining, Up};

    use super::*;

    fn entry(name: &str, state: HostState, weight: u32, drained: bool) -> HostEntry {
        let mut entry = HostEntry::new(Name::new(name).unwrap(), state);
        (entry.weight, entry.drained) = (weight, drained);
        entry
    }

    #[test]
    fn the_own_host_follows_its_check_and_the_last_report() {
        let weights = Weights::new(Name::new("web1").ok());
        for (is_healthy, reported, answer) in [
            (true, None, "up"),
            (true, Some((Up, 70, false)), "up 70%"),
            (false, None, "down #the service fails its check"),
            (false, Some((Down, 0, false)), "down #the service fails its check"),
            (true, None, "up 70%"),
            (true, Some((Draining, 0, true)), "up 0% #drained"),
            (false, Some((Down, 0, true)), "down #the service fails its check"),
            (true, None, "up 0% #drained"),
            (true, Some((Up, 9, false)), "up 9%"),
        ] {
            weights.set_healthy(is_healthy);
            if let Some((state, weight, drained)) = reported {
                weights.set_own(&entry("web1", state, weight, drained));
            }
            assert_eq!([weights.answer(""), weights.answer("web1")], [answer; 2]);
        }
    }

    #[test]
    fn other_hosts_are_as_the_leader_last_said() {
        let weights = Weights::new(None);
        assert!(weights.answer("a").starts_with('#'), "nothing is known, so nothing changes");
        let hosts = [("a", Up, 5), ("b", Draining, 0), ("c", Down, 0)];
        let hosts = hosts.map(|(name, state, weight)| entry(name, state, weight, false).into());
        weights.set_pool(PoolWeights::new(Name::new("web").unwrap(), hosts.into()));
        for (name, answer) in [
            ("a", "up 5%"),
            ("b", "up 0% #drained"),
            ("c", "down"),
            ("d", "down #no such host in the pool"),
            ("", "#name a host with agent-send"),
        ] {
            assert_eq!(weights.answer(name), answer);
        }
    }
}
