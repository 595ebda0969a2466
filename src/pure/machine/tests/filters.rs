//! Filters, purge and seek where scripts do not reach: limits, bridges, best-effort channels, and
//! the version of snapshots.

use super::{batch, block};
use crate::machine::{
    Command, FilterResults, LaneTarget, Machine, Proxy, Publish, RecordedOutcome, Reply, Settle,
    SettlePart, Target,
};
use crate::types::{
    BridgeSpec, ChannelId, Code, Direction, FilterError, LaneId, Leg, Name, OnFilterError, Opener,
    Outcome, ProxyId, Qos, QosKey, Seq, SeqRange, SeqRanges, Side, Start, Subscription, Tenure,
    Timestamp, limits,
};

const CHANNEL: ChannelId = ChannelId(2);
pub const PROXY: ProxyId = ProxyId(3);
const LANE: LaneId = LaneId { index: 3, position: 0 };

/// A machine with a channel `c`, a proxy `p` and a lane.
pub struct World {
    pub machine: Machine,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn filtered_by(filter: &str) -> Subscription {
    Subscription::default().with_filter(Some(filter))
}

fn create_proxy(proxy: &str, qos: Qos, types: Subscription) -> Command {
    let (name, start) = (name(proxy), Start::New);
    Command::CreateProxy { channel: CHANNEL, name, start, admin: None, qos, types }
}

fn create_admin(side: Side, qos: Qos, types: Subscription) -> Command {
    Command::CreateAdmin { channel: CHANNEL, side, name: name("a"), qos, types }
}

pub fn define_bridge(way: Direction, qos: Qos, types: Subscription) -> Command {
    let legs = vec![Leg { way, local: name("c"), remote: name("c"), types }];
    let spec = BridgeSpec { servers: vec!["there:1".into()], legs, qos, ..BridgeSpec::default() };
    Command::DefineBridge { name: name("b"), wish: Box::new(spec) }
}

fn range(first: Seq, last: Seq) -> SeqRanges {
    SeqRanges::from_iter([SeqRange { first, last }])
}

impl World {
    /// `reliability` is the channel's `event_reliability`.
    pub fn new(reliability: Option<i64>) -> World {
        let mut world = World { machine: Machine::new() };
        let qos = Qos::from_iter([(QosKey::EVENT_RELIABILITY, reliability)]);
        let (target, opener) = (LaneTarget::Fresh, Opener { client: 1, attempt: 1 });
        world.apply(Command::CreateChannel { name: name("c"), qos }).unwrap();
        world.apply(create_proxy("p", Qos::default(), Subscription::default())).unwrap();
        world.apply(Command::OpenLane { channel: CHANNEL, target, opener, admin: None }).unwrap();
        world
    }

    /// The transient machine that follows this one.
    pub fn transient(&self) -> World {
        let mut machine = Machine::transient(Tenure(9), Timestamp(0));
        machine.mirror(&self.machine);
        machine.mirror_lane(&self.machine, LANE);
        World { machine }
    }

    pub fn apply(&mut self, command: Command) -> Result<Reply, Code> {
        let batch = batch(self.machine.tenure(), Timestamp(0), vec![command]);
        match self.machine.apply_batch(self.machine.applied() + 1, &batch).remove(0) {
            Reply::Rejected(rejection) => Err(rejection.code),
            reply => Ok(reply),
        }
    }

    fn named(&self, proxy: &str) -> &Proxy {
        assert_eq!(self.machine.check_ledger(), Ok(()));
        self.machine.proxies(CHANNEL).find(|candidate| *candidate.name() == name(proxy)).unwrap()
    }

    pub fn proxy(&self) -> &Proxy {
        self.named("p")
    }

    /// Publishes events of two bytes.
    pub fn publish(&mut self, count: usize) {
        let first_sequence = self.machine.lane(LANE).unwrap().next_sequence();
        let (events, count) = (block(&vec![2; count]), count as u32);
        let publish =
            Publish { channel: CHANNEL, lane: LANE, epoch: 1, first_sequence, count, events };
        self.apply(Command::Publish(publish)).unwrap();
    }

