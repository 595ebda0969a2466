//! The snapshot that moves a page's events from segments into the page's file.

use std::path::Path;

use bytes::Bytes;

use super::{EventStore, Keys, at, create, key, payload, reopen, snapshot};
use crate::core::storage::{SpillSegments, StorageError};
use crate::support::env::disk::{Disk, Keep, MemDisk};
use crate::types::PayloadKey;

const PAGE: PayloadKey = PayloadKey { index: 15, position: 0 };

fn events() -> Vec<PayloadKey> {
    (1..5).map(|index| key(index, 0)).collect()
}

/// A store whose snapshot holds the events in a segment.
fn unsealed() -> MemDisk {
    let (disk, store) = create(1);
    snapshot(&store, 10, &events()).unwrap();
    disk
}

fn seal(store: &EventStore) -> Result<(), StorageError> {
    let mut writer = store.writer();
    let read = |keys: &[PayloadKey]| keys.iter().map(|key| Some(payload(*key))).collect();
    assert!(writer.write_page(PAGE, (&events().into_iter().collect(), 500), &read)?);
    writer.finish(Bytes::new(), at(20), Bytes::from_static(b"sealed"), &Keys::default()).map(drop)
}

fn check_reads(store: &EventStore, keys: &[PayloadKey]) {
    for key in keys {
        assert_eq!(store.read(*key).unwrap(), Some(payload(*key)), "{key}");
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_seal_leaves_every_event() {
    for keep in [Keep::Nothing, Keep::Some, Keep::Everything] {
        for after in 0.. {
            let disk = unsealed();
            let store = reopen(&disk, 1);
            disk.cut_power_after(after);
            let is_done = seal(&store).is_ok();
            let store = reopen(&disk.crash(keep, after), 1);
            if store.current().unwrap().last == at(10) {
                assert!(!is_done, "after {after} operations");
                check_reads(&store, &events());
                seal(&store).unwrap();
            }
            // The segment goes with the older snapshot.
            store.double().unwrap();
            assert!(!store.holds(events()[0]), "after {after} operations");
            check_reads(&store, &[events(), vec![PAGE]].concat());
            if is_done {
                break;
            }
        }
    }
}

/// Writes the page as its events leave the cache.
fn write_early(spill: &SpillSegments) -> Result<bool, StorageError> {
    let read = |keys: &[PayloadKey]| keys.iter().map(|key| Some(payload(*key))).collect();
    spill.put_page(PAGE, (&events().into_iter().collect(), 500), &read)
}

/// Builds a snapshot that lists the page, and reads none of its events.
fn adopt(store: &EventStore, spill: &SpillSegments) -> Result<(), StorageError> {
    let mut writer = store.writer();
    assert!(writer.adopt_page(spill, PAGE));
    writer.finish(Bytes::new(), at(20), Bytes::from_static(b"sealed"), &Keys::default())?;
    spill.leave(20);
    Ok(())
}

#[test]
fn a_page_that_was_written_before_its_snapshot_survives_a_power_cut_at_any_step() {
    for keep in [Keep::Nothing, Keep::Some, Keep::Everything] {
        for after in 0.. {
            let (disk, store) = create(1);
            let spill = SpillSegments::new(store.clone());
            disk.cut_power_after(after);
            let is_done = write_early(&spill).and_then(|_| adopt(&store, &spill)).is_ok();
            let store = reopen(&disk.crash(keep, after), 1);
            if store.current().is_none() {
                assert!(!is_done, "after {after} operations");
                seal(&store).unwrap();
            }
            check_reads(&store, &[events(), vec![PAGE]].concat());
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_page_that_waits_for_its_snapshot_is_readable_and_delays_no_erasure() {
    let (disk, store) = create(1);
    let spill = SpillSegments::new(store.clone());
    assert!(write_early(&spill).unwrap());
    snapshot(&store, 10, &[]).unwrap();
    spill.leave(10);
    assert_eq!(
        spill.read_all(&events()),
        Vec::from_iter(events().into_iter().map(payload).map(Some))
    );
    assert!(store.has_erased(&[]));

    // The page has ended before the next snapshot.
    snapshot(&store, 20, &[]).unwrap();
    assert!(!store.has_erased(&[]));
    spill.leave(20);
    store.clear_leftovers().unwrap();
    assert!(store.has_erased(&[]) && !disk.paths().iter().any(|path| path.contains("/page-")));
}

#[test]
fn a_page_that_was_damaged_before_its_snapshot_is_written_again() {
    let (disk, store) = create(1);
    let spill = SpillSegments::new(store.clone());
    assert!(write_early(&spill).unwrap());
    let file = disk.paths().into_iter().find(|path| path.contains("/page-")).unwrap();
    assert!(disk.flip_bit(&file, 8 * 100));
    assert_eq!(spill.read_all(&events()[..1]), [None]);
    assert!(!store.writer().adopt_page(&spill, PAGE));
    seal(&store).unwrap();
    check_reads(&store, &events());
}

#[test]
fn the_stored_snapshot_with_a_page_is_read() {
    let samples =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/samples/events-with-page");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !samples.exists() {
        let (disk, store) = create(1);
        seal(&store).unwrap();
        std::fs::create_dir(&samples).unwrap();
        for name in disk.list("events").unwrap() {
            let bytes = disk.read_all(&format!("events/{name}")).unwrap();
            std::fs::write(samples.join(name), bytes).unwrap();
        }
    }
    let (disk, _) = create(1);
    for file in std::fs::read_dir(samples).unwrap().map(Result::unwrap) {
        let path = format!("events/{}", file.file_name().display());
        disk.create(&path, &std::fs::read(file.path()).unwrap()).unwrap();
    }
    let store = reopen(&disk, 1);
    assert_eq!(store.read_machine(&store.current().unwrap()).unwrap(), "sealed");
    check_reads(&store, &[events(), vec![PAGE]].concat());
}
