//! What the leader knows about hosts during one tenure, and what it concludes from silence.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::holds::Holds;
use super::name_holder::NameHolder;
use super::pools::{self, Balancers};
use super::{LastKnown, events, pool_weights, smoothed, weight, weight_of_load};
use crate::core::machine::{Command, Host, HostHealth, Machine};
use crate::core::system::Announcer;
use crate::types::{
    Code, HOST_DOWN_AFTER_MS, HOST_FORGET_AFTER_MS, HostLoad, HostState, Name, NodeId, Rejection,
    Timestamp, host_of_node,
};
use crate::wire::admin::{HostEntry, HostList, HostReport, PoolWeights};

pub(super) const DOWN_AFTER: Duration = Duration::from_millis(HOST_DOWN_AFTER_MS);
/// A leader that was not reviewing for longer than this may have reports that it has not read.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The cluster at one moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub machine: &'a Machine,
    /// The members of the cluster, by id.
    pub nodes: &'a [NodeId],
    pub now: Instant,
    /// The same moment in log time.
    pub stamp: Timestamp,
}

/// The last report of a host or node.
#[derive(Debug, Clone)]
struct Sample {
    load: HostLoad,
    /// The smoothed weight that its load allows. `None` before the first report.
    weight: Option<u32>,
    problem: Option<String>,
    at: Instant,
    name_holder: NameHolder,
    /// For a node: whether it is down. For other hosts that is a fact.
    is_down: bool,
}

impl Sample {
    fn new(at: Instant) -> Sample {
        let (load, weight, problem, name_holder, is_down) = Default::default();
        Sample { load, weight, problem, at, name_holder, is_down }
    }

    /// The sample behind an entry that an earlier leader made at this time.
    fn inherited(host: &HostEntry, at: Instant) -> Sample {
        Sample {
            load: host.load,
            weight: host.held_weight.or(Some(host.weight)).filter(|weight| *weight > 0),
            problem: host.reason.clone(),
            is_down: host.state == HostState::Down,
            ..Sample::new(at.checked_sub(Duration::from_millis(host.age_ms)).unwrap_or(at))
        }
    }

    fn record(&mut self, load: HostLoad, now: Instant) {
        let target = weight_of_load(load);
        self.weight = Some(self.weight.map_or(target, |previous| smoothed(previous, target)));
        (self.load, self.at, self.is_down) = (load, now, false);
    }
}

/// The leader's soft state about hosts. It has a sample for each host and node, and briefly for one
/// that is being added.
#[derive(Debug)]
pub struct Watch {
    announcer: Announcer,
    samples: BTreeMap<Name, Sample>,
    holds: Holds,
    balancers: Balancers,
    /// The facts as they were when changes were last announced.
    announced: BTreeMap<Name, Host>,
    /// Silence before this time does not count, because no leader was listening.
    listens_since: Instant,
    reviewed: Instant,
}

impl Watch {
    /// Begins a tenure. Earlier leaders have announced the facts as they are.
    pub fn new(announcer: Announcer, last: &LastKnown, view: View) -> Watch {
        let inherited = last.list().into_iter().flat_map(|(list, at)| {
            list.hosts.iter().map(|host| (host.name.clone(), Sample::inherited(host, *at)))
        });
        let facts = view.machine.hosts().map(|(name, host)| (name.clone(), host.clone()));
        let (listens_since, reviewed) = (view.now, view.now);
        let (samples, announced) = (inherited.collect(), facts.collect());
        let earlier = last.list().map(|(list, _)| list.clone()).unwrap_or_default();
        let holds = Holds::inherit(&earlier.hosts, view.machine);
        let balancers = Balancers::inherit(&earlier.balancers, view.now);
        Watch { announcer, samples, holds, balancers, announced, listens_since, reviewed }
    }

