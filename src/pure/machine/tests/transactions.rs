//! Transactions: all or nothing at every limit, their fence, their repeats and their stored forms.

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use crate::machine::transaction_ids::TransactionIds;
use crate::machine::{
    Batch, Command, Machine, Publish, Reply, Target, Transact, TransactionId, payload_location,
};
use crate::types::TransactionItem::{self, Ack};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, DedupKey, Event, Header, LaneId, Name, Outcome, Placement,
    QosKey, Seq, Side, Start, Tenure, Timestamp,
};

/// It has no proxy.
const DEFAULT: ChannelId = ChannelId(1);
/// The channel of [`PROXY`].
const JOBS: ChannelId = ChannelId(2);

type Refusal = (Code, Option<TransactionItem>);

fn id(user: &str, number: u128) -> TransactionId {
    TransactionId { user: Name::new(user).unwrap(), number, digest: 0 }
}

fn to(channel: ChannelId, event: Event) -> Publish {
    let event = event.encode().unwrap();
    let length = (event.len() as u32).to_le_bytes();
    let events = bytes::Bytes::from([&length[..], &event.as_bytes()[..]].concat());
    Publish { channel, lane: LaneId::default(), epoch: 0, first_sequence: 1, count: 1, events }
}

fn plain(channel: ChannelId) -> Publish {
    to(channel, Event::of_body("x"))
}

fn transaction(number: u128, acks: &[Seq], publishes: Vec<Publish>) -> Transact {
    Transact {
        id: id("ann", number),
        acks: acks.iter().map(|seq| (PROXY, *seq, 0)).collect(),
        publishes,
    }
}

fn entry(transactions: Vec<Transact>) -> Batch {
    batch(
        Tenure(0),
        Timestamp(0),
        transactions.into_iter().map(|transact| Command::Transact(Box::new(transact))).collect(),
    )
}

/// Applies a transaction, and checks that a refusal or a repeat changes nothing.
fn run(world: &mut World, transact: Transact) -> Result<Vec<Seq>, Refusal> {
    let mut idle = World { machine: world.machine.clone() };
    idle.apply(Command::Checkpoint).unwrap();
    let commands = vec![Command::Transact(Box::new(transact))];
    let entry = batch(world.machine.tenure(), Timestamp(0), commands);
    let Reply::Transacted(result) =
        world.machine.apply_batch(world.machine.applied() + 1, &entry).remove(0)
    else {
        panic!("a transaction has another reply")
    };
    let has_effect = result.as_ref().is_ok_and(|committed| !committed.repeated);
    assert_eq!(world.machine.recompute_hash() != idle.machine.hash(), has_effect, "{result:?}");
    assert_eq!(world.machine.check_ledger(), Ok(()));
    let committed = result.map_err(|refused| (refused.rejection.code, refused.at))?;
    Ok(committed.accepted.iter().map(|placed| placed.seq).collect())
}

fn event_refused(code: Code, index: u32) -> Result<Vec<Seq>, Refusal> {
    Err((code, Some(TransactionItem::Publish(index))))
}

fn set(world: &mut World, target: Target, key: &str, value: i64) {
    let settings = vec![(key.parse::<QosKey>().unwrap(), Some(value))];
    world.apply(Command::ChangeQos { target, settings }).unwrap();
}

fn with_jobs(count: usize) -> World {
    let mut world = World::new(None);
    world.publish(count);
    world
}

#[test]
fn of_two_workers_only_the_first_publishes_and_its_repeat_gets_the_first_answer() {
    let world = &mut with_jobs(2);
    let first =
        transaction(1, &[1], vec![plain(DEFAULT), plain(DEFAULT), plain(JOBS), plain(DEFAULT)]);
    assert_eq!(run(world, first.clone()), Ok(vec![1, 2, 3, 3]));
    assert_eq!(
        run(world, transaction(2, &[2, 1], vec![plain(DEFAULT)])),
        Err((Code::AlreadySettled, Some(Ack(1))))
    );
    assert_eq!(run(world, first.clone()), Ok(vec![1, 2, 3, 3]));
    assert_eq!(
        run(world, Transact { id: id("bob", 1), ..first.clone() }),
        Err((Code::AlreadySettled, Some(Ack(0))))
    );
    let reused = Transact { id: TransactionId { digest: 9, ..id("ann", 1) }, ..first };
    assert_eq!(run(world, reused), Err((Code::BadRequest, None)));
    assert_eq!(run(world, transaction(2, &[2, 2], vec![])), Ok(vec![]), "a refused id is free");
}

