//! What an empty node with `initial_cluster` does, given the answers of the other listed nodes.
//!
//! A cluster is founded only when *all* listed nodes are empty. A majority is not enough: two lost disks
//! and one node that is down would found a second cluster.

use super::probe::Peer;
use crate::types::{ClusterId, advice};

/// The advice to a node that cannot tell whether its cluster will come back.
pub const RECOVER: &str = concat!(
    "If the cluster existed before and has lost most of its disks, run ",
    advice!(recover),
    " on a node that still has its data"
);

/// The next step of an empty node.
#[derive(Debug, PartialEq)]
pub enum Step {
    Found,
    /// Join this cluster through these of its members.
    Join {
        cluster: ClusterId,
        through: Vec<String>,
    },
    /// Ask again, for this reason.
    Wait(String),
}

/// Decides for the node at `own`. `listed` is sorted, and `peers` has all its other addresses.
pub fn decide(own: &str, listed: &[String], peers: &[(String, Peer)]) -> Step {
    let members: Vec<_> =
        peers.iter().filter_map(|(addr, peer)| Some((addr, peer.cluster()?))).collect();
    if let Some((first, cluster)) = members.first() {
        return match members.iter().find(|(_, other)| other != cluster) {
            None => {
                let through = members.iter().map(|(addr, _)| addr.to_string()).collect();
                Step::Join { cluster: *cluster, through }
            }
            Some((second, other)) => Step::Wait(format!(
                "{first} belongs to cluster {cluster}, but {second} to cluster {other}: stop the \
                 nodes of the wrong one, or correct initial_cluster"
            )),
        };
    }
    if !listed.iter().any(|addr| addr == own) {
        return Step::Wait(format!(
            "no node of initial_cluster belongs to a cluster, and this node cannot found one: the \
             list ({}) lacks its advertised peer address {own}. Correct the list or advertise_peer",
            listed.join(", ")
        ));
    }
    let missing = peers.iter().filter_map(|(addr, peer)| match peer {
        Peer::Silent(why) => Some(format!("{addr} ({why})")),
        Peer::Empty(Some(objection)) => Some(format!("{addr} (it {objection})")),
        Peer::Empty(None) | Peer::Member { .. } => None,
    });
    let missing = missing.collect::<Vec<_>>().join(" and ");
    if !missing.is_empty() {
        let why = format!(
            "waiting for {missing}. A new cluster needs all nodes of initial_cluster: start them \
             with the same list, or restart the others with a list that leaves them out"
        );
        // Only a silent node can have the data of an earlier cluster.
        let may_exist = peers.iter().any(|(_, peer)| matches!(peer, Peer::Silent(_)));
        return Step::Wait(if may_exist { format!("{why}. {RECOVER}") } else { why });
    }
    match listed.first().filter(|first| *first != own) {
        Some(first) => Step::Wait(format!(
            "waiting for {first} to found the cluster; if this lasts, its log says what to do"
        )),
        None => Step::Found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    /// Nodes `a` to `c` are listed. Their answers are `e` for empty, `o` for empty with an objection,
    /// `-` for silence, or the number of a cluster; `.` stands for the node that decides.
    fn step(answers: &str) -> Step {
        let listed = ["a", "b", "c"].map(String::from);
        let own = answers.find('.').map_or("d", |at| &listed[at]);
        let peers = listed.iter().zip(answers.chars()).filter_map(|(addr, answer)| {
            let peer = match answer {
                '.' => return None,
                'e' => Peer::Empty(None),
                'o' => Peer::Empty(Some("has another list".into())),
                '-' => Peer::Silent("refused".into()),
                digit => {
                    let cluster = ClusterId(digit.to_digit(10).unwrap().into());
                    Peer::Member { cluster, node: NodeId(1), leads: false }
                }
            };
            Some((addr.clone(), peer))
        });
        decide(own, &listed, &peers.collect::<Vec<_>>())
    }

    #[test]
    fn only_the_first_of_all_empty_nodes_founds() {
        let kinds = || "eo-12".chars();
        for (x, y) in kinds().flat_map(|x| kinds().map(move |y| (x, y))) {
            for answers in [format!(".{x}{y}"), format!("{x}.{y}"), format!("e{x}{y}")] {
                assert_eq!(step(&answers) == Step::Found, answers == ".ee", "{answers}");
            }
        }
    }

    #[test]
    fn one_member_is_enough_to_join() {
        for (answers, through) in [(".-1", "c"), ("1.e", "a"), ("11.", "a b"), ("o1-", "b")] {
            let through = through.split(' ').map(String::from).collect();
            assert_eq!(step(answers), Step::Join { cluster: ClusterId(1), through }, "{answers}");
        }
    }

    #[test]
    fn a_waiting_node_says_for_whom() {
        for (answers, wanted) in [
            (".e-", "waiting for c (refused). "),
            (".e-", "`aqueduct recover DIR`"),
            (".eo", "a list that leaves them out"),
            ("eee", "Correct the list"),
            ("-o.", "waiting for a (refused) and b (it has another list)"),
            ("e.e", "waiting for a to found"),
            (".12", "but c to cluster"),
            ("eee", "lacks its advertised peer address d"),
        ] {
            let step = step(answers);
            assert!(
                matches!(&step, Step::Wait(why) if why.contains(wanted)),
                "{answers}: {step:?}"
            );
        }
    }
}
