//! If the rules require it, no node's memory, descriptors or disk usage grow during the fault phase,
//! as [`crate::trend`] judges it: leader against leader, and follower against follower.
//!
//! A run must not pass for lack of samples, so a scenario requires two figures. `nodes_with_trends`
//! counts the nodes that were compared in some role. A killed process starts without its leaks, so
//! `lasting_leaders` counts those that had one process throughout, led, and were compared in every
//! role that they had.

use std::collections::{BTreeMap, BTreeSet};

use super::{Invariant, Rules};
use crate::history::{Phase, Record, What};
use crate::trend::{Resource, Role, Sample, Trend};
use crate::verdict::NodeTrends;

pub(super) struct ResourcesFlat {
    required: bool,
    sampling: bool,
    nodes: BTreeMap<u64, Node>,
}

#[derive(Default)]
struct Node {
    samples: BTreeMap<Resource, Vec<Sample>>,
    lives: BTreeSet<u64>,
    /// The role in its latest status.
    role: Role,
    /// Whether the role has changed since the latest sample.
    changed: bool,
    /// The roles in which it has samples.
    roles: BTreeSet<Role>,
}

impl Node {
    /// The role of the next sample. The first after a change has none: clients are still moving.
    fn next_role(&mut self) -> Option<Role> {
        let role = (!std::mem::take(&mut self.changed)).then_some(self.role);
        self.roles.extend(role);
        role
    }

    fn trends_as(&self, role: Role) -> impl Iterator<Item = Trend> {
        self.samples.iter().filter_map(move |(resource, all)| Trend::of(*resource, role, all))
    }

    fn trends(&self) -> Vec<Trend> {
        self.roles.iter().flat_map(|role| self.trends_as(*role)).collect()
    }

    fn not_compared(&self) -> Vec<Role> {
        self.roles.iter().copied().filter(|role| self.trends_as(*role).next().is_none()).collect()
    }

    fn is_lasting_leader(&self) -> bool {
        self.lives.len() == 1
            && self.roles.contains(&Role::Leader)
            && self.not_compared().is_empty()
    }
}

impl ResourcesFlat {
    pub fn new(rules: &Rules) -> ResourcesFlat {
        ResourcesFlat { required: rules.resources_flat, sampling: false, nodes: BTreeMap::new() }
    }
}

fn describe(node: u64, trend: &Trend) -> String {
    let Trend { early, late, allowed, .. } = trend;
    let (unit, role) = (trend.resource.unit(), trend.role.name());
    format!(
        "node {node} grew by {} {unit} as {role}, of at most {allowed}: it used {} to {} early, \
         and {} to {} late",
        trend.rise(),
        early.low,
        early.high,
        late.low,
        late.high
    )
}

