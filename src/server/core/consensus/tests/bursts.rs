//! Snapshots keep up with a burst, because they do not read it back from the log.

use super::rig::{Node, Rig, Supplier, check_payloads, until};
use crate::core::machine::{Command, Reply};
use crate::types::{Name, Qos, QosKey};

const SNAPSHOT_BYTES: u64 = 256 << 10;
/// Entries of 2 KiB each, enough for four snapshots.
const ENTRIES: u64 = 512;

/// One node that keeps few entries in memory.
async fn with_little_memory() -> (Rig, Node) {
    let mut rig = Rig::new(1, SNAPSHOT_BYTES).await;
    rig.payload_cache_bytes = 32 << 10;
    rig.tail_bytes = 32 << 10;
    // Until somebody leads, the power may take the founding with it.
    rig.leader().await;
    rig.kill(1).await;
    rig.start(1).await;
    let leader = rig.leader().await;
    (rig, leader)
}

/// Publishes, and waits for the snapshots that this makes due.
async fn burst(supplier: &mut Supplier, leader: &Node) {
    for _ in 0..ENTRIES {
        supplier.send(leader, 8, 256).await.unwrap();
    }
    let due = leader.status().applied - ENTRIES / 4;
    until("a snapshot", || (leader.status().snapshot_index >= due).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_do_not_read_a_large_history_from_the_log() {
    let (rig, leader) = with_little_memory().await;
    let mut supplier = Supplier::open(&leader).await;
    burst(&mut supplier, &leader).await;
    let before = rig.disks[&1].reads();
    burst(&mut supplier, &leader).await;
    let reads = rig.disks[&1].reads() - before;
    assert!(reads < ENTRIES / 2, "{reads} reads for {ENTRIES} entries");
    assert_eq!(check_payloads(&leader, supplier.channel).await, supplier.acked);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_events_of_a_quiet_channel_beside_a_busy_one_are_not_read_from_the_log() {
    let (rig, leader) = with_little_memory().await;
    let qos = Qos::from_iter([(QosKey::HISTORY_EVENTS, Some(0))]);
    let create = Command::CreateChannel { name: Name::new("busy").unwrap(), qos };
    let Ok(Reply::ChannelCreated { channel }) = leader.execute(1, create).await else {
        panic!("the channel was not created");
    };
    let mut busy = Supplier::open_on(&leader, channel).await;
    let mut quiet = Supplier::open(&leader).await;
    // Several times the cache, and less than makes a snapshot due.
    for _ in 0..80 {
        busy.send(&leader, 8, 256).await.unwrap();
        quiet.send(&leader, 1, 8).await.unwrap();
    }
    let before = rig.disks[&1].reads();
    assert_eq!(check_payloads(&leader, quiet.channel).await, quiet.acked);
    assert_eq!(rig.disks[&1].reads(), before);
    rig.stop().await;
}
