//! Jobs that are given up while the dead letters have no room, which in tests is ten letters or 150 bytes.

use super::filters::{PROXY, World};
use super::pages::{Records, seal};
use super::subjects::{KEEP_LATEST, cancel_pending, event, publish, world_with};
use crate::machine::{
    Channel, Command, DeadLetterEffect, FilterResults, Machine, ReplayTo, Reply, Settle,
    SettlePart, Target,
};
use crate::types::{
    ChannelId, FilterError, Name, Outcome, ProxyId, Qos, QosKey, Seq, SeqRange, SeqRanges, Start,
    Subscription,
};

const CHANNEL: ChannelId = ChannelId(2);

fn range(first: Seq, last: Seq) -> SeqRanges {
    SeqRanges::from_iter([SeqRange { first, last }])
}

/// A channel with 30 pending events.
fn world(level: Command) -> World {
    let mut world = World::new(None);
    world.apply(level).unwrap();
    world.publish(30);
    world
}

/// A channel with ten letters, and the spent jobs 11 to 13.
fn full_world() -> World {
    let mut world = world(Command::BeginProtocol19);
    settle(&mut world, PROXY, range(1, 13), Outcome::DeadLettered);
    assert_eq!(counts(&mut world), [10, 3, 0]);
    world
}

fn settle(world: &mut World, proxy: ProxyId, sequences: SeqRanges, outcome: Outcome) {
    let reason = format!("from {}", sequences.first().unwrap());
    let revision = world.machine.proxy(proxy).unwrap().revision();
    let parts = vec![SettlePart { outcome, sequences, reason }];
    world.apply(Command::Settle(Settle { proxy, revision, fencing: 0, parts })).unwrap();
}

fn set(world: &mut World, key: QosKey, value: i64) {
    let settings = vec![(key, Some(value))];
    world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
}

fn dead(world: &World) -> &Channel {
    world.machine.channel_by_name(&Name::new("c").unwrap().dead_letter()).unwrap()
}

fn drop_letters(world: &mut World, sequences: SeqRanges) {
    let channel = dead(world).id();
    world.apply(Command::DropLetters { channel, sequences }).unwrap();
}

fn consumer_of_letters(world: &mut World, name: &str) -> ProxyId {
    let (channel, name) = (dead(world).id(), Name::new(name).unwrap());
    let (start, qos, types) = (Start::All, Qos::default(), Subscription::default());
    match world.apply(Command::CreateProxy { channel, name, start, admin: None, qos, types }) {
        Ok(Reply::ProxyReady { proxy, .. }) => proxy,
        other => panic!("{other:?}"),
    }
}

/// The letters that are kept, the spent jobs, and the letters that were pushed out, after a restart.
fn counts(world: &mut World) -> [u64; 3] {
    assert_eq!(world.machine.hash(), world.machine.recompute_hash());
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
    let dead = dead(world);
    [
        dead.dead_letter_count(),
        world.machine.spent_jobs(CHANNEL),
        dead.dead_letter_counts().pushed_out,
    ]
}

#[test]
fn a_spent_job_becomes_a_letter_with_its_reason_and_attempts_when_there_is_room() {
    let mut world = full_world();
    world.apply(Command::CountAttempts { proxy: PROXY, sequences: range(11, 14) }).unwrap();
    settle(&mut world, PROXY, range(14, 14), Outcome::DeadLettered);
    assert_eq!(world.machine.pending(world.proxy()), 20);
    assert_eq!(world.machine.letter_room_used(world.machine.channel(CHANNEL).unwrap()), 100);
    drop_letters(&mut world, range(1, 2));
    assert_eq!(counts(&mut world), [10, 2, 0]);
    drop_letters(&mut world, range(3, 12));
    assert_eq!(counts(&mut world), [2, 0, 0]);
    let letters = dead(&world).dead_letters_from(0);
    let letters = Vec::from_iter(letters.map(|(_, of)| (of.seq, of.attempts, of.reason.as_str())));
    assert_eq!(letters, [(13, 0, "from 1"), (14, 1, "from 14")]);
    assert_eq!(world.proxy().counts().get(Outcome::DeadLettered), 14);
}

