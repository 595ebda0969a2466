//! `@system` against a list of its events, and what other commands cannot do to it.

use std::collections::BTreeSet;

use bytes::BufMut;

use super::batch;
use super::filters::World;
use super::stored::sample;
use crate::machine::{
    Batch, Command, LaneTarget, Machine, Publish, Reply, Settle, SettlePart, Target,
    payload_location,
};
use crate::types::{
    BridgeSpec, ChannelId, Code, DedupKey, Direction, Event, LaneId, Leg, Name, Opener, Outcome,
    ProxyId, Qos, QosKey, Rights, Seq, SeqRanges, Side, Start, Subscription, Timestamp,
    TokenDigest,
};

const SYSTEM: ChannelId = ChannelId::SYSTEM;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn event(id: u64) -> Event {
    let dedup = Some(DedupKey::of("test", &id.to_string()));
    Event { dedup, ..Event::of_body(format!("{id:08}")) }
}

fn block(ids: &[u64]) -> Publish {
    let mut events = Vec::new();
    for event in ids.iter().map(|id| event(*id).encode().unwrap()) {
        events.put_u32_le(event.len() as u32);
        events.put_slice(event.as_bytes());
    }
    let (lane, count, events) = (LaneId::default(), ids.len() as u32, events.into());
    Publish { channel: SYSTEM, lane, epoch: 0, first_sequence: 1, count, events }
}

fn announced(ids: &[u64]) -> World {
    let mut world = World::new(None);
    world.apply(Command::Announce(block(ids))).unwrap();
    world
}

fn create_proxy(channel: ChannelId, name: Name) -> Command {
    let (qos, types) = (Qos::default(), Subscription::default());
    Command::CreateProxy { channel, name, start: Start::New, admin: None, qos, types }
}

fn add_proxy(world: &mut World, proxy: &str) -> ProxyId {
    match world.apply(create_proxy(SYSTEM, name(proxy))) {
        Ok(Reply::ProxyReady { proxy, .. }) => proxy,
        other => panic!("{other:?}"),
    }
}

fn settle(world: &mut World, proxy: ProxyId, seq: Seq, outcome: Outcome) {
    let sequences = SeqRanges::from_iter([seq]);
    let parts = vec![SettlePart { outcome, sequences, reason: String::new() }];
    let revision = world.machine.proxy(proxy).unwrap().revision();
    world.apply(Command::Settle(Settle { proxy, revision, fencing: 0, parts })).unwrap();
}

fn set(property: QosKey, value: i64) -> Command {
    Command::ChangeQos { target: Target::Channel(SYSTEM), settings: vec![(property, Some(value))] }
}

#[test]
fn the_first_announcement_creates_the_channel_and_takes_no_id() {
    let (mut without, mut with) = (World::new(None), announced(&[1]));
    assert!(without.machine.system_channel().is_none());
    assert_eq!((without.machine.encode()[4], with.machine.encode()[4]), (5, 10));
    let create = || Command::CreateChannel { name: name("next"), qos: Qos::default() };
    assert_eq!(with.apply(create()), without.apply(create()));
    let decoded = Machine::decode(&with.machine.encode()).unwrap();
    assert_eq!(decoded.channel_by_name(&Name::system()).map(|c| c.accepted()), Some(1));
}

#[test]
fn the_stored_entry_and_snapshot_are_read() {
    let mut written = Machine::new();
    let entry = batch(written.tenure(), Timestamp(5), vec![Command::Announce(block(&[1, 2]))]);
    assert_eq!(Batch::decode(sample("entry-system", &entry.encode()).into()), Ok(entry.clone()));
    written.apply_batch(1, &entry);
    let stored = Machine::decode(&sample("machine-system", &written.encode())).unwrap();
    assert_eq!(stored.system_channel().map(|channel| channel.accepted()), Some(2));
}

#[test]
fn payloads_are_found_beside_repeats_and_other_publishes() {
    let mut machine = announced(&[1]).machine;
    let commands = vec![Command::Publish(block(&[7, 8])), Command::Announce(block(&[1, 2, 2, 3]))];
    let entry = batch(machine.tenure(), Timestamp(0), commands);
    let entry = Batch::decode(entry.encode()).unwrap();
    let replies = machine.apply_batch(9, &entry);
    assert!(matches!(&replies[0], Reply::Rejected(why) if why.code == Code::UnknownLane));
    let slots = machine.system_channel().unwrap().slots_from(2);
    let found = slots.map(|(_, slot)| payload_location(&entry, slot.key().position).unwrap().bytes);
    let wanted = [2, 3].map(|id| event(id).encode().unwrap().as_bytes().clone());
    assert_eq!(found.collect::<Vec<_>>(), wanted);
}

