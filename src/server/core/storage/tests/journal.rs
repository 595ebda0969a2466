//! The log's journal in front of sled, on the real disk.

use std::ops::ControlFlow;

use super::*;

/// Opens a directory with a journal, and appends entries one at a time.
fn journaled(dir: &Path, count: u64, len: usize) -> Storage {
    let storage = open_healthy(dir);
    storage.log.use_journal(&storage.disk);
    (0..count).for_each(|index| append(&storage.log, vec![entry(index, len)]));
    storage
}

/// A copy of the directory as a kill of the process would leave it.
fn killed(dir: &Path) -> tempfile::TempDir {
    let left = tempfile::tempdir().unwrap();
    copy(dir, left.path());
    left
}

fn inspected(dir: &Path) -> Vec<LogPiece> {
    let mut pieces = Vec::new();
    let mut note = |piece| {
        pieces.push(piece);
        ControlFlow::Continue(())
    };
    Inspector::open(dir).unwrap().log(&mut note).unwrap();
    pieces
}

fn directory_format(dir: &Path) -> u8 {
    fs::read(dir.join("identity.a")).unwrap()[24]
}

#[test]
fn entries_that_only_the_journal_has_are_inspected_and_recovered() {
    let dir = tempfile::tempdir().unwrap();
    let storage = journaled(dir.path(), 20, 100);
    let written = entries(&storage.log);
    let left = killed(dir.path());
    let pieces: Vec<_> = written.iter().cloned().map(LogPiece::Entry).collect();
    assert_eq!(inspected(left.path()), pieces);
    for _start in 0..2 {
        assert_eq!(entries(&open_healthy(left.path()).log), written);
    }
}

#[test]
fn a_lost_or_damaged_journal_quarantines_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let storage = journaled(dir.path(), 20, 100);
    let lost = killed(dir.path());
    let damaged = killed(dir.path());
    // Closing raises the mark, as the next 100 ms would.
    drop(storage);
    fs::remove_file(lost.path().join("log/journal")).unwrap();
    let mut content = fs::read(damaged.path().join("log/journal")).unwrap();
    content[1000] ^= 1;
    fs::write(damaged.path().join("log/journal"), content).unwrap();
    for left in [lost, damaged] {
        for slot in ["mark.a", "mark.b"] {
            fs::copy(dir.path().join(slot), left.path().join(slot)).unwrap();
        }
        let opened = open(left.path(), Some(OWNER), options()).unwrap();
        assert!(matches!(opened, Opened::Quarantined { .. }));
    }
}

#[test]
fn truncated_entries_do_not_return_from_the_journal() {
    let dir = tempfile::tempdir().unwrap();
    let storage = journaled(dir.path(), 20, 100);
    wait(|done| storage.log.truncate_after(Some(9), done));
    let left = killed(dir.path());
    assert_eq!(entries(&open_healthy(left.path()).log).len(), 10);
}

#[test]
fn entries_stay_readable_while_the_journal_begins_again_and_databases_roll_over() {
    let dir = tempfile::tempdir().unwrap();
    let storage = journaled(dir.path(), 100, 5_000);
    let written: Vec<_> = (0..100).map(|index| entry(index, 5_000)).collect();
    assert_eq!(entries(&storage.log), written);
    drop(storage);
    // After a clean stop, the databases have everything.
    fs::remove_file(dir.path().join("log/journal")).unwrap();
    assert_eq!(entries(&open_healthy(dir.path()).log), written);
}

#[test]
fn a_directory_has_format_6_from_its_first_journal_on() {
    let dir = tempfile::tempdir().unwrap();
    drop(open_healthy(dir.path()));
    assert_eq!(directory_format(dir.path()), 5);
    drop(journaled(dir.path(), 0, 0));
    drop(open_healthy(dir.path()));
    assert_eq!(directory_format(dir.path()), 6);
}

#[test]
fn the_stored_journal_is_written_and_read_as_before() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/samples/log-journal");
    let dir = tempfile::tempdir().unwrap();
    let storage = journaled(dir.path(), 3, 10);
    let content = fs::read(dir.path().join("log/journal")).unwrap();
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !sample.exists() {
        fs::write(&sample, &content[..256]).unwrap();
    }
    assert_eq!(fs::read(&sample).unwrap(), content[..256]);

    let other = tempfile::tempdir().unwrap();
    drop(journaled(other.path(), 1, 10));
    fs::copy(sample, other.path().join("log/journal")).unwrap();
    assert_eq!(entries(&open_healthy(other.path()).log), entries(&storage.log));
}
