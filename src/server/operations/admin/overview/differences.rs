//! Compares the nodes' state hashes, and the settings that must be equal on all of them.
//!
//! Each node keeps its own results of the latest checkpoints, so a finding outlasts a change of leader.

use std::collections::BTreeMap;

use aqueduct_client::unstable::shorten;

use crate::types::{NodeId, advice};
use crate::wire::admin::{ComparedValues, NodeDifference};

/// A message cuts a longer value, in bytes.
const VALUE_BYTES_MAX: usize = 200;
const STATE_HINT: &str = concat!(
    "as leader it may lose or repeat events. Run ",
    advice!(audit),
    ", and see \"Nodes that differ\" in docs/operate/damage.md"
);
const SETTING_HINT: &str =
    "give all nodes the same value, or what works depends on which node leads or is asked";

/// A node that has answered with its values.
pub(super) struct ComparedNode {
    pub id: NodeId,
    pub release: String,
    pub values: ComparedValues,
}

/// All differences, those of the state first.
pub(super) fn find(nodes: &[ComparedNode]) -> Vec<NodeDifference> {
    nodes.iter().filter_map(|node| of_state(node, nodes)).chain(of_settings(nodes)).collect()
}

/// Reports a node unless more nodes have its state than another.
fn of_state(node: &ComparedNode, all: &[ComparedNode]) -> Option<NodeDifference> {
    let mut agreeing = 0;
    let mut differing = Vec::new();
    // Another release may hash the same state differently.
    for other in all.iter().filter(|other| other.release == node.release) {
        match agree_at_last_common_checkpoint(&node.values, &other.values) {
            Some(true) => agreeing += 1,
            Some(false) => differing.push(other.id),
            None => {}
        }
    }
    let mut difference = NodeDifference::default();
    difference.message = if !differing.is_empty() && differing.len() >= agreeing {
        format!("the state of node {} differs from that of {}", node.id, named(&differing))
    } else if node.values.ledger_wrong {
        format!("a ledger of node {} does not add up", node.id)
    } else {
        return None;
    };
    difference.nodes = vec![node.id];
    difference.hint = STATE_HINT.into();
    Some(difference)
}

fn agree_at_last_common_checkpoint(one: &ComparedValues, other: &ComparedValues) -> Option<bool> {
    one.hashes.iter().rev().find_map(|(index, hash)| {
        let (_, other_hash) = other.hashes.iter().find(|(other_index, _)| other_index == index)?;
        Some(hash == other_hash)
    })
}

/// A node whose release lacks a setting is left out of that comparison.
fn of_settings(nodes: &[ComparedNode]) -> Vec<NodeDifference> {
    let mut settings: BTreeMap<&str, BTreeMap<&str, Vec<NodeId>>> = BTreeMap::new();
    for node in nodes {
        for (key, value) in &node.values.settings {
            settings.entry(key).or_default().entry(value).or_default().push(node.id);
        }
    }
    let differing = settings.iter().filter(|(_, values)| values.len() > 1);
    differing.map(|(key, values)| of_setting(key, values)).collect()
}

fn of_setting(key: &str, values: &BTreeMap<&str, Vec<NodeId>>) -> NodeDifference {
    let parts: Vec<_> =
        values.iter().map(|(value, ids)| format!("{} on {}", shown(value), named(ids))).collect();
    let mut difference = NodeDifference::default();
    difference.setting = Some(key.into());
    difference.nodes = values.values().flatten().copied().collect();
    difference.nodes.sort_unstable();
    difference.message = format!("the setting {key} differs: {}", parts.join("; "));
    difference.hint = SETTING_HINT.into();
    difference
}

fn shown(value: &str) -> String {
    if value.is_empty() { "unset".into() } else { shorten(value, VALUE_BYTES_MAX).into() }
}

fn named(ids: &[NodeId]) -> String {
    let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node for each word. Its letters are its hashes at the checkpoints, and `-` is no result.
    fn nodes(hashes: &str) -> Vec<ComparedNode> {
        let node = |(id, word): (u64, &str)| {
            let results = (0..).zip(word.bytes()).filter(|(_, hash)| *hash != b'-');
            let mut values = ComparedValues::default();
            values.hashes = results.map(|(index, hash)| (index, hash.into())).collect();
            ComparedNode { id: NodeId(id), release: "1".into(), values }
        };
        (1..).zip(hashes.split(' ')).map(node).collect()
    }

    fn messages(nodes: &[ComparedNode]) -> Vec<String> {
        find(nodes).into_iter().map(|difference| difference.message).collect()
    }

    #[test]
    fn nodes_outside_the_majority_are_reported_and_lagging_ones_are_not() {
        for (hashes, wanted) in [
            ("ab ab ab", &[][..]),
            ("abc a --c -", &[]),
            ("ab ab ax", &[3]),
            ("abc abc ax", &[3]),
            ("abc ab axy", &[3]),
            ("abc abc axc", &[]),
            ("ab ax", &[1, 2]),
            ("a b c", &[1, 2, 3]),
            ("x x a a a", &[1, 2]),
        ] {
            let found: Vec<_> =
                find(&nodes(hashes)).iter().map(|difference| difference.nodes[0].0).collect();
            assert_eq!(found, wanted, "{hashes}");
        }
    }

    #[test]
    fn hashes_of_different_releases_are_not_compared() {
        let mut nodes = nodes("a a x");
        assert_eq!(messages(&nodes), ["the state of node 3 differs from that of nodes 1, 2"]);
        nodes[2].release = "2".into();
        assert!(find(&nodes).is_empty());
    }

    #[test]
    fn a_wrong_ledger_is_reported_although_the_hashes_agree() {
        let mut nodes = nodes("a a");
        nodes[1].values.ledger_wrong = true;
        assert_eq!(messages(&nodes), ["a ledger of node 2 does not add up"]);
    }

    #[test]
    fn a_setting_is_compared_among_the_nodes_that_have_it() {
        let mut nodes = nodes("- - -");
        nodes[0].values.settings.insert("key".into(), "é".repeat(300));
        assert!(find(&nodes).is_empty());
        nodes[2].values.settings.insert("key".into(), String::new());
        let cut = "é".repeat(VALUE_BYTES_MAX / 2 - 2);
        let wanted = format!("the setting key differs: unset on node 3; {cut}… on node 1");
        assert_eq!(messages(&nodes), [wanted]);
    }
}
