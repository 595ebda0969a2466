//! Random mixes of QoS and operations. Their slices are small, so that a small backlog needs many.

use fastrand::Rng;

use super::*;
use crate::types::{Discard, Interest, Outcome};

const SEEDS: u64 = 60;
const OPERATIONS: usize = 8;
const SMALL: Slice = Slice { steps: 4 };
const UNLIMITED: Slice = Slice { steps: 1 << 24 };
/// The smaller backlog.
const SIZE: u64 = 150;
const BATCH: u64 = 10;
/// The events that the consumer takes after each operation.
const CREDIT: u32 = 5;
const HOUR_MS: u64 = 3_600_000;

/// Which events of a backlog have an attribute.
#[derive(Debug, Clone, Copy)]
enum Share {
    None,
    EverySecond,
    AllButLast,
    All,
}

/// An attribute of a backlog's events.
#[derive(Debug, Clone, Copy)]
struct Attribute {
    share: Share,
    /// The number of different values.
    values: u64,
}

impl Attribute {
    fn random(random: &mut Rng) -> Attribute {
        let shares = [Share::None, Share::None, Share::EverySecond, Share::AllButLast, Share::All];
        Attribute { share: pick(random, shares), values: pick(random, [1, 3, 30_000]) }
    }

    /// A value above 0, in no order.
    fn of(self, number: u64, size: u64) -> Option<u64> {
        let has = match self.share {
            Share::None => false,
            Share::EverySecond => number % 2 == 1,
            Share::AllButLast => number + 1 < size,
            Share::All => true,
        };
        has.then_some(1 + number * 7919 % self.values)
    }
}

#[derive(Debug, Clone, Copy)]
enum Operation {
    NewTenure,
    /// To the first event.
    Seek,
    PurgeHalf,
    StartEarly,
    PassHour,
    Change(ProxyQos),
    SelectType,
    KeepLatest,
}

#[derive(Debug)]
struct Mix {
    service: ProxyQos,
    start: Attribute,
    stop: Attribute,
    priority: Attribute,
    key: Attribute,
    kind: Attribute,
    operations: Vec<Operation>,
    /// Whether the consumer comes only after an operation's settlements are committed.
    awaits_commits: bool,
}

fn pick<T: Copy, const N: usize>(random: &mut Rng, choices: [T; N]) -> T {
    choices[random.usize(..N)]
}

fn random_service(random: &mut Rng) -> ProxyQos {
    ProxyQos {
        order: pick(random, [Order::Fifo, Order::Priority, Order::Deadline]),
        by_key: random.u8(..4) == 0,
        fair_by_key: random.u8(..4) == 0,
        timeout_ms: pick(random, [0, 0, 0, HOUR_MS]),
        max_events: pick(random, [0, 0, 0, 0, 0, 50]),
        discard: pick(random, [Discard::Fifo, Discard::Lifo, Discard::Priority, Discard::Deadline]),
        ..ProxyQos::default()
    }
}

impl Mix {
    fn new(seed: u64) -> Mix {
        use Operation::*;
        let random = &mut Rng::with_seed(seed);
        let [start, stop, priority, key, kind] = [(); 5].map(|()| Attribute::random(random));
        let service = random_service(random);
        let operation = |_| {
            let change = Change(random_service(random));
            let rare = pick(random, [PurgeHalf, StartEarly, SelectType, KeepLatest]);
            pick(random, [NewTenure, Seek, PassHour, change, rare])
        };
        let operations = (0..OPERATIONS).map(operation).collect();
        Mix { service, start, stop, priority, key, kind, operations, awaits_commits: false }
    }

    fn has_service(&self, fits: impl Fn(&ProxyQos) -> bool) -> bool {
        let sets = |operation: &Operation| matches!(operation, Operation::Change(to) if fits(to));
        fits(&self.service) || self.operations.iter().any(sets)
    }

    /// A fair proxy chooses among the keys that it has read so far. Deliveries go on while discards wait for expiry
    /// or superseding.
    fn depends_on_slices(&self) -> bool {
        self.has_service(|service| {
            let shrinks = service.timeout_ms > 0 || self.keeps_latest();
            service.fair_by_key || (service.max_events > 0 && shrinks)
        })
    }

    /// An ordered key waits for the commit of an expiry, a discard or a skip, while other keys go on.
    fn blocks_keys(&self) -> bool {
        let has_stops = !matches!(self.stop.share, Share::None);
        self.has_service(|service| {
            let ends_events = service.timeout_ms > 0 || service.max_events > 0;
            service.by_key && (ends_events || self.keeps_latest() || has_stops)
        })
    }

