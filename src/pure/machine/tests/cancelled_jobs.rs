//! The limits on the notes of cancelled jobs, and their stored form.

use super::batch;
use super::filters::World;
use super::stored::sample;
use super::subjects::{CHANNEL, world_with};
use crate::machine::{Batch, CancelledJobs, Command, Machine};
use crate::types::{Name, Qos, Seq, Start, Subscription, Tenure, Timestamp};

/// A channel with two proxies, and their names.
fn world() -> (World, [Name; 2]) {
    let mut world = world_with(&[]);
    let names = ["p", "q"].map(|name| Name::new(name).unwrap());
    let create = Command::CreateProxy {
        channel: CHANNEL,
        name: names[1].clone(),
        start: Start::New,
        admin: None,
        qos: Qos::default(),
        types: Subscription::default(),
    };
    world.apply(create).unwrap();
    (world, names)
}

/// Each job has the id `job-SEQ`.
fn note(world: &World, proxy: &Name, keep_ms: u64, seqs: &[Seq]) -> Command {
    let proxy = world.machine.channel(CHANNEL).unwrap().proxy(proxy).unwrap();
    let jobs = seqs.iter().map(|seq| (*seq, CancelledJobs::hash_of(&format!("job-{seq}"))));
    Command::NoteCancelled(Box::new(CancelledJobs { proxy, keep_ms, jobs: jobs.collect() }))
}

fn noted(world: &World, proxy: &Name, after_ms: u64) -> Vec<Seq> {
    let now = world.machine.stamp().plus_millis(after_ms);
    let with_id = |seq| world.machine.cancelled_with_id(CHANNEL, proxy, &format!("job-{seq}"), now);
    (1..10).flat_map(with_id).collect()
}

#[test]
fn a_note_lasts_for_its_time_or_until_its_channel_goes() {
    let (mut world, [first, second]) = world();
    world.apply(note(&world, &first, 60_000, &[1, 2])).unwrap();
    assert_eq!(noted(&world, &first, 59_999), [1, 2]);
    assert!(noted(&world, &first, 60_000).is_empty() && noted(&world, &second, 0).is_empty());
    world.apply(Command::DeleteChannel { channel: CHANNEL }).unwrap();
    assert!(noted(&world, &first, 0).is_empty());
}

#[test]
fn the_oldest_notes_of_the_proxy_with_the_most_go_first() {
    let (mut world, [first, second]) = world();
    world.apply(note(&world, &first, u64::MAX, &[1, 2, 3, 4, 5])).unwrap();
    assert_eq!(noted(&world, &first, 0), [2, 3, 4, 5]);
    world.apply(note(&world, &second, u64::MAX, &[6, 7, 8])).unwrap();
    assert_eq!([noted(&world, &first, 0), noted(&world, &second, 0)], [[3, 4, 5], [6, 7, 8]]);
}

#[test]
fn stored_notes_are_read() {
    let (mut world, [first, _]) = world();
    let command = note(&world, &first, 60_000, &[1]);
    assert_eq!(command.since(), 18);
    world.apply(command.clone()).unwrap();
    let entry = batch(Tenure(0), Timestamp(0), vec![command]);
    assert_eq!(Batch::decode(sample("entry-cancelled-jobs", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-37", &world.machine.encode());
    let hash = world.machine.hash();
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], world.machine.hash()), (37, hash));
    assert_eq!(noted(&world, &first, 0), [1]);
}
