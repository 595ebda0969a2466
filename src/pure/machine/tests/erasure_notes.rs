//! The checksums of erasures, and their stored forms.

use super::batch;
use super::stored::sample;
use super::subjects::{channel, world_with};
use crate::machine::{Batch, Command, ErasureNote, Machine, UserData};
use crate::types::{Name, Tenure, Timestamp};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn note(channel: &str, key: &str, results: &[&str]) -> Command {
    Command::NoteErasure(Box::new(ErasureNote {
        channel: name(channel),
        text: key.into(),
        is_by_key: true,
        forwarded: vec![name("failed")],
        barred: vec![name("audit")],
        results: results.iter().map(|text| name(text)).collect(),
    }))
}

#[test]
fn an_erasure_changes_the_checksum_of_each_channel_that_it_searches() {
    let mut world = world_with(&[]);
    let checksums = |machine: &Machine| {
        ["q", "q.dead", "q.results", "other"].map(|it| machine.erasure_checksum(&name(it)))
    };
    world.apply(note("q", "ann", &["q.results"])).unwrap();
    let first = world.machine.erasure_checksum(&name("q"));
    assert_eq!(checksums(&world.machine), [first, first, first, None]);
    world.apply(note("q.dead", "ann", &[])).unwrap();
    let second = world.machine.erasure_checksum(&name("q"));
    assert_eq!(checksums(&world.machine), [second, second, first, None]);
    assert!(first.is_some() && second.is_some() && first != second);
}

#[test]
fn only_the_checksums_of_removed_channels_make_room() {
    let mut world = world_with(&[]);
    let own = channel(&world).name().to_string();
    for channel in [&own, "gone-1", "gone-2", "gone-2", "gone-3", "gone-4"] {
        world.apply(note(channel, "ann", &[])).unwrap();
    }
    let is_kept = |it| world.machine.erasure_checksum(&name(it)).is_some();
    assert_eq!([&own, "gone-1", "gone-4"].map(is_kept), [true, false, true]);
}

#[test]
fn the_key_is_stored_in_the_log_and_not_in_the_state() {
    let mut world = world_with(&[]);
    let mut command = note("q", "planted", &["q.results"]);
    assert_eq!(command.since(), 19);
    world.apply(command.clone()).unwrap();
    let entry = batch(Tenure(0), Timestamp(0), vec![command.clone()]);
    assert_eq!(Batch::decode(sample("entry-erasure-note", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-46", &world.machine.encode());
    assert!(!stored.windows(7).any(|bytes| bytes == b"planted"));
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(
        (stored[4], machine.hash(), machine.erasure_checksum(&name("q")).is_some()),
        (46, world.machine.hash(), true)
    );
    command.hide(&[UserData::Selection]);
    assert_eq!(command, note("q", "", &["q.results"]));
}
