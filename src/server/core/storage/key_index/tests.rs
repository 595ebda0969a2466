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

fn tidy(index: &LsmIndex) {
    index.drop_removed().unwrap();
    while index.compact().unwrap() {}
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
        tidy(&index);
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
    assert!(left(REMOVED).is_empty());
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

fn bytes_on_disk(dir: &Path) -> usize {
    files(&dir.join("keys/tables")).iter().map(|(_, bytes)| bytes.len()).sum()
}

#[test]
fn a_removed_channel_leaves_the_files_that_it_shares_also_after_a_restart() {
    for restarts in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut index = on_disk(dir.path());
        write_round(&index, 0, &[KEPT, REMOVED], 0);
        let many: Runs = (100..20_000).map(|seq| (OrderKey(1), seq)).collect();
        let channels = [(KEPT, 0..100), (REMOVED, 0..20_000)].into();
        let marks = Marks { cluster: ClusterId(9), applied: 0, channels };
        index.write(&Entries([(REMOVED, many)].into()), &marks).unwrap();
        let before = bytes_on_disk(dir.path());
        write_round(&index, 1, &[KEPT], 0);
        if restarts {
            index = on_disk(dir.path());
            index.open().unwrap();
        }
        tidy(&index);
        assert!(bytes_on_disk(dir.path()) < before / 10);
        assert_eq!(index.find(&query(KEPT, 1, 0..200, false)).unwrap().len(), 29);
    }
}

#[test]
fn the_files_of_only_a_removed_channel_leave_without_a_merge() {
    let dir = tempfile::tempdir().unwrap();
    let index = on_disk(dir.path());
    let channels = [(KEPT, 0..0), (REMOVED, 0..Seq::MAX)].into();
    let marks = Marks { cluster: ClusterId(9), applied: 0, channels };
    // A merge cuts these into more than one file.
    for round in 0..8 {
        let scattered = |seq: Seq| (OrderKey((seq as u32).wrapping_mul(2_654_435_761)), seq);
        let entries: Runs = (round * 80_000..(round + 1) * 80_000).map(scattered).collect();
        index.write(&Entries([(REMOVED, entries)].into()), &marks).unwrap();
    }
    tidy(&index);
    let before = bytes_on_disk(dir.path());
    write_round(&index, 0, &[KEPT], 0);
    index.drop_removed().unwrap();
    let after = bytes_on_disk(dir.path());
    assert!(after < before / 2, "{after} of {before}");
    assert!(index.usage().disk_bytes <= after as u64);
    assert_eq!(index.find(&query(KEPT, 1, 0..100, false)).unwrap().len(), 15);
}

/// Flips each bit that is outside the blocks of `lsm-tree` and some others, and cuts the file at many lengths.
fn damages(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let is_near_end = move |at: usize| at + 160 >= bytes.len();
    let flips =
        (0..bytes.len() * 8).filter(move |bit| is_near_end(bit / 8) || bit.is_multiple_of(97));
    let flip = move |bit: usize| {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    };
    let cuts = (0..bytes.len()).filter(move |at| is_near_end(*at) || at.is_multiple_of(61));
    flips.map(flip).chain(cuts.map(move |len| bytes[..len].to_vec()))
}

/// Damages each file in turn, before or after the index is opened.
fn damage_gives_an_error_or_the_whole_answer(is_open: bool) {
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
        for damaged in damages(bytes) {
            let index = on_disk(dir.path());
            let opened = is_open.then(|| index.open());
            fs::write(path, damaged).unwrap();
            let opened = opened.unwrap_or_else(|| index.open());
            match opened.and_then(|marks| Ok((marks, index.find(&query)?))) {
                Ok(read) => assert_eq!(read, (Some(marks.clone()), whole.clone()), "{path:?}"),
                Err(error) => {
                    assert!(!is_passing(&error), "{path:?}: {error}");
                    refusals += 1;
                }
            }
            fs::write(path, bytes).unwrap();
        }
    }
    assert!(refusals > 100, "{refusals}");
}

#[test]
fn a_flipped_bit_or_a_cut_before_the_start_gives_an_error_or_the_whole_answer() {
    damage_gives_an_error_or_the_whole_answer(false);
}

#[test]
fn a_flipped_bit_or_a_cut_after_the_start_gives_an_error_or_the_whole_answer() {
    damage_gives_an_error_or_the_whole_answer(true);
}

#[test]
fn a_merge_of_a_damaged_file_fails() {
    for is_cut in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let index = on_disk(dir.path());
        (0..9).for_each(|round| drop(write_round(&index, round, &[KEPT], 0)));
        for (path, mut bytes) in files(&dir.path().join("keys/tables")) {
            // The highest byte of the first block's length.
            bytes[24] ^= 0x80;
            bytes.truncate(if is_cut { 20 } else { usize::MAX });
            fs::write(path, bytes).unwrap();
        }
        let mut merges = std::iter::repeat_with(|| index.compact());
        let last = merges.find(|merged| !matches!(merged, Ok(true))).unwrap();
        assert!(!is_passing(&last.unwrap_err()));
    }
}

#[test]
fn what_an_unfinished_write_leaves_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let tables = dir.path().join("keys/tables");
    fs::create_dir_all(&tables).unwrap();
    fs::write(dir.path().join("keys/v0"), "").unwrap();
    let index = on_disk(dir.path());
    assert_eq!(index.open().unwrap(), None);
    let marks = write_round(&index, 0, &[KEPT], 0);
    fs::write(tables.join("7"), "LSM").unwrap();
    assert_eq!(index.open().unwrap(), Some(marks));
    assert_eq!(files(&tables).len(), 1);
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_disk_is_no_damage_also_when_tempfile_reports_it() {
    let full = |_: &Path| fs::OpenOptions::new().write(true).open("/dev/full");
    let mut file = tempfile::Builder::new().make(full).unwrap();
    let error = io::Write::write_all(&mut file, b"current").unwrap_err();
    assert_eq!(error.raw_os_error(), None);
    assert!(is_passing(&error), "{error}");
    assert!(is_passing(&rustix::io::Errno::MFILE.into()));
    assert!(!is_passing(&rustix::io::Errno::IO.into()));
}
