//! Fast failure detection and handovers, with election timeouts longer than a test.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::RaftLogReader;

use crate::types::{NodeId, limits};

use super::super::raft::log_store::RaftLog;
use super::super::{MemberInfo, Timing};
use super::rig::{DEADLINE, Rig, Supplier, host, until};

/// Nobody is elected by this in time.
const PATIENT: Timing =
    Timing { heartbeat_ms: 100, election_min_ms: 60_000, election_max_ms: 90_000 };

/// Long enough to call an election on a false alarm, and shorter than the pause between heartbeats.
const ALARMED: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_died_is_replaced_without_a_timeout() {
    let mut rig = Rig::with_timing(5, 64 << 20, PATIENT).await;
    let mut leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    // Two of five may be gone.
    for _ in 0..2 {
        supplier.send(&leader, 8, 100).await.unwrap();
        let (dead, died) = (leader.me(), Instant::now());
        rig.kill(dead.0).await;
        leader = rig.leader().await;
        assert!(died.elapsed() < DEADLINE && leader.me() != dead);
        supplier.resume(&leader).await;
    }
    supplier.send(&leader, 8, 100).await.unwrap();
    rig.agree().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_comes_back_at_once_is_replaced_all_the_same() {
    let mut rig = Rig::with_timing(3, 64 << 20, PATIENT).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    supplier.send(&leader, 8, 100).await.unwrap();
    let dead = leader.me();
    rig.kill(dead.0).await;
    rig.start(dead.0).await;
    let leader = rig.leader().await;
    supplier.resume(&leader).await;
    supplier.send(&leader, 8, 100).await.unwrap();
    rig.agree().await;
    rig.stop().await;
}

/// The restarted voter has lost no connection. As a former leader it does not even know the term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_replaced_that_died_before_it_reached_a_restarted_voter() {
    for has_led in [false, true] {
        let mut rig = Rig::with_timing(3, 64 << 20, PATIENT).await;
        let first = rig.leader().await.me().0;
        let restarted = if has_led { first } else { first % 3 + 1 };
        rig.agree().await;
        rig.kill(restarted).await;
        let leader = rig.leader().await;
        Supplier::open(&leader).await.send(&leader, 8, 100).await.unwrap();
        let dead = leader.me().0;
        rig.net.cut(&host(dead), &host(restarted));
        rig.start(restarted).await;
        rig.net.heal(&host(dead), &host(restarted));
        rig.kill(dead).await;
        assert_ne!(rig.leader().await.me().0, dead);
        rig.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_far_away_are_heard_too() {
    let mut rig = Rig::with_timing(3, 64 << 20, PATIENT).await;
    let dead = rig.leader().await.me();
    rig.dial_ms.store(60, Ordering::Relaxed);
    rig.kill(dead.0).await;
    assert_ne!(rig.leader().await.me(), dead);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_that_break_depose_nobody() {
    let rig = Rig::with_timing(3, 64 << 20, PATIENT).await;
    let leader = rig.leader().await;
    let held = leader.leadership().peek();
    let mut supplier = Supplier::open(&leader).await;
    let me = leader.me();
    let others: Vec<NodeId> =
        rig.nodes.values().map(|node| node.me()).filter(|n| *n != me).collect();
    for _ in 0..10 {
        for other in &others {
            rig.net.cut(&host(me.0), &host(other.0));
            rig.net.heal(&host(me.0), &host(other.0));
        }
        // The next append shows that the leader lives. Whoever would depose it has a moment before.
        tokio::time::sleep(ALARMED).await;
        supplier.send(&leader, 8, 100).await.unwrap();
        rig.agree().await;
    }
    assert_eq!(leader.leadership().peek(), held);
    rig.stop().await;
}

/// Nor for the dead one, before it is back and lacks something.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_reads_nothing_that_its_followers_have() {
    let mut rig = Rig::with_timing(1, 64 << 20, PATIENT).await;
    rig.tail_bytes = 64 << 10;
    rig.join(2).await;
    rig.join(3).await;
    let mut supplier = Supplier::open(&rig.leader().await).await;
    let mut fill = async |rig: &Rig| {
        let leader = rig.leader().await;
        supplier.resume(&leader).await;
        for _ in 0..300 {
            supplier.send(&leader, 1, 1000).await.unwrap();
        }
        rig.agree().await;
    };
    fill(&rig).await;
    let reads = |rig: &Rig| rig.disks[&2].reads() + rig.disks[&3].reads();
    let before = reads(&rig);
    // Where openraft probes depends on timing, so one probe is made here that surely starts on disk.
    let store = rig.nodes[&2].shared().payloads.log.clone();
    assert!(store.cached(1).is_none());
    RaftLog::new(store, rig.nodes[&2].env().clone()).limited_get_log_entries(1, 10).await.unwrap();
    assert_eq!(reads(&rig), before);
    rig.kill(1).await;
    fill(&rig).await;
    assert_eq!(reads(&rig), before);
    rig.start(1).await;
    rig.agree().await;
    assert!(reads(&rig) > before, "all of it was in memory");
    rig.stop().await;
}

/// Memory is kept for it only while it is of use, and only so much.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lags_a_little_is_served_from_memory() {
    const TAIL_ENTRIES: usize = 16;
    let mut rig = Rig::with_timing(1, 64 << 20, PATIENT).await;
    rig.tail_bytes = TAIL_ENTRIES * 1000;
    rig.join(2).await;
    rig.join(3).await;
    assert_eq!(rig.leader().await.transfer(Some(NodeId(2))).await.unwrap(), NodeId(2));
    let leader = rig.nodes[&2].clone();
    until("its tenure", || leader.leadership().peek().tenure).await;
    let (mut supplier, log) = (Supplier::open(&leader).await, leader.log().clone());
    for (tails, is_kept) in [(3, true), (limits::LOG_TAIL_STRETCH + 1, false)] {
        let last = rig.agree().await;
        let has_all = |member: &MemberInfo| member.member.id.0 == 3 && member.matched >= Some(last);
        until("its word", || leader.members().iter().any(has_all).then_some(())).await;
        rig.kill(3).await;
        for _ in 0..tails * TAIL_ENTRIES {
            supplier.send(&leader, 1, 1000).await.unwrap();
        }
        let is_in_memory = || log.cached(last + 1).is_some();
        until("what is kept", || (is_in_memory() == is_kept).then_some(())).await;
        rig.start(3).await;
        until("memory to be let go", || (!is_in_memory()).then_some(())).await;
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_from_the_disk_goes_on_into_memory() {
    let mut rig = Rig::with_timing(1, 64 << 20, PATIENT).await;
    rig.tail_bytes = 64 << 10;
    rig.join(2).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    for _ in 0..100 {
        supplier.send(&leader, 1, 1000).await.unwrap();
    }
    let last = rig.agree().await;
    let store = rig.nodes[&2].shared().payloads.log.clone();
    assert!(store.cached(1).is_none() && store.cached(last).is_some());
    let mut log = RaftLog::new(store, leader.env().clone());
    assert_eq!(log.limited_get_log_entries(1, last + 1).await.unwrap().len() as u64, last);
    assert_eq!(log.read_append(1, last + 1).await.unwrap().len() as u64, last);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_successor_that_is_behind_gets_the_rest_and_takes_over() {
    let rig = Rig::with_timing(3, 64 << 20, PATIENT).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    rig.disks[&3].slow_syncs(Duration::from_millis(100));
    for _ in 0..20 {
        supplier.send(&leader, 1, 100).await.unwrap();
    }
    assert_eq!(leader.transfer(Some(NodeId(3))).await.unwrap(), NodeId(3));
    rig.stop().await;
}
