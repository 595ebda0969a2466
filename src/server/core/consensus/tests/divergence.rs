//! A disk returns to an earlier state, and its node helps to elect a leader that lacks committed entries.

use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use super::rig::{DEADLINE, Node, Rig, Supplier, member, until};
use crate::core::consensus::KeyEntry;
use crate::core::consensus::divergence::LeaderLog;
use crate::core::consensus::peer::rpc::{AppendHead, Request};
use crate::core::consensus::raft::entry::{log_id, vote};
use crate::support::env::disk::Keep;
use crate::types::{EntryId, NodeId};

async fn publish(rig: &Rig, entries: u64) {
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    for _ in 0..entries {
        supplier.send(&leader, 1, 200).await.unwrap();
    }
    rig.agree().await;
}

/// Nodes 1 and 3 commit `lost` entries. Then node 1 is reverted, and commits `new` ones with node 2.
/// Node 3 is down at the end; returns its key entries.
async fn diverge(rig: &mut Rig, lost: u64, new: u64) -> Vec<KeyEntry> {
    rig.agree().await;
    rig.kill(2).await;
    let image = rig.disks[&1].crash(Keep::Nothing, 0);
    publish(rig, lost).await;
    let keys = rig.nodes[&3].key_entries();
    rig.kill(3).await;
    rig.kill(1).await;
    rig.disks.insert(1, image);
    rig.start(1).await;
    rig.start(2).await;
    publish(rig, new).await;
    keys
}

async fn assert_only_the_third_stops(mut rig: Rig, keys: &[KeyEntry]) {
    let node = rig.start(3).await;
    node.restore_key_entries(keys);
    let end = node.log().state().last;
    until("node 3 stops", || node.divergence()).await;
    node.stopped().await;
    assert_eq!(node.log().state().last, end, "its log is kept");
    rig.kill(3).await;
    publish(&rig, 1).await;
    rig.stop().await;
}

#[tokio::test]
async fn a_node_stops_whether_its_leaders_log_is_shorter_or_longer() {
    for (lost, new) in [(30, 0), (1, 30)] {
        let mut rig = Rig::new(3, 64 << 20).await;
        let keys = diverge(&mut rig, lost, new).await;
        assert_only_the_third_stops(rig, &keys).await;
    }
}

#[tokio::test]
async fn a_snapshot_does_not_replace_other_committed_entries() {
    let mut rig = Rig::new(3, 2 << 10).await;
    let keys = diverge(&mut rig, 2, 0).await;
    while rig.leader().await.status().purged <= keys.last().unwrap().id.index {
        publish(&rig, 50).await;
    }
    assert_only_the_third_stops(rig, &keys).await;
}

#[tokio::test]
async fn a_nodes_own_snapshot_is_evidence_without_saved_key_entries() {
    let mut rig = Rig::new(3, 2 << 10).await;
    diverge(&mut rig, 100, 0).await;
    assert_only_the_third_stops(rig, &[]).await;
}

/// Node 2 has heard of a commit that it lacks. Node 1 is reverted to a still shorter log, so it will
/// elect node 2. Returns the heartbeat that node 2 has heard.
async fn revert_behind_a_heard_commit(rig: &mut Rig) -> AppendHead {
    rig.agree().await;
    let image = rig.disks[&1].crash(Keep::Nothing, 0);
    rig.agree().await;
    // Node 2 has applied the last checkpoint, but may not have synced it.
    rig.nodes[&2].shutdown().await;
    rig.kill(2).await;
    publish(rig, 5).await;
    let last = rig.nodes[&3].key_entries().last().unwrap().id;
    rig.kill(3).await;
    rig.kill(1).await;
    rig.disks.insert(1, image);

    let vote = vote(last.term, last.node, true);
    let commit = Some(log_id(last));
    let heartbeat =
        AppendEntriesRequest { vote, prev_log_id: None, entries: vec![], leader_commit: commit };
    rig.start(2).await.raft().append_entries(heartbeat).await.map(drop).unwrap();
    rig.start(1).await;
    // With fast disks, the new leader's own first commit can replace the old one in time.
    rig.disks.values().for_each(|disk| disk.slow_syncs(Duration::from_millis(100)));
    AppendHead { vote, prev: None, commit, held: None, entries: vec![] }
}