    /// Records an agent's report. Returns the command to propose if the facts differ from it.
    pub fn report(
        &mut self,
        report: &HostReport,
        view: View,
    ) -> Result<Option<Command>, Rejection> {
        let HostReport { name, pool, service, .. } = report.clone();
        let host = view.machine.host(&name);
        if report.problem.as_deref() == Some(HostReport::STOPPED) {
            let sample = self.samples.entry(name.clone()).or_insert_with(|| Sample::new(view.now));
            let is_released = host.is_some_and(|host| sample.name_holder.release(report, host));
            if is_released {
                sample.problem.clone_from(&report.problem);
            }
            return Ok(is_released.then(|| Command::SilenceHosts { names: vec![name] }));
        }
        view.machine.admit_host(&name).map_err(until_room)?;
        let sample = self.samples.entry(name.clone()).or_insert_with(|| Sample::new(view.now));
        // The time without a leader is no silence, unless the host was silent before it.
        let heard = match host.and_then(Host::silent_since) {
            Some(_) => sample.at,
            None => sample.at.max(self.listens_since),
        };
        if !sample.name_holder.admits(report, host, view.now - heard, view.now) {
            // An agent that gets `not_allowed` exits, and this one may be the host's own after a restart.
            let message = format!("another agent reports as host '{name}'");
            return Err(Rejection::new(Code::Fenced, message)
                .hint("give each agent a name of its own with --name"));
        }
        sample.record(report.load, view.now);
        sample.problem.clone_from(&report.problem);
        let healthy = report.problem.is_none();
        let health = if healthy { HostHealth::Healthy } else { HostHealth::Failing };
        let is_known = host.is_some_and(|host| {
            (&host.pool, &host.service, host.health) == (&pool, &service, health)
        });
        Ok((!is_known).then_some(Command::SetHost { name, pool, service, healthy }))
    }

    /// Records the report of a load balancer's agent.
    pub fn report_balancer(&mut self, name: Name, pool: Name, stops: bool, view: View) {
        self.balancers.report(name, pool, stops, view.now);
    }

    /// Records the report of a member.
    pub fn report_node(&mut self, node: NodeId, load: HostLoad, view: View) {
        if !view.nodes.contains(&node) {
            return;
        }
        let sample =
            self.samples.entry(host_of_node(node)).or_insert_with(|| Sample::new(view.now));
        let was_down = sample.is_down;
        sample.record(load, view.now);
        if was_down {
            events::announce(&self.announcer, &self.node_entry(node, view));
        }
    }

    /// Finds what time has changed, and returns the commands to propose. Call it several times a second.
    pub fn review(&mut self, view: View) -> Vec<Command> {
        if view.now - std::mem::replace(&mut self.reviewed, view.now) > PAUSE_MAX {
            self.listens_since = view.now;
        }
        let nodes: Vec<Name> = view.nodes.iter().copied().map(host_of_node).collect();
        self.samples.retain(|name, sample| {
            let exists = view.machine.host(name).is_some() || nodes.contains(name);
            exists || view.now - sample.at < DOWN_AFTER
        });
        view.nodes.iter().for_each(|node| self.review_node(*node, view));

        let reporting = view.machine.hosts().filter(|(_, host)| host.silent_since().is_none());
        let silent = reporting.filter(|(name, _)| self.is_silent(name, view.now));
        let names: Vec<Name> = silent.map(|(name, _)| name.clone()).collect();
        let silent_before = Timestamp(view.stamp.0.saturating_sub(HOST_FORGET_AFTER_MS * 1000));
        let any_expires = view.machine.hosts().any(|(_, host)| host.expires(silent_before));
        let silence = (!names.is_empty()).then_some(Command::SilenceHosts { names });
        let expire = any_expires.then_some(Command::ExpireHosts { silent_before });
        silence.into_iter().chain(expire).collect()
    }

    fn review_node(&mut self, node: NodeId, view: View) {
        let name = host_of_node(node);
        let is_silent = self.is_silent(&name, view.now);
        let Some(sample) = self.samples.get_mut(&name) else { return };
        // Without a weight, the node is not known to have been up, and may be announced already.
        if is_silent && !std::mem::replace(&mut sample.is_down, true) && sample.weight.is_some() {
            events::announce(&self.announcer, &self.node_entry(node, view));
        }
    }

    /// The time of a host without a sample begins now.
    fn is_silent(&mut self, name: &Name, now: Instant) -> bool {
        let Some(sample) = self.samples.get(name) else {
            self.samples.insert(name.clone(), Sample::new(now));
            return false;
        };
        now - sample.at.max(self.listens_since) >= DOWN_AFTER
    }

