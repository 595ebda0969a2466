//! Expected versions and erasures against a model that keeps whole keys, and their limits and stored forms.

use std::collections::BTreeMap;

use super::batch;
use super::filters::{PROXY, World};
use super::pages::{Records, seal};
use super::quotas::limit_bytes;
use super::stored::sample;
use super::subjects::{CHANNEL, channel, configure, event, next_publish, publish, world_with};
use crate::machine::{
    Batch, Command, Expectation, Machine, Publish, Reply, SubjectKey, Target, Transact,
    TransactionId, TransactionResult,
};
use crate::types::unstable::FOREVER;
use crate::types::{
    Code, DedupKey, Event, LaneId, Name, OrderKey, Outcome, QosKey, Seq, SeqRanges, Tenure,
    Timestamp, limits,
};

/// The first two have the same CRC-32.
const KEYS: [&str; 4] = ["plumless", "buckeroo", "a", "b"];

fn indexed() -> World {
    let mut world = world_with(&[(QosKey::INDEX_KEYS, 1), (QosKey::RETENTION, FOREVER)]);
    world.apply(Command::BeginProtocol18).unwrap();
    world
}

fn keyed(key: &str) -> Event {
    event("", 0).with_key(key)
}

/// What a leader proposes that has found this version now.
fn expecting(world: &World, number: u128, event: Event, version: Seq) -> Command {
    let key = OrderKey::read(event.encode().unwrap().as_bytes());
    let publish = Publish {
        lane: LaneId::default(),
        epoch: 0,
        first_sequence: 1,
        ..next_publish(world, &[event])
    };
    let id = TransactionId { user: Name::new("ann").unwrap(), number, digest: 0 };
    let (since, erased) = (channel(world).next_seq(), channel(world).erased());
    let expectation = Expectation { channel: CHANNEL, key, version, since, erased };
    Command::TransactIf(
        Box::new(Transact { id, acks: Vec::new(), publishes: vec![publish] }),
        vec![expectation],
    )
}

fn commit(world: &mut World, command: Command) -> TransactionResult {
    match world.apply(command) {
        Ok(Reply::Transacted(result)) => result,
        other => panic!("{other:?}"),
    }
}

fn erasure(seqs: impl IntoIterator<Item = Seq>, is_by_key: bool) -> Command {
    Command::EraseEvents { channel: CHANNEL, sequences: SeqRanges::from_iter(seqs), is_by_key }
}

/// The events of a hash, as an index would find them.
fn candidates(world: &World, records: &Records, key: &str) -> Vec<Seq> {
    let (channel, only) = (channel(world), Some(OrderKey::of(key)));
    let mut seqs = Vec::new();
    let mut from = 1;
    while from < channel.next_seq() {
        let found = channel.keyed_events(from..channel.next_seq(), only).unwrap_or_else(|first| {
            let page = &channel.sealed_at(first).unwrap().page;
            records.of(CHANNEL, page).keyed_events(first..channel.next_seq(), only)
        });
        seqs.extend(found.events.iter().map(|(_, seq)| *seq));
        from = found.next;
    }
    seqs
}

