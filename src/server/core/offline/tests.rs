//! Recovery, restore and dumps of clusters that have lost their majority for good.

mod archives;

use std::sync::Arc;

use super::backup::{BackupHead, BackupReader, BackupWriter};
use super::dump::{show_log, show_store};
use super::recover::{Recovery, recover_on};
use super::restore::Installing;
use super::{Content, DumpedCommand, DumpedEntry, LogFilter, LogItem};
use crate::core::consensus::tests::rig::{CLUSTER, Node, Rig, Supplier, check_payloads, until};
use crate::core::machine::{Command, FilterResults, LaneTarget, Reply, Target};
use crate::core::storage::{self, Inspector, Opened, StorageError, WriterMode};
use crate::support::env::disk::{Keep, MemDisk};
use crate::types::{
    ChannelId, ClusterId, MemberCluster, Name, NodeId, Opener, Outcome, ProxyId, Qos, Rights,
    Start, TokenDigest,
};

const NEW: ClusterId = ClusterId(0xc2);

/// A consumer that settles nothing.
async fn idle_consumer(node: &Node) -> ProxyId {
    let channel = node.read(|m| m.channel_by_name(&Name::default_channel()).unwrap().id());
    let (name, qos, types) = (Name::new("idle").unwrap(), Qos::default(), Default::default());
    let command =
        Command::CreateProxy { channel, name, start: Start::All, admin: None, qos, types };
    match node.execute(1, command).await.unwrap() {
        Reply::ProxyReady { proxy, .. } => proxy,
        other => panic!("{other:?}"),
    }
}

/// A cluster of `size` nodes with pending events in segments and in the log, of which all are dead.
async fn dead_cluster(size: u64, rounds: u32) -> (Rig, Supplier) {
    let mut rig = Rig::new(size, 16 << 10).await;
    let leader = rig.leader().await;
    idle_consumer(&leader).await;
    let mut supplier = Supplier::open(&leader).await;
    for _ in 0..rounds {
        supplier.send(&leader, 8, 100).await.unwrap();
    }
    until("a snapshot", || (leader.status().snapshot_index > 0).then_some(())).await;
    let last = rig.agree().await;
    for id in 1..=size {
        let raised =
            || inspector(&rig.disks[&id]).mark.value().filter(|mark| mark.end > last).copied();
        until("the mark to follow the log", raised).await;
    }
    for id in 1..=size {
        rig.kill(id).await;
    }
    (rig, supplier)
}

fn inspector(disk: &MemDisk) -> Inspector {
    Inspector::open_on(Arc::new(disk.clone())).unwrap()
}

fn recover(from: &MemDisk, to: &MemDisk) -> Result<Recovery, super::OfflineError> {
    recover_on(&inspector(from), Some(Arc::new(to.clone())), NEW.into(), "the disk")
        .map(|(recovery, ..)| recovery)
}

fn reopen(disk: &MemDisk) -> Result<Opened, StorageError> {
    storage::open_on(Arc::new(disk.clone()), None, storage::Options::default(), WriterMode::Inline)
}

