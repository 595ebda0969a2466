//! Setting the time: which dates are converted, and the stored samples.

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use crate::machine::{Batch, Command, Machine, Publish, TimeOffset};
use crate::types::{ChannelId, Event, LaneId, Start, Tenure, Timestamp};

const CHANNEL: ChannelId = ChannelId(2);
const LANE: LaneId = LaneId { index: 3, position: 0 };

/// `next_times` has revisions and microseconds.
pub fn set_time(offset_ms: i64, next_times: &[(u64, u64)]) -> Command {
    let next_times = next_times.iter().map(|(of, next)| (*of, Some(Timestamp(*next)))).collect();
    Command::SetTime { offset: TimeOffset::ZERO.plus_millis(offset_ms), next_times }
}

pub fn advance(world: &mut World, to_ms: u64) {
    let entry = batch(world.machine.tenure(), Timestamp(to_ms * 1000), Vec::new());
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
}

fn publish(world: &mut World, start_ms: u64, stop_ms: u64) {
    let event = Event { start_ms, stop_ms, ..Event::of_body("x") }.encode().unwrap();
    let events = [&(event.len() as u32).to_le_bytes()[..], &event.as_bytes()[..]].concat().into();
    let lane = world.machine.lane(LANE).unwrap();
    let publish = Publish {
        channel: CHANNEL,
        lane: LANE,
        epoch: lane.epoch(),
        first_sequence: lane.next_sequence(),
        count: 1,
        events,
    };
    world.apply(Command::Publish(publish)).unwrap();
}

/// The start and stop of each event, in milliseconds of the log's time.
fn times(world: &World) -> Vec<(u64, u64)> {
    let channel = world.machine.channel(CHANNEL).unwrap();
    let slots = (channel.first_seq()..channel.next_seq()).map(|seq| channel.slot(seq).unwrap());
    slots.map(|slot| (slot.mark.start.0 / 1000, slot.mark.stop.0 / 1000)).collect()
}

#[test]
fn dates_are_converted_once_at_acceptance() {
    let mut world = World::new(None);
    advance(&mut world, 1000);
    publish(&mut world, 1010, 1020);
    world.apply(set_time(-900, &[])).unwrap();
    assert_eq!(world.machine.stamp(), Timestamp(1_000_000));
    assert_eq!(world.machine.date(), Timestamp(100_000));
    publish(&mut world, 110, 120);
    publish(&mut world, 0, 0);
    world.apply(set_time(5000, &[])).unwrap();
    publish(&mut world, 6010, 6020);
    // A stop time from before the log's time began has passed, and does not mean "never".
    publish(&mut world, 0, 7);
    assert_eq!(times(&world), [(1010, 1020), (1010, 1020), (0, 0), (1010, 1020), (0, 1)]);
}

#[test]
fn a_seek_takes_a_date() {
    let mut world = World::new(None);
    for ms in [1000, 2000] {
        advance(&mut world, ms);
        world.publish(1);
    }
    world.apply(set_time(-900, &[])).unwrap();
    let seek = |ms| Command::Seek { proxy: PROXY, start: Start::Time(ms) };
    assert!(world.apply(seek(1500)).is_err());
    world.apply(seek(500)).unwrap();
    assert_eq!(world.proxy().floor(), 2);
}

#[test]
fn best_effort_channels_follow_the_offset() {
    let mut world = World::new(Some(1));
    let mut transient = world.transient();
    world.apply(set_time(-900, &[])).unwrap();
    assert!(!transient.machine.mirrors(&world.machine));
    transient.machine.mirror(&world.machine);
    publish(&mut transient, 110, 120);
    assert_eq!(times(&transient), [(1010, 1020)]);
}

#[test]
fn the_stored_entry_and_snapshot_are_read() {
    let entry = batch(Tenure(0), Timestamp(1_000_000), vec![set_time(-900, &[(4, 5)])]);
    let stored = sample("entry-set-time", &entry.encode());
    assert_eq!(Batch::decode(stored.into()).as_ref(), Ok(&entry));
    let mut world = World::new(None);
    world.machine.apply_batch(4, &entry);
    let stored = sample("machine-version-24", &world.machine.encode());
    assert_eq!(stored[4], 24);
    let mut machine = Machine::decode(&stored).unwrap();
    assert_eq!(machine.encode(), stored);
    assert_eq!(machine.date(), Timestamp(100_000));
    machine.time_offset = Some(TimeOffset::ZERO);
    assert_ne!(machine.hash(), world.machine.hash());
}
