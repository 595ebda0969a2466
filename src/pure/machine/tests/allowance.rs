//! Replayed history takes no room from suppliers, once protocol version 15 has begun.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::batch;
use super::filters::World;
use super::stored::sample;
use crate::machine::{Batch, Channel, Command, Machine, ProtocolLevel, Target};
use crate::types::{ChannelId, QosKey, Seq, SeqRange, Start, Tenure, Timestamp};

const CHANNEL: ChannelId = ChannelId(2);

fn channel(world: &World) -> &Channel {
    world.machine.channel(CHANNEL).unwrap()
}

fn set(key: QosKey, value: i64) -> Command {
    Command::ChangeQos { target: Target::Channel(CHANNEL), settings: vec![(key, Some(value))] }
}

fn settle(world: &mut World, first: Seq, last: Seq) {
    let sequences = [SeqRange { first, last }].into_iter().collect();
    let proxy = world.proxy().id();
    world.apply(Command::Purge { proxy, sequences }).unwrap();
}

fn seek(world: &mut World, start: Start) {
    let proxy = world.proxy().id();
    world.apply(Command::Seek { proxy, start }).unwrap();
}

/// Twenty settled events, and then this limit.
fn with_history(key: QosKey, limit: i64) -> World {
    let mut world = World::new(None);
    world.publish(20);
    settle(&mut world, 1, 20);
    world.apply(set(key, limit)).unwrap();
    world
}

#[test]
fn a_replay_fills_the_channel_before_protocol_15_has_begun() {
    let mut world = with_history(QosKey::MAX_QUEUE_LENGTH, 5);
    seek(&mut world, Start::All);
    world.publish(1);
    assert_eq!(channel(&world).accepted(), 20);
    assert_eq!(world.machine.encode()[4], 10);
}

#[test]
fn the_stored_entry_and_snapshot_with_an_allowance_are_read() {
    let commands = vec![Command::BeginProtocol15, set(QosKey::DELETION_PROTECTION, 1)];
    let entry = batch(Tenure(0), Timestamp(0), commands);
    let stored = sample("entry-begin-protocol-15", &entry.encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry.clone()));
    let mut world = with_history(QosKey::MAX_QUEUE_LENGTH, 5);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
    seek(&mut world, Start::Seq(4));
    let stored = sample("machine-version-19", &world.machine.encode());
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!(stored[4], 19);
    assert_eq!(channel(&world).allowance().bytes, 34);
    assert!(world.apply(Command::DeleteChannel { channel: CHANNEL }).is_err());
}

#[test]
fn a_proxy_that_is_created_fair_begins_version_15_and_stays_fair_in_a_snapshot() {
    let mut world = World::new(None);
    let create = Command::CreateProxy {
        channel: CHANNEL,
        name: "fair".parse().unwrap(),
        start: Start::New,
        admin: None,
        qos: [(QosKey::FAIR_BY_KEY, Some(1))].into_iter().collect(),
        types: crate::types::Subscription::default(),
    };
    world.apply(create).unwrap();
    let restored = Machine::decode(&world.machine.encode()).unwrap();
    assert!(restored.level() >= ProtocolLevel::V15);
    assert!(restored.proxies(CHANNEL).any(|proxy| proxy.service().fair_by_key));
}

proptest! {
    #[test]
    fn suppliers_have_exactly_their_limit_through_seeks_and_restarts(
        by_bytes in any::<bool>(),
        steps in prop::collection::vec((0..4u8, 1..40u64, 1..8u64), 1..30),
    ) {
        let mut world = if by_bytes {
            with_history(QosKey::MAX_QUEUE_BYTES, 10)
        } else {
            with_history(QosKey::MAX_QUEUE_LENGTH, 5)
        };
        world.apply(Command::BeginProtocol15).unwrap();
        // The events that have been pending since their publish.
        let mut queued = BTreeSet::<Seq>::new();
        for (step, seq, count) in steps {
            let next = channel(&world).next_seq();
            match step {
                0 => {
                    world.publish(count as usize);
                    let end = next + count.min(5 - queued.len() as u64);
                    prop_assert_eq!(channel(&world).next_seq(), end);
                    queued.extend(next..end);
                }
                1 => {
                    settle(&mut world, seq, seq + count);
                    queued.retain(|event| !(seq..=seq + count).contains(event));
                }
                2 => {
                    seek(&mut world, Start::Seq(seq.min(next)));
                    queued.retain(|event| *event >= seq);
                }
                _ => world.machine = Machine::decode(&world.machine.encode()).unwrap(),
            }
            prop_assert_eq!(channel(&world).queued().events, queued.len() as u64);
        }
    }
}