impl Invariant for ResourcesFlat {
    fn name(&self) -> &'static str {
        "resources-flat"
    }

    fn judges(&self, what: &What) -> bool {
        self.sampling && matches!(what, What::Usage { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            What::Phase { phase } => self.sampling = self.required && *phase == Phase::Faults,
            What::Node { node, view } if self.sampling => {
                let node = self.nodes.entry(*node).or_default();
                node.lives.insert(view.life);
                let role = if view.tenure.is_some() { Role::Leader } else { Role::Follower };
                node.changed |= role != node.role;
                node.role = role;
                // A sample can precede the first status.
                node.roles.remove(&Role::Unobserved);
            }
            What::Usage { node, rss_bytes, descriptors, disk_bytes } if self.sampling => {
                let node = self.nodes.entry(*node).or_default();
                let role = node.next_role();
                for (resource, value) in [
                    (Resource::RssBytes, rss_bytes),
                    (Resource::Descriptors, descriptors),
                    (Resource::DiskBytes, disk_bytes),
                ] {
                    let sample = Sample { at: record.at, role, value: *value };
                    node.samples.entry(resource).or_default().push(sample);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, _drained: bool) -> Vec<String> {
        let mut found = Vec::new();
        for NodeTrends { node, trends, .. } in self.trends() {
            let growing = trends.iter().filter(|trend| !trend.is_flat());
            found.extend(growing.map(|trend| describe(node, trend)));
        }
        found
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        if !self.required {
            return Vec::new();
        }
        let judged = || self.nodes.values().filter(|node| !node.trends().is_empty());
        let lasting = judged().filter(|node| node.is_lasting_leader());
        vec![
            ("nodes_with_trends", judged().count() as u64),
            ("lasting_leaders", lasting.count() as u64),
        ]
    }

    fn trends(&self) -> Vec<NodeTrends> {
        let of = |(id, node): (&u64, &Node)| NodeTrends {
            node: *id,
            restarts: node.lives.len().saturating_sub(1) as u64,
            trends: node.trends(),
            not_compared: node.not_compared(),
        };
        self.nodes.iter().filter(|(_, node)| !node.samples.is_empty()).map(of).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::NodeView;
    use crate::invariants::testing::*;

    fn one() -> ResourcesFlat {
        ResourcesFlat::new(&Rules { resources_flat: true, ..Rules::default() })
    }

    /// Ten minutes in which node 1 leads, with its descriptors and its life at each second.
    fn run(phase: Phase, at: fn(u64) -> (u64, u64)) -> HistoryBuilder {
        (0..600).map(at).fold(story().phase(phase), |story, (descriptors, life)| {
            let view = NodeView { life, tenure: Some(1), ..NodeView::default() };
            let usage = What::Usage { node: 1, rss_bytes: 1, descriptors, disk_bytes: 1 };
            story.wait(1_000).node(1, view).then(usage)
        })
    }

    #[test]
    fn catches_growth_under_faults_where_the_rules_ask() {
        let leak = |second| (second, 1);
        catches(one(), run(Phase::Faults, leak), "node 1 grew by 300 descriptors");
        holds(one(), run(Phase::Faults, |_| (40, 1)));
        holds(one(), run(Phase::Drain, leak));
        holds(ResourcesFlat::new(&Rules::default()), run(Phase::Faults, leak));
    }

    #[test]
    fn a_node_that_restarts_is_no_lasting_leader() {
        let figures = |at| {
            let mut one = one();
            run(Phase::Faults, at).records.iter().for_each(|record| one.observe(record).unwrap());
            (one.figures()[1], one.trends()[0].restarts)
        };
        assert_eq!(figures(|_| (40, 1)), (("lasting_leaders", 1), 0));
        assert_eq!(figures(|second| (second % 60, second / 60)), (("lasting_leaders", 0), 9));
    }

    /// Ten minutes of node 1, with whether it leads and its descriptors at each second. The early
    /// window is from 150 to 300 s, and the late one from 450 s on.
    fn in_roles(leads: fn(u64) -> bool, descriptors: impl Fn(u64, bool) -> u64) -> HistoryBuilder {
        (0..600).fold(story().phase(Phase::Faults), |story, second| {
            let tenure = leads(second).then_some(1);
            let descriptors = descriptors(second, leads(second));
            let usage = What::Usage { node: 1, rss_bytes: 1, descriptors, disk_bytes: 1 };
            let view = NodeView { life: 1, tenure, ..NodeView::default() };
            story.wait(1_000).node(1, view).then(usage)
        })
    }

    /// 26 to 45 descriptors as follower, and 55 to 69 as leader.
    fn usual(second: u64, leads: bool) -> u64 {
        if leads { 55 + second % 15 } else { 26 + second % 20 }
    }

    fn in_turns(second: u64) -> bool {
        second % 60 < 20
    }

    fn mostly_late(second: u64) -> bool {
        (200..205).contains(&second) || second >= 500
    }

    /// `nodes_with_trends`, `lasting_leaders`, and the roles that were not compared.
    fn compared(history: HistoryBuilder) -> (u64, u64, Vec<Role>) {
        let mut one = one();
        history.records.iter().for_each(|record| one.observe(record).unwrap());
        (one.figures()[0].1, one.figures()[1].1, one.trends().remove(0).not_compared)
    }

    #[test]
    fn leading_more_often_is_no_leak() {
        holds(one(), in_roles(mostly_late, usual));
        holds(one(), in_roles(in_turns, usual));
        assert_eq!(compared(in_roles(in_turns, usual)), (1, 1, vec![]));
    }

    #[test]
    fn catches_a_leak_in_either_role() {
        let leak_if = |role: bool| {
            move |second, leads| usual(second, leads) + if leads == role { second / 15 } else { 0 }
        };
        catches(one(), in_roles(in_turns, leak_if(true)), "descriptors as leader");
        catches(one(), in_roles(in_turns, leak_if(false)), "descriptors as follower");
        catches(one(), in_roles(mostly_late, leak_if(false)), "descriptors as follower");
    }

    #[test]
    fn a_role_with_too_few_samples_is_named_and_does_not_count() {
        assert_eq!(compared(in_roles(mostly_late, usual)), (1, 0, vec![Role::Leader]));
        let neither = in_roles(|second| second >= 400, usual);
        assert_eq!(compared(neither), (0, 0, vec![Role::Leader, Role::Follower]));
    }

    #[test]
    fn catches_a_leak_of_a_node_without_a_status() {
        let history = (0..600).fold(story().phase(Phase::Faults), |story, descriptors| {
            let usage = What::Usage { node: 101, rss_bytes: 1, descriptors, disk_bytes: 1 };
            story.wait(1_000).then(usage)
        });
        catches(one(), history, "node 101 grew by 300 descriptors");
    }
}
