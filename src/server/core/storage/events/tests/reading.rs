//! Reading many events at once, in any order, also from spill segments.

use super::*;
use crate::core::storage::SpillSegments;

/// Many blocks, in some of which an event is larger than a block; two thirds of them with
/// priorities.
fn scattered() -> Model {
    let size = |n: u64| if n.is_multiple_of(97) { 20_000 } else { 50 + n as usize * 37 % 700 };
    let one = |n: u64| {
        let key = key(n / 50, (n % 50) as u32);
        let priority = if n < 1_000 { 0 } else { (n * 7 % 11) as i16 - 5 };
        let event = Event { priority, ..Event::of_body(vec![n as u8; size(n)]) }.encode().unwrap();
        (key, Payload { event, ..payload(key) })
    };
    (0..3_000).map(one).collect()
}

fn stored(model: &Model) -> (MemDisk, EventStore) {
    let (disk, store) = create(1);
    // In two segments.
    for (last, upto) in [(29, key(30, 0)), (60, key(60, 0))] {
        let mut writer = store.writer();
        let alive: Keys = model.range(..upto).map(|(key, _)| *key).collect();
        for key in store.missing(&alive).iter() {
            writer.relocate(key, model[&key].clone()).unwrap();
        }
        writer.finish(Bytes::new(), at(last), Bytes::new(), &alive).unwrap();
    }
    (disk, store)
}

#[test]
fn events_are_found_whatever_is_asked_for_in_whatever_order() {
    let model = scattered();
    let (_disk, store) = stored(&model);
    let mut chance = fastrand::Rng::with_seed(5);
    for round in 0..60 {
        let one_in = [1, 2, 10, 300][round % 4];
        let all = (0..61).flat_map(|index| (0..51).map(move |position| key(index, position)));
        let mut keys: Vec<_> = all.filter(|_| chance.u32(0..one_in) == 0).collect();
        if round % 3 == 0 {
            chance.shuffle(&mut keys);
        }
        let found = store.read_all(&keys);
        assert_eq!(found.len(), keys.len());
        for (key, found) in keys.iter().zip(found) {
            assert_eq!(found.unwrap(), model.get(key).cloned(), "{key} in round {round}");
        }
    }
}

#[test]
fn damage_concerns_no_other_block() {
    let model = scattered();
    let keys: Vec<_> = model.keys().copied().collect();
    let mut chance = fastrand::Rng::with_seed(6);
    for round in 0..20 {
        let (disk, store) = stored(&model);
        let names = disk.list("events").unwrap();
        let name =
            format!("events/{}", names.iter().find(|name| name.starts_with("seg-")).unwrap());
        let len = disk.len(&name).unwrap() as usize;
        match round % 2 {
            0 => assert!(disk.flip_bit(&name, chance.usize(64..len * 4))),
            // The end is missing.
            _ => disk.create(&name, &disk.read(&name, 0, len / 2).unwrap()).unwrap(),
        }
        let found = store.read_all(&keys);
        let bad = found.iter().filter(|found| found.is_err()).count();
        let most = if round % 2 == 0 { 200 } else { 1_000 };
        assert!((1..most).contains(&bad), "{bad} are damaged in round {round}");
        assert!(!store.damage().peek().suspects.is_empty());
        for (key, found) in keys.iter().zip(found) {
            match found {
                Ok(found) => assert_eq!(found.as_ref(), model.get(key)),
                Err(error) => assert!(error.is_corruption(), "{error}"),
            }
        }
    }
}

fn segments(disk: &MemDisk) -> usize {
    disk.list("events").unwrap().iter().filter(|name| name.starts_with("seg-")).count()
}

#[test]
fn a_snapshot_takes_over_spill_segments() {
    let (disk, store) = create(1);
    let spill = SpillSegments::new(store.clone());
    let keys = |indexes: std::ops::Range<u64>| -> Vec<PayloadKey> {
        indexes.flat_map(|index| (0..9).map(move |position| key(index, position))).collect()
    };
    for part in [0..10, 10..20, 20..30] {
        spill.put(&model(&keys(part))).unwrap();
    }
    let all = keys(0..30);
    let expected: Vec<_> = all.iter().map(|key| Some(payload(*key))).collect();
    assert_eq!(spill.read_all(&all), expected);
    assert!(!store.holds(all[0]), "nothing here counts");
    assert_eq!(segments(&reopen_files(&disk)), 0, "a crash takes it away");

    // The first part has been settled, the last came later.
    let alive: Keys = keys(12..25).into_iter().collect();
    let mut writer = store.writer();
    writer.take_over(&spill, &alive).unwrap();
    assert!(writer.missing(&alive).is_empty());
    writer.finish(Bytes::new(), at(24), Bytes::new(), &alive).unwrap();
    spill.leave(24);
    assert_eq!(spill.read_all(&all)[..180], vec![None; 180]);
    assert_eq!(spill.read_all(&all)[180..], expected[180..], "it ends beyond the snapshot");
    assert_eq!(segments(&disk), 2);
    let again = reopen(&disk.crash(Keep::Nothing, 0), 1);
    check_holds(&again, &model(&keys(12..25)));

    // What the store has is not taken over again: a key lies in one segment.
    let alive: Keys = keys(20..30).into_iter().collect();
    let mut writer = store.writer();
    writer.take_over(&spill, &alive).unwrap();
    writer.finish(Bytes::new(), at(40), Bytes::new(), &alive).unwrap();
    spill.leave(40);
    assert_eq!((spill.bytes(), segments(&disk)), (0, 2));
    check_holds(&store, &model(&keys(20..30)));
}

/// The log has it still, and must not be purged for the sake of a copy that is known to be bad.
#[test]
fn a_damaged_spill_segment_is_not_taken_over() {
    let (disk, store) = create(1);
    let spill = SpillSegments::new(store.clone());
    let (bad, good) = ([key(1, 0), key(1, 1)], [key(2, 0)]);
    spill.put(&model(&bad)).unwrap();
    let segment = disk.paths().into_iter().find(|path| path.contains("/seg-")).unwrap();
    assert!(disk.flip_bit(&segment, 8 * 100));
    spill.put(&model(&good)).unwrap();
    assert_eq!(spill.read_all(&[bad[0], good[0]]), [None, Some(payload(good[0]))]);

    let alive: Keys = bad.into_iter().chain(good).collect();
    let mut writer = store.writer();
    writer.take_over(&spill, &alive).unwrap();
    assert_eq!(Vec::from_iter(writer.missing(&alive).iter()), bad);
}

/// The disk after a crash and a start.
fn reopen_files(disk: &MemDisk) -> MemDisk {
    let disk = disk.crash(Keep::Everything, 0);
    reopen(&disk, 1);
    disk
}

#[test]
fn a_failed_sync_is_not_repeated() {
    let (disk, store) = create(1);
    let spill = SpillSegments::new(store.clone());
    let alive = [key(1, 0), key(1, 1)];
    spill.put(&model(&alive)).unwrap();
    disk.cut_power_after(0);
    let alive: Keys = alive.into_iter().collect();
    assert!(store.writer().take_over(&spill, &alive).is_err());
    assert_eq!(spill.bytes(), 0);
}
