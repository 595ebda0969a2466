//! Lifetimes where scripts do not reach: access keys, setting the time, the hash, and the stored forms.

use std::collections::BTreeMap;

use super::batch;
use super::filters::World;
use super::stored::sample;
use super::time::advance;
use crate::machine::{Batch, Command, KeyRecord, Machine, TimeOffset};
use crate::types::{AccessKey, Code, Name, Tenure, Timestamp, TokenDigest, Validity};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn token(number: u8) -> TokenDigest {
    TokenDigest::of_new_user([number; 32]).1
}

fn add(user: &str, number: u8, validity: Validity) -> Command {
    Command::AddUserWithValidity {
        name: name(user),
        rights: Box::default(),
        token: token(number),
        validity,
    }
}

fn key(number: u8) -> AccessKey {
    AccessKey::of_random([number; 58])
}

/// Gives `ann` a key whose token has this number.
fn add_key(number: u8, expires_in_ms: u64) -> Command {
    let (token, _) = TokenDigest::of_new_user([number; 32]);
    let record = KeyRecord { user: name("ann"), key: key(number), token, created: Timestamp(7) };
    Command::AddExpiringAccessKey { record: Box::new(record), expires_in_ms }
}

/// A world of level 19 at the time 1 s.
fn world() -> World {
    let mut world = World::new(None);
    world.apply(Command::BeginProtocol19).unwrap();
    advance(&mut world, 1000);
    world
}

fn works(world: &World, number: u8, at_ms: u64) -> bool {
    world.machine.user_of_valid_token(&token(number), Timestamp(at_ms * 1000)).is_some()
}

#[test]
fn a_key_and_the_token_of_its_user_expire_independently() {
    let mut world = world();
    world.apply(add("ann", 1, Validity::ExpiresInMs(5000))).unwrap();
    assert_eq!(world.apply(add_key(2, 999)), Err(Code::BadRequest));
    world.apply(add_key(2, 2000)).unwrap();
    world.apply(add_key(3, 9000)).unwrap();
    for (at_ms, expected) in [
        (2999, [true, true, true]),
        (3000, [true, false, true]),
        (6000, [false, false, true]),
        (10_000, [false, false, false]),
    ] {
        assert_eq!([1, 2, 3].map(|number| works(&world, number, at_ms)), expected, "{at_ms}");
    }
    let expired = world.machine.expired(&token(2), Timestamp(3_000_000)).unwrap();
    assert_eq!(
        (expired.access_key, expired.date),
        (Some(&*key(2).access_key_id), Timestamp(3_000_000))
    );
}

#[test]
fn a_lifetime_goes_with_its_key_or_user() {
    let mut world = world();
    world.apply(add("ann", 1, Validity::ExpiresInMs(5000))).unwrap();
    world.apply(add_key(2, 2000)).unwrap();
    world.apply(add_key(3, 2000)).unwrap();
    world.apply(Command::RemoveAccessKey { id: key(2).access_key_id }).unwrap();
    assert_eq!(world.machine.key_expiry(&key(2).access_key_id), None);
    assert_eq!(world.machine.expiries().count(), 2);
    world.apply(Command::RemoveUser { name: name("ann") }).unwrap();
    assert!(world.machine.lifetimes.is_empty());
}

#[test]
fn setting_the_time_back_undoes_what_a_wrong_clock_did_to_expiries() {
    let mut world = world();
    world.apply(add("ann", 1, Validity::ExpiresInMs(60_000))).unwrap();
    advance(&mut world, 1_000_000);
    world.apply(add("bob", 2, Validity::ExpiresInMs(60_000))).unwrap();
    assert!(!works(&world, 1, 1_000_000));

    // The right date is 10 s.
    let offset = TimeOffset::ZERO.plus_millis(-990_000);
    world.apply(Command::SetTimeBack { offset, next_times: BTreeMap::new() }).unwrap();
    let dates = ["ann", "bob"].map(|user| world.machine.token_expiry(&name(user)));
    assert_eq!(dates, [Some(Timestamp(61_000_000)), Some(Timestamp(70_000_000))]);
    assert_eq!([1_050_999, 1_051_000].map(|at_ms| works(&world, 1, at_ms)), [true, false]);
}

#[test]
fn the_hash_covers_each_lifetime() {
    let hash = |validity, key_ms| {
        let mut world = world();
        world.apply(add("ann", 1, validity)).unwrap();
        world.apply(add_key(2, key_ms)).unwrap();
        world.machine.hash()
    };
    let plain = hash(Validity::Unlimited, 2000);
    assert_ne!(plain, hash(Validity::Unlimited, 2001));
    assert_ne!(plain, hash(Validity::NoToken, 2000));
    assert_ne!(hash(Validity::ExpiresInMs(2000), 2000), hash(Validity::ExpiresInMs(2001), 2000));
}

#[test]
fn the_stored_lifetimes_are_read() {
    let validity = Validity::ExpiresInMs(7000);
    let commands = vec![
        add("ann", 1, Validity::Unlimited),
        add("ops", 2, Validity::NoToken),
        add_key(3, 2000),
        Command::RotateUserWithValidity {
            name: name("ann"),
            token: token(4),
            overlap_ms: 9,
            validity,
        },
    ];
    let mut world = world();
    for command in &commands {
        assert_eq!(command.since(), 19);
        world.apply(command.clone()).unwrap();
    }
    let entry = batch(Tenure(0), Timestamp(0), commands);
    assert_eq!(Batch::decode(sample("entry-lifetimes", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-47", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], machine.hash()), (47, world.machine.hash()));
    assert_eq!(machine.token_expiry(&name("ann")), Some(Timestamp(8_000_000)));
    assert_eq!(machine.key_expiry(&key(3).access_key_id), Some(Timestamp(3_000_000)));
    assert_eq!(machine.token_validity(&name("ops")), Validity::NoToken);
}
