//! The channel of attempts, which follows `job_history`, and the longer record of outcomes.

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use super::subjects::{CHANNEL, channel, configure, sweep_at, world_with};
use crate::machine::{Batch, Channel, Command, Machine, Publish, RecordedOutcome, Target};
use crate::types::{
    Code, Event, LaneId, Name, Outcome, Qos, QosKey, Seq, Start, Subscription, Tenure, Timestamp,
};

const ON: (QosKey, i64) = (QosKey::JOB_HISTORY, 1);
const MINUTE: (QosKey, i64) = (QosKey::RETENTION, 60_000);

fn world(settings: &[(QosKey, i64)]) -> World {
    let mut world = world_with(&[]);
    world.apply(Command::BeginProtocol19).unwrap();
    configure(&mut world, settings);
    world
}

fn attempts(world: &World) -> Option<&Channel> {
    world.machine.attempts_of(channel(world).name())
}

fn note(world: &World, jobs: &[Seq]) -> Command {
    let event = |job: &Seq| Event::of_body("note").with_subject(job.to_string()).encode().unwrap();
    let (events, lane) = (Vec::from_iter(jobs.iter().map(event)), LaneId { index: 1, position: 9 });
    let notes = vec![Publish::without_lane(attempts(world).unwrap().id(), (lane, 1), &events)];
    Command::NoteAttempts { notes, jobs: jobs.to_vec() }
}

fn create(name: &str, has_history: bool) -> Command {
    let qos = Qos::from_iter(has_history.then_some((QosKey::JOB_HISTORY, Some(1))));
    Command::CreateChannel { name: Name::new(name).unwrap(), qos }
}

#[test]
fn attempts_follow_the_retention_of_their_channel_and_go_with_the_property() {
    let mut world = world(&[ON, MINUTE]);
    world.publish(1);
    world.apply(note(&world, &[1])).unwrap();
    configure(&mut world, &[(QosKey::RETENTION, 120_000)]);
    let id = attempts(&world).unwrap().id();
    for (ms, retained) in [(119_000, 1), (125_000, 0)] {
        sweep_at(&mut world, ms);
        world.apply(Command::TrimHistory { channels: vec![id] }).unwrap();
        assert_eq!(attempts(&world).unwrap().retained().events, retained, "after {ms} ms");
    }
    let late = note(&world, &[1]);
    configure(&mut world, &[(QosKey::JOB_HISTORY, 0)]);
    world.apply(late).unwrap();
    assert!(attempts(&world).is_none() && world.machine.channel(id).is_none());
}

#[test]
fn a_channel_of_attempts_goes_with_its_origin_and_takes_no_other_channels_name() {
    let mut world = world(&[]);
    world.apply(create("jobs", true)).unwrap();
    assert_eq!(world.apply(create("jobs.attempts", false)), Err(Code::ChannelExists));
    let jobs = world.machine.channel_by_name(&"jobs".parse().unwrap()).unwrap().id();
    world.apply(Command::DeleteChannel { channel: jobs }).unwrap();
    world.apply(create("jobs.attempts", false)).unwrap();
    for name in ["jobs", "login.attempts", &"x".repeat(120)] {
        assert_eq!(world.apply(create(name, true)), Err(Code::InvalidQos), "{name}");
    }
    world.apply(create("jobs", false)).unwrap();
    let jobs = world.machine.channel_by_name(&"jobs".parse().unwrap()).unwrap().id();
    world.apply(Command::DeleteChannel { channel: jobs }).unwrap();
    assert!(
        world.machine.channel_by_name(&"jobs.attempts".parse().unwrap()).unwrap().is_ordinary()
    );
}

#[test]
fn a_channel_of_attempts_cannot_be_changed_consumed_or_removed() {
    let mut world = world(&[ON]);
    let channel = attempts(&world).unwrap().id();
    for command in [
        Command::DeleteChannel { channel },
        Command::ChangeQos {
            target: Target::Channel(channel),
            settings: vec![(QosKey::JOB_HISTORY, None)],
        },
        Command::CreateProxy {
            channel,
            name: Name::default_admin(),
            start: Start::All,
            admin: None,
            qos: Qos::default(),
            types: Subscription::default(),
        },
    ] {
        assert_eq!(world.apply(command.clone()), Err(Code::NotAllowed), "{command:?}");
    }
}

#[test]
fn the_note_of_an_erased_job_is_refused() {
    let mut world = world(&[ON, MINUTE]);
    world.publish(3);
    let sequences = [2].into_iter().collect();
    world.apply(Command::EraseEvents { channel: CHANNEL, sequences, is_by_key: true }).unwrap();
    world.apply(note(&world, &[1, 2, 3])).unwrap();
    let positions = attempts(&world).unwrap().slots_from(0).map(|(_, slot)| slot.position);
    assert_eq!(Vec::from_iter(positions), [0, 2]);
}

#[test]
fn a_restore_that_keeps_the_history_keeps_the_attempts() {
    let mut world = world(&[ON, MINUTE]);
    assert_eq!(world.machine.age_limits().len(), 1);
    world.machine.keep_history().unwrap();
    let age_ms = attempts(&world).unwrap().admission().history.age_ms;
    assert!(age_ms > 60_000 && age_ms == channel(&world).admission().history.age_ms);
}

#[test]
fn the_outcome_of_a_job_outlasts_many_others_and_a_restart() {
    for (settings, first) in [
        (&[MINUTE][..], RecordedOutcome::Unknown),
        (&[ON, MINUTE], RecordedOutcome::Known(Outcome::Acked)),
    ] {
        let mut world = world(settings);
        world.publish(40);
        for seq in 1..=40 {
            world.settle(seq, if seq % 2 == 1 { Outcome::Acked } else { Outcome::Skipped });
            world.machine = Machine::decode(&world.machine.encode()).unwrap();
        }
        assert_eq!(world.machine.recorded_outcome(world.machine.proxy(PROXY).unwrap(), 1), first);
    }
}

#[test]
fn the_stored_entry_and_state_with_attempts_are_read() {
    let mut world = world(&[ON, MINUTE]);
    world.publish(1);
    let entry = batch(Tenure(0), Timestamp(8), vec![note(&world, &[1])]);
    assert_eq!(Batch::decode(sample("entry-attempts", &entry.encode()).into()), Ok(entry));
    world.apply(note(&world, &[1])).unwrap();
    let machine = Machine::decode(&sample("machine-attempts", &world.machine.encode())).unwrap();
    assert_eq!(machine.channels_with_id_index().count(), 2);
    assert_eq!(attempts(&World { machine }).unwrap().retained().events, 1);
}
