//! Data directories of release 11c9717, which reused purged log databases.
//!
//! `scripts/reused-log-sample` made the sample by killing a node under load. Its databases 6 to 8
//! are reused ones, with a large sled segment number and old records behind the new ones; 4 and 5
//! were waiting for reuse.

use std::os::unix::fs::FileExt;

use super::*;

/// The log's bounds, as `aqueduct log dump` of that release reports them.
const PURGED: u64 = 100;
const LAST: u64 = 143;

fn unpack() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/core/storage/tests/reused-11c9717.tar.gz");
    let mut tar = std::process::Command::new("tar");
    assert!(tar.args(["-xzf", archive, "-C"]).arg(home.path()).status().unwrap().success());
    home
}

fn reopen(dir: &Path) -> Storage {
    open(dir, None, Options::default()).unwrap().healthy().unwrap()
}

/// Checks that the log holds all released entries and that no leftovers remain.
fn assert_complete(dir: &Path, log: &LogStore) {
    let indexes: Vec<u64> = entries(log).iter().map(|entry| entry.id.index).collect();
    assert_eq!(indexes, Vec::from_iter(PURGED + 1..=LAST));
    for found in fs::read_dir(dir.join("log")).unwrap() {
        assert_eq!(found.unwrap().path().extension(), None);
    }
}

#[test]
fn reused_databases_are_read_appended_to_and_truncated() {
    let home = unpack();
    let dir = home.path().join("data");
    let storage = reopen(&dir);
    assert_complete(&dir, &storage.log);

    // Fill the last reused database and roll over, then truncate back into it.
    let mut expected = entries(&storage.log);
    append(&storage.log, (LAST + 1..LAST + 200).map(|index| entry(index, 60_000)).collect());
    wait(|done| storage.log.truncate_after(Some(LAST + 1), done));
    append(&storage.log, vec![entry(LAST + 2, 10)]);
    expected.extend([entry(LAST + 1, 60_000), entry(LAST + 2, 10)]);
    drop(storage);
    assert!(entries(&reopen(&dir).log) == expected);
}

/// A database kept its `*.gone` name until its reuse was complete and durable.
#[test]
fn a_reuse_that_a_crash_interrupted_is_swept_away() {
    let home = unpack();
    let dir = home.path().join("data");
    let interrupted = dir.join("log/db-0000000005.gone");
    let file = fs::File::options().write(true).open(interrupted.join("db")).unwrap();
    file.write_all_at(&[0; 20], 0).unwrap();
    fs::write(interrupted.join("snap.0"), b"torn").unwrap();
    assert_complete(&dir, &reopen(&dir).log);
}