    /// Updates the holds, and announces each host whose state, pool or service has changed since the last
    /// call.
    pub fn announce_changes(&mut self, view: View) {
        if view.machine.hosts().eq(&self.announced) {
            return;
        }
        let facts = view.machine.hosts().map(|(name, host)| (name.clone(), host.clone()));
        let mut before = std::mem::replace(&mut self.announced, facts.collect());
        self.holds.follow(&before, view.machine);
        for (name, host) in view.machine.hosts() {
            let is_same = before.remove(name).is_some_and(|old| {
                (old.state(), &old.pool, &old.service) == (host.state(), &host.pool, &host.service)
            });
            if !is_same {
                events::announce(&self.announcer, &self.entry(name, host, view));
            }
        }
        for (name, host) in before.iter().filter(|(_, host)| host.state() != HostState::Down) {
            let mut entry = self.entry(name, host, view);
            (entry.state, entry.reason) = (HostState::Down, Some("forgotten".into()));
            events::announce(&self.announcer, &entry);
        }
    }

    /// The nodes, and then the hosts with an agent.
    pub fn list(&self, view: View) -> HostList {
        let nodes = view.nodes.iter().map(|node| self.node_entry(*node, view));
        let hosts = view.machine.hosts().map(|(name, host)| self.entry(name, host, view));
        let mut list = HostList::new(nodes.chain(hosts).collect());
        list.balancers = self.balancers.list(view.now);
        list.warnings = pools::warnings(&list);
        list
    }

    /// The host with an agent that has this name.
    pub fn host(&self, name: &Name, view: View) -> Option<HostEntry> {
        Some(self.entry(name, view.machine.host(name)?, view))
    }

    /// The weights of a pool, if any host is in it.
    pub fn pool(&self, pool: &Name, view: View) -> Option<PoolWeights> {
        let hosts = view.machine.hosts().filter(|(_, host)| host.pool.as_ref() == Some(pool));
        pool_weights(pool, hosts.map(|(name, host)| self.entry(name, host, view)).collect())
    }

    fn entry(&self, name: &Name, host: &Host, view: View) -> HostEntry {
        let mut entry = self.sampled(name.clone(), host.state(), view.now);
        (entry.pool, entry.service) = (host.pool.clone(), host.service.clone());
        entry.drained = host.drained;
        let sample = self.samples.get(name);
        let problem = sample.and_then(|sample| sample.problem.clone());
        entry.conflict = sample.is_some_and(|sample| sample.name_holder.is_contested(view.now));
        if self.holds.holds(name, host) {
            let weight = sample.and_then(|sample| sample.weight);
            entry.held_weight = Some(weight.unwrap_or_else(|| weight_of_load(entry.load)));
        }
        if let Some(since) = host.silent_since() {
            let stopped = problem.filter(|problem| problem == HostReport::STOPPED);
            let unheard_ms = if stopped.is_some() { 0 } else { HOST_DOWN_AFTER_MS };
            entry.age_ms = entry.age_ms.max(view.stamp.millis_since(since) + unheard_ms);
            entry.reason = Some(stopped.unwrap_or_else(silence));
        } else if host.health == HostHealth::Failing {
            entry.reason = Some(problem.unwrap_or_else(|| "its service fails".into()));
        }
        entry
    }

    fn node_entry(&self, node: NodeId, view: View) -> HostEntry {
        let name = host_of_node(node);
        let is_down = self.samples.get(&name).is_some_and(|sample| sample.is_down);
        let state = if is_down { HostState::Down } else { HostState::Up };
        let mut entry = self.sampled(name, state, view.now);
        (entry.node, entry.reason) = (Some(node), is_down.then(silence));
        entry
    }

    fn sampled(&self, name: Name, state: HostState, now: Instant) -> HostEntry {
        let unheard = Sample::new(now);
        let sample = self.samples.get(&name).unwrap_or(&unheard);
        let mut entry = HostEntry::new(name, state);
        entry.weight = weight(state, sample.weight.unwrap_or_else(|| weight_of_load(sample.load)));
        (entry.load, entry.age_ms) = (sample.load, (now - sample.at).as_millis() as u64);
        entry
    }
}

/// Lets an agent try again when the list is full, since a host that is gone makes room once it is silent.
pub fn until_room(rejection: Rejection) -> Rejection {
    match rejection.code {
        Code::NotAllowed => Rejection { code: Code::Overloaded, ..rejection },
        _ => rejection,
    }
}

/// The reason of a host that is down for lack of reports.
fn silence() -> String {
    format!("no report for {} s", DOWN_AFTER.as_secs())
}