fn content(disk: &MemDisk) -> Vec<(String, Vec<u8>)> {
    use crate::support::env::disk::Disk;
    disk.paths().into_iter().map(|path| (path.clone(), disk.read_all(&path).unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_founds_a_new_incarnation_and_others_join_it() {
    let (mut rig, mut supplier) = dead_cluster(3, 60).await;
    let (survivor, new) = (rig.disks[&3].clone(), MemDisk::new());
    let before = content(&survivor);
    let (dry, ..) = recover_on(&inspector(&survivor), None, NEW.into(), "the disk").unwrap();
    let recovery = recover(&survivor, &new).unwrap();
    assert_eq!(dry, recovery, "a dry run says what will be");
    assert_eq!(content(&survivor), before, "the old disk is untouched");
    assert_eq!((recovery.from.cluster_id, recovery.node_id), (Some(CLUSTER), NodeId(4)));
    assert_eq!(recovery.from.other_members, [NodeId(1), NodeId(2)]);
    assert!(recovery.findings.is_empty() && recovery.lost.is_empty(), "{recovery:?}");
    assert_eq!(recovery.channels[0].pending, supplier.acked);

    (rig.cluster, rig.disks) = (NEW, [(4, new)].into());
    rig.start(4).await;
    let leader = rig.leader().await;
    supplier.resume(&leader).await;
    supplier.send(&leader, 3, 100).await.unwrap();
    rig.join(5).await;
    rig.join(6).await;
    rig.agree().await;
    for node in rig.nodes.values() {
        assert_eq!(check_payloads(node, supplier.channel).await, supplier.acked);
    }
    // The cluster outlives its first member.
    rig.kill(4).await;
    let leader = rig.leader().await;
    supplier.resume(&leader).await;
    supplier.send(&leader, 1, 100).await.unwrap();
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_that_goes_on_the_way_leaves_no_half_made_node() {
    let (rig, _) = dead_cluster(1, 30).await;
    let survivor = &rig.disks[&1];
    let mut finished = false;
    for changes in 0.. {
        let new = MemDisk::new();
        new.cut_power_after(changes);
        let done = recover(survivor, &new).is_ok();
        for (keep, seed) in [(Keep::Nothing, 0), (Keep::Everything, 0), (Keep::Some, changes)] {
            match reopen(&new.crash(keep, seed)) {
                Ok(Opened::Healthy(storage)) => {
                    let last = storage.log.state().last;
                    assert_eq!(storage.events.current().map(|s| s.last), last, "{changes}");
                }
                _ => assert!(!done, "{changes}: it was finished"),
            }
        }
        if done {
            finished = true;
            break;
        }
    }
    assert!(finished);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_bit_is_flipped_the_new_incarnation_adds_up() {
    let (rig, supplier) = dead_cluster(1, 30).await;
    let survivor = &rig.disks[&1];
    let (mut whole, mut less, mut nothing) = (0, 0, 0);
    for (path, bytes) in content(survivor) {
        for bit in (0..bytes.len() * 8).step_by(bytes.len().max(8)) {
            let damaged = survivor.crash(Keep::Everything, 0);
            damaged.flip_bit(&path, bit);
            let new = MemDisk::new();
            let Ok(recovery) = recover(&damaged, &new) else {
                nothing += 1;
                continue;
            };
            // `write` has decoded the image again: hash and ledger hold.
            let storage = reopen(&new).unwrap().healthy().unwrap();
            assert_eq!(storage.identity.cluster, NEW, "bit {bit} of {path}");
            let pending = recovery.channels[0].pending;
            match pending == supplier.acked {
                true => whole += 1,
                false => {
                    less += 1;
                    let context = format!("bit {bit} of {path}: {recovery:?}");
                    assert!(
                        !recovery.findings.is_empty() || !recovery.lost.is_empty(),
                        "{context}"
                    );
                }
            }
        }
    }
    assert!(whole > 0 && less > 0, "{whole} whole, {less} less, {nothing} nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_damaged_below_its_mark_is_kept_up_to_the_damage() {
    let (mut rig, supplier) = dead_cluster(1, 30).await;
    let survivor = rig.disks[&1].clone();
    let logs: Vec<String> =
        survivor.paths().into_iter().filter(|path| path.starts_with("log/")).collect();
    let [log] = &logs[..] else { panic!("one file of the log: {logs:?}") };
    // In the last entries: they are in no snapshot.
    use crate::support::env::disk::Disk;
    let end = survivor.len(log).unwrap() as usize;
    survivor.flip_bit(log, (end - 100) * 8);
    assert!(matches!(rig.open(1), Opened::Quarantined { .. }));
    let new = MemDisk::new();
    let recovery = recover(&survivor, &new).unwrap();
    let text = recovery.findings.join("\n");
    assert!(text.contains("checksum") && text.contains("were durable here"), "{text}");
    let pending = recovery.channels[0].pending;
    assert!(0 < pending && pending <= supplier.acked, "{pending} of {}", supplier.acked);

    (rig.cluster, rig.disks) = (NEW, [(2, new)].into());
    let node = rig.start(2).await;
    rig.leader().await;
    rig.agree().await;
    assert_eq!(check_payloads(&node, supplier.channel).await, pending);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_whose_bytes_are_gone_are_counted_as_discarded() {
    let (mut rig, supplier) = dead_cluster(1, 60).await;
    let survivor = rig.disks[&1].clone();
    // In the first event of the first segment, past its header.
    let segment = survivor.paths().into_iter().find(|path| path.contains("/seg-")).unwrap();
    survivor.flip_bit(&segment, 80 * 8);
    let findings = show_store(&inspector(&survivor)).unwrap().findings;
    assert!(findings.iter().any(|finding| finding.contains(": 1 of ")), "{findings:?}");
    // What was purged from the log may still be there: then nothing is lost.
    assert!(recover(&survivor, &MemDisk::new()).unwrap().lost.is_empty());
    let (log, bytes) =
        content(&survivor).into_iter().find(|(path, _)| path.starts_with("log/")).unwrap();
    let body = [1, 0, 0, 0, 0, 0, 0, 0, 7, 7, 7, 7];
    let at = bytes.windows(body.len()).position(|window| window == body).unwrap();
    survivor.flip_bit(&log, at * 8);
    let new = MemDisk::new();
    let recovery = recover(&survivor, &new).unwrap();
    let [lost] = &recovery.lost[..] else { panic!("{recovery:?}") };
    assert_eq!((lost.events, &lost.consumers[..]), (1, &[("idle".to_string(), 1)][..]));
    assert_eq!(recovery.channels[0].pending, supplier.acked - 1);

    (rig.cluster, rig.disks) = (NEW, [(2, new)].into());
    let node = rig.start(2).await;
    rig.leader().await;
    rig.agree().await;
    let discarded = node.read(|machine| {
        let channel = machine.channel(supplier.channel).unwrap();
        let (_, proxy) = channel.proxies().next().unwrap();
        machine.proxy(proxy).unwrap().counts().get(Outcome::Discarded)
    });
    assert_eq!(discarded, 1);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_and_its_watermark_are_dumped_and_recovered() {
    let mut rig = Rig::new(1, 16 << 10).await;
    let leader = rig.leader().await;
    let proxy = idle_consumer(&leader).await;
    Supplier::open(&leader).await.send(&leader, 8, 100).await.unwrap();
    let set = Command::SetFilter { target: Target::Proxy(proxy), filter: Some("n > 0".into()) };
    leader.execute(1, set).await.unwrap();
    let (filtered, errors) = ([1, 4].into_iter().collect(), [4].into_iter().collect());
    let results =
        FilterResults { proxy, revision: 2, filtered, errors, watermark: 6, ..Default::default() };
    leader.execute(1, Command::SettleFiltered(results)).await.unwrap();
    drop(leader);
    rig.kill(1).await;

    let (mut dump, all) = (String::new(), LogFilter { indexes: 0..=u64::MAX, bodies: false });
    let mut visit = |item: LogItem| {
        dump += &serde_json::to_string(&item).unwrap();
        std::ops::ControlFlow::Continue(())
    };
    show_log(&inspector(&rig.disks[&1]), &all, &mut visit).unwrap();
    assert!(dump.contains(r#""filter":"n > 0""#) && dump.contains(r#""watermark":6"#), "{dump}");

    let new = MemDisk::new();
    recover(&rig.disks[&1], &new).unwrap();
    assert_eq!(show_store(&inspector(&new)).unwrap().findings, [""; 0]);
    (rig.cluster, rig.disks) = (NEW, [(2, new)].into());
    rig.start(2).await;
    rig.leader().await.read(|machine| {
        let found = machine.all_proxies().next().unwrap();
        assert_ne!(found.id(), proxy);
        assert_eq!((found.types().filter(), machine.pending(found)), (Some("n > 0"), 6));
        assert_eq!(
            (found.content_filter().unwrap().watermark, found.filter_errors().count),
            (6, 1)
        );
    });
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_restored_and_recovered_and_no_dump_has_a_digest() {
    let dir = tempfile::tempdir().unwrap();
    let (path, name) = (dir.path().join("backup"), || Name::new("shop").unwrap());
    let digests = [1, 2, 3].map(|byte| TokenDigest::of_new_user([byte; 32]).1);
    let [old, new, member] = digests;
    let (publish, consume) = Default::default();
    let mut rig = Rig::new(1, 16 << 10).await;
    let leader = rig.leader().await;
    for command in [
        Command::AddUser { name: name(), rights: Rights::default(), token: old },
        Command::RotateUser { name: name(), token: new, overlap_ms: 60_000 },
        Command::AddCluster(MemberCluster {
            name: name(),
            token: member,
            cluster: None,
            publish,
            consume,
        }),
        Command::SeeCluster { speaker: (Some(member), name()), report: "{}".into() },
        Command::OpenOwnedLane {
            channel: ChannelId(1),
            target: LaneTarget::Fresh,
            opener: Opener::default(),
            admin: None,
            owner: name(),
            limit_checked: false,
            takes_over: false,
        },
    ] {
        assert!(!matches!(leader.execute(1, command).await.unwrap(), Reply::Rejected(_)));
    }
    let user = leader.read(|machine| machine.user(&name()).cloned().unwrap());
    back_up(&leader, &path).await;
    drop(leader);
    rig.kill(1).await;

    let disk = rig.disks[&1].clone();
    let dumps = (shown(&disk, 0..=u64::MAX), show_store(&inspector(&disk)).unwrap());
    let text = format!("{dumps:?} {}", serde_json::to_string(&dumps).unwrap());
    assert!(
        ["AddUser", "RotateUser", "AddCluster", "SeeCluster"]
            .iter()
            .all(|command| text.contains(command))
    );
    assert!(!digests.iter().any(|digest| text.contains(&digest.to_string())), "{text}");

    let (restored, recovered) = (MemDisk::new(), MemDisk::new());
    restore(&path, &restored).unwrap();
    recover(&disk, &recovered).unwrap();
    for disk in [restored, recovered] {
        let events = reopen(&disk).unwrap().healthy().unwrap().events;
        let state = events.read_machine(&events.current().unwrap()).unwrap();
        let machine = crate::core::machine::Machine::decode(&state).unwrap();
        assert_eq!([old, new].map(|token| machine.user_by_token(&token)), [Some(&user); 2]);
        assert_eq!(machine.lanes().next().unwrap().owner(), Some(&user.name));
    }
    rig.stop().await;
}

/// Writes a backup of what a node has now.
async fn back_up(node: &Node, path: &std::path::Path) -> BackupHead {
    let index = node.linearize().await.unwrap();
    let (pinned, _) = node.snapshot_for_backup(index).await.unwrap();
    let last = pinned.snapshot.last;
    assert!(last.index >= index);
    let head = BackupHead {
        cluster_id: CLUSTER,
        node_id: node.me(),
        release: "test".into(),
        taken_at: 1,
        last_index: last.index,
        last_term: last.term,
        files: pinned.files().to_vec(),
    };
    let mut writer = BackupWriter::create(path, &head).unwrap();
    while let Some((file, offset)) = writer.next() {
        let piece = pinned.read_chunk(&file.name, offset, 1000).unwrap();
        writer.add(&piece).unwrap();
    }
    writer.finish().unwrap();
    head
}

fn restore(path: &std::path::Path, disk: &MemDisk) -> Result<(), super::OfflineError> {
    let mut backup = BackupReader::open(path)?;
    let installing = Installing::begin_on(backup.head.clone(), Arc::new(disk.clone()))?;
    installing.read(&mut backup)?.finish(NEW.into(), false).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_becomes_a_new_incarnation_with_everything_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let mut rig = Rig::new(3, 16 << 10).await;
    let leader = rig.leader().await;
    idle_consumer(&leader).await;
    let mut supplier = Supplier::open(&leader).await;
    for _ in 0..40 {
        supplier.send(&leader, 8, 100).await.unwrap();
    }
    back_up(&leader, &path).await;
    let acked = supplier.acked;
    assert!(BackupWriter::create(&path, &BackupReader::open(&path).unwrap().head).is_err());
    supplier.send(&leader, 8, 100).await.unwrap();
    for id in 1..=3 {
        rig.kill(id).await;
    }

    let new = MemDisk::new();
    restore(&path, &new).unwrap();
    (rig.cluster, rig.disks) = (NEW, [(4, new)].into());
    rig.start(4).await;
    let leader = rig.leader().await;
    // What came after the backup is gone, and its lane sequences are free again.
    supplier.acked = acked;
    supplier.resume(&leader).await;
    assert_eq!(supplier.acked, acked);
    supplier.send(&leader, 3, 100).await.unwrap();
    rig.join(5).await;
    rig.agree().await;
    for node in rig.nodes.values() {
        assert_eq!(check_payloads(node, supplier.channel).await, supplier.acked);
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_is_not_whole_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let rig = Rig::new(1, 16 << 10).await;
    let leader = rig.leader().await;
    idle_consumer(&leader).await;
    let mut supplier = Supplier::open(&leader).await;
    supplier.send(&leader, 20, 100).await.unwrap();
    back_up(&leader, &path).await;
    rig.stop().await;
    let bytes = std::fs::read(&path).unwrap();
    let bad = dir.path().join("bad");
    let refused = |bytes: &[u8], what: String| {
        std::fs::write(&bad, bytes).unwrap();
        let disk = MemDisk::new();
        assert!(restore(&bad, &disk).is_err(), "{what}");
        // A stream has no length that could be checked beforehand.
        let stream = BackupReader::from_stream("-".into(), std::fs::File::open(&bad).unwrap());
        let read = stream.and_then(|mut stream| stream.read(&mut |_, _, _| Ok(())));
        assert!(read.is_err(), "{what} of a stream");
        // As after any failure on the way: no identity, so no node.
        assert!(!matches!(reopen(&disk), Ok(Opened::Healthy(_))), "{what}");
    };
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        if bit < 512 || bit % 37 == 0 {
            refused(&flipped, format!("bit {bit}"));
        }
    }
    for len in (0..bytes.len()).filter(|len| len % 61 == 0 || len + 8 > bytes.len()) {
        refused(&bytes[..len], format!("{len} bytes"));
    }
    refused(&[&bytes[..], b"x"].concat(), "one byte more".into());

    // Nor does it leave anything beside the place where it was to go.
    let target = dir.path().join("data");
    std::fs::write(&bad, &bytes[..bytes.len() - 100]).unwrap();
    let text = super::restore(&bad, &target, NEW).unwrap_err().to_string();
    assert!(text.contains("bytes instead of"), "{text}");
    let mut flipped = bytes.clone();
    flipped[bytes.len() - 100] ^= 1;
    std::fs::write(&bad, &flipped).unwrap();
    let text = super::restore(&bad, &target, NEW).unwrap_err().to_string();
    assert!(text.contains("bad is damaged: wrong checksum"), "{text}");
    let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().path()).collect();
    assert_eq!(left.len(), 2, "{left:?}");
    assert_eq!(super::restore(&path, &target, NEW).unwrap().node_id, NodeId(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_that_goes_while_restoring_leaves_no_half_made_node() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let rig = Rig::new(1, 16 << 10).await;
    let leader = rig.leader().await;
    Supplier::open(&leader).await.send(&leader, 20, 100).await.unwrap();
    back_up(&leader, &path).await;
    rig.stop().await;
    for changes in 0.. {
        let new = MemDisk::new();
        new.cut_power_after(changes);
        let done = restore(&path, &new).is_ok();
        for (keep, seed) in [(Keep::Nothing, 0), (Keep::Everything, 0), (Keep::Some, changes)] {
            let healthy = matches!(reopen(&new.crash(keep, seed)), Ok(Opened::Healthy(_)));
            assert!(healthy || !done, "{changes}: it was finished");
        }
        if done {
            return assert!(changes > 10, "the power never went");
        }
    }
}

/// Everything in a log, as it is shown.
fn shown(disk: &MemDisk, indexes: std::ops::RangeInclusive<u64>) -> Vec<LogItem> {
    let (mut items, filter) = (Vec::new(), LogFilter { indexes, bodies: true });
    let mut visit = |item| {
        items.push(item);
        std::ops::ControlFlow::Continue(())
    };
    show_log(&inspector(disk), &filter, &mut visit).unwrap();
    items
}

fn indexes(items: &[LogItem]) -> Vec<u64> {
    let index = |item: &LogItem| match item {
        LogItem::Entry(entry) => Some(entry.index),
        LogItem::Damage(_) => None,
    };
    items.iter().filter_map(index).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_shows_every_entry_and_damage_in_its_place() {
    let (rig, supplier) = dead_cluster(1, 20).await;
    let disk = &rig.disks[&1];
    let whole = shown(disk, 0..=u64::MAX);
    let all = indexes(&whole);
    assert_eq!(all, (0..all.len() as u64).collect::<Vec<_>>(), "each entry once, in order");
    assert!(
        matches!(&whole[0], LogItem::Entry(e) if matches!(e.content, Content::Membership { .. }))
    );
    let published: u64 = whole
        .iter()
        .filter_map(|item| match item {
            LogItem::Entry(DumpedEntry { content: Content::Batch { commands, .. }, .. }) => {
                Some(commands)
            }
            _ => None,
        })
        .flatten()
        .map(|command| match command {
            DumpedCommand::Publish { publish } => publish.bodies_base64.len() as u64,
            DumpedCommand::Other(_) => 0,
        })
        .sum();
    assert_eq!(published, supplier.acked);
    assert_eq!(indexes(&shown(disk, 3..=5)), [3, 4, 5]);
    let store = show_store(&inspector(disk)).unwrap();
    let state = store.snapshots[0].state.as_ref().unwrap();
    assert!(store.findings.is_empty() && state.last_node == 1 && state.live_events > 0);
    assert_eq!(state.channels[0].consumers[0].pending, state.live_events);

    let before = content(disk);
    for (path, bytes) in &before {
        for bit in (3..bytes.len() * 8).step_by(bytes.len().max(64) / 2 + 1) {
            let damaged = disk.crash(Keep::Everything, 0);
            damaged.flip_bit(path, bit);
            let left = shown(&damaged, 0..=u64::MAX);
            let store = show_store(&inspector(&damaged)).unwrap();
            let told = left.iter().any(|item| matches!(item, LogItem::Damage(_)));
            let context = format!("bit {bit} of {path}");
            assert_eq!(told, path.starts_with("log/"), "{context}");
            assert!(indexes(&left).iter().all(|index| all.contains(index)), "{context}");
            // Events of a segment are verified when they are read.
            let silent = path.starts_with("log/") || path.contains("/seg-") || !path.contains('/');
            assert!(silent || !store.findings.is_empty(), "{context}");
        }
    }
    assert_eq!(content(disk), before);
}
