//! The index on disk against the one in memory, and against damage.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;

const KEPT: ChannelId = ChannelId(2);
const REMOVED: ChannelId = ChannelId(3);

fn on_disk(dir: &Path) -> LsmIndex {
    LsmIndex::new(dir.join("keys"), Box::new(()))
}

/// The write that adds a hundred events, of seven keys, to each channel.
fn write_round(index: &dyn KeyIndex, round: u64, channels: &[ChannelId], floor: Seq) -> Marks {
    let end = (round + 1) * 100;
    let events = || (end - 100..end).map(|seq| (OrderKey(seq as u32 % 7 + 1), seq)).collect();
    let entries = Entries(channels.iter().map(|channel| (*channel, events())).collect());
    let channels = channels.iter().map(|channel| (*channel, floor..end)).collect();
    let marks = Marks { cluster: ClusterId(9), applied: round, channels };
    index.write(&entries, &marks).unwrap();
    marks
}

fn query(channel: ChannelId, key: u32, range: Range<Seq>, is_descending: bool) -> Query {
    Query { channel, key: OrderKey(key), range, is_descending, max: 40 }
}

#[test]
fn the_files_answer_like_the_model_through_merges_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let model = MemoryIndex::default();
    let mut index = on_disk(dir.path());
    assert_eq!(index.open().unwrap(), None);
    for round in 0..40 {
        let channels = if round < 10 { &[KEPT, REMOVED][..] } else { &[KEPT] };
        let floor = round * 20;
        write_round(&model, round, channels, floor);
        let marks = write_round(&index, round, channels, floor);
        while index.compact().unwrap() {}
        if round % 3 == 0 {
            index = on_disk(dir.path());
            assert_eq!(index.open().unwrap(), Some(marks));
        }
        for (key, is_descending) in [(1, false), (7, true), (8, true)] {
            let query = query(KEPT, key, floor..round * 90 + 50, is_descending);
            assert_eq!(index.find(&query).unwrap(), model.find(&query).unwrap(), "{query:?}");
        }
    }
    let left = |channel| index.find(&query(channel, 1, 0..Seq::MAX, false)).unwrap();
    assert!(left(KEPT)[0] > 100, "the entries of trimmed events stay");
    assert!(
        left(REMOVED).iter().all(|seq| *seq < 100),
        "only a file that was never merged may stay"
    );
    index.delete().unwrap();
    assert!(!dir.path().join("keys").exists());
}

#[test]
fn a_merge_deletes_its_input() {
    let dir = tempfile::tempdir().unwrap();
    let index = on_disk(dir.path());
    (0..8).for_each(|round| drop(write_round(&index, round, &[KEPT], 0)));
    while index.compact().unwrap() {}
    assert_eq!(files(&dir.path().join("keys/tables")).len(), 1);
}

fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => vec![(path, bytes)],
        Err(_) => files(&path),
    };
    paths.flat_map(read).collect()
}

#[test]
fn a_flipped_bit_gives_an_error_or_the_whole_answer() {
    let dir = tempfile::tempdir().unwrap();
    let index = on_disk(dir.path());
    write_round(&index, 0, &[KEPT], 0);
    let marks = write_round(&index, 1, &[KEPT], 0);
    let query = query(KEPT, 1, 0..200, false);
    let whole = index.find(&query).unwrap();
    drop(index);
    on_disk(dir.path()).open().unwrap();
    let intact = files(dir.path());
    let mut refusals = 0;
    for (path, bytes) in &intact {
        for at in (0..bytes.len()).step_by(bytes.len() / 200 + 1) {
            intact.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            fs::write(path, flipped).unwrap();
            let index = on_disk(dir.path());
            match index.open().and_then(|marks| Ok((marks, index.find(&query)?))) {
                Ok(read) => assert_eq!(read, (Some(marks.clone()), whole.clone()), "{path:?} {at}"),
                Err(_) => refusals += 1,
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
}