#[test]
fn an_event_is_accepted_only_at_the_version_that_the_model_has() {
    let mut outcomes = BTreeMap::<&str, u32>::new();
    for seed in 0..60 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut world = indexed();
        let mut records = Records::default();
        // The events that are not erased, and the proposals that are on their way.
        let mut model = BTreeMap::<Seq, &str>::new();
        let mut proposed = Vec::new();
        let version = |model: &BTreeMap<Seq, &str>, key| {
            model.iter().rfind(|(_, of)| **of == key).map_or(0, |(seq, _)| *seq)
        };
        for number in 0..120 {
            let key = rng.choice(KEYS).unwrap();
            let next = channel(&world).next_seq();
            match rng.u8(..16) {
                0..6 => proposed.push((
                    key,
                    version(&model, key),
                    expecting(&world, number, keyed(key), version(&model, key)),
                    world.machine.applied(),
                )),
                6..12 if !proposed.is_empty() => {
                    let (key, expected, command, looked_at) =
                        proposed.swap_remove(rng.usize(..proposed.len()));
                    let is_fresh = looked_at == world.machine.applied();
                    let outcome = match commit(&mut world, command.clone()) {
                        Ok(committed) => {
                            assert_eq!(
                                (version(&model, key), committed.accepted[0].seq),
                                (expected, next),
                                "seed {seed}"
                            );
                            model.insert(next, key);
                            assert!(commit(&mut world, command).unwrap().repeated, "seed {seed}");
                            "accepted"
                        }
                        Err(refused) => {
                            assert!(refused.is_stale() && !is_fresh, "seed {seed}: {refused:?}");
                            assert_eq!(channel(&world).next_seq(), next);
                            if version(&model, key) == expected {
                                "to look up again"
                            } else {
                                "conflict"
                            }
                        }
                    };
                    *outcomes.entry(outcome).or_default() += 1;
                }
                12 => {
                    let count = rng.usize(1..40);
                    publish(&mut world, &vec![keyed(key); count]);
                    model.extend((next..).take(count).map(|seq| (seq, key)));
                }
                13 => {
                    let seqs = Vec::from_iter(
                        model.extract_if(.., |_, of| *of == key).map(|(seq, _)| seq),
                    );
                    for part in seqs.chunks(limits::PAGE_EVENTS as usize) {
                        let command = erasure(part.iter().copied(), true);
                        while let Some(place) = world.machine.page_needed_by(&command) {
                            world.apply(records.load(&world.machine, place)).unwrap();
                        }
                        world.apply(command).unwrap();
                    }
                }
                14 => seal(&mut world.machine, &mut records, 2, 16),
                _ => world.machine = Machine::decode(&world.machine.encode()).unwrap(),
            }
            let has_hash = |(_, of): &(&Seq, &&str)| OrderKey::of(of) == OrderKey::of(key);
            let expected = Vec::from_iter(model.iter().filter(has_hash).map(|(seq, _)| *seq));
            assert_eq!(candidates(&world, &records, key), expected, "seed {seed}");
            assert_eq!(world.machine.recompute_hash(), world.machine.hash(), "seed {seed}");
        }
        let skipped = world.proxy().counts().get(Outcome::Skipped);
        assert_eq!(skipped, channel(&world).next_seq() - 1 - model.len() as u64, "seed {seed}");
        *outcomes.entry("sealed").or_default() += channel(&world).sealed_pages() as u32;
    }
    assert!(outcomes.len() == 4 && outcomes.values().all(|count| *count > 10), "{outcomes:?}");
}

#[test]
fn an_event_whose_id_is_known_does_not_conflict_with_itself() {
    let world = &mut indexed();
    let event = Event { dedup: Some(DedupKey(7)), ..keyed("a") };
    let [first, again] = [1, 2].map(|number| expecting(world, number, event.clone(), 0));
    assert!(!commit(world, first).unwrap().accepted[0].duplicate);
    assert!(commit(world, again).unwrap().accepted[0].duplicate);
}

#[test]
fn a_version_that_is_no_longer_retained_is_looked_up_again() {
    let world = &mut indexed();
    publish(world, &[keyed("a")]);
    let command = expecting(world, 1, keyed("a"), 1);
    world.settle(1, Outcome::Acked);
    configure(world, &[(QosKey::HISTORY_EVENTS, 0)]);
    assert!(commit(world, command).unwrap_err().is_stale());
}