    pub fn settle(&mut self, seq: Seq, outcome: Outcome) {
        let parts = vec![SettlePart { outcome, sequences: range(seq, seq), reason: String::new() }];
        let revision = self.machine.proxy(PROXY).unwrap().revision();
        self.apply(Command::Settle(Settle { proxy: PROXY, revision, fencing: 0, parts })).unwrap();
    }

    pub fn set_filter(&mut self, filter: Option<&str>) {
        let (target, filter) = (Target::Proxy(PROXY), filter.map(String::from));
        self.apply(Command::SetFilter { target, filter }).unwrap();
    }

    /// Empty results under the current filter revision of a proxy.
    fn results(&self, proxy: &str) -> FilterResults {
        let proxy = self.named(proxy);
        let revision = proxy.content_filter().unwrap().revision;
        FilterResults { proxy: proxy.id(), revision, ..FilterResults::default() }
    }
}

/// Every command that can carry a filter.
fn with_filter(filter: &str) -> Vec<Command> {
    let (qos, types) = (Qos::default, || filtered_by(filter));
    vec![
        create_proxy("q", qos(), types()),
        create_admin(Side::Consumer, qos(), types()),
        create_admin(Side::Supplier, qos(), types()),
        define_bridge(Direction::Export, qos(), types()),
        define_bridge(Direction::Import, qos(), types()),
        Command::SetFilter { target: Target::Proxy(PROXY), filter: Some(filter.into()) },
    ]
}

#[test]
fn a_filter_beyond_the_length_limit_is_refused_and_changes_nothing() {
    for command in with_filter(&"x".repeat(limits::FILTER_BYTES_MAX + 1)) {
        let (mut world, mut idle) = (World::new(None), World::new(None));
        assert_eq!(world.apply(command), Err(Code::BadRequest));
        idle.apply(Command::Checkpoint).unwrap();
        assert_eq!(world.machine.encode(), idle.machine.encode());
    }
}

#[test]
fn each_new_command_and_value_raises_the_snapshot_version_for_good() {
    let setting = OnFilterError::Deliver.setting();
    let (qos, types) = (|| Qos::from_iter([setting]), Subscription::default);
    let others = [
        Command::CreateChannel { name: name("d"), qos: qos() },
        create_proxy("q", qos(), types()),
        create_admin(Side::Consumer, qos(), types()),
        define_bridge(Direction::Import, qos(), types()),
        Command::ChangeQos { target: Target::Channel(CHANNEL), settings: vec![setting] },
        Command::Purge { proxy: PROXY, sequences: range(1, 1) },
        Command::Seek { proxy: PROXY, start: Start::All },
    ];
    for command in with_filter(&"x".repeat(limits::FILTER_BYTES_MAX)).into_iter().chain(others) {
        let mut world = World::new(None);
        assert_eq!(world.machine.encode()[4], 5);
        world.apply(command).unwrap();
        let restarted = Machine::decode(&world.machine.encode()).unwrap();
        assert_eq!((restarted.encode()[4], restarted.hash()), (10, world.machine.hash()));
    }
}

#[test]
fn the_text_of_an_error_is_cut_to_the_limit() {
    let mut world = World::new(None);
    world.set_filter(Some("a = 1"));
    world.publish(1);
    let latest_error =
        Some(FilterError { seq: 1, kind: "cast".into(), message: "€".repeat(999) });
    let results = FilterResults { errors: range(1, 1), latest_error, ..world.results("p") };
    world.apply(Command::SettleFiltered(results)).unwrap();
    let latest = world.proxy().filter_errors().latest.clone().unwrap();
    assert_eq!(latest.message, "€".repeat(limits::REASON_BYTES_MAX / 3));
}

#[test]
fn the_proxy_of_a_bridge_counts_filtered_bytes_once_and_does_not_seek() {
    let mut world = World::new(None);
    world.apply(define_bridge(Direction::Export, Qos::default(), filtered_by("a = 1"))).unwrap();
    world.publish(5);
    let results = FilterResults { filtered: range(2, 4), ..world.results("bridge.b") };
    let proxy = results.proxy;
    for _ in 0..2 {
        world.apply(Command::SettleFiltered(results.clone())).unwrap();
        assert_eq!(world.machine.spared_bytes(proxy), 6);
    }
    assert_eq!(world.apply(Command::Seek { proxy, start: Start::New }), Err(Code::NotAllowed));
}

#[test]
fn a_transient_proxy_keeps_its_results_until_the_filter_revision_changes() {
    let mut replicated = World::new(Some(1));
    replicated.set_filter(Some("a = 1"));
    let mut transient = replicated.transient();
    let first = transient.proxy().start_seq();
    transient.publish(4);
    let results = FilterResults {
        filtered: range(first, first),
        dead_letters: vec![(first + 1, "why".into())],
        errors: range(first + 1, first + 1),
        evaluated: first + 3,
        watermark: first + 3,
        ..transient.results("p")
    };
    let state = |world: &World| {
        let proxy = world.proxy();
        let outcomes = [first, first + 1].map(|seq| world.machine.recorded_outcome(proxy, seq));
        assert_eq!(outcomes, [Outcome::Filtered, Outcome::Discarded].map(RecordedOutcome::Known));
        (proxy.content_filter().map(|filter| filter.watermark - first), proxy.filter_errors().count)
    };
    transient.apply(Command::SettleFiltered(results.clone())).unwrap();
    // Each step sets these filters before the transient machine follows.
    for (filters, watermark) in [
        (&[Some("a = 1")][..], Some(3)),
        (&[Some("a = 2"), Some("a = 1")], Some(0)),
        (&[None], None),
        (&[Some("a = 1")], Some(0)),
    ] {
        filters.iter().for_each(|filter| replicated.set_filter(*filter));
        transient.machine.mirror(&replicated.machine);
        transient.machine.mirror_proxy(&replicated.machine, PROXY);
        assert_eq!(state(&transient), (watermark, 1), "{filters:?}");
        transient.apply(Command::SettleFiltered(results.clone())).unwrap();
        assert_eq!(state(&transient), (watermark, 1), "{filters:?}, after the old results");
    }
}

#[test]
fn a_best_effort_proxy_seeks_only_to_new_and_counts_what_it_skips() {
    let mut replicated = World::new(Some(1));
    let mut transient = replicated.transient();
    let first = transient.proxy().start_seq();
    transient.publish(5);
    transient.apply(Command::Purge { proxy: PROXY, sequences: range(0, first + 1) }).unwrap();
    for start in [Start::All, Start::Seq(1), Start::Time(0)] {
        assert_eq!(replicated.apply(Command::Seek { proxy: PROXY, start }), Err(Code::NotAllowed));
    }
    replicated.apply(Command::Seek { proxy: PROXY, start: Start::New }).unwrap();
    transient.machine.mirror(&replicated.machine);
    let proxy = transient.proxy();
    assert_eq!((proxy.id(), proxy.start_seq()), (replicated.proxy().id(), first + 2));
    assert_eq!((proxy.counts().get(Outcome::Skipped), transient.machine.pending(proxy)), (3, 0));

    // A proxy that is deleted and created again has skipped nothing.
    transient.publish(1);
    replicated.apply(Command::DeleteProxy { proxy: replicated.proxy().id() }).unwrap();
    replicated.apply(create_proxy("p", Qos::default(), Subscription::default())).unwrap();
    transient.machine.mirror(&replicated.machine);
    assert_eq!((transient.proxy().start_seq(), transient.proxy().counts().total()), (first + 6, 0));
}
