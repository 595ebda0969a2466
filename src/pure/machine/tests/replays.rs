//! The replay of a dead letter is a delivery to some proxies, and no part of the history.

use super::duplicates::{add_proxy, at_level_19, letters, seek, settle_event};
use super::filters::{PROXY, World};
use super::pages::{Records, seal};
use super::subjects::{CHANNEL, channel, event, publish, sweep_at, world_with};
use crate::machine::{Command, Machine, ReplayTo, is_of_bridge};
use crate::types::unstable::FOREVER;
use crate::types::{
    BridgeSpec, Direction, Leg, Name, OrderKey, Outcome, ProxyId, Qos, QosKey, Seq, Start,
    Subscription,
};

const KEEPS_ALL: &[(QosKey, i64)] = &[(QosKey::RETENTION, FOREVER)];

fn publish_one(world: &mut World) {
    publish(world, &[event("", 0).with_key("ada")]);
}

fn fail_and_replay(world: &mut World, proxy: ProxyId, seq: Seq, to: ReplayTo) {
    settle_event(world, proxy, seq, Outcome::DeadLettered);
    let (channel, last) = (letters(world).id(), letters(world).next_seq() - 1);
    let sequences = [last].into_iter().collect();
    world.apply(Command::ReplayLettersWithIds { channel, sequences, to }).unwrap();
}

/// Event 1, its replays 2 and 3, and event 4. The first proxy has 3 and 4 pending.
fn replayed_twice(mut world: World) -> World {
    publish_one(&mut world);
    fail_and_replay(&mut world, PROXY, 1, ReplayTo::Proxy);
    fail_and_replay(&mut world, PROXY, 2, ReplayTo::Proxy);
    publish_one(&mut world);
    world
}

/// What a proxy has pending after a restart.
fn pending(world: &World, proxy: ProxyId) -> Vec<Seq> {
    let machine = Machine::decode(&world.machine.encode()).unwrap();
    assert_eq!(machine.hash(), world.machine.hash());
    (1..channel(world).next_seq()).filter(|seq| machine.is_pending(proxy, *seq)).collect()
}

#[test]
fn a_new_proxy_gets_an_event_once_after_two_replays() {
    let mut world = replayed_twice(at_level_19(KEEPS_ALL));
    let all = add_proxy(&mut world, "all", Start::All);
    let later = add_proxy(&mut world, "later", Start::Seq(2));
    assert_eq!((pending(&world, all), pending(&world, later)), (vec![1, 4], vec![4]));
}

#[test]
fn replays_from_before_the_upgrade_are_skipped_only_after_it() {
    let mut world = replayed_twice(world_with(KEEPS_ALL));
    let before = add_proxy(&mut world, "before", Start::All);
    world.apply(Command::BeginProtocol19).unwrap();
    let after = add_proxy(&mut world, "after", Start::All);
    assert_eq!((pending(&world, before), pending(&world, after)), (vec![1, 2, 3, 4], vec![1, 4]));
}

#[test]
fn a_seek_keeps_only_the_replays_that_were_pending() {
    let mut world = replayed_twice(at_level_19(KEEPS_ALL));
    let back = seek(&mut world, PROXY, Start::All);
    assert_eq!(pending(&world, back), [1, 3, 4]);
    let forward = seek(&mut world, back, Start::Seq(4));
    assert_eq!(pending(&world, forward), [4]);
    let again = seek(&mut world, forward, Start::All);
    assert_eq!(pending(&world, again), [1, 4]);
}

