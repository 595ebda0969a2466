//! Page files: through power cuts, transfers and damage, and at the end of their page.

use std::time::Duration;

use super::rig::{Node, Rig, Supplier, check_payloads, host, in_time, until};
use crate::core::machine::{Command, Reply, Target};
use crate::support::env::disk::Disk;
use crate::types::{ChannelId, Name, Qos, QosKey, SeqRange, SeqRanges, limits};

const PAGE: u64 = 1024;
const EVENTS: u64 = 3 * PAGE;

/// A cluster with three sealed pages, which wait for a proxy and are in no log any more.
struct Scene {
    rig: Rig,
    channel: ChannelId,
    /// Publishes to another channel, so that snapshots fall due.
    filler: Supplier,
}

async fn execute(rig: &Rig, command: Command) {
    let reply = in_time("a reply", rig.leader().await.execute(1, command)).await.unwrap();
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

async fn seal(rig: &Rig, channel: ChannelId, first: u64) {
    let range = SeqRange { first, last: first + PAGE - 1 };
    let command = rig
        .leader()
        .await
        .read(|machine| machine.channel(channel)?.seal_command(range, SeqRanges::default()));
    execute(rig, command.unwrap()).await;
}

fn page_files(rig: &Rig, id: u64) -> Vec<String> {
    rig.disks[&id].paths().into_iter().filter(|path| path.contains("/page-")).collect()
}

impl Scene {
    async fn set(size: u64) -> Scene {
        let mut rig = Rig::new(size, 32 << 10).await;
        rig.payload_cache_bytes = 1;
        rig.scrub.pause = Duration::from_millis(20);
        let leader = rig.leader().await;
        let name = Name::new("week").unwrap();
        execute(&rig, Command::CreateChannel { name: name.clone(), qos: Qos::default() }).await;
        let channel = leader.read(|machine| machine.channel_by_name(&name).unwrap().id());
        let settings = vec![(QosKey::HISTORY_EVENTS, Some(0))];
        execute(&rig, Command::ChangeQos { target: Target::Channel(channel), settings }).await;
        let mut supplier = Supplier::open_on(&leader, channel).await;
        supplier.wait_for_all(&leader).await;
        while supplier.acked < EVENTS {
            supplier.send(&leader, 256, 20).await.unwrap();
        }
        for first in (1..EVENTS).step_by(PAGE as usize) {
            seal(&rig, channel, first).await;
        }
        let filler = Supplier::open(&leader).await;
        let mut scene = Scene { rig, channel, filler };
        scene.purge_logs().await;
        scene.cut_power().await;
        scene
    }

    /// Publishes until no log has what was committed before.
    async fn purge_logs(&mut self) {
        let leader = self.rig.leader().await;
        let applied = leader.status().applied;
        self.filler.resume(&leader).await;
        let publishing = async {
            while !self.rig.nodes.values().all(|node| node.status().purged > applied) {
                self.filler.send(&leader, 8, 1_000).await.unwrap();
            }
        };
        in_time("a purge", publishing).await;
    }

    async fn cut_power(&mut self) {
        let ids = Vec::from_iter(self.rig.nodes.keys().copied());
        for id in &ids {
            self.rig.kill(*id).await;
        }
        for id in ids {
            self.rig.start(id).await;
        }
        self.rig.agree().await;
    }

    async fn load_all(&self) {
        let leader: Node = self.rig.leader().await;
        for seq in (1..EVENTS).step_by(PAGE as usize) {
            leader.load_page(self.channel, seq).await.unwrap();
        }
        self.rig.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_that_are_sealed_in_the_cache_go_to_page_files_and_to_no_segment() {
    let mut rig = Rig::new(1, 64 << 20).await;
    rig.payload_cache_bytes = 1 << 20;
    rig.kill(1).await;
    rig.start(1).await;
    let leader = rig.leader().await;
    let channel =
        leader.read(|machine| machine.channel_by_name(&Name::default_channel()).unwrap().id());
    let mut supplier = Supplier::open_on(&leader, channel).await;
    supplier.wait_for_all(&leader).await;
    // They fill the cache twice, so one batch is evicted.
    for first in (1..22 * PAGE).step_by(PAGE as usize) {
        supplier.send(&leader, PAGE as u32, 100).await.unwrap();
        seal(&rig, channel, first).await;
    }
    until("page files", || (page_files(&rig, 1).len() >= 12).then_some(())).await;
    for seq in (1..22 * PAGE).step_by(PAGE as usize) {
        leader.load_page(channel, seq).await.unwrap();
    }
    assert_eq!(check_payloads(&leader, channel).await, 22 * PAGE);
    let paths = rig.disks[&1].paths();
    assert!(!paths.iter().any(|path| path.contains("/snap-")), "{paths:?}");
    // A page file is written under the name of a segment.
    let has_segment = || rig.disks[&1].paths().iter().any(|path| path.contains("/seg-"));
    until("the last page file", || (!has_segment()).then_some(())).await;
    drop(leader);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_gets_the_page_files_and_damaged_ones_are_repaired() {
    let mut scene = Scene::set(2).await;
    scene.rig.join(3).await;
    let files = page_files(&scene.rig, 1);
    assert_eq!((files.len(), page_files(&scene.rig, 3)), (3, files.clone()));
    // An event, the records and the index, each on another node.
    for (id, path) in (1..).zip(&files) {
        let disk = &scene.rig.disks[&id];
        let bytes = disk.len(path).unwrap() as usize;
        assert!(disk.flip_bit(path, 8 * [300, bytes * 9 / 10, bytes - 3][id as usize - 1]));
    }
    for node in scene.rig.nodes.values() {
        until("a repair", || {
            let damage = node.status().damage;
            (damage.repaired > 0 && damage.suspects.is_empty()).then_some(())
        })
        .await;
    }
    scene.cut_power().await;
    scene.load_all().await;
    for node in scene.rig.nodes.values() {
        assert_eq!(check_payloads(node, scene.channel).await, EVENTS);
    }
    scene.rig.stop().await;
}

/// Else its reader would stop waiting, and get the later events first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_file_that_is_found_damaged_during_a_repair_is_repaired_right_after_it() {
    let scene = Scene::set(2).await;
    let (rig, node) = (&scene.rig, &scene.rig.nodes[&1]);
    rig.net.hold(&host(1), &host(2));
    for (count, path) in (1..).zip(&page_files(rig, 1)[..2]) {
        assert!(rig.disks[&1].flip_bit(path, 8 * 300));
        until("the scrub", || (node.status().damage.suspects.len() == count).then_some(())).await;
    }
    rig.net.heal(&host(1), &host(2));
    until("the first repair", || (node.status().damage.repaired > 0).then_some(())).await;
    let second = until("the second repair", || (node.status().damage.repaired > 1).then_some(()));
    let within = Duration::from_millis(limits::REPAIR_RETRY_MS * 9 / 10);
    assert!(tokio::time::timeout(within, second).await.is_ok(), "it waits for the next retry");
    scene.rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_outlives_its_page_is_kept() {
    let mut scene = Scene::set(1).await;
    scene.load_all().await;
    let leader = scene.rig.leader().await;
    let proxy = leader.read(|machine| machine.proxies(scene.channel).next().unwrap().id());
    let sequences = (1..=EVENTS).filter(|seq| *seq != 1_500).collect();
    execute(&scene.rig, Command::Purge { proxy, sequences }).await;
    scene.purge_logs().await;
    scene.purge_logs().await;
    scene.cut_power().await;
    until("the files' end", || page_files(&scene.rig, 1).is_empty().then_some(())).await;
    assert_eq!(check_payloads(&scene.rig.leader().await, scene.channel).await, 1);
    scene.rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_outlives_its_page_is_fetched_although_no_member_has_the_records() {
    let mut scene = Scene::set(2).await;
    scene.load_all().await;
    let path = page_files(&scene.rig, 1).remove(1);
    for id in [1, 2] {
        scene.rig.kill(id).await;
    }
    let disk = &scene.rig.disks[&1];
    assert!(disk.flip_bit(&path, 8 * disk.len(&path).unwrap() as usize * 9 / 10));
    scene.rig.disks[&2].remove(&path).unwrap();
    for id in [1, 2] {
        scene.rig.start(id).await;
    }
    let leader = scene.rig.leader().await;
    let proxy = leader.read(|machine| machine.proxies(scene.channel).next().unwrap().id());
    let sequences = (1..=EVENTS).filter(|seq| *seq != 1_100).collect();
    execute(&scene.rig, Command::Purge { proxy, sequences }).await;
    let node = scene.rig.nodes[&2].clone();
    let has_left_files = || node.shared().payloads.store.page_bytes(&|_| true) == 0;
    let publishing = async {
        while !has_left_files() {
            scene.purge_logs().await;
        }
    };
    in_time("the files' end", publishing).await;
    assert_eq!(check_payloads(&node, scene.channel).await, 1);
    scene.rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_voter_with_the_least_memory_decides_how_many_records_stay_in_it() {
    let rig = Rig::new(3, 32 << 10).await;
    let leader = rig.leader().await;
    for (id, node) in &rig.nodes {
        let is_smallest = *id == leader.me().0 % 3 + 1;
        node.set_memory_threshold(Some(if is_smallest { 128 << 20 } else { 512 << 20 }));
    }
    assert_eq!(leader.records_max(), 512 << 10);
    let asking = tokio::spawn(leader.clone().watch_memory_of_voters());
    until("a smaller budget", || (leader.records_max() == 128 << 10).then_some(())).await;
    asking.abort();
    rig.stop().await;
}
