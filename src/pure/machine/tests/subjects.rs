//! `on_same_subject`, `keep_last` and cancellations against a model, and their limits and formats.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::batch;
use super::filters::{PROXY, World, define_bridge};
use super::stored::sample;
use crate::machine::{
    Batch, Cancellation, Channel, Command, Machine, Publish, Published, Reply, SubjectKey, Target,
    Transact, TransactionId,
};
use crate::types::{
    ChannelId, Code, Direction, Event, Header, LaneId, Name, Outcome, ProxyId, Qos, QosKey, Route,
    Seq, SeqRange, Side, Start, Subscription, Tenure, Timestamp,
};

pub const CHANNEL: ChannelId = ChannelId(2);
const LANE: LaneId = LaneId { index: 3, position: 0 };
pub const KEEP_FIRST: (QosKey, i64) = (QosKey::ON_SAME_SUBJECT, 1);
pub const REPLACE: (QosKey, i64) = (QosKey::ON_SAME_SUBJECT, 2);
pub const KEEP_LATEST: (QosKey, i64) = (QosKey::ON_SAME_SUBJECT, 3);
const KEEP_LAST: (QosKey, i64) = (QosKey::KEEP_LAST, 1);
pub const NO_HISTORY: (QosKey, i64) = (QosKey::HISTORY_EVENTS, 0);

fn set(target: Target, settings: &[(QosKey, i64)]) -> Command {
    let settings = settings.iter().map(|(key, value)| (*key, Some(*value))).collect();
    Command::ChangeQos { target, settings }
}

pub fn configure(world: &mut World, settings: &[(QosKey, i64)]) {
    world.apply(set(Target::Channel(CHANNEL), settings)).unwrap();
}

pub fn world_with(settings: &[(QosKey, i64)]) -> World {
    let mut world = World::new(None);
    configure(&mut world, settings);
    world
}

pub fn channel(world: &World) -> &Channel {
    assert_eq!(world.machine.check_ledger(), Ok(()));
    world.machine.channel(CHANNEL).unwrap()
}

fn last(world: &World, subject: &str) -> Option<Seq> {
    channel(world).last_of_subject(SubjectKey::of(subject))
}

pub fn event(subject: &str, start_ms: u64) -> Event {
    let header = Header { kind: "k".into(), name: subject.into(), ..Header::default() };
    Event { header, start_ms, ..Event::of_body("body") }
}

pub fn next_publish(world: &World, events: &[Event]) -> Publish {
    let mut block = Vec::new();
    for event in events {
        let bytes = event.encode().unwrap();
        block.extend((bytes.len() as u32).to_le_bytes());
        block.extend_from_slice(bytes.as_bytes());
    }
    let first_sequence = world.machine.lane(LANE).unwrap().next_sequence();
    let count = events.len() as u32;
    Publish { channel: CHANNEL, lane: LANE, epoch: 1, first_sequence, count, events: block.into() }
}

pub fn publish(world: &mut World, events: &[Event]) -> Published {
    let command = Command::Publish(next_publish(world, events));
    match world.apply(command) {
        Ok(Reply::Published(published)) => published,
        other => panic!("{other:?}"),
    }
}

fn refusal(world: &mut World, event: Event) -> Option<String> {
    publish(world, &[event]).refused.map(|rejection| rejection.message)
}

fn cancel(subject: &str) -> Command {
    Command::CancelSubject { channel: CHANNEL, subject: SubjectKey::of(subject) }
}

pub fn settle_upto(world: &mut World, last: Seq) {
    let sequences = [SeqRange { first: 1, last }].into_iter().collect();
    let proxy = world.proxy().id();
    world.apply(Command::Purge { proxy, sequences }).unwrap();
}

pub fn sweep_at(world: &mut World, ms: u64) {
    let commands = vec![Command::TrimHistory { channels: vec![CHANNEL] }];
    let entry = batch(Tenure(0), Timestamp(0).plus_millis(ms), commands);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
}