    fn keeps_latest(&self) -> bool {
        self.operations.iter().any(|op| matches!(op, Operation::KeepLatest))
    }

    /// Publishes a backlog, and carries out the operations. Returns the run, and the longest poll of each operation.
    fn run(&self, size: u64, slice: Slice) -> (Run, Vec<usize>) {
        let mut run = Run::new(self.service);
        run.dispatcher = Dispatcher::new(Tenure(1)).with_slice(slice);
        let kinds = ["a::wanted", "a::other"].map(|name| run.facts.number(name));
        let time = |hours, ms| Timestamp(0).plus_millis(hours * HOUR_MS - 60_000 + ms);
        for number in 0..size {
            let mut event = FakeFacts::plain(2, 10);
            event.start = self.start.of(number, size).map_or(Timestamp(0), |ms| time(1, ms));
            event.stop = self.stop.of(number, size).map_or(Timestamp(0), |ms| time(3, ms));
            event.priority = self.priority.of(number, size).map_or(0, |value| value as i16);
            event.order_key = OrderKey(self.key.of(number, size).unwrap_or(0) as _);
            event.kind = kinds[usize::from(self.kind.of(number, size).is_some())];
            run.facts.events.push(event);
            if number % BATCH == BATCH - 1 {
                run.settle();
            }
        }
        let mut longest = vec![std::mem::take(&mut run.most_steps)];
        for operation in &self.operations {
            run.carry_out(*operation);
            if self.awaits_commits {
                // The fake's proxies skip superseded events only once they have had a consumer.
                run.attach(0);
                run.settle();
                run.dispatcher.detach(CONSUMER, Departure::Returned);
            }
            run.consume();
            longest.push(std::mem::take(&mut run.most_steps));
        }
        (run, longest)
    }
}

impl Run {
    fn carry_out(&mut self, operation: Operation) {
        let proxy = self.facts.proxies.get_mut(&self.proxy).unwrap();
        match operation {
            Operation::NewTenure => {
                let tenure = Tenure(self.dispatcher.tenure().0 + 2);
                self.dispatcher = Dispatcher::new(tenure).with_slice(self.dispatcher.slice);
            }
            Operation::Seek => {
                let service = proxy.facts.service;
                self.facts.proxies.clear();
                self.proxy.0 += 1;
                self.facts.add_proxy(self.proxy, service);
            }
            Operation::PurgeHalf => {
                let half = SeqRange { first: 1, last: self.facts.end() / 2 };
                let sequences = [half].into_iter().collect();
                let reason = Default::default();
                self.facts.settle(
                    self.proxy,
                    &[Settlement { sequences, outcome: Outcome::Skipped, reason }],
                );
                self.dispatcher.purged(&self.facts, self.proxy);
            }
            Operation::StartEarly => {
                let seq = self.facts.end() - 2;
                if self.facts.events[seq as usize - 1].start > self.now {
                    self.start_early(seq);
                }
            }
            Operation::PassHour => self.now = self.now.plus_millis(HOUR_MS),
            Operation::Change(service) => {
                proxy.facts.service = service;
                proxy.facts.revision += 1;
                self.facts.definitions += 1;
            }
            Operation::SelectType => {
                let own = ["a::wanted".parse().unwrap()].into_iter().collect();
                self.facts.subscribe(self.proxy, Interest { own, ..Interest::default() });
            }
            Operation::KeepLatest => self.facts.subjects = Some(20),
        }
    }

    /// Lets a consumer take and acknowledge a few events.
    fn consume(&mut self) {
        let before = self.delivered.len();
        self.attach(CREDIT);
        self.settle();
        let mut events = self.delivered[before..].to_vec();
        events.sort_unstable();
        self.dispatcher.detach(CONSUMER, Departure::Returned);
        self.dispatcher.ack(&self.facts, self.proxy, &events.into_iter().collect()).unwrap();
        self.settle();
    }
}

