//! Users and the owners of lanes where scripts do not reach: limits, the hash, and the exact
//! refusals of lanes.

use super::filters::World;
use super::{batch, random_users::token};
use crate::machine::{
    Command, LaneTarget, Machine, Reply, RightsChange, USER_PATTERNS_MAX, USERS_MAX,
};
use crate::types::{
    ChannelId, ChannelSet, Code, LaneId, Name, Opener, Rights, Timestamp, TokenDigest,
};

const CHANNEL: ChannelId = ChannelId(2);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn add(user: &str, token: TokenDigest) -> Command {
    Command::AddUser { name: name(user), rights: Rights::default(), token }
}

/// The command with which a user, or root, opens a lane. It names the supplier admin `admin`.
fn open(channel: ChannelId, target: LaneTarget, user: Option<&str>, admin: &str) -> Command {
    let (opener, admin) = (Opener { client: 1, attempt: 1 }, Some(name(admin)));
    let Some(owner) = user.map(name) else {
        return Command::OpenLane { channel, target, opener, admin };
    };
    let (limit_checked, takes_over) = (false, false);
    Command::OpenOwnedLane { channel, target, opener, admin, owner, limit_checked, takes_over }
}

/// Applies a command at the same index and time as the last one, so that only its effect changes
/// the hash.
fn apply_in_place(machine: &mut Machine, command: Command) -> Reply {
    let batch = batch(machine.tenure(), Timestamp(0), vec![command]);
    machine.apply_batch(machine.applied(), &batch).remove(0)
}

#[test]
fn the_number_of_users_is_limited() {
    let mut world = World::new(None);
    let nth = |n: usize| add(&format!("u{n}"), TokenDigest::of_user(&format!("aqu_{n}")).unwrap());
    (0..USERS_MAX).for_each(|n| assert_eq!(world.apply(nth(n)), Ok(Reply::Done)));
    assert_eq!(world.apply(nth(USERS_MAX)), Err(Code::NotAllowed));
    assert_eq!(world.apply(nth(0)), Ok(Reply::Done), "a repeat needs no room");
    world.apply(Command::RemoveUser { name: name("u0") }).unwrap();
    assert_eq!(world.apply(nth(USERS_MAX)), Ok(Reply::Done));
}

#[test]
fn the_limit_on_patterns_covers_all_rights_of_a_user() {
    let set = |count: usize| -> Option<ChannelSet> {
        Some((0..count).map(|n| format!("c{n}").parse().unwrap()).collect())
    };
    let mut world = World::new(None);
    world.apply(add("ann", token(1))).unwrap();
    for (publish, manage, expected) in [
        (set(USER_PATTERNS_MAX), None, Ok(Reply::Done)),
        (None, set(1), Err(Code::BadRequest)),
        (set(USER_PATTERNS_MAX - 1), set(1), Ok(Reply::Done)),
    ] {
        let change = RightsChange { publish, manage, ..RightsChange::default() };
        assert_eq!(world.apply(Command::ChangeUser { name: name("ann"), change }), expected);
    }
    let mut rights = Rights::default();
    rights.consume = set(USER_PATTERNS_MAX + 1).unwrap();
    let too_many = Command::AddUser { name: name("bob"), rights, token: token(2) };
    assert_eq!(world.apply(too_many), Err(Code::BadRequest));
}

#[test]
fn users_change_the_hash_and_the_snapshot_version_only_when_they_are_used() {
    let mut machine = World::new(None).machine;
    let (hash, snapshot) = (machine.hash(), machine.encode());
    assert!(matches!(apply_in_place(&mut machine, add("root", token(1))), Reply::Rejected(_)));
    assert_eq!(machine.encode(), snapshot);
    apply_in_place(&mut machine, add("ann", token(1)));
    assert_eq!((machine.hash() == hash, snapshot[4], machine.encode()[4]), (false, 5, 10));
    apply_in_place(&mut machine, Command::RemoveUser { name: name("ann") });
    assert_eq!(machine.hash(), hash);
}

#[test]
fn the_owner_of_a_lane_is_part_of_the_hash() {
    let [root, ann, bob] = [None, Some("ann"), Some("bob")].map(|user| {
        let mut world = World::new(None);
        world.apply(open(CHANNEL, LaneTarget::Fresh, user, "default")).unwrap();
        world.machine.hash()
    });
    assert!(root != ann && ann != bob && bob != root);
}

/// The requests also name a wrong admin and an overtaken attempt, whose refusals would show that
/// the lane exists.
#[test]
fn the_id_of_a_foreign_lane_is_refused_like_an_unknown_one_and_changes_nothing() {
    let mut world = World::new(None);
    let of_root = world.machine.lanes().next().unwrap().id();
    let opened = world.apply(open(CHANNEL, LaneTarget::Fresh, Some("ann"), "default"));
    let Ok(Reply::LaneOpened { lane: of_ann, .. }) = opened else { panic!("{opened:?}") };
    let (machine, elsewhere) = (&mut world.machine, ChannelId(1));
    let before = machine.encode();
    for target in [LaneTarget::Existing, LaneTarget::Reopened] {
        let unknown = open(CHANNEL, target(LaneId::default()), Some("bob"), "other");
        let unknown = apply_in_place(machine, unknown);
        assert!(matches!(&unknown, Reply::Rejected(why) if why.code == Code::UnknownLane));
        for (channel, lane, user) in [
            (CHANNEL, of_ann, Some("bob")),
            (CHANNEL, of_root, Some("ann")),
            (elsewhere, of_ann, Some("ann")),
            (elsewhere, of_ann, None),
        ] {
            assert_eq!(
                apply_in_place(machine, open(channel, target(lane), user, "other")),
                unknown
            );
            assert_eq!(machine.encode(), before);
        }
    }
}

#[test]
fn a_best_effort_lane_has_an_owner_too() {
    let mut world = World::new(Some(1));
    let named = |user| open(CHANNEL, LaneTarget::Named(name("l")), Some(user), "default");
    let Ok(Reply::LaneOpened { lane, .. }) = world.apply(named("ann")) else { panic!() };
    assert_eq!(world.apply(named("bob")), Err(Code::NotAllowed));
    let mut transient = world.transient().machine;
    transient.mirror_lane(&world.machine, lane);
    let mirrored = transient.lane(lane).unwrap();
    assert_eq!((mirrored.owner(), mirrored.epoch()), (Some(&name("ann")), 1));
}
