//! Schedules: which firings count, their limits, and their stored samples.

use super::filters::{World, define_bridge};
use super::stored::sample;
use super::time::{advance, set_time};
use super::{batch, block};
use crate::machine::{
    Batch, Command, Firing, Machine, Overdue, Publish, Reply, Schedule, ScheduleDefinition,
};
use crate::types::limits::SCHEDULES_BYTES_MAX;
use crate::types::{
    ChannelId, Code, Direction, LaneId, Name, Outcome, Qos, Subscription, Tenure, Timestamp,
};

const CHANNEL: ChannelId = ChannelId(2);
/// The first id after that of the world's proxy.
const REVISION: u64 = 4;

fn name() -> Name {
    Name::new("tick").unwrap()
}

fn set(expression: &str, bytes: usize, next: u64) -> Command {
    let definition = Box::new(ScheduleDefinition {
        expression: expression.into(),
        zone: "UTC".into(),
        no_overlap: true,
        template: vec![7; bytes].into(),
    });
    Command::SetSchedule {
        channel: CHANNEL,
        name: name(),
        definition,
        next: Timestamp(next),
        overdue: None,
    }
}

/// A firing of a schedule that has a time each microsecond.
fn fire(revision: u64, due: u64, time: u64) -> Command {
    let lane = LaneId { index: 4, position: 0 };
    let publish = Publish {
        channel: CHANNEL,
        lane,
        epoch: 0,
        first_sequence: 1,
        count: 1,
        events: block(&[2]),
    };
    Command::FireSchedule(Box::new(Firing {
        name: name(),
        revision,
        due: Timestamp(due),
        time: Timestamp(time),
        missed: time - due,
        next: Some(Timestamp(time + 1)),
        publish,
    }))
}

/// Gives the world's schedule a deadline of 1 ms.
fn set_deadline() -> Command {
    let Command::SetSchedule { channel, name, definition, next, overdue } = set("a", 1, 1) else {
        unreachable!()
    };
    Command::SetScheduleWithDeadline { channel, name, definition, next, overdue, deadline_ms: 1 }
}

fn run(revision: u64, number: u64) -> Command {
    let publish = Publish { first_sequence: number, ..fire(0, 0, 0).events().unwrap().clone() };
    Command::RunSchedule { name: name(), revision, publish: Box::new(publish) }
}

fn pause() -> Command {
    Command::PauseSchedule { channel: CHANNEL, name: name(), overdue: None }
}

fn resume(revision: u64, next: u64) -> Command {
    Command::ResumeSchedule {
        channel: CHANNEL,
        name: name(),
        revision,
        next: Some(Timestamp(next)),
    }
}

fn remove() -> Command {
    Command::RemoveSchedule { channel: CHANNEL, name: name() }
}

/// A world at time 9, whose schedule has been due since 1.
fn world() -> World {
    let mut world = World::new(None);
    world.machine.apply_batch(4, &batch(Tenure(0), Timestamp(9), vec![set("a", 1, 1)]));
    world
}

/// The next time, and the times that were fired, missed and overlapped.
fn progress(machine: &Machine) -> (Option<u64>, [u64; 3]) {
    let Schedule { next, fired, missed, overlapped, extras, .. } =
        *machine.schedule(CHANNEL, &name()).unwrap();
    assert_eq!(machine.check_ledger(), Ok(()));
    assert_eq!(machine.channel(CHANNEL).unwrap().accepted(), fired + extras.runs);
    (next.map(|next| next.0), [fired, missed, overlapped])
}

#[test]
fn each_time_is_fired_missed_or_overlapped_once() {
    let mut world = world();
    world.apply(fire(REVISION, 1, 3)).unwrap();
    for refused in
        [fire(REVISION, 1, 3), fire(REVISION, 5, 5), fire(REVISION, 4, 10), fire(1, 4, 4)]
    {
        assert_eq!(world.apply(refused), Err(Code::Fenced));
    }
    world.apply(fire(REVISION, 4, 4)).unwrap();
    assert_eq!(progress(&world.machine), (Some(5), [1, 2, 1]));
    world.settle(1, Outcome::Acked);
    world.apply(fire(REVISION, 5, 5)).unwrap();
    assert_eq!(progress(&world.machine), (Some(6), [2, 2, 1]));
}