#[test]
fn only_an_acknowledgement_or_a_purge_ends_a_spent_job_otherwise() {
    let mut world = full_world();
    for outcome in [Outcome::Expired, Outcome::Discarded, Outcome::Filtered, Outcome::DeadLettered]
    {
        settle(&mut world, PROXY, range(9, 14), outcome);
        assert_eq!(counts(&mut world), [10, 3, 0], "{outcome}");
    }
    assert_eq!(world.proxy().counts().get(Outcome::Expired), 1);
    settle(&mut world, PROXY, range(11, 11), Outcome::Acked);
    world.apply(Command::Purge { proxy: PROXY, sequences: range(12, 12) }).unwrap();
    assert_eq!(counts(&mut world), [10, 1, 0]);
}

#[test]
fn the_error_of_a_filter_makes_a_spent_job_too() {
    let mut world = full_world();
    world.set_filter(Some("total > 1"));
    let revision = world.proxy().content_filter().unwrap().revision;
    let dead_letters = vec![(20, "not a number".into())];
    let results =
        FilterResults { proxy: PROXY, revision, dead_letters, ..FilterResults::default() };
    world.apply(Command::SettleFiltered(results)).unwrap();
    assert_eq!(counts(&mut world), [10, 4, 0]);
    assert_eq!(world.proxy().spent().note(20).unwrap().reason, "not a number");
}

#[test]
fn the_default_limit_on_bytes_holds_jobs_back_although_the_number_was_set() {
    let mut world = world(Command::BeginProtocol19);
    set(&mut world, QosKey::MAX_DEAD_LETTERS, 1000);
    world.publish(50);
    settle(&mut world, PROXY, range(1, 80), Outcome::DeadLettered);
    assert_eq!(counts(&mut world), [75, 5, 0]);
}

#[test]
fn a_limit_that_is_set_pushes_out_and_an_entry_makes_a_bounded_number_of_letters() {
    let mut world = full_world();
    settle(&mut world, PROXY, range(14, 20), Outcome::DeadLettered);
    set(&mut world, QosKey::MAX_DEAD_LETTERS, 12);
    assert_eq!(counts(&mut world), [12, 2, 6]);
    assert!(world.machine.has_room_for_spent_jobs());
    world.apply(Command::TrimHistory { channels: Vec::new() }).unwrap();
    assert_eq!(counts(&mut world), [12, 0, 8]);
    assert!(!world.machine.has_room_for_spent_jobs());
}

#[test]
fn a_letter_gives_way_once_one_proxy_has_acknowledged_it_and_none_waits_for_it() {
    let mut world = full_world();
    let [one, other] = ["one", "other"].map(|name| consumer_of_letters(&mut world, name));
    settle(&mut world, one, range(1, 1), Outcome::Filtered);
    settle(&mut world, one, range(2, 4), Outcome::Acked);
    assert_eq!(counts(&mut world), [10, 3, 0]);
    settle(&mut world, other, SeqRanges::from_iter([1, 3]), Outcome::Filtered);
    assert_eq!(counts(&mut world), [10, 2, 1]);
    assert!(dead(&world).dead_letter(3).is_none());
}

#[test]
fn a_letter_for_which_a_filter_has_failed_stays_although_another_proxy_acknowledges_it() {
    let mut world = full_world();
    let [proxy, other] = ["proxy", "other"].map(|name| consumer_of_letters(&mut world, name));
    let (target, filter) = (Target::Proxy(proxy), Some("size > 1".into()));
    world.apply(Command::SetFilter { target, filter }).unwrap();
    let error = FilterError { seq: 1, kind: "cast".into(), message: "why".into() };
    let results = FilterResults {
        proxy,
        revision: world.machine.proxy(proxy).unwrap().content_filter().unwrap().revision,
        filtered: range(2, 2),
        dead_letters: vec![(1, "why".into())],
        errors: range(1, 1),
        latest_error: Some(error),
        evaluated: 3,
        watermark: 3,
    };
    world.apply(Command::SettleFiltered(results)).unwrap();
    settle(&mut world, other, range(1, 2), Outcome::Acked);
    assert_eq!(counts(&mut world), [10, 2, 1]);
    assert!(dead(&world).dead_letter(1).is_some() && dead(&world).dead_letter(2).is_none());
}

