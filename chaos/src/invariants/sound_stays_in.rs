//! A node is quarantined or exits by itself only because of a problem with its own disk. Power cuts
//! and process kills never count as damage, and one node's problem must not stop another.
//!
//! Damage to live data excuses a node until it is wiped or clears its data. A failing disk excuses
//! an exit during the fault and shortly after it. A full disk does not, because the node must wait
//! for space. A file in a newer format excuses one exit. A node may stop as diverged only if it is
//! the witness of a peer's revert, which is that fault's first target.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::history::{Record, Stage, What};

/// Name prefixes of the faults that make syncs fail.
const FAILING: [&str; 3] = ["failing", "power_cut", "power-cut"];
/// How long after such a fault an exit is still excused, in microseconds.
const AFTERMATH: u64 = 10_000_000;

#[derive(Default)]
pub(super) struct SoundStaysIn {
    /// Nodes whose bytes were changed so that they may notice.
    damaged: BTreeSet<u64>,
    /// Damaged nodes that have cleared their data, so their processes now have sound data.
    cleared: BTreeSet<u64>,
    /// Until when a failing disk excuses each node's exit.
    failing: BTreeMap<u64, u64>,
    /// Nodes that are expected to refuse to start.
    refusing: BTreeSet<u64>,
    /// Nodes with committed entries that a peer's revert took from the cluster.
    witnesses: BTreeSet<u64>,
    told: BTreeSet<u64>,
}

impl SoundStaysIn {
    fn object(&mut self, node: u64, what: String) -> Result<(), String> {
        if self.damaged.contains(&node) || !self.told.insert(node) {
            return Ok(());
        }
        Err(what)
    }
}

impl Invariant for SoundStaysIn {
    fn name(&self) -> &'static str {
        "sound-stays-in"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Node { .. } | What::Exited { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            What::Damaged { node, .. } | What::Touched { node, harmless: false, .. } => {
                self.damaged.insert(*node);
            }
            What::Wiped { node } => {
                self.damaged.remove(node);
            }
            What::Cleared { node } => {
                self.cleared.insert(*node);
            }
            What::Exited { node, how } if self.cleared.contains(node) => {
                return Err(format!("node {node} ended by itself while it joined anew: {how}"));
            }
            What::Fault { fault, targets, stage, .. }
                if FAILING.iter().any(|name| fault.starts_with(name)) =>
            {
                let until = match stage {
                    Stage::Begin => u64::MAX,
                    Stage::End => record.at + AFTERMATH,
                };
                self.failing.extend(targets.iter().map(|node| (*node, until)));
            }
            What::Fault { fault, targets, stage: Stage::Begin, .. }
                if fault.starts_with("newer_format") =>
            {
                self.refusing.extend(targets);
            }
            What::Fault { fault, targets, .. } if fault.starts_with("revert") => {
                self.witnesses.extend(targets.first());
            }
            What::Node { node, view }
                if view.role == "diverged" && !self.witnesses.contains(node) =>
            {
                let what = format!("node {node} has stopped as diverged without a peer's revert");
                return self.object(*node, what);
            }
            What::Exited { node, .. } if self.refusing.remove(node) => {}
            What::Node { node, view } if view.role == "quarantined" => {
                let what = format!("node {node} is quarantined, and nobody damaged its disk");
                return self.object(*node, what);
            }
            What::Exited { node, how }
                if self.failing.get(node).is_none_or(|until| *until < record.at) =>
            {
                return self.object(*node, format!("node {node} ended by itself: {how}"));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::NodeView;
    use crate::invariants::testing::*;

    fn quarantined(story: HistoryBuilder) -> HistoryBuilder {
        story.node(2, NodeView { role: "quarantined".into(), ..NodeView::default() })
    }

    fn exits(story: HistoryBuilder) -> HistoryBuilder {
        story.then(What::Exited { node: 2, how: "code 1".into() })
    }

    fn touched(node: u64, harmless: bool) -> What {
        What::Touched { node, file: "log".into(), how: "bit flip".into(), harmless }
    }

    fn fault(story: HistoryBuilder, stage: Stage) -> HistoryBuilder {
        let (fault, targets, detail) = ("failing-sync".into(), vec![2], String::new());
        story.then(What::Fault { fault, targets, stage, detail })
    }

    #[test]
    fn holds_for_nodes_that_were_damaged() {
        let damaged = What::Damaged { node: 2, file: "log".into(), how: "bit flip".into() };
        for what in [damaged, touched(2, false)] {
            holds(SoundStaysIn::default(), exits(quarantined(story().then(what))));
        }
    }

    #[test]
    fn holds_for_a_process_whose_disk_fails() {
        holds(SoundStaysIn::default(), exits(fault(story(), Stage::Begin).wait(60_000)));
        let over = fault(fault(story(), Stage::Begin), Stage::End);
        holds(SoundStaysIn::default(), exits(over.wait(9_000)));
        let over = fault(fault(story(), Stage::Begin), Stage::End);
        catches(SoundStaysIn::default(), exits(over.wait(11_000)), "ended by itself");
    }

    #[test]
    fn a_revert_excuses_only_the_divergence_of_its_witness() {
        let revert = |targets| {
            let fault = "revert(witness paused)".into();
            story().then(What::Fault { fault, targets, stage: Stage::Begin, detail: String::new() })
        };
        let diverged = || NodeView { role: "diverged".into(), ..NodeView::default() };
        holds(SoundStaysIn::default(), revert(vec![2, 1, 3]).node(2, diverged()));
        catches(SoundStaysIn::default(), revert(vec![1, 2, 3]).node(2, diverged()), "diverged");
        catches(SoundStaysIn::default(), story().node(2, diverged()), "diverged");
        catches(SoundStaysIn::default(), quarantined(revert(vec![2, 1, 3])), "quarantined");
    }

    #[test]
    fn a_newer_format_excuses_one_end() {
        let refused = || {
            let (fault, targets, detail) = ("newer_format".into(), vec![2], String::new());
            exits(story().then(What::Fault { fault, targets, stage: Stage::Begin, detail }))
        };
        holds(SoundStaysIn::default(), refused());
        catches(SoundStaysIn::default(), exits(refused()), "ended by itself");
    }

    #[test]
    fn catches_a_process_that_ends_of_a_full_disk() {
        let full = What::Fault {
            fault: "disk_full(all)".into(),
            targets: vec![2],
            stage: Stage::Begin,
            detail: String::new(),
        };
        catches(SoundStaysIn::default(), exits(story().then(full)), "ended by itself");
    }

    #[test]
    fn catches_one_that_ends_after_it_gave_its_data_up() {
        let cleared = || story().then(touched(2, false)).then(What::Cleared { node: 2 });
        holds(SoundStaysIn::default(), quarantined(cleared()));
        catches(SoundStaysIn::default(), exits(cleared()), "while it joined anew: code 1");
    }

    #[test]
    fn catches_one_without_a_reason() {
        let others = || story().then(touched(3, false)).then(touched(2, true));
        catches(SoundStaysIn::default(), quarantined(others()), "node 2 is quarantined");
        catches(SoundStaysIn::default(), exits(others()), "node 2 ended by itself: code 1");
        let wiped = story().then(touched(2, false)).then(What::Wiped { node: 2 });
        catches(SoundStaysIn::default(), exits(wiped), "ended by itself");
        catches(SoundStaysIn::default(), quarantined(fault(story(), Stage::Begin)), "quarantined");
    }
}
