//! The sled backend on real files.

use std::fs::{self, File};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use super::*;
use crate::core::storage::log::Entry;
use crate::core::storage::log::record::Packer;
use crate::types::{EntryId, NodeId, limits};

/// Appends one entry of so many bytes; how many databases there are then.
fn put(backend: &mut SledBackend, index: u64, len: usize) -> usize {
    let id = EntryId { term: 1, node: NodeId(1), index };
    let entry = Entry { id, kind: 0, body: Bytes::from(vec![7; len]) };
    backend.write(&Packer::default().pack(&[entry])).unwrap();
    backend.sync().unwrap();
    backend.databases.list().len()
}

#[test]
fn a_reader_goes_on_into_a_database_that_is_rolled_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().join("log"), database_bytes: 10_000 };
    let mut backend = SledBackend::open(options).unwrap();
    let mut end = 1;
    while put(&mut backend, end, 1000) < 2 {
        end += 1;
    }
    let (reader, mut seen, mut rolled) = (backend.reader(), 0, false);
    let read = reader.read(1, &mut |_| {
        // The second one is filled and closed while the first is being read.
        while !rolled {
            end += 1;
            rolled = put(&mut backend, end, 1000) == 3;
        }
        seen += 1;
        ControlFlow::Continue(())
    });
    read.unwrap();
    assert!(seen > 10, "only {seen} records: the second database was not read");
}

#[test]
fn a_database_whose_space_was_reserved_is_opened_and_filled_again() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().join("log"), database_bytes: 40 << 20 };
    for run in 0..3 {
        let mut backend = SledBackend::open(options.clone()).unwrap();
        let mut seen = 0;
        let mut count = |_| {
            seen += 1;
            ControlFlow::Continue(())
        };
        backend.scan(&mut count).unwrap();
        assert_eq!(seen, run * 100, "in run {run}");
        // Six megabytes per run, so each run reaches the next sled segment.
        let mut more = |entry: u64| put(&mut backend, run * 100 + entry, 60_000);
        (1..=100).for_each(|entry| assert_eq!(more(entry), 1));
        // Reopening cuts off the unused space.
        let db = fs::metadata(backend.databases.path(1).join("db")).unwrap();
        assert!(run > 0 || db.len() == 40 << 20, "{} bytes", db.len());
    }
}

/// sled would take that for the end of its log, and write over the rest.
#[cfg(target_os = "linux")]
#[test]
fn a_database_that_the_disk_cannot_read_is_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    // There is nothing at address 0: reading this fails as a bad sector does.
    std::os::unix::fs::symlink("/proc/self/mem", dir.path().join("db")).unwrap();
    let opened = Database::open(dir.path()).map(drop);
    assert!(opened.is_err_and(|error| error.is_corruption()));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "sled was here");
}

#[test]
fn a_log_of_small_syncs_is_whole_in_space_that_was_written_to_before() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().join("log"), database_bytes: 1 << 20 };
    let mut backend = SledBackend::open(options.clone()).unwrap();
    let mut end = 1;
    while put(&mut backend, end, 20_000) < 4 {
        end += 1;
        if backend.spare.as_ref().is_some_and(|spare| !spare.opener.is_finished()) {
            // So that the zeros come first.
            let spare = backend.spare.take().unwrap();
            let made = spare.opener.join();
            let opener = std::thread::spawn(|| made.unwrap());
            backend.spare = Some(Spare { opener, wanted: spare.wanted });
        }
    }
    drop(backend);
    let mut seen = 0;
    let mut count = |_| {
        seen += 1;
        ControlFlow::Continue(())
    };
    SledBackend::open(options).unwrap().scan(&mut count).unwrap();
    assert_eq!(seen, end);
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "waited in vain: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Appends entries of 20,000 bytes to a database, and closes it.
fn fill(database: Database, path: &Path, indexes: std::ops::Range<u64>) {
    let (mut active, mut contents) = (ActiveTree::new(database, 0).unwrap(), Contents::default());
    for index in indexes {
        let id = EntryId { term: 1, node: NodeId(1), index };
        let entry = Entry { id, kind: 0, body: Bytes::from(vec![7; 20_000]) };
        active.put(&Packer::default().pack(&[entry])[0], &mut contents).unwrap();
    }
    active.sync().unwrap();
    drop(active);
    closed(path);
}

fn closed(path: &Path) {
    until("sled lets go", || File::open(path.join("db")).unwrap().try_lock().is_ok());
}

/// Opens the log and returns the indexes of its entries.
fn found(dir: &Path) -> Vec<u64> {
    let options = SledOptions { dir: dir.to_owned(), database_bytes: 1 << 20 };
    let mut indexes = Vec::new();
    let mut note = |bytes: Bytes| {
        indexes.push(record::check(&bytes).unwrap().first);
        ControlFlow::Continue(())
    };
    SledBackend::open(options).unwrap().scan(&mut note).unwrap();
    indexes
}