#[test]
fn wrong_fenced_and_moved_deliveries_are_refused() {
    let world = &mut with_jobs(2);
    let ack = |seq| transaction(1, &[seq], vec![plain(DEFAULT)]);
    for seq in [0, 3, Seq::MAX] {
        assert_eq!(run(world, ack(seq)), Err((Code::LeaseEnded, Some(Ack(0)))));
    }
    set(world, Target::Proxy(PROXY), "exclusive_consumer", 1);
    world.apply(Command::Hold { proxy: PROXY, holder: Some(ConsumerIdentity::default()) }).unwrap();
    assert_eq!(run(world, ack(1)), Err((Code::Fenced, Some(Ack(0)))));
    let acks = vec![(PROXY, 1, world.proxy().fencing())];
    assert_eq!(run(world, Transact { acks, ..transaction(2, &[], vec![]) }), Ok(vec![]));
    world.apply(Command::Seek { proxy: PROXY, start: Start::All }).unwrap();
    assert_eq!(run(world, ack(2)), Err((Code::LeaseEnded, Some(Ack(0)))));
}

#[test]
fn closed_channels_are_refused() {
    let world = &mut with_jobs(2);
    world.settle(2, Outcome::DeadLettered);
    let target = Target::Admin(DEFAULT, Side::Supplier, Name::default_admin());
    world.apply(Command::Suspend { target, suspended: true }).unwrap();
    for (channel, code) in [
        (DEFAULT, Code::Suspended),
        (ChannelId(4), Code::NotAllowed),
        (ChannelId(9), Code::UnknownChannel),
    ] {
        assert_eq!(
            run(world, transaction(1, &[1], vec![plain(JOBS), plain(channel)])),
            event_refused(code, 1)
        );
    }
}

#[test]
fn a_full_channel_takes_only_duplicates_and_the_events_of_its_own_workers() {
    let world = &mut World::new(None);
    set(world, Target::Channel(JOBS), "max_queue_length", 2);
    assert_eq!(
        run(world, transaction(1, &[], vec![plain(JOBS); 3])),
        event_refused(Code::EventTooLarge, 2)
    );
    world.publish(1);
    assert_eq!(
        run(world, transaction(1, &[], vec![plain(JOBS); 2])),
        event_refused(Code::ChannelFull, 1)
    );
    let with_id = to(JOBS, Event { dedup: Some(DedupKey(7)), ..Event::default() });
    assert_eq!(run(world, transaction(1, &[], vec![with_id; 3])), Ok(vec![2, 2, 2]));
    assert_eq!(
        run(world, transaction(2, &[1], vec![plain(JOBS); 4])),
        event_refused(Code::ChannelFull, 3)
    );
    assert_eq!(run(world, transaction(2, &[1], vec![plain(JOBS); 3])), Ok(vec![3, 4, 5]));
    assert_eq!(run(world, transaction(3, &[2], vec![plain(JOBS)])), Ok(vec![6]));
}

#[test]
fn a_unique_job_can_publish_its_successor() {
    let world = &mut World::new(None);
    set(world, Target::Channel(JOBS), "on_same_subject", 1);
    let header = Header { name: "report".into(), ..Header::default() };
    let jobs = vec![to(JOBS, Event { header, ..Event::default() }); 2];
    assert_eq!(run(world, transaction(1, &[], jobs.clone())), Ok(vec![1, 1]));
    assert_eq!(run(world, transaction(2, &[1], jobs)), Ok(vec![2, 2]));
}