/// A channel with one proxy, which forgets nothing.
#[derive(Default)]
struct Model {
    now_ms: u64,
    /// The start time of each event.
    starts: BTreeMap<Seq, u64>,
    latest: BTreeMap<String, Seq>,
    kept: BTreeMap<String, Seq>,
    pending: BTreeSet<Seq>,
    cancelled: BTreeSet<Seq>,
    history: usize,
}

impl Model {
    fn retained(&self) -> BTreeSet<Seq> {
        let history = self.starts.keys().rev().take(self.history);
        history.chain(&self.pending).chain(self.kept.values()).copied().collect()
    }

    fn cancel(&mut self, subject: &str) -> Option<Seq> {
        let seq = *self.latest.get(subject)?;
        let is_delayed = self.starts[&seq] > self.now_ms && self.retained().contains(&seq);
        if !is_delayed || !self.cancelled.insert(seq) {
            return None;
        }
        self.pending.remove(&seq);
        Some(seq)
    }

    /// Returns the event's sequence, and whether it is a duplicate.
    fn publish(&mut self, event: &Event, policy: i64, keeps_last: bool) -> (Seq, bool) {
        let subject = &event.header.name;
        match self.latest.get(subject) {
            Some(seq) if policy == KEEP_FIRST.1 && self.pending.contains(seq) => {
                return (*seq, true);
            }
            Some(_) if policy == REPLACE.1 => {
                self.cancel(subject);
            }
            _ => {}
        }
        let seq = self.starts.len() as u64 + 1;
        self.starts.insert(seq, event.start_ms);
        self.pending.insert(seq);
        if !subject.is_empty() {
            self.latest.insert(subject.clone(), seq);
            self.kept.extend(keeps_last.then(|| (subject.clone(), seq)));
        }
        (seq, false)
    }
}

proptest! {
    #[test]
    fn subjects_follow_the_model_through_seeks_and_restarts(
        (policy, keeps_last) in prop::sample::select(vec![(0i64, true), (1, false), (1, true), (2, false), (2, true)]),
        history in 0..6usize,
        steps in prop::collection::vec((0..12u8, 0..6usize, 0..4u64), 1..70),
    ) {
        let mut world = world_with(&[
            (QosKey::ON_SAME_SUBJECT, policy),
            (QosKey::KEEP_LAST, keeps_last.into()),
            (QosKey::HISTORY_EVENTS, history as i64),
        ]);
        let mut model = Model { history, ..Model::default() };
        for (step, length, number) in steps {
            let subject = "s".repeat(length);
            match step {
                0..=5 => {
                    let events = vec![event(&subject, model.now_ms + number); 1 + usize::from(step % 3)];
                    let expected: Vec<_> = events.iter().map(|event| model.publish(event, policy, keeps_last)).collect();
                    let runs = publish(&mut world, &events).runs;
                    let answers = runs.iter().flat_map(|run| (0..u64::from(run.count)).map(|i| (run.first_seq + i, run.duplicate)));
                    prop_assert_eq!(answers.collect::<Vec<_>>(), expected);
                }
                6 => {
                    let cancelled = model.cancel(&subject);
                    let forgotten = model.kept.remove(&subject);
                    let deliverable_from = Timestamp(0).plus_millis(cancelled.map_or(0, |seq| model.starts[&seq]));
                    let expected = Cancellation { cancelled, forgotten, deliverable_from };
                    prop_assert_eq!(world.apply(cancel(&subject)), Ok(Reply::Cancelled(expected)));
                }
                7 | 8 => {
                    let upto = (model.starts.len() as u64).saturating_sub(number).max(1);
                    settle_upto(&mut world, upto);
                    model.pending.retain(|seq| *seq > upto);
                }
                9 => {
                    model.now_ms += number;
                    sweep_at(&mut world, model.now_ms);
                }
                10 => {
                    let proxy = world.proxy().id();
                    world.apply(Command::Seek { proxy, start: Start::All }).unwrap();
                    model.pending = &model.retained() - &model.cancelled;
                }
                _ => world.machine = Machine::decode(&world.machine.encode()).unwrap(),
            }
            let slots: BTreeMap<_, _> = channel(&world).slots_from(0).collect();
            prop_assert_eq!(slots.keys().copied().collect::<BTreeSet<_>>(), model.retained());
            prop_assert!(slots.iter().all(|(seq, slot)| (slot.waiting > 0) == model.pending.contains(seq)));
            prop_assert_eq!(last(&world, &subject), model.kept.get(&subject).copied());
        }
        prop_assert_eq!(world.machine.hash(), world.machine.recompute_hash());
    }
}