/// Makes databases with these entries.
fn log_of(dir: &Path, databases: &[std::ops::Range<u64>]) -> SledOptions {
    for (generation, indexes) in (1..).zip(databases) {
        let path = database::path_in(dir, generation);
        let database = database::create(&path, &Space { bytes: 1 << 20, prealloc: None }).unwrap();
        fill(database, &path, indexes.clone());
    }
    SledOptions { dir: dir.to_owned(), database_bytes: 1 << 20 }
}

/// Otherwise the database would stay, and its entries would reappear among newer ones.
#[test]
fn an_unreadable_database_is_told_of_unless_records_follow() {
    for (next, is_told) in [(0..0, true), (20..30, false)] {
        let dir = tempfile::tempdir().unwrap();
        let options = log_of(dir.path(), &[1..10, 10..20, next]);
        let conf = database::path_in(dir.path(), 2).join("conf");
        fs::write(&conf, vec![0xff; fs::read(&conf).unwrap().len()]).unwrap();
        let scanned = SledBackend::open(options).unwrap().scan(&mut |_| ControlFlow::Continue(()));
        assert_eq!(scanned.is_err_and(|error| error.is_corruption()), is_told);
    }
}

#[test]
fn a_database_shows_all_of_its_records_or_none() {
    let dir = tempfile::tempdir().unwrap();
    let options = log_of(dir.path(), &[0..100, 0..0]);
    let (file, mut seen) = (database::path_in(dir.path(), 1).join("db"), 0);
    let mut fail_from_now_on = |_| {
        File::create(&file).unwrap();
        seen += 1;
        ControlFlow::Continue(())
    };
    SledBackend::open(options).unwrap().scan(&mut fail_from_now_on).unwrap();
    assert_eq!(seen, 100);
}

#[test]
fn purged_databases_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().to_owned(), database_bytes: 10_000 };
    let mut backend = SledBackend::open(options).unwrap();
    (1..=6).for_each(|index| assert_eq!(put(&mut backend, index, 8000), index as usize));
    backend.drop_below(6).unwrap();
    put(&mut backend, 7, 8000);
    backend.close();
    let mut left: Vec<_> =
        fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    left.sort();
    // Generation 8 is the spare.
    assert_eq!(left, [6, 7, 8].map(|generation| backend.databases.path(generation)));
    assert_eq!(found(dir.path()), [6, 7]);
}

#[test]
fn small_records_and_large_batches_fill_one_segment_each() {
    for (len, batch, batches) in [(2_000, 1, 2_500), (60_000, 70, 3)] {
        let dir = tempfile::tempdir().unwrap();
        let database_bytes = limits::LOG_DATABASE_BYTES;
        let options = SledOptions { dir: dir.path().to_owned(), database_bytes };
        let mut backend = SledBackend::open(options).unwrap();
        let entry = |index| {
            let id = EntryId { term: 1, node: NodeId(1), index };
            Entry { id, kind: 0, body: Bytes::from(vec![7; len]) }
        };
        for entries in Vec::from_iter((0..batch * batches).map(entry)).chunks(batch as usize) {
            backend.write(&Packer::default().pack(entries)).unwrap();
            backend.sync().unwrap();
        }
        let first = fs::read(backend.databases.path(1).join("db")).unwrap();
        let used = first.iter().rposition(|byte| *byte != 0).unwrap();
        assert!((7 << 20..8 << 20).contains(&used), "{used} bytes with entries of {len}");
        backend.close();
    }
}

#[test]
fn a_spare_whose_last_sync_failed_goes_and_the_log_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().to_owned(), database_bytes: 10_000 };
    let mut backend = SledBackend::open(options).unwrap();
    put(&mut backend, 1, 8000);
    backend.spare.take().unwrap().take().unwrap().unwrap();
    let opener = std::thread::spawn(|| Err(StorageError::sync("it")(io::Error::other("EIO"))));
    backend.spare = Some(Spare { opener, wanted: Arc::default() });
    put(&mut backend, 2, 8000);
    assert!(!backend.databases.path(2).exists());
    backend.close();
    assert_eq!(found(dir.path()), [1, 2]);
}

/// sled has one pool of I/O threads per process, and each `flush_async` occupies one of them while
/// it waits for another. The log must leave that pool to a program that embeds a node.
#[test]
fn a_program_that_opens_a_log_can_use_flush_async_itself() {
    const FLUSHERS: u8 = 3;
    let dir = tempfile::tempdir().unwrap();
    let options = SledOptions { dir: dir.path().join("log"), database_bytes: 1 << 20 };
    let mut backend = SledBackend::open(options).unwrap();
    put(&mut backend, 1, 1000);

    let (finished, results) = std::sync::mpsc::channel();
    for flusher in 0..FLUSHERS {
        let (path, finished) = (dir.path().join(format!("own-{flusher}")), finished.clone());
        std::thread::spawn(move || {
            let db = ::sled::Config::new().path(path).flush_every_ms(None).open().unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            for key in 0..200_u8 {
                db.insert([key], &b"value"[..]).unwrap();
                runtime.block_on(db.flush_async()).unwrap();
            }
            drop(db);
            finished.send(()).unwrap();
        });
    }
    drop(finished);
    for _ in 0..FLUSHERS {
        results.recv_timeout(Duration::from_secs(60)).expect("flush_async hangs");
    }
    put(&mut backend, 2, 1000);
}
