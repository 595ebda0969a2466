//! Labels and access keys: their limits, and the stored samples of snapshot version 16.

use super::filters::{PROXY, World};
use super::stored::sample;
use crate::machine::{Batch, Command, KeyRecord, Machine, Reply, Target};
use crate::types::limits::{ACCESS_KEYS_PER_USER_MAX, LABEL_BYTES_MAX, LABELS_MAX};
use crate::types::{
    AccessKey, ChannelId, Code, Name, QosKey, Rights, Tenure, Timestamp, TokenDigest,
};

const CHANNEL: ChannelId = ChannelId(2);

fn ann() -> Name {
    Name::new("ann").unwrap()
}

fn add_ann() -> Command {
    let token = TokenDigest::of_new_user([200; 32]).1;
    Command::AddUser { name: ann(), rights: Rights::default(), token }
}

fn record(number: u8) -> KeyRecord {
    let (key, token) =
        (AccessKey::of_random([number; 58]), TokenDigest::of_new_user([number; 32]).0);
    KeyRecord { user: ann(), key, token, created: Timestamp(7) }
}

fn add_key(number: u8) -> Command {
    Command::AddAccessKey(Box::new(record(number)))
}

fn user_of_key(machine: &Machine, number: u8) -> Option<Name> {
    let token = TokenDigest::of_new_user([number; 32]).1;
    machine.user_by_key_token(&token).map(|user| user.name.clone())
}

fn label(changes: impl IntoIterator<Item = (impl Into<String>, Option<String>)>) -> Command {
    let changes = changes.into_iter().map(|(key, value)| (key.into(), value)).collect();
    Command::ChangeLabels { channel: CHANNEL, changes }
}

#[test]
fn labels_change_together_or_not_at_all() {
    let (mut world, text) = (World::new(None), |length| Some("é".repeat(length)));
    world.apply(label([("a", text(0)), ("b", text(1))])).unwrap();
    for refused in [
        label([("a", None), ("", text(1))]),
        label([("a", None), ("line\nbreak", text(1))]),
        label([("a", text(LABEL_BYTES_MAX / 2))]),
        label((1..LABELS_MAX).map(|number| (number.to_string(), text(0)))),
    ] {
        assert_eq!(world.apply(refused), Err(Code::BadRequest));
    }
    world.apply(label([("b", None), ("absent", None)])).unwrap();
    let labels = world.machine.channel(CHANNEL).unwrap().labels();
    assert_eq!(*labels, [("a".into(), String::new())].into());
}

#[test]
fn a_key_works_until_it_or_its_user_is_removed() {
    let mut world = World::new(None);
    assert_eq!(world.apply(add_key(1)), Err(Code::BadRequest));
    world.apply(add_ann()).unwrap();
    for number in (1..=ACCESS_KEYS_PER_USER_MAX as u8).chain([1]) {
        world.apply(add_key(number)).unwrap();
    }
    assert_eq!(world.apply(add_key(20)), Err(Code::NotAllowed));
    let mut other_secret = record(1);
    other_secret.key.secret_access_key = record(2).key.secret_access_key;
    assert_eq!(world.apply(Command::AddAccessKey(other_secret.into())), Err(Code::BadRequest));

    world.apply(Command::RemoveAccessKey { id: record(1).key.access_key_id }).unwrap();
    assert_eq!([1, 2].map(|key| user_of_key(&world.machine, key)), [None, Some(ann())]);
    world.apply(Command::RemoveUser { name: ann() }).unwrap();
    world.apply(add_ann()).unwrap();
    assert_eq!((user_of_key(&world.machine, 2), world.machine.access_keys().count()), (None, 0));
}

#[test]
fn no_secret_is_printed() {
    let (KeyRecord { key, token, .. }, printed) = (record(1), format!("{:?}", add_key(1)));
    assert!(!printed.contains(&key.secret_access_key) && !printed.contains(&token), "{printed}");
}

fn entry() -> Batch {
    let delay = |ms| Command::ChangeQos {
        target: Target::Channel(CHANNEL),
        settings: vec![(QosKey::START_DELAY, Some(ms))],
    };
    let (channel, settings) = (Name::default_channel(), vec![(QosKey::MAX_DELIVERIES, Some(3))]);
    let commands = vec![
        Command::SetDeadLetterChannel { proxy: PROXY, channel, settings },
        label([("team", Some("shop".into())), ("absent", None)]),
        delay(9),
        delay(4),
        add_ann(),
        add_key(1),
        add_key(2),
        Command::RemoveAccessKey { id: record(2).key.access_key_id },
    ];
    super::batch(Tenure(0), Timestamp(8), commands)
}

#[test]
fn the_stored_entry_and_snapshot_are_read() {
    assert_eq!(
        Batch::decode(sample("entry-labels-and-keys", &entry().encode()).into()),
        Ok(entry())
    );
    let mut world = World::new(None);
    world.publish(1);
    let replies = world.machine.apply_batch(9, &entry());
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Rejected(_))), "{replies:?}");
    let stored = sample("machine-version-16", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], machine.encode()), (16, stored.clone()));
    assert_eq!(machine.channel(CHANNEL).unwrap().labels()["team"], "shop");
    assert_eq!(
        machine.proxy(PROXY).unwrap().qos().dead_letter_channel(),
        Some(&Name::default_channel())
    );
    assert_eq!(user_of_key(&machine, 1), Some(ann()));
}