#[test]
fn a_full_channel_discards_its_oldest_pending_events() {
    let size = event(0).encode().unwrap().len() as i64;
    for seed in 0..40 {
        let (mut random, mut world) = (fastrand::Rng::with_seed(seed), announced(&[]));
        let most = random.usize(1..12);
        let limit = match seed % 2 {
            0 => set(QosKey::MAX_QUEUE_LENGTH, most as i64),
            _ => set(QosKey::MAX_QUEUE_BYTES, most as i64 * size),
        };
        world.apply(limit).and(world.apply(set(QosKey::HISTORY_EVENTS, 3))).unwrap();
        // Each proxy with its pending events and the number that it lost.
        let mut proxies = ["a", "b"].map(|p| (add_proxy(&mut world, p), BTreeSet::new(), 0));
        let mut seen = BTreeSet::new();
        for _ in 0..60 {
            let ids: Vec<u64> = (0..random.usize(..6)).map(|_| random.u64(..200)).collect();
            world.apply(Command::Announce(block(&ids))).unwrap();
            for id in ids {
                let seq = seen.insert(id).then_some(seen.len() as Seq);
                proxies.iter_mut().for_each(|(_, pending, _)| pending.extend(seq));
            }
            let all: BTreeSet<Seq> = proxies.iter().flat_map(|proxy| &proxy.1).copied().collect();
            for (id, pending, lost) in &mut proxies {
                *lost += all.iter().rev().skip(most).filter(|seq| pending.remove(seq)).count();
                if let Some(seq) = random.choice(pending.clone()).filter(|_| random.bool()) {
                    pending.remove(&seq);
                    settle(&mut world, *id, seq, Outcome::Acked);
                }
                let found = (1..=200).filter(|seq| world.machine.is_pending(*id, *seq));
                assert_eq!(found.collect::<BTreeSet<_>>(), *pending, "seed {seed}");
                let counts = world.machine.proxy(*id).unwrap().counts();
                assert_eq!(counts.get(Outcome::Discarded), *lost as u64, "seed {seed}");
            }
            assert!(!world.machine.system_channel().unwrap().is_full());
            // Decoding checks the hash and the ledger.
            world.machine = Machine::decode(&world.machine.encode()).unwrap();
        }
    }
}

#[test]
fn an_event_that_is_given_up_is_no_dead_letter() {
    let mut world = announced(&[]);
    let proxy = add_proxy(&mut world, "a");
    world.apply(Command::Announce(block(&[1]))).unwrap();
    settle(&mut world, proxy, 1, Outcome::DeadLettered);
    assert_eq!(world.machine.proxy(proxy).unwrap().counts().get(Outcome::Discarded), 1);
    assert!(!world.machine.channels().any(|channel| channel.is_dead_letters()));
}

#[test]
fn no_command_writes_to_it_removes_it_or_takes_its_name() {
    let (system, qos, types) = (Name::system, Qos::default, Subscription::default);
    let bridge = |bridge: &str, way, local: &str, remote: &str| {
        let legs = vec![Leg { way, local: name(local), remote: name(remote), types: types() }];
        let spec = BridgeSpec { servers: vec!["there:1".into()], legs, ..BridgeSpec::default() };
        Command::DefineBridge { name: name(bridge), wish: Box::new(spec) }
    };
    let admin = |side, name| Command::CreateAdmin {
        channel: SYSTEM,
        side,
        name,
        qos: qos(),
        types: types(),
    };
    let suppliers = || Target::Admin(SYSTEM, Side::Supplier, Name::default_admin());
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let token = TokenDigest::of_new_user([1; 32]).1;
    let (refused, fixed) = (Some(Code::NotAllowed), Some(Code::InvalidQos));
    for (command, wanted) in [
        (Command::DeleteChannel { channel: SYSTEM }, refused),
        (Command::CreateChannel { name: system(), qos: qos() }, refused),
        (Command::OpenLane { channel: SYSTEM, target, opener, admin: None }, refused),
        (Command::Publish(block(&[2])), Some(Code::UnknownLane)),
        (admin(Side::Supplier, name("a")), refused),
        (admin(Side::Consumer, system()), refused),
        (admin(Side::Consumer, name("a")), None),
        (create_proxy(ChannelId(1), system()), refused),
        (Command::AddUser { name: system(), rights: Rights::default(), token }, refused),
        (Command::Suspend { target: suppliers(), suspended: true }, refused),
        (Command::ChangeQos { target: suppliers(), settings: Vec::new() }, refused),
        (set(QosKey::EVENT_RELIABILITY, 1), fixed),
        (set(QosKey::REJECT_NEW_EVENTS, 1), fixed),
        (set(QosKey::DEDUP_WINDOW, 0), fixed),
        (set(QosKey::HISTORY_EVENTS, 5), None),
        (bridge("b", Direction::Import, "@system", "c"), refused),
        (bridge("b", Direction::Export, "c", "@system"), refused),
        (bridge("@system", Direction::Export, "c", "c"), refused),
        (bridge("b", Direction::Export, "@system", "c"), None),
        (bridge("b", Direction::Import, "c", "@system"), None),
    ] {
        let mut world = announced(&[1]);
        assert_eq!(world.apply(command.clone()).err(), wanted, "{command:?}");
        assert_eq!(world.machine.system_channel().unwrap().accepted(), 1);
    }
}