#[test]
fn only_a_new_expression_or_a_pause_changes_the_next_time() {
    let mut world = world();
    world.apply(fire(REVISION, 1, 1)).unwrap();
    world.settle(1, Outcome::Acked);
    for (command, next) in [
        (set("a", 1, 7), Some(2)),
        (resume(REVISION, 7), Some(2)),
        (set("a", 2, 7), Some(2)),
        (set("b", 2, 1), Some(1)),
        // The old expression has fired this time.
        (fire(REVISION + 2, 1, 1), Some(2)),
        (pause(), None),
        (set("c", 2, 7), None),
        (resume(REVISION + 3, 8), Some(8)),
    ] {
        world.apply(command.clone()).unwrap();
        assert_eq!(progress(&world.machine), (next, [1, 0, 0]), "{command:?}");
    }
}

#[test]
fn a_pause_or_a_new_expression_counts_overdue_times_as_missed_once() {
    let mut world = world();
    for (mut command, due, next, missed) in [
        (set("a", 2, 4), 1, Some(1), 0),
        (set("b", 2, 4), 1, Some(4), 3),
        (set("c", 2, 5), 1, Some(5), 3),
        (pause(), 5, None, 6),
        (pause(), 5, None, 6),
    ] {
        if let Command::SetSchedule { overdue, .. } | Command::PauseSchedule { overdue, .. } =
            &mut command
        {
            *overdue = Some(Overdue { due: Timestamp(due), count: 3 });
        }
        world.apply(command).unwrap();
        assert_eq!(progress(&world.machine), (next, [0, missed, 0]));
    }
}

#[test]
fn schedules_are_limited_and_go_with_their_channel() {
    let mut world = world();
    assert_eq!(world.apply(set("a", SCHEDULES_BYTES_MAX + 1, 1)), Err(Code::NotAllowed));
    world.apply(set("a", SCHEDULES_BYTES_MAX, 1)).unwrap();
    world.apply(Command::DeleteChannel { channel: CHANNEL }).unwrap();
    assert!(!world.machine.has_schedules());
}

#[test]
fn the_stored_entry_and_snapshot_are_read() {
    let commands =
        vec![remove(), set("b", 3, 1), pause(), resume(REVISION + 1, 2), fire(REVISION + 1, 2, 4)];
    let entry = batch(Tenure(0), Timestamp(9), commands);
    assert_eq!(
        Batch::decode(sample("entry-schedules", &entry.encode()).into()).as_ref(),
        Ok(&entry)
    );
    let mut world = world();
    assert_eq!(world.machine.apply_batch(5, &entry), vec![Reply::Done; 5]);
    let stored = sample("machine-version-21", &world.machine.encode());
    assert_eq!(stored[4], 21);
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(machine.encode(), stored);
    assert_eq!(progress(&machine), (Some(5), [1, 2, 0]));
}

#[test]
fn times_fire_again_after_the_time_is_set_back() {
    let mut world = world();
    advance(&mut world, 5);
    world.apply(fire(REVISION, 1, 5000)).unwrap();
    world.settle(1, Outcome::Acked);
    assert_eq!(world.apply(set_time(-3, &[])), Err(Code::Fenced));
    world.apply(set_time(-3, &[(REVISION, 2001)])).unwrap();
    assert_eq!(world.apply(fire(REVISION, 2001, 2001)), Err(Code::Fenced));
    advance(&mut world, 6);
    world.apply(fire(REVISION, 2001, 2001)).unwrap();
    assert_eq!(progress(&world.machine), (Some(2002), [2, 4999, 0]));
}