#[tokio::test]
async fn a_new_leader_does_not_pass_on_a_commit_that_its_log_lacks() {
    let mut rig = Rig::new(3, 64 << 20).await;
    revert_behind_a_heard_commit(&mut rig).await;
    publish(&rig, 10).await;
    rig.stop().await;
}

#[tokio::test]
async fn a_deposed_leader_does_not_make_its_successor_skip_entries() {
    let mut rig = Rig::new(3, 64 << 20).await;
    let heartbeat = revert_behind_a_heard_commit(&mut rig).await;
    let link = rig.nodes[&1].link_to(member(2));
    let is_new = |id: &EntryId| id.term > heartbeat.vote.leader_id.term;
    // The heartbeat arrives again while node 2 syncs its first entry as the leader.
    until("a new entry", || rig.nodes[&2].log().state().last.filter(is_new)).await;
    link.call(&Request::Append(heartbeat), Vec::new(), DEADLINE).await.unwrap();
    publish(&rig, 10).await;
    rig.stop().await;
}

/// A node that leads alone, and its last committed entry.
async fn single_node() -> (Rig, Node, EntryId) {
    let rig = Rig::new(1, 64 << 20).await;
    publish(&rig, 3).await;
    let node = rig.leader().await;
    let last = node.key_entries().last().unwrap().id;
    (rig, node, last)
}

#[tokio::test]
async fn equal_ids_with_other_content_stop_a_node() {
    let (rig, node, last) = single_node().await;
    let leader = vote(last.term, last.node, true);
    let mut keys = node.key_entries();
    node.check_leader(&leader, LeaderLog { keys: &keys, ..LeaderLog::default() }).unwrap();
    *keys.iter_mut().find_map(|key| key.crc.as_mut()).unwrap() ^= 1;
    node.check_leader(&leader, LeaderLog { keys: &keys, ..LeaderLog::default() }).unwrap_err();
    assert!(node.divergence().unwrap().contains("other content"));
    rig.stop().await;
}

#[tokio::test]
async fn uncommitted_entries_of_a_deposed_leader_are_no_evidence() {
    let (rig, node, last) = single_node().await;
    let prev = Some(log_id(EntryId { term: 0, node: NodeId(9), ..last }));
    let deposed = vote(0, NodeId(9), true);
    node.check_leader(&deposed, LeaderLog { prev, ..LeaderLog::default() }).unwrap();
    node.check_leader(&deposed, LeaderLog { committed: prev, ..LeaderLog::default() }).unwrap_err();
    rig.stop().await;
}

#[tokio::test]
async fn a_working_majority_refuses_a_diverged_leader_and_goes_on() {
    let (rig, node, _) = single_node().await;
    let admitted = node.admit(member(2)).await.unwrap();
    let last = node.key_entries().last().unwrap().id;
    let prev = Some(log_id(EntryId { term: 50, node: admitted, ..last }));
    let other = vote(50, admitted, true);
    assert!(node.lacks_committed(prev) && !node.lacks_committed(Some(log_id(last))));
    node.check_leader(&other, LeaderLog { prev, ..LeaderLog::default() }).unwrap_err();
    node.check_leader(&other, LeaderLog::default()).expect_err("its heartbeats are refused too");
    publish(&rig, 1).await;
    assert_eq!(node.divergence(), None);
    rig.stop().await;
}

#[tokio::test]
async fn a_leader_stops_when_a_node_that_it_never_admitted_contradicts_it() {
    for is_candidate in [false, true] {
        let (rig, node, last) = single_node().await;
        let keys = [EntryId { term: 50, node: NodeId(9), ..last }.into()];
        if is_candidate {
            assert!(!node.is_diverged_candidate(9, &node.key_entries()));
            assert!(node.is_diverged_candidate(9, &keys));
        } else {
            let shown = LeaderLog { keys: &keys, ..LeaderLog::default() };
            node.check_leader(&vote(50, NodeId(9), true), shown).unwrap_err();
        }
        assert!(node.divergence().is_some());
        rig.stop().await;
    }
}
