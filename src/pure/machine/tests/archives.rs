//! The records of archives, lanes for one proxy, a restore that keeps its history, and their stored forms.

use super::batch;
use super::filters::World;
use super::stored::sample;
use super::subjects::{CHANNEL, REPLACE, channel, event, next_publish, publish, world_with};
use crate::machine::{ArchiveNote, ArchiveTroubles, Batch, Command, Machine};
use crate::types::{
    ClusterId, Code, DedupKey, Event, Name, Qos, QosKey, Start, Subscription, Tenure, Timestamp,
    limits,
};

fn note(url: &str, index: u64, restorable_ms: Option<u64>) -> Command {
    let restorable = restorable_ms.map(|ms| Timestamp(0).plus_millis(ms));
    let time = restorable.unwrap_or_default();
    Command::NoteArchive(Box::new(ArchiveNote { url: url.into(), index, time, restorable }))
}

fn apply_at(world: &mut World, ms: u64, command: Command) {
    let entry = batch(Tenure(0), Timestamp(0).plus_millis(ms), vec![command]);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
}

fn restrict(world: &World) -> Command {
    Command::RestrictLane { lane: next_publish(world, &[]).lane, proxy: world.proxy().id() }
}

#[test]
fn the_lag_counts_from_the_furthest_note_or_else_from_the_first() {
    let mut world = world_with(&[]);
    let mut after = |ms, command| {
        apply_at(&mut world, ms, command);
        let (_, record) = world.machine.archives().next().unwrap();
        (record.index, record.lag_ms(world.machine.stamp()))
    };
    assert_eq!(after(1000, note("a", 1, None)), (1, 0));
    assert_eq!(after(5000, note("a", 2, None)), (2, 4000));
    assert_eq!(after(6000, note("a", 4, Some(5500))), (4, 500));
    // A second archiver that is behind, and one that claims the future.
    assert_eq!(after(7000, note("a", 3, Some(2000))), (4, 1500));
    assert_eq!(after(8000, note("a", 99, Some(99_000))), (9, 0));
}

#[test]
fn archives_are_limited_and_a_copy_has_none() {
    let mut world = world_with(&[]);
    for nth in 0..limits::ARCHIVES_MAX {
        world.apply(note(&nth.to_string(), 1, None)).unwrap();
    }
    assert_eq!(world.apply(note("more", 1, None)), Err(Code::NotAllowed));
    assert_eq!(world.apply(Command::ForgetArchive { url: "more".into() }), Err(Code::BadRequest));
    world.apply(Command::ForgetArchive { url: "0".into() }).unwrap();
    world.apply(note("more", 1, None)).unwrap();
    world.machine.make_copy(ClusterId(2));
    assert_eq!(world.machine.archives().count(), 0);
}

fn troubles() -> ArchiveTroubles {
    ArchiveTroubles { lacks_objects: true, pruning_failure: Some("refused".into()) }
}

fn note_troubles(url: &str, troubles: ArchiveTroubles) -> Command {
    Command::NoteArchiveTroubles { url: url.into(), troubles: Box::new(troubles) }
}

#[test]
fn troubles_last_until_they_end_or_their_archive_is_forgotten() {
    let mut world = world_with(&[]);
    world.apply(note_troubles("a", troubles())).unwrap();
    assert_eq!(world.machine.archive_troubles("a"), ArchiveTroubles::default());
    let forget = Command::ForgetArchive { url: "a".into() };
    for end in [note_troubles("a", ArchiveTroubles::default()), forget] {
        world.apply(note("a", 1, Some(0))).unwrap();
        world.apply(note_troubles("a", troubles())).unwrap();
        world.apply(note("a", 2, Some(0))).unwrap();
        assert_eq!(world.machine.archive_troubles("a"), troubles());
        world.apply(end).unwrap();
        assert_eq!(world.machine.archive_troubles("a"), ArchiveTroubles::default());
    }
}

#[test]
fn a_restored_cluster_has_no_restorable_moment_and_keeps_its_lag() {
    let mut world = world_with(&[]);
    apply_at(&mut world, 1000, note("a", 1, None));
    apply_at(&mut world, 6000, note("a", 2, Some(5500)));
    world.machine.hold_cluster().unwrap();
    let (_, record) = world.machine.archives().next().unwrap();
    assert_eq!((record.restorable, record.lag_ms(Timestamp(0).plus_millis(7000))), (None, 1500));
}

#[test]
fn stored_troubles_of_archives_are_read() {
    let mut world = world_with(&[]);
    let command = note_troubles("a", troubles());
    assert_eq!(command.since(), 19);
    world.apply(note("a", 1, Some(0))).unwrap();
    world.apply(command.clone()).unwrap();
    let entry = batch(Tenure(0), Timestamp(0), vec![command]);
    assert_eq!(Batch::decode(sample("entry-archive-troubles", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-45", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(
        (stored[4], machine.hash(), machine.archive_troubles("a")),
        (45, world.machine.hash(), troubles())
    );
}

#[test]
fn a_restricted_lane_changes_nothing_for_other_proxies() {
    let mut world = world_with(&[REPLACE]);
    let name = Name::new("q").unwrap();
    let create = Command::CreateProxy {
        channel: CHANNEL,
        name: name.clone(),
        start: Start::New,
        admin: None,
        qos: Qos::default(),
        types: Subscription::default(),
    };
    world.apply(create).unwrap();
    let job = Event { dedup: Some(DedupKey(7)), ..event("order", 60_000) };
    publish(&mut world, std::slice::from_ref(&job));
    world.apply(restrict(&world)).unwrap();
    let published = publish(&mut world, &[job.clone(), job.clone()]);
    assert_eq!(
        Vec::from_iter(published.runs.iter().map(|run| (run.count, run.duplicate))),
        [(2, false)]
    );
    let other = channel(&world).proxy(&name).unwrap();
    let pending = |proxy| [1, 2, 3].map(|seq| world.machine.is_pending(proxy, seq));
    assert_eq!([pending(world.proxy().id()), pending(other)], [[true; 3], [true, false, false]]);

    world.apply(Command::DeleteProxy { proxy: world.proxy().id() }).unwrap();
    let orphaned = Command::Publish(next_publish(&world, &[job]));
    assert_eq!(world.apply(orphaned), Err(Code::UnknownProxy));
}

#[test]
fn a_kept_history_outlasts_its_retention() {
    let mut world = world_with(&[(QosKey::RETENTION, 1000)]);
    world.publish(2);
    let limits = world.machine.age_limits();
    assert_eq!(
        Vec::from_iter(limits.iter().map(|limit| (&limit.property[..], limit.ms))),
        [("retention", 1000)]
    );
    let later = Timestamp(0).plus_millis(86_400_000);
    apply_at(&mut world, 1, Command::Checkpoint);
    assert!(channel(&world).has_old_history(later));
    world.machine.keep_history().unwrap();
    assert!(!channel(&world).has_old_history(later) && world.machine.age_limits().is_empty());
}

#[test]
fn stored_archives_and_restrictions_are_read() {
    let mut world = world_with(&[]);
    let forget = Command::ForgetArchive { url: "b".into() };
    let commands = vec![note("a", 1, Some(0)), note("b", 1, None), forget, restrict(&world)];
    for command in &commands {
        assert_eq!(command.since(), 18);
        world.apply(command.clone()).unwrap();
    }
    let entry = batch(Tenure(0), Timestamp(0), commands);
    assert_eq!(Batch::decode(sample("entry-archives", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-38", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(
        (stored[4], machine.hash(), machine.archives().count()),
        (38, world.machine.hash(), 1)
    );
}