#[test]
fn the_last_events_are_counted_without_replays_from_level_19() {
    let mut world = replayed_twice(world_with(KEEPS_ALL));
    (3..60)
        .filter(|seq| *seq != 4)
        .for_each(|seq| fail_and_replay(&mut world, PROXY, seq, ReplayTo::Proxy));
    let before = add_proxy(&mut world, "before", Start::last(2));
    assert_eq!(pending(&world, before), [59, 60]);
    world.apply(Command::BeginProtocol19).unwrap();
    let mut proxy = add_proxy(&mut world, "after", Start::last(1));
    assert_eq!(pending(&world, proxy), [4]);
    for (count, events) in [(2, vec![1, 4]), (0, vec![]), (u64::MAX, vec![1, 4]), (1, vec![4])] {
        proxy = seek(&mut world, proxy, Start::last(count));
        assert_eq!(pending(&world, proxy), events, "last:{count}");
    }
}

#[test]
fn a_new_proxy_skips_sealed_replays() {
    let mut world = replayed_twice(at_level_19(KEEPS_ALL));
    settle_event(&mut world, PROXY, 3, Outcome::Acked);
    (0..32).for_each(|_| publish_one(&mut world));
    // A replay keeps the distance to its original in place of a start time, which must be past.
    sweep_at(&mut world, 1);
    seal(&mut world.machine, &mut Records::default(), 9, 8);
    assert!(channel(&world).sealed_at(3).is_some());
    let all = add_proxy(&mut world, "all", Start::All);
    assert_eq!(pending(&world, all), Vec::from_iter([1].into_iter().chain(4..=36)));
    let last = add_proxy(&mut world, "last", Start::last(34));
    assert_eq!(pending(&world, last), pending(&world, all));
}

#[test]
fn a_first_proxy_gets_a_waiting_replay_only_if_it_begins_after_the_original() {
    for (start, events) in [(Start::UNSET, [2]), (Start::All, [1])] {
        let mut world = at_level_19(KEEPS_ALL);
        let (name, qos, types) = (Name::own(1, 1), Qos::default(), Subscription::default());
        let private = Command::CreateProxy {
            channel: CHANNEL,
            name: name.clone(),
            start: Start::New,
            admin: None,
            qos,
            types,
        };
        world.apply(private).unwrap();
        let private = channel(&world).proxy(&name).unwrap();
        publish_one(&mut world);
        world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
        fail_and_replay(&mut world, private, 1, ReplayTo::Proxy);
        let first = add_proxy(&mut world, "first", start);
        assert_eq!(pending(&world, first), events);
        let second = add_proxy(&mut world, "second", Start::Seq(2));
        assert_eq!(pending(&world, second), [0; 0]);
    }
}

#[test]
fn a_replay_does_not_make_the_lookup_of_a_version_stale() {
    let mut world = at_level_19(KEEPS_ALL);
    publish_one(&mut world);
    fail_and_replay(&mut world, PROXY, 1, ReplayTo::Proxy);
    assert!(!channel(&world).may_have_key_since(OrderKey::of("ada"), 2));
    publish_one(&mut world);
    assert!(channel(&world).may_have_key_since(OrderKey::of("ada"), 2));
}

#[test]
fn a_replay_to_all_proxies_reaches_a_bridge_only_if_the_letter_is_its_own() {
    let mut world = at_level_19(KEEPS_ALL);
    let local = channel(&world).name().clone();
    let types = Subscription::default();
    let legs = vec![Leg { way: Direction::Export, remote: local.clone(), local, types }];
    let wish = Box::new(BridgeSpec { servers: vec!["there:1".into()], legs, ..Default::default() });
    world.apply(Command::DefineBridge { name: Name::new("b").unwrap(), wish }).unwrap();
    let bridge = world.machine.proxies(CHANNEL).find(|proxy| is_of_bridge(proxy.name()));
    let bridge = bridge.unwrap().id();
    publish_one(&mut world);
    fail_and_replay(&mut world, PROXY, 1, ReplayTo::All);
    assert_eq!((pending(&world, PROXY), pending(&world, bridge)), (vec![2], vec![1]));
    fail_and_replay(&mut world, bridge, 1, ReplayTo::All);
    assert_eq!((pending(&world, PROXY), pending(&world, bridge)), (vec![2, 3], vec![3]));
}
