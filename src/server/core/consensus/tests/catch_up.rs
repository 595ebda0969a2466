//! A follower that was away catches up while the load goes on.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::time::MissedTickBehavior;

use super::super::Timing;
use super::rig::{DEADLINE, Rig, Supplier, check_payloads};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suppliers_are_slowed_for_a_restarted_follower_whose_link_is_narrower_than_the_load() {
    const EVENT_BYTES: usize = 50_000;
    // No election disturbs a busy machine.
    let timing = Timing { election_min_ms: 60_000, election_max_ms: 90_000, ..Timing::default() };
    let mut rig = Rig::with_timing(3, 64 << 20, timing).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    supplier.wait_for_all(&leader).await;
    // 500 kB a second, unless the leader takes less.
    let mut load = tokio::time::interval(Duration::from_millis(100));
    load.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut publish = async || {
        load.tick().await;
        supplier.send(&leader, 1, EVENT_BYTES).await.unwrap();
    };

    rig.kill(3).await;
    for _ in 0..12 {
        publish().await;
    }
    rig.links.bytes_per_s.store(480_000, Ordering::Relaxed);
    let follower = rig.start(3).await;
    let began = Instant::now();
    while follower.status().applied + 5 < leader.status().applied {
        assert!(began.elapsed() < 2 * DEADLINE, "the follower stays behind");
        publish().await;
    }
    assert!(leader.suppliers_slowed() > Duration::ZERO);
    rig.agree().await;
    assert_eq!(check_payloads(&follower, supplier.channel).await, supplier.acked);
    rig.stop().await;
}