#[test]
fn the_longest_poll_does_not_grow_with_the_backlog() {
    // The smaller backlog must fill a slice even after a purge and a selection of types have each halved it.
    let slice = Slice { steps: SIZE as usize / 4 / Slice { steps: 1 }.search_steps() };
    let mut failures = Vec::new();
    for (seed, mix) in (0..SEEDS).chain([130]).map(|seed| (seed, Mix::new(seed))) {
        let (small, large) = (mix.run(SIZE, slice).1, mix.run(10 * SIZE, slice).1);
        // Several kinds of work may meet in one poll. A step for every second event is more than this.
        let most = small.iter().max().unwrap() + SIZE as usize;
        if large.iter().any(|steps| *steps > most) {
            failures.push(format!("seed {seed}: {small:?}, and then {large:?}, in {mix:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn slices_do_not_change_what_is_delivered() {
    let mixes = (0..10 * SEEDS).map(|seed| (seed, Mix::new(seed)));
    for (seed, mut mix) in mixes.filter(|(_, mix)| !mix.depends_on_slices()) {
        mix.awaits_commits = mix.blocks_keys();
        let (sliced, whole) = (mix.run(SIZE, SMALL).0, mix.run(SIZE, UNLIMITED).0);
        assert_eq!(sliced.delivered, whole.delivered, "seed {seed}: {mix:?}");
    }
}

/// Lowers the limit of a proxy or a channel to 20 events, twice. The second search meets what the first has settled.
fn discard_backlogs(discard: Discard, is_of_channel: bool, size: usize, slice: Slice) -> Run {
    let mut run = Run::new(ProxyQos::default());
    run.dispatcher = Dispatcher::new(Tenure(1)).with_slice(slice);
    let mut most_steps = 0;
    for _ in 0..2 {
        run.publish(size, |number, event| {
            let value = number * 7919 % 30_000;
            (event.priority, event.stop) = (value as i16, LATER.plus_millis(value));
        });
        run.most_steps = 0;
        for max_events in [20, 0] {
            if is_of_channel {
                run.facts.max_queue_length = (max_events, discard);
            } else {
                let service = ProxyQos { max_events, discard, ..ProxyQos::default() };
                run.carry_out(Operation::Change(service));
            }
            run.consume();
        }
        most_steps = most_steps.max(run.most_steps);
    }
    Run { most_steps, ..run }
}

#[test]
fn discards_go_in_slices_and_choose_the_same_events() {
    for discard in [Discard::Fifo, Discard::Lifo, Discard::Priority, Discard::Deadline] {
        for is_of_channel in [false, true] {
            let run = |size, slice| discard_backlogs(discard, is_of_channel, size as usize, slice);
            let (small, whole) = (run(SIZE, SMALL), run(SIZE, UNLIMITED));
            assert_eq!(small.delivered, whole.delivered, "{discard:?}, {is_of_channel}");
            assert_eq!(small.facts.pending(PROXY), whole.facts.pending(PROXY));
            assert_eq!(small.facts.pending(PROXY).len(), 20 - 2 * CREDIT as usize);
            let (small, large) = (small.most_steps, run(10 * SIZE, SMALL).most_steps);
            let most = small + SIZE as usize;
            assert!(large <= most, "{discard:?}, {is_of_channel}: {small}, and then {large}");
        }
    }
}

#[test]
fn deliveries_go_on_while_every_search_for_discards_needs_several_slices() {
    for is_of_channel in [false, true] {
        let mut run = discard_backlogs(Discard::Priority, is_of_channel, SIZE as usize, SMALL);
        if is_of_channel {
            run.facts.max_queue_length = (5, Discard::Priority);
        } else {
            let service =
                ProxyQos { max_events: 5, discard: Discard::Priority, ..Default::default() };
            run.carry_out(Operation::Change(service));
        }
        run.delivered.clear();
        run.attach(CREDIT);
        for _ in 0..100 {
            let event = SlotView { priority: i16::MAX, ..FakeFacts::plain(2, 10) };
            run.facts.events.extend([event; 3]);
            run.dispatcher.channel_touched(CHANNEL);
            run.poll();
        }
        assert_eq!(run.delivered.len(), CREDIT as usize);
        run.settle();
        assert_eq!(run.facts.pending(PROXY).len(), 5 + CREDIT as usize);
    }
}

#[test]
fn purged_events_leave_the_set_of_their_key_in_slices() {
    let mut run = Run::new(ProxyQos { fair_by_key: true, ..ProxyQos::default() });
    run.dispatcher = Dispatcher::new(Tenure(1)).with_slice(SMALL);
    run.attach(0);
    run.publish(4 * SMALL.search_steps(), |_, event| event.order_key = OrderKey(1));
    run.carry_out(Operation::PurgeHalf);
    run.dispatcher.credit(CONSUMER, 1, 0).unwrap();
    run.poll();
    assert!(run.delivered.is_empty());
    run.settle();
    assert_eq!(run.delivered, [run.facts.end() / 2 + 1]);
}