#[test]
fn setting_the_time_drops_no_due_time_and_resumes_no_schedule() {
    let mut world = world();
    for offset_ms in [7, 3] {
        world.apply(set_time(offset_ms, &[(REVISION, 9000)])).unwrap();
        assert_eq!(progress(&world.machine).0, Some(1));
    }
    world.apply(pause()).unwrap();
    world.apply(set_time(0, &[(REVISION, 10)])).unwrap();
    assert_eq!(progress(&world.machine).0, None);
}

#[test]
fn the_proxy_of_a_bridge_causes_no_overlap_from_protocol_16_on() {
    let mut world = world();
    world.apply(define_bridge(Direction::Export, Qos::default(), Subscription::default())).unwrap();
    world.apply(fire(REVISION, 1, 1)).unwrap();
    world.settle(1, Outcome::Acked);
    world.apply(fire(REVISION, 2, 2)).unwrap();
    assert_eq!(progress(&world.machine).1, [1, 0, 1]);
    world.apply(Command::BeginProtocol16).unwrap();
    world.apply(fire(REVISION, 3, 3)).unwrap();
    world.apply(fire(REVISION, 4, 4)).unwrap();
    assert_eq!(progress(&world.machine).1, [2, 0, 2]);
    let (channel, _, schedule) = world.machine.schedules().next().unwrap();
    let (seq, proxy) = world.machine.overlap(channel, schedule).unwrap();
    assert_eq!((seq, proxy.name().as_str()), (2, "p"));
}

#[test]
fn a_time_is_missed_when_the_date_is_past_its_deadline() {
    let extras = |world: &World| world.machine.schedule(CHANNEL, &name()).unwrap().extras;
    let mut world = world();
    world.apply(set_deadline()).unwrap();
    advance(&mut world, 2);
    world.apply(set_time(3, &[(REVISION + 1, 5001)])).unwrap();
    world.apply(fire(REVISION + 1, 1, 3998)).unwrap();
    world.apply(fire(REVISION + 1, 3999, 3999)).unwrap();
    assert_eq!(progress(&world.machine), (Some(4000), [0, 3999, 0]));
    assert_eq!(extras(&world).late_since, Some(Timestamp(1)));
    world.apply(fire(REVISION + 1, 4000, 4000)).unwrap();
    assert_eq!(progress(&world.machine).1, [1, 3999, 0]);
    assert_eq!(extras(&world).late_since, None);
    world.apply(set("a", 1, 1)).unwrap();
    assert_eq!(extras(&world).deadline_ms, None);
}

#[test]
fn a_run_takes_no_time_and_its_pending_event_causes_an_overlap() {
    let mut world = world();
    world.apply(run(REVISION, 1)).unwrap();
    for refused in [run(REVISION, 1), run(1, 2)] {
        assert_eq!(world.apply(refused), Err(Code::Fenced));
    }
    world.apply(fire(REVISION, 1, 1)).unwrap();
    world.apply(pause()).unwrap();
    world.apply(run(REVISION, 2)).unwrap();
    assert_eq!(progress(&world.machine), (None, [0, 0, 1]));
}

#[test]
fn the_stored_entry_and_snapshot_with_a_deadline_and_a_run_are_read() {
    let commands = vec![set_deadline(), run(REVISION + 1, 1), fire(REVISION + 1, 1, 1)];
    let entry = batch(Tenure(0), Timestamp(5000), commands);
    let stored = sample("entry-schedule-runs", &entry.encode());
    assert_eq!(Batch::decode(stored.into()).as_ref(), Ok(&entry));
    let mut world = world();
    assert_eq!(world.machine.apply_batch(5, &entry), vec![Reply::Done; 3]);
    let stored = sample("machine-version-27", &world.machine.encode());
    assert_eq!(stored[4], 27);
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(machine.schedule(CHANNEL, &name()), world.machine.schedule(CHANNEL, &name()));
    assert_eq!(progress(&machine), (Some(2), [0, 1, 0]));
}
