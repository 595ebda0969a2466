//! The limits that all users share.

use super::batch;
use crate::machine::capacity::commonest_prefix;
use crate::machine::{Command, LaneTarget, Machine, Reply};
use crate::types::limits::{LANE_SPARE_MS, LANES_MAX};
use crate::types::{
    ChannelId, LaneId, Name, NodeId, Opener, Rights, Tenure, Timestamp, TokenDigest,
};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Applies the commands at the time `ms`, and returns the last reply.
fn apply(machine: &mut Machine, ms: u64, commands: Vec<Command>) -> Reply {
    let batch = batch(Tenure(1), Timestamp(0).plus_millis(ms), commands);
    machine.apply_batch(machine.applied() + 1, &batch).pop().unwrap()
}

fn shared_machine() -> Machine {
    let mut machine = Machine::new();
    let token = TokenDigest::of_new_user([1; 32]).1;
    let add = Command::AddUser { name: name("shop"), rights: Rights::default(), token };
    let commands = vec![Command::BeginTenure { node: NodeId(1) }, add];
    assert_eq!(apply(&mut machine, 0, commands), Reply::Done);
    machine
}

fn open(user: &str, target: LaneTarget) -> Command {
    Command::OpenOwnedLane {
        channel: ChannelId(1),
        target,
        opener: Opener { client: user.bytes().map(u64::from).sum(), attempt: 0 },
        admin: None,
        owner: name(user),
        limit_checked: true,
        takes_over: true,
    }
}

fn opened(reply: Reply) -> LaneId {
    let Reply::LaneOpened { lane, .. } = reply else { panic!("{reply:?}") };
    lane
}

#[test]
fn the_last_lanes_are_for_users_that_have_few() {
    let mut machine = shared_machine();
    let fresh = |user: &str, count: usize| vec![open(user, LaneTarget::Fresh); count];
    // A log that has not begun version 16 reserves nothing.
    opened(apply(&mut machine, 0, fresh("careless", LANES_MAX / 10 * 9 + 1)));
    apply(&mut machine, 0, vec![Command::BeginProtocol16]);

    let reply = apply(&mut machine, 0, fresh("careless", 1));
    let Reply::Rejected(why) = reply else { panic!("{reply:?}") };
    assert!(why.message.ends_with("user 'careless' has the most: 90001"), "{why}");
    assert!(machine.capacities().contains(&("lanes", 90_001, LANES_MAX)));
    // Eviction serves the user that is refused, although the cluster is not full.
    opened(apply(&mut machine.clone(), LANE_SPARE_MS, fresh("careless", 1)));

    let second = apply(&mut machine, 0, fresh("second", LANES_MAX / 10));
    assert!(matches!(second, Reply::Rejected(_)), "{second:?}");
    opened(apply(&mut machine, 0, fresh("shop", 1_000)));
}

#[test]
fn only_the_supplier_of_an_unnamed_lane_closes_it() {
    let mut machine = shared_machine();
    let named = opened(apply(&mut machine, 0, vec![open("a", LaneTarget::Named(name("till")))]));
    let unnamed = opened(apply(&mut machine, 0, vec![open("a", LaneTarget::Fresh)]));
    opened(apply(&mut machine, 0, vec![open("b", LaneTarget::Existing(unnamed))]));
    for (lane, epoch, left) in [(named, 1, 2), (unnamed, 1, 2), (unnamed, 2, 1), (unnamed, 2, 1)] {
        assert_eq!(apply(&mut machine, 0, vec![Command::CloseLane { lane, epoch }]), Reply::Done);
        assert_eq!(machine.lanes().count(), left);
        assert_eq!(Machine::decode(&machine.encode()).unwrap().lane_counts, machine.lane_counts);
    }
}

#[test]
fn things_without_an_owner_are_counted_by_their_first_word() {
    let names = ["shop.orders", "test-1", "test2", "test.x", "7"].map(name);
    assert_eq!(commonest_prefix(names.iter()), "; the name prefix 'test' has the most: 3");
}