#[test]
fn the_limits_refuse_growth_and_let_known_subjects_change() {
    let mut world = world_with(&[KEEP_LAST, (QosKey::MAX_SUBJECTS, 2)]);
    publish(&mut world, &[event("a", 0), event("b", 0)]);
    assert!(refusal(&mut world, event("c", 0)).unwrap().contains("max_subjects of 2"));
    let bytes = channel(&world).subject_usage().bytes as i64;
    configure(&mut world, &[(QosKey::KEEP_LAST_BYTES, bytes)]);
    let larger = Event { body: "body+".into(), ..event("a", 0) };
    assert!(refusal(&mut world, larger).unwrap().contains("keep_last_bytes"));
    assert_eq!(last(&world, "a"), Some(1));
    assert_eq!(refusal(&mut world, event("a", 0)), None);
    world.apply(cancel("b")).unwrap();
    assert_eq!(refusal(&mut world, event("c", 0)), None);
}

#[test]
fn settled_jobs_in_the_history_do_not_count_towards_max_subjects() {
    let mut world = world_with(&[KEEP_FIRST, (QosKey::MAX_SUBJECTS, 1)]);
    publish(&mut world, &[event("a", 0)]);
    assert!(refusal(&mut world, event("b", 0)).is_some());
    world.settle(1, Outcome::Acked);
    assert_eq!(refusal(&mut world, event("b", 0)), None);
}

#[test]
fn an_old_last_event_is_forgotten_and_can_still_be_replaced() {
    let mut world = world_with(&[KEEP_LAST, REPLACE, NO_HISTORY, (QosKey::KEEP_LAST_AGE, 10)]);
    publish(&mut world, &[event("a", 99)]);
    let is_due = |ms| channel(&world).has_old_history(Timestamp(0).plus_millis(ms));
    assert_eq!([9, 10].map(is_due), [false, true]);
    sweep_at(&mut world, 10);
    assert_eq!(last(&world, "a"), None);
    publish(&mut world, &[event("a", 99)]);
    assert_eq!(world.proxy().counts().get(Outcome::Skipped), 1);
}

#[test]
fn turning_keep_last_off_frees_the_events_and_leaves_no_outdated_one() {
    let mut world = world_with(&[KEEP_LAST, NO_HISTORY]);
    let events: Vec<_> = (0..9).map(|i| event(&i.to_string(), 0)).collect();
    publish(&mut world, &events);
    configure(&mut world, &[(QosKey::KEEP_LAST, 0)]);
    publish(&mut world, &[event("8", 0)]);
    assert_eq!(last(&world, "8"), None);
    settle_upto(&mut world, 10);
    sweep_at(&mut world, 1);
    assert_eq!(channel(&world).retained().events, 0);
    assert_eq!(world.machine.encode()[4], 19);
}

#[test]
fn a_last_event_keeps_only_its_own_slot_and_can_be_written_off() {
    let mut world = world_with(&[KEEP_LAST, NO_HISTORY]);
    publish(&mut world, &[event("quiet", 0)]);
    publish(&mut world, &vec![event("busy", 0); 20]);
    settle_upto(&mut world, 21);
    assert!(channel(&world).has_thin_chunks());
    let payload = channel(&world).slot(1).unwrap().key();
    assert_eq!(world.machine.give_up(&[payload].into()).len(), 1);
    assert_eq!([last(&world, "quiet"), last(&world, "busy")], [None, Some(21)]);
    assert_eq!(channel(&world).retained().events, 1);
}

