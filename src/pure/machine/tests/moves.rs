//! The provenances of forwarded dead letters, and the tasks that move those back.

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use crate::leases::{Holder, LeaseRecord, LeaseTable};
use crate::machine::{Batch, Command, Machine, Settle, SettlePart, Target};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, Lease, MoveSpec, MoveState, Name, Outcome, Provenance,
    ProxyId, Qos, QosKey, QueueName, Seq, SeqRange, Start, Subscription, Tenure, Timestamp,
};

const WORK: ChannelId = ChannelId(2);
pub const FAILED: ChannelId = ChannelId(4);
const LETTERS: ProxyId = ProxyId(5);
const ADVANCE: Command = Command::AdvanceMove { channel: FAILED, id: 1 };
const CANCEL: Command = Command::CancelMove { channel: FAILED, id: 1 };

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn queue(channel: &str) -> QueueName {
    QueueName::new(name(channel), name("p"))
}

fn create_proxy(channel: ChannelId, proxy: &str) -> Command {
    let qos = Qos::default();
    let types = Subscription::default();
    Command::CreateProxy { channel, name: name(proxy), start: Start::New, admin: None, qos, types }
}

pub fn give_up(world: &mut World, first: Seq, last: Seq) {
    let sequences = || (first..=last).collect();
    world.apply(Command::CountAttempts { proxy: PROXY, sequences: sequences() }).unwrap();
    let part = SettlePart {
        outcome: Outcome::DeadLettered,
        sequences: sequences(),
        reason: String::new(),
    };
    let settle = Settle { proxy: PROXY, revision: 0, fencing: 0, parts: vec![part] };
    world.apply(Command::Settle(settle)).unwrap();
}

/// `c/p` has given up eight events to `failed/p`, after the command `first`.
pub fn with_letters(first: Command) -> World {
    let mut world = World::new(None);
    let qos = Qos::from_iter([(QosKey::HISTORY_EVENTS, Some(0))]);
    for command in [
        first,
        Command::CreateChannel { name: name("failed"), qos },
        create_proxy(FAILED, "p"),
        Command::SetDeadLetterChannel { proxy: PROXY, channel: name("failed"), settings: vec![] },
    ] {
        world.apply(command).unwrap();
    }
    world.publish(8);
    give_up(&mut world, 1, 8);
    world
}

fn start(id: u64, destination: Option<&str>, rate: Option<u64>) -> Command {
    let spec = MoveSpec::new(id, queue("failed"), destination.map(queue), rate);
    Command::StartMove { channel: FAILED, end: 9, spec: Box::new(spec) }
}

/// Makes a step at this time, restarts from a snapshot, and returns the task's count and state.
fn step(world: &mut World, millis: u64) -> (u64, MoveState) {
    let entry = batch(Tenure(0), Timestamp(0).plus_millis(millis), vec![ADVANCE]);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
    let task = world.machine.move_tasks_of(FAILED, &name("p")).remove(0);
    (task.moved, task.state)
}

fn pending(world: &World, proxy: ProxyId) -> u64 {
    world.machine.pending(world.machine.proxy(proxy).unwrap())
}

#[test]
fn a_task_keeps_its_rate_and_moves_each_letter_once_to_the_proxy_that_gave_it_up() {
    let mut world = with_letters(Command::BeginProtocol15);
    world.apply(create_proxy(WORK, "other")).unwrap();
    world.apply(start(1, None, Some(5))).unwrap();
    assert_eq!(step(&mut world, 0), (5, MoveState::Running));
    world.apply(start(1, None, Some(5))).unwrap();
    assert_eq!(world.apply(start(2, None, None)), Err(Code::BadRequest));
    assert_eq!(step(&mut world, 999), (5, MoveState::Running));
    give_up(&mut world, 9, 9);
    assert_eq!(step(&mut world, 1000), (8, MoveState::Completed));
    assert_eq!([PROXY, LETTERS, ProxyId(6)].map(|proxy| pending(&world, proxy)), [7, 1, 0]);
    let failed = world.machine.channel(FAILED).unwrap();
    let past = Provenance::new(Some(queue("c")), Timestamp(0), 1, true);
    assert_eq!([failed.provenance(8), failed.provenance(9)], [None, Some(&past)]);
}

#[test]
fn a_task_waits_for_room_and_for_the_end_of_a_lease() {
    let mut world = with_letters(Command::BeginProtocol15);
    let limit = |events| Command::ChangeQos {
        target: Target::Channel(WORK),
        settings: vec![(QosKey::MAX_QUEUE_LENGTH, events)],
    };
    let identity = ConsumerIdentity { client: 1, consumer: 1 };
    let until = Timestamp(0).plus_millis(5000);
    let holder = Some(Holder { identity, pulled: true, fencing: 0, until, length_ms: None });
    let lease = Lease { tenure: Tenure(0), delivery: 1 };
    let mut leases = LeaseTable::default();
    leases.set(SeqRange::one(1), LeaseRecord { lease, failed: 0, holder });
    for command in
        [limit(Some(3)), Command::RecordLeases { proxy: LETTERS, leases }, start(1, None, None)]
    {
        world.apply(command).unwrap();
    }
    assert_eq!(step(&mut world, 0), (3, MoveState::Running));
    world.apply(limit(None)).unwrap();
    assert_eq!(step(&mut world, 4999), (7, MoveState::Running));
    assert_eq!(step(&mut world, 5000), (8, MoveState::Completed));
}

#[test]
fn a_task_that_ends_early_leaves_the_other_letters() {
    let late = MoveState::Failed("it has not ended in 36 hours".into());
    for (command, millis, state) in [
        (CANCEL, 1000, MoveState::Cancelled),
        (Command::DeleteChannel { channel: WORK }, 1000, MoveState::NoQueue),
        (Command::Checkpoint, 37 * 3_600_000, late),
    ] {
        let mut world = with_letters(Command::BeginProtocol15);
        world.apply(start(1, None, Some(2))).unwrap();
        step(&mut world, 0);
        world.apply(command).unwrap();
        assert_eq!(step(&mut world, millis), (2, state));
        assert_eq!(pending(&world, LETTERS), 6);
    }
}

#[test]
fn letters_from_before_protocol_15_need_a_destination() {
    for (destination, end) in
        [(None, (0, MoveState::NoProvenance)), (Some("c"), (8, MoveState::Completed))]
    {
        let mut world = with_letters(Command::Checkpoint);
        assert!(world.machine.encode()[4] <= 16);
        world.apply(start(1, destination, None)).unwrap();
        assert_eq!(step(&mut world, 0), end);
    }
}

#[test]
fn the_stored_entry_and_snapshot_with_a_move_task_are_read() {
    let entry = batch(Tenure(0), Timestamp(7), vec![start(1, Some("c"), Some(3)), ADVANCE, CANCEL]);
    let stored = sample("entry-move-task", &entry.encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry.clone()));
    let mut world = with_letters(Command::BeginProtocol15);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
    let stored = sample("machine-version-20", &world.machine.encode());
    assert_eq!(stored[4], 20);
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!(step(&mut world, 5000), (3, MoveState::Cancelled));
    assert_eq!(
        world.machine.channel(FAILED).unwrap().provenance(8).unwrap().failed_in,
        Some(queue("c"))
    );
}
