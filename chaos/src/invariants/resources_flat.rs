//! If the rules require it, no node's memory, descriptors or disk usage grow during the fault phase,
//! as [`crate::trend`] judges it.
//!
//! A killed process starts without its leaks. So the figure `lasting_leaders` counts the nodes that
//! led and had one process throughout, and a scenario requires one.

use std::collections::{BTreeMap, BTreeSet};

use super::{Invariant, Rules};
use crate::history::{Phase, Record, What};
use crate::trend::{Resource, Sample, Trend};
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
    led: bool,
}

impl Node {
    fn trends(&self) -> Vec<Trend> {
        self.samples.iter().filter_map(|(resource, all)| Trend::of(*resource, all)).collect()
    }
}

impl ResourcesFlat {
    pub fn new(rules: &Rules) -> ResourcesFlat {
        ResourcesFlat { required: rules.resources_flat, sampling: false, nodes: BTreeMap::new() }
    }
}

fn describe(node: u64, trend: &Trend) -> String {
    let Trend { early, late, allowed, .. } = trend;
    let unit = trend.resource.unit();
    format!(
        "node {node} grew by {} {unit}, of at most {allowed}: it used {} to {} early, and {} to {} \
         late",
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
                node.led |= view.tenure.is_some();
            }
            What::Usage { node, rss_bytes, descriptors, disk_bytes } if self.sampling => {
                let samples = &mut self.nodes.entry(*node).or_default().samples;
                for (resource, value) in [
                    (Resource::RssBytes, rss_bytes),
                    (Resource::Descriptors, descriptors),
                    (Resource::DiskBytes, disk_bytes),
                ] {
                    samples.entry(resource).or_default().push((record.at, *value));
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
        let lasting = judged().filter(|node| node.led && node.lives.len() == 1);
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
        };
        self.nodes.iter().map(of).filter(|node| !node.trends.is_empty()).collect()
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
}