#[test]
fn settings_that_contradict_subjects_are_refused_in_either_order() {
    let early = [(QosKey::START_TIME_SUPPORTED, 0)];
    let qos = || Qos::from_iter([(QosKey::START_TIME_SUPPORTED, Some(0))]);
    let name = || Name::new("early").unwrap();
    let types = Subscription::default;
    let replace = || set(Target::Channel(CHANNEL), &[REPLACE]);
    for command in [
        set(Target::Channel(CHANNEL), &early),
        set(Target::Proxy(PROXY), &early),
        set(Target::Admin(CHANNEL, Side::Consumer, Name::default_admin()), &early),
        Command::CreateAdmin {
            channel: CHANNEL,
            side: Side::Consumer,
            name: name(),
            qos: qos(),
            types: types(),
        },
        Command::CreateProxy {
            channel: CHANNEL,
            name: name(),
            start: Start::New,
            admin: None,
            qos: qos(),
            types: types(),
        },
    ] {
        assert_eq!(world_with(&[REPLACE]).apply(command.clone()), Err(Code::InvalidQos));
        let mut world = World::new(None);
        world.apply(command).unwrap();
        assert_eq!(world.apply(replace()), Err(Code::InvalidQos));
    }
    let mut best_effort = World::new(Some(1));
    assert_eq!(best_effort.apply(replace()), Err(Code::InvalidQos));
}

#[test]
fn the_stored_entry_and_snapshot_with_subjects_are_read() {
    let entry = batch(Tenure(0), Timestamp(0), vec![cancel("a")]);
    let stored = sample("entry-cancel-subject", &entry.encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry));
    let mut world = world_with(&[KEEP_LAST, REPLACE]);
    publish(&mut world, &[event("a", 9), event("b", 0)]);
    world.apply(cancel("a")).unwrap();
    let stored = sample("machine-version-22", &world.machine.encode());
    assert_eq!(stored[4], 22);
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!([last(&world, "a"), last(&world, "b")], [None, Some(2)]);
    assert!(channel(&world).is_cancelled(1));
}

pub fn cancel_pending(subject: &str) -> Command {
    Command::CancelPending { channel: CHANNEL, subject: SubjectKey::of(subject) }
}

pub fn add_proxy(world: &mut World, types: Subscription) -> ProxyId {
    let name = Name::new("other").unwrap();
    let qos = Qos::default();
    match world.apply(Command::CreateProxy {
        channel: CHANNEL,
        name,
        start: Start::New,
        admin: None,
        qos,
        types,
    }) {
        Ok(Reply::ProxyReady { proxy, .. }) => proxy,
        other => panic!("{other:?}"),
    }
}

/// Publishes an event of subject `a`, which had this sequence in another cluster.
fn cross(world: &mut World, cluster: u64, seq: Seq) {
    let route = Route { accepted: Timestamp(seq), ..Route::plain(&[cluster], 1, seq) };
    let event = event("a", 0).encode().unwrap().routed(&route);
    let events = [&(event.len() as u32).to_le_bytes()[..], &event.as_bytes()[..]].concat().into();
    let publish = Publish { count: 1, events, ..next_publish(world, &[]) };
    world.apply(Command::Publish(publish)).unwrap();
}

