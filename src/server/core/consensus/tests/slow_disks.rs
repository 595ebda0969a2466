//! Elections and commits while syncs take longer than an election timeout.

use std::time::Duration;

use super::super::{Cause, Timing};
use super::rig::{Rig, Supplier, host, until};

/// Longer than [`Timing::default`] gives an election.
const SYNC: Duration = Duration::from_millis(600);

async fn slow_rig() -> (Rig, Supplier) {
    let rig = Rig::with_timing(3, 64 << 20, Timing::default()).await;
    let supplier = Supplier::open(&rig.leader().await).await;
    rig.disks.values().for_each(|disk| disk.slow_syncs(SYNC));
    (rig, supplier)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disks_keep_their_leader_and_are_named_as_the_cause() {
    let (rig, mut supplier) = slow_rig().await;
    let leader = rig.leader().await;
    let before = leader.leadership().peek();
    for _ in 0..5 {
        supplier.send(&leader, 1, 100).await.unwrap();
    }
    assert_eq!(leader.leadership().peek(), before);
    assert_eq!(leader.times().stretch.map(|stretch| stretch.cause), Some(Cause::Disk));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_on_slow_disks() {
    let (mut rig, mut supplier) = slow_rig().await;
    let old = rig.leader().await;
    rig.kill(old.me().0).await;
    let new = rig.leader().await;
    supplier.resume(&new).await;
    supplier.send(&new, 1, 100).await.unwrap();
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_leader_is_replaced_on_slow_disks_and_stops_serving() {
    let (rig, mut supplier) = slow_rig().await;
    let old = rig.leader().await;
    for other in rig.nodes.keys().filter(|id| **id != old.me().0) {
        rig.net.hold(&host(old.me().0), &host(*other));
        rig.net.hold(&host(*other), &host(old.me().0));
    }
    until("the tenure to end", || old.leadership().peek().tenure.is_none().then_some(())).await;
    let new = rig.leader().await;
    assert_ne!(new.me(), old.me());
    supplier.resume(&new).await;
    supplier.send(&new, 1, 100).await.unwrap();
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_followers_have_hung_disks_stops_serving() {
    let (rig, mut supplier) = slow_rig().await;
    let leader = rig.leader().await;
    let hang = leader.times().disk_stall() + 5 * Timing::default().patience();
    for (_, disk) in rig.disks.iter().filter(|(id, _)| **id != leader.me().0) {
        disk.slow_syncs(hang);
    }
    assert!(supplier.send(&leader, 1, 100).await.is_err());
    assert_eq!(leader.leadership().peek().tenure, None);
    rig.disks.values().for_each(|disk| disk.slow_syncs(Duration::ZERO));
    rig.stop().await;
}