#[test]
fn letters_that_were_acknowledged_before_the_level_give_way_too() {
    let mut world = world(Command::BeginProtocol18);
    settle(&mut world, PROXY, range(1, 11), Outcome::DeadLettered);
    let consumer = consumer_of_letters(&mut world, "consumer");
    settle(&mut world, consumer, range(2, 3), Outcome::Acked);
    world.apply(Command::BeginProtocol19).unwrap();
    assert_eq!(counts(&mut world), [10, 0, 1]);
    settle(&mut world, PROXY, range(12, 14), Outcome::DeadLettered);
    assert_eq!(counts(&mut world), [10, 1, 3]);
}

#[test]
fn a_replay_passes_the_limit_of_a_full_channel() {
    let mut world = full_world();
    set(&mut world, QosKey::MAX_QUEUE_LENGTH, 5);
    assert!(world.machine.channel(CHANNEL).unwrap().is_full());
    let (channel, sequences) = (dead(&world).id(), range(1, 10));
    let replay = Command::ReplayLettersWithIds { channel, sequences, to: ReplayTo::Proxy };
    let Ok(Reply::Letters(runs)) = world.apply(replay) else { panic!("the replay is refused") };
    let fates = Vec::from_iter(runs.into_iter().map(|run| run.fate));
    assert_eq!(fates, [DeadLetterEffect::Replayed { channel: CHANNEL, first: 31 }]);
    assert_eq!(counts(&mut world), [3, 0, 0]);
}

#[test]
fn a_proxy_that_is_full_of_spent_jobs_still_keeps_each_reason() {
    let mut world = full_world();
    assert!(!world.proxy().spent().is_full());
    (14..=20).for_each(|seq| settle(&mut world, PROXY, range(seq, seq), Outcome::DeadLettered));
    let reason = |seq| world.proxy().spent().note(seq).unwrap().reason;
    (14..=20).for_each(|seq| assert_eq!(reason(seq), format!("from {seq}")));
    assert!(world.proxy().spent().is_full());
}

#[test]
fn a_spent_job_in_a_sealed_page_asks_for_it_only_when_there_is_room() {
    let mut world = full_world();
    let mut records = Records::default();
    seal(&mut world.machine, &mut records, 9, 4);
    assert!(world.machine.channel(CHANNEL).unwrap().is_sealed(11));
    assert_eq!(world.machine.pages_of_spent_jobs().count(), 0);
    drop_letters(&mut world, range(1, 1));
    assert_eq!(counts(&mut world), [9, 3, 0]);
    assert_eq!(Vec::from_iter(world.machine.pages_of_spent_jobs()), [(CHANNEL, 11)]);
    world.apply(records.load(&world.machine, (CHANNEL, 11))).unwrap();
    assert_eq!(counts(&mut world), [10, 2, 0]);
}

#[test]
fn a_spent_job_whose_subject_is_cancelled_is_skipped_and_makes_no_letter() {
    let mut world = world_with(&[KEEP_LATEST]);
    world.apply(Command::BeginProtocol19).unwrap();
    publish(&mut world, &Vec::from_iter((1..=12).map(|seq| event(&seq.to_string(), 0))));
    settle(&mut world, PROXY, range(1, 12), Outcome::DeadLettered);
    let before = counts(&mut world);
    assert!(world.proxy().spent().contains(12));
    world.apply(cancel_pending("12")).unwrap();
    assert_eq!(counts(&mut world), [before[0], before[1] - 1, before[2]]);
    assert!(!world.machine.is_pending(PROXY, 12));
    assert_eq!(world.proxy().counts().get(Outcome::Skipped), 1);
}