#[test]
fn random_transactions_take_effect_whole_or_not_at_all_and_survive_snapshots() {
    let mut codes = Vec::new();
    for seed in 0..60 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let world = &mut World::new(None);
        set(world, Target::Channel(JOBS), "max_queue_length", rng.i64(2..12));
        for (key, values) in
            [("on_same_subject", 0..3), ("keep_last", 0..2), ("max_subjects", 2..12)]
        {
            set(world, Target::Channel(JOBS), key, rng.i64(values));
        }
        let types = rng.u8(1..9);
        for number in 0..30 {
            let acks =
                Vec::from_iter(world.machine.next_unsettled(PROXY, 1).filter(|_| rng.bool()));
            let publishes = (0..rng.u8(1..5)).map(|_| {
                let header = Header {
                    kind: format!("t{}", rng.u8(..types)),
                    name: format!("s{}", rng.u8(..9)),
                    ..Header::default()
                };
                let dedup = rng.bool().then(|| DedupKey(rng.u128(1..20)));
                to(
                    ChannelId(rng.u64(1..=2)),
                    Event { header, dedup, start_ms: rng.u64(..2) * 1000, ..Event::default() },
                )
            });
            let transact = transaction(number, &acks, publishes.collect());
            let mut restored = World { machine: Machine::decode(&world.machine.encode()).unwrap() };
            let result = run(world, transact.clone());
            assert_eq!(run(&mut restored, transact.clone()), result, "seed {seed}");
            assert_eq!(restored.machine.hash(), world.machine.hash(), "seed {seed}");
            assert!(
                acks.iter().all(|seq| world.machine.is_pending(PROXY, *seq) == result.is_err())
            );
            assert_eq!(run(world, transact), result, "seed {seed}");
            codes.extend(result.err().map(|(code, _)| code));
        }
    }
    for code in [Code::ChannelFull, Code::TooManyTypes] {
        assert!(codes.contains(&code), "no transaction met {code}");
    }
}

#[test]
fn a_busy_user_loses_only_its_own_oldest_ids_and_all_go_after_an_hour() {
    let mut ids = TransactionIds::default();
    let scattered = [Placement::new(1, true); 1000];
    ids.remember(&id("bob", 0), &[], Timestamp(0));
    (0..1000).for_each(|number| ids.remember(&id("ann", number), &scattered, Timestamp(0)));
    let mut machine = Machine { transaction_ids: ids, ..Machine::new() };
    let known = |machine: &Machine| {
        [id("bob", 0), id("ann", 0), id("ann", 500)].map(|id| machine.repeat_of(&id).is_some())
    };
    machine.apply_batch(1, &batch(Tenure(0), Timestamp(0).plus_millis(3_599_000), vec![]));
    assert_eq!(known(&machine), [true, false, true]);
    machine.apply_batch(2, &batch(Tenure(0), Timestamp(0).plus_millis(3_660_000), vec![]));
    assert!(machine.transaction_ids.is_empty());
}

#[test]
fn the_stored_entry_and_snapshot_with_transactions_are_read() {
    let refused = transaction(1, &[9], vec![plain(DEFAULT); 2]);
    let committed = transaction(2, &[1], vec![plain(DEFAULT), to(JOBS, Event::of_body("next"))]);
    let entry = entry(vec![refused, committed.clone()]);
    assert_eq!(
        Batch::decode(sample("entry-transactions", &entry.encode()).into()),
        Ok(entry.clone())
    );
    let mut written = with_jobs(1).machine;
    written.apply_batch(5, &entry);
    let machine = Machine::decode(&sample("machine-version-23", &written.encode())).unwrap();
    // The events of the refused transaction have positions too.
    let position = machine.channel(JOBS).unwrap().slot(2).unwrap().key().position;
    assert!(payload_location(&entry, position).unwrap().bytes.ends_with(b"next"));
    assert_eq!(run(&mut World { machine }, committed), Ok(vec![1, 2]));
}