#[test]
fn an_erased_event_is_skipped_and_is_no_last_value_and_takes_no_bytes() {
    let world = &mut indexed();
    configure(world, &[(QosKey::KEEP_LAST, 1)]);
    publish(world, &[event("ann", 0).with_key("a"), keyed("b")]);
    for erased in [1, 0] {
        let Ok(Reply::Settled(answer)) = world.apply(erasure([1], true)) else { panic!() };
        assert_eq!(answer.settled, erased);
    }
    let found = channel(world);
    assert_eq!(found.last_of_subject(SubjectKey::of("ann")), None);
    assert_eq!(
        [1, 2].map(|seq| (found.retains(seq), found.has_payload(seq))),
        [(true, false), (true, true)]
    );
    assert_eq!([1, 2].map(|seq| world.machine.is_pending(PROXY, seq)), [false, true]);
    assert_eq!(found.queued().bytes, keyed("b").encode().unwrap().len() as u64);
    assert_eq!(world.apply(erasure(0..=limits::PAGE_EVENTS, true)), Err(Code::BadRequest));
}

#[test]
fn an_erased_event_no_longer_waits_for_its_start() {
    let world = &mut indexed();
    publish(world, &[event("", 60_000).with_key("a")]);
    world.apply(erasure([1], true)).unwrap();
    assert!(channel(world).slot(1).unwrap().mark.start <= world.machine.stamp());
}

#[test]
fn a_quota_refuses_events_and_does_not_trim_a_history_that_is_kept_for_ever() {
    let world = &mut indexed();
    world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
    world.apply(limit_bytes("q", "c", 200)).unwrap();
    let append = |world: &mut World, number| {
        commit(world, expecting(world, number, keyed(&number.to_string()), 0))
    };
    let refusal = (1..20).find_map(|number| append(world, number).err()).unwrap();
    assert_eq!((refusal.rejection.code, channel(world).first_retained()), (Code::ChannelFull, 1));
    world.apply(erasure([1, 2], true)).unwrap();
    append(world, 20).unwrap();
}

#[test]
fn a_protected_channel_permits_only_erasures_by_key_and_only_with_allow_erasure() {
    for protection in ["loss_protection", "deletion_protection"] {
        let world = &mut indexed();
        publish(world, &[keyed("a")]);
        configure(world, &[(protection.parse().unwrap(), 1)]);
        let permitted = |world: &World| {
            [true, false]
                .map(|is_by_key| world.machine.check_protection(&erasure([1], is_by_key)).is_ok())
        };
        assert_eq!(permitted(world), [false, false], "{protection}");
        configure(world, &[(QosKey::ALLOW_ERASURE, 1)]);
        assert_eq!(permitted(world), [true, false], "{protection}");
    }
}

#[test]
fn the_stored_entry_and_snapshot_with_an_erasure_are_read() {
    let mut world = indexed();
    let commands = vec![expecting(&world, 1, keyed("a"), 0), erasure([1], true)];
    for command in &commands {
        assert_eq!(command.since(), 18);
        world.apply(command.clone()).unwrap();
    }
    let entry = batch(Tenure(0), Timestamp(0), commands);
    assert_eq!(Batch::decode(sample("entry-keys", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-39", &world.machine.encode());
    let hash = world.machine.hash();
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], world.machine.hash()), (39, hash));
    assert!(
        channel(&world).erased() == 1
            && channel(&world).indexes_keys()
            && !channel(&world).has_payload(1)
    );
}

#[test]
fn the_channels_with_an_index_of_keys_follow_the_property_and_a_snapshot() {
    let indexed =
        |machine: &Machine| Vec::from_iter(machine.channels_with_key_index().map(|of| of.id()));
    let mut world = world_with(&[(QosKey::INDEX_KEYS, 1), (QosKey::RETENTION, FOREVER)]);
    assert_eq!(indexed(&world.machine), [CHANNEL]);
    assert_eq!(indexed(&Machine::decode(&world.machine.encode()).unwrap()), [CHANNEL]);
    let settings = vec![(QosKey::INDEX_KEYS, None)];
    world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
    assert_eq!(indexed(&world.machine), []);
}
