//! Restores from a backup and the log after it, and the log that nodes keep for an archive.

use std::sync::Arc;

use super::super::restore::Installing;
use super::super::{ArchivedLog, BackupReader, ReplayError};
use super::{NEW, back_up};
use crate::core::consensus::tests::rig::{Node, Rig, Supplier, check_payloads, in_time};
use crate::core::machine::{ArchiveNote, Command, Reply, Target};
use crate::support::env::disk::MemDisk;
use crate::types::{QosKey, SeqRange, SeqRanges, Timestamp};

const PAGE: u64 = 1024;

async fn execute(node: &Node, command: Command) {
    let reply = in_time("a reply", node.execute(1, command)).await.unwrap();
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

fn read_after(node: &Node, index: u64) -> ArchivedLog {
    ArchivedLog::read(node, Some(index), Timestamp(0)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_that_are_sealed_during_the_replay_keep_their_events() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let mut rig = Rig::new(1, 64 << 20).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    let channel = supplier.channel;
    let settings = vec![(QosKey::HISTORY_EVENTS, Some(0))];
    execute(&leader, Command::ChangeQos { target: Target::Channel(channel), settings }).await;
    supplier.wait_for_all(&leader).await;
    supplier.send(&leader, 256, 20).await.unwrap();
    let mut index = back_up(&leader, &path).await.last_index;
    let mut pieces = Vec::new();
    while supplier.acked < 3 * PAGE + 256 {
        supplier.send(&leader, 256, 20).await.unwrap();
        if supplier.acked % PAGE == 256 {
            let last = supplier.acked - 256;
            let range = SeqRange { first: last + 1 - PAGE, last };
            let seal = leader.read(|machine| {
                machine.channel(channel)?.seal_command(range, SeqRanges::default())
            });
            execute(&leader, seal.unwrap()).await;
        }
        let piece = read_after(&leader, index);
        index = piece.last().index;
        pieces.push(piece);
    }
    drop(leader);
    rig.kill(1).await;
    let begin = |disk: &MemDisk| {
        let mut backup = BackupReader::open(&path).unwrap();
        let installing = Installing::begin_on(backup.head.clone(), Arc::new(disk.clone())).unwrap();
        installing.read(&mut backup).unwrap()
    };

    // With a snapshot after each piece, after some, and only at the end.
    for snapshot_every_bytes in [0, 50_000, usize::MAX] {
        let disk = MemDisk::new();
        let mut restoring = begin(&disk);
        restoring.snapshot_every_bytes = snapshot_every_bytes;
        pieces.iter().for_each(|piece| restoring.apply(piece, u64::MAX).unwrap());
        assert_eq!(restoring.finish(NEW.into(), false).unwrap().last_index, index);
        assert_eq!(disk.paths().iter().filter(|path| path.contains("/page-")).count(), 3);
        rig.cluster = NEW;
        rig.disks = [(2, disk)].into();
        rig.start(2).await;
        let leader = rig.leader().await;
        for seq in [1, PAGE + 1, 2 * PAGE + 1] {
            leader.load_page(channel, seq).await.unwrap();
        }
        assert_eq!(check_payloads(&leader, channel).await, supplier.acked);
        rig.kill(2).await;
    }

    // A piece that is left out, and a state that differs from the cluster's.
    let mut restoring = begin(&MemDisk::new());
    let skipped = restoring.apply(&pieces[1], u64::MAX);
    assert!(matches!(skipped, Err(ReplayError::Diverged { release: None, .. })), "{skipped:?}");
    restoring.apply(&pieces[0], u64::MAX).unwrap();
    let other = ArchivedLog { hash: Some(1), ..pieces[1].clone() };
    let Err(ReplayError::Diverged { confirmed, release: Some(_), .. }) =
        restoring.apply(&other, u64::MAX)
    else {
        panic!("another state hash was accepted");
    };
    assert_eq!(confirmed, pieces[0].last().index);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_kept_for_an_archive_until_it_is_forgotten() {
    let rig = Rig::new(1, 16 << 10).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    let index = leader.status().applied;
    let note = ArchiveNote { url: "a".into(), index, time: leader.now(), restorable: None };
    execute(&leader, Command::NoteArchive(Box::new(note))).await;
    for _ in 0..40 {
        supplier.send(&leader, 8, 1000).await.unwrap();
    }
    assert!(leader.status().snapshot_index > index);
    assert_eq!(read_after(&leader, index).after.index, index);

    execute(&leader, Command::ForgetArchive { url: "a".into() }).await;
    let publishing = async {
        while leader.status().purged <= index {
            supplier.send(&leader, 8, 1000).await.unwrap();
        }
    };
    in_time("a purge", publishing).await;
    let piece = read_after(&leader, index);
    assert!(piece.entries.is_empty() && piece.after.index > index);
    rig.stop().await;
}