#[test]
fn from_level_16_a_job_publishes_one_successor_while_another_proxy_has_it() {
    for (begin, stored) in [(Command::BeginProtocol15, 1), (Command::BeginProtocol16, 2)] {
        let mut world = world_with(&[KEEP_FIRST]);
        world.apply(begin).unwrap();
        let other = add_proxy(&mut world, Subscription::default());
        publish(&mut world, &[event("a", 0)]);
        let mut run = |proxy: ProxyId| {
            let id =
                TransactionId { user: Name::new("u").unwrap(), number: proxy.0.into(), digest: 0 };
            let publishes = vec![next_publish(&world, &[event("a", 0)])];
            let transact = Transact { id, acks: vec![(proxy, 1, 0)], publishes };
            world.apply(Command::Transact(Box::new(transact))).unwrap();
            channel(&world).accepted()
        };
        assert_eq!([run(PROXY), run(other)], [stored, 2]);
    }
}

#[test]
fn from_level_16_an_event_that_crosses_late_is_not_the_last() {
    for (begin, expected) in [(Command::BeginProtocol15, 2), (Command::BeginProtocol16, 1)] {
        let mut world = world_with(&[KEEP_LAST]);
        world.apply(begin).unwrap();
        cross(&mut world, 7, 9);
        world.machine = Machine::decode(&world.machine.encode()).unwrap();
        cross(&mut world, 7, 8);
        assert_eq!((last(&world, "a"), channel(&world).pending().events), (Some(expected), 2));
        cross(&mut world, 6, 1);
        assert_eq!(last(&world, "a"), Some(3));
    }
}

#[test]
fn no_event_is_superseded_at_the_proxy_of_a_bridge() {
    let mut world = world_with(&[KEEP_LATEST]);
    world.apply(define_bridge(Direction::Export, Qos::default(), Subscription::default())).unwrap();
    let bridge = world.machine.proxies(CHANNEL).find(|proxy| proxy.id() != PROXY).unwrap().id();
    // The second event supersedes the first, and the third arrives late.
    for seq in [1, 3, 2] {
        cross(&mut world, 7, seq);
    }
    let machine = &world.machine;
    for (proxy, supersedes) in [(PROXY, true), (bridge, false)] {
        assert!((1..=3).all(|seq| machine.is_pending(proxy, seq)));
        assert_eq!(machine.superseding(proxy, 1).next(), supersedes.then_some(2));
        assert_eq!(machine.superseded_by(proxy, 2).next(), supersedes.then_some(1));
        assert_eq!(machine.proxy(proxy).unwrap().obsolete.contains(3), supersedes);
    }
}

#[test]
fn a_cancelled_job_frees_its_subject_and_no_seek_brings_it_back() {
    let mut world = world_with(&[KEEP_FIRST]);
    publish(&mut world, &[event("a", 0)]);
    world.apply(cancel_pending("a")).unwrap();
    assert!(!publish(&mut world, &[event("a", 0)]).runs[0].duplicate);
    world.apply(Command::Seek { proxy: PROXY, start: Start::All }).unwrap();
    assert_eq!(world.proxy().floor(), 2);
}

#[test]
fn the_stored_entry_and_snapshots_of_level_16_are_read() {
    let commands = vec![
        Command::BeginProtocol16,
        set(Target::Channel(CHANNEL), &[KEEP_LATEST]),
        cancel_pending("a"),
    ];
    assert!(commands.iter().all(|command| command.since() == 16));
    let entry = batch(Tenure(0), Timestamp(0), commands);
    assert_eq!(Batch::decode(sample("entry-cancel-pending", &entry.encode()).into()), Ok(entry));
    let reload = |world: &mut World, version: u8| {
        let stored = sample(&format!("machine-version-{version}"), &world.machine.encode());
        assert_eq!(stored[4], version);
        world.machine = Machine::decode(&stored).unwrap();
    };
    let mut world = world_with(&[KEEP_LATEST, NO_HISTORY]);
    reload(&mut world, 25);
    for seq in [1, 3, 2] {
        cross(&mut world, 7, seq);
    }
    reload(&mut world, 26);
    assert!(world.machine.superseding(PROXY, 1).eq([2]));
    assert!(world.proxy().obsolete.contains(3));
    settle_upto(&mut world, 3);
    assert_eq!(world.machine.encode()[4], 25);
}
