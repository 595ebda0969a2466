//! The stored samples of the snapshot versions and the commands of protocol 19. `stored.rs` says how they are
//! written.

use super::filters::{PROXY, World};
use super::stored::sample;
use super::subjects::{CHANNEL, add_proxy, channel, publish};
use super::{batch, duplicates};
use crate::machine::{Batch, Command, Machine};
use crate::types::{
    DedupKey, Event, Name, Outcome, QosKey, Start, Subscription, Tenure, Timestamp,
};

/// The stored state of this version, which must be that of `world`.
fn stored(world: &World, version: u8) -> World {
    let bytes = sample(&format!("machine-version-{version}"), &world.machine.encode());
    assert_eq!(bytes[4], version);
    World { machine: Machine::decode(&bytes).unwrap() }
}

#[test]
fn the_stored_entry_is_read() {
    let commands = vec![Command::BeginProtocol19, Command::ReleaseHold];
    let entry = batch(Tenure(0), Timestamp(8), commands);
    assert_eq!(Batch::decode(sample("entry-protocol-19", &entry.encode()).into()), Ok(entry));
}

#[test]
fn the_stored_snapshots_are_read() {
    let mut world = World::new(None);
    world.publish(11);
    world.apply(Command::BeginProtocol19).unwrap();
    let mut world = stored(&world, 40);
    assert!(world.machine.channel_by_name(&Name::default_channel()).unwrap().holds_unclaimed());
    assert_eq!(world.proxy().qos().value(QosKey::MAX_DELIVERIES), Some(0));

    let with_id = |body: &'static str| Event { dedup: Some(DedupKey(1)), ..Event::of_body(body) };
    publish(&mut world, &[with_id("placed")]);
    let mut world = stored(&world, 41);
    assert!(publish(&mut world, &[with_id("paid")]).refused.is_some());

    world.machine.hold_cluster().unwrap();
    let mut world = stored(&world, 42);
    assert!(world.machine.is_held());

    // In tests, a channel has room for ten dead letters.
    (1..=11).for_each(|seq| world.settle(seq, Outcome::DeadLettered));
    let world = stored(&world, 43);
    assert_eq!(world.machine.spent_jobs(CHANNEL), 1);
    assert!(world.machine.is_pending(PROXY, 11));
}

#[test]
fn the_stored_snapshot_with_events_that_were_passed_over_and_takers_is_read() {
    let mut world = World::new(None);
    world.apply(Command::BeginProtocol19).unwrap();
    world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
    // More bytes than the default history has.
    for _ in 0..65 {
        publish(&mut world, &[Event::of_body(vec![0_u8; 256 << 10])]);
    }
    add_proxy(&mut world, Subscription::default());
    let job = [Event { dedup: Some(DedupKey(1)), ..Event::of_body("job") }];
    let later = duplicates::add_proxy(&mut world, "later", Start::New);
    publish(&mut world, &job);
    world.apply(Command::DeleteProxy { proxy: later }).unwrap();
    let mut world = stored(&world, 44);
    assert!(publish(&mut world, &job).runs[0].duplicate);
    world.publish(1);
    assert!(channel(&world).keeps_passed_over() && channel(&world).retains(1));
}
