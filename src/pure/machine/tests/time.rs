//! Setting the time: which dates are converted, and the stored samples.

use proptest::prelude::*;

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use crate::machine::{Batch, Command, Machine, Publish, TimeOffset};
use crate::types::{ChannelId, Event, LaneId, Start, Tenure, Timestamp};

const CHANNEL: ChannelId = ChannelId(2);
const LANE: LaneId = LaneId { index: 3, position: 0 };

/// `next_times` has revisions and microseconds.
pub fn set_time(offset_ms: i64, next_times: &[(u64, u64)]) -> Command {
    let next_times =
        next_times.iter().map(|(revision, next)| (*revision, Some(Timestamp(*next)))).collect();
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

fn set_time_back(offset_ms: i64) -> Command {
    let offset = TimeOffset::ZERO.plus_millis(offset_ms);
    Command::SetTimeBack { offset, next_times: Default::default() }
}

#[test]
fn setting_the_time_back_keeps_the_dates_that_were_right() {
    let mut world = World::new(None);
    // The log's time jumps by 50,000 ms after the second event, and again after the fourth.
    for (time_ms, offset_ms) in [
        (1000, None),
        (2000, None),
        (53_000, Some(-50_000)),
        (54_000, None),
        (105_000, Some(-100_000)),
    ] {
        advance(&mut world, time_ms);
        world.publish(1);
        if let Some(offset_ms) = offset_ms {
            world.apply(set_time_back(offset_ms)).unwrap();
        }
    }
    let channel = world.machine.channel(CHANNEL).unwrap();
    let date_ms = |seq| world.machine.calendar().date(channel.slot(seq).unwrap().accepted).0 / 1000;
    assert_eq!([1, 2, 3, 4, 5].map(date_ms), [1000, 2000, 3000, 4000, 5000]);
    for (from_ms, first) in [(500, 1), (2000, 2), (2001, 3), (3500, 4), (5000, 5)] {
        let proxy = *world.machine.proxies.keys().last().unwrap();
        world.apply(Command::Seek { proxy, start: Start::Time(from_ms) }).unwrap();
        assert_eq!(world.machine.proxies.values().last().unwrap().floor(), first, "{from_ms}");
    }
}

proptest! {
    #[test]
    fn a_start_by_date_skips_no_time_that_has_a_later_date(
        steps in prop::collection::vec((1u64..5000, -5000i64..5000), 1..80),
        date_ms in 900_000u64..1_200_000,
    ) {
        let mut world = World::new(None);
        let mut times = vec![1_000_000];
        let mut offset_ms = 0;
        for (passed_ms, by_ms) in steps {
            times.push(times[times.len() - 1] + passed_ms);
            advance(&mut world, times[times.len() - 1]);
            offset_ms += by_ms;
            let command = if by_ms < 0 { set_time_back(offset_ms) } else { set_time(offset_ms, &[]) };
            world.apply(command).unwrap();
            let machine = &world.machine;
            prop_assert_eq!(machine.calendar().date(machine.stamp()), machine.date());
        }
        let calendar = world.machine.calendar();
        let Start::Time(first_ms) = calendar.log_start(Start::Time(date_ms)) else { unreachable!() };
        prop_assert!(calendar.date_ms(first_ms) >= date_ms);
        for skipped in times.into_iter().filter(|time_ms| *time_ms < first_ms) {
            prop_assert!(calendar.date_ms(skipped) < date_ms);
        }
    }
}

#[test]
fn the_stored_entry_and_snapshot_of_a_time_that_was_set_back_are_read() {
    let entry = batch(Tenure(0), Timestamp(1_000_000), vec![set_time_back(-900)]);
    let stored = sample("entry-set-time-back", &entry.encode());
    assert_eq!(Batch::decode(stored.into()).as_ref(), Ok(&entry));
    let mut world = World::new(None);
    world.machine.apply_batch(4, &entry);
    let stored = sample("machine-version-32", &world.machine.encode());
    assert_eq!(stored[4], 32);
    let mut machine = Machine::decode(&stored).unwrap();
    assert_eq!(machine.encode(), stored);
    assert_eq!([99, 950].map(|time_ms| machine.calendar().date_ms(time_ms)), [99, 50]);
    machine.earlier_offsets = None;
    assert_ne!(machine.hash(), world.machine.hash());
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
