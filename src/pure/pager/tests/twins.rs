//! Two leaders take the same steps. One has a tiny budget and the other never seals, and their consumers must
//! see no difference. Properties come from the whole table, so a new one is checked too.
//!
//! Pages may cost time. So each step ends with all page tasks, while the log's time stands still.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::{Costs, HOUR, Leader, plain_from};
use crate::dispatch::{Action, Attachment, AttemptNote, ConsumerKey, Departure, Mode};
use crate::machine::tests::subjects::{
    CHANNEL, add_proxy, channel, configure, event, next_publish, world_with,
};
use crate::machine::{Channel, Command, Page, Proxy, Target};
use crate::machine_pair::MachinePair;
use crate::pager::{Budget, Round, needs};
use crate::types::{
    ConsumerIdentity, Domain, Event, Level, Outcome, ProxyId, QosKey, Seq, SeqRange, SeqRanges,
    Start, Subscription, Value,
};

/// `TWIN_SEEDS` asks for others. The single ones have found faults.
const SEEDS: &str = "0..60 79 89 95 158 163 201 217 239 249 366 372 1000..1012 2000..2008";
/// From this seed on, the newest events are sealed where that is possible.
const SEEDS_OF_NEWEST: u64 = 1000;
/// From this seed on, the channel begins with `rate_limit_per_key` too.
const SEEDS_OF_RATES: u64 = 2000;
const STEPS: usize = 80;
const NUMBERS: [i64; 9] = [0, 1, 2, 5, 40, 150, 3000, 100_000, 1 << 30];
/// Consumers 1 and 2 read these proxies, and consumer 3 is a plain subscriber.
const PROXIES: [&str; 2] = ["p", "other"];
const PLAIN: u64 = 3;
/// The properties that decide the order are drawn more often.
const OF_ORDER: [QosKey; 5] = [
    QosKey::ORDER_POLICY,
    QosKey::ORDER_POLICY,
    QosKey::FAIR_BY_KEY,
    QosKey::ORDER_BY_KEY,
    QosKey::MAX_IN_FLIGHT_PER_KEY,
];
/// The pending bytes of a partly settled page are an upper bound, and best-effort events are not in the log.
const EXCEPTIONS: [QosKey; 2] = [QosKey::MAX_QUEUE_BYTES, QosKey::EVENT_RELIABILITY];

#[derive(Debug, Clone)]
enum Step {
    Publish(Vec<Event>),
    Apply(Command),
    Credit(u64, u32),
    Ack(ProxyId, SeqRanges),
    Nack(ProxyId, SeqRanges, u64),
    GiveUp(ProxyId, SeqRanges),
    Subscribe(Seq),
    Wait(u64),
    FailOver,
}

impl Leader {
    fn twin(settings: &[(QosKey, i64)], records_max: u64) -> Leader {
        let mut world = world_with(settings);
        world.apply(Command::BeginProtocol18).unwrap();
        Leader::of(world, Budget { records_max, cached_bytes: u64::MAX })
    }

    fn proxy_of(&self, key: u64) -> Option<ProxyId> {
        self.world.machine.channel(CHANNEL)?.proxy(&PROXIES.get(key as usize - 1)?.parse().unwrap())
    }

    /// Works until nothing is left to do. Settlements wait for the page tasks, as they may for the log.
    fn finish_work(&mut self) {
        let mut held = Vec::new();
        let mut quiet = 0;
        for _ in 0..20_000 {
            let machines = &MachinePair::new(&self.world.machine, None);
            let actions = self.dispatcher.poll(machines, self.now);
            let is_asked = self.dispatcher.has_page_reads();
            self.pager_lead_ms += if quiet > 0 { 2500 } else { 50 };
            let now = self.now.plus_millis(self.pager_lead_ms);
            let dispatcher = &mut self.dispatcher;
            let round = Round {
                machines,
                dispatcher,
                budget: self.budget,
                now,
                log_time: self.now,
                tasks: Vec::new(),
            };
            let tasks = self.pager.run(round);
            let before = (self.costs, actions.is_empty());
            for action in actions {
                match action {
                    Action::Deliver { consumer, events, .. } => {
                        self.received
                            .entry(consumer.0)
                            .or_default()
                            .extend(events.iter().map(|event| event.seq));
                    }
                    Action::Gap { .. } | Action::Close { .. } => {}
                    other => held.push(other),
                }
            }
            tasks.into_iter().for_each(|task| self.carry_out(task));
            // Expired events that are in flight are looked at again and again, so reads alone are no work.
            quiet = if before == (self.costs, true) && !is_asked { quiet + 1 } else { 0 };
            if quiet > 5 {
                if held.is_empty() {
                    return;
                }
                held.drain(..).for_each(|action| self.act(action));
                quiet = 0;
            }
        }
        panic!("an idle leader goes on working: {:?}", self.costs);
    }

    /// Takes a step. Consumers pause meanwhile, because a fair proxy knows only the keys that it has read.
    fn take(&mut self, step: Step) {
        (1..=PLAIN).for_each(|key| self.dispatcher.set_paused(ConsumerKey(key), true));
        let view = MachinePair::new(&self.world.machine, None);
        match step {
            Step::Publish(events) => {
                drop(self.apply(Command::Publish(next_publish(&self.world, &events))))
            }
            Step::Apply(command) => {
                self.apply(command.clone());
                let purged = match command {
                    Command::Purge { proxy, .. } => vec![proxy],
                    Command::EraseEvents { .. } => {
                        self.world.machine.proxies(CHANNEL).map(Proxy::id).collect()
                    }
                    _ => Vec::new(),
                };
                for proxy in purged {
                    self.dispatcher.purged(&MachinePair::new(&self.world.machine, None), proxy);
                }
            }
            Step::Credit(key, events) => {
                self.dispatcher.credit(ConsumerKey(key), events, 1 << 20).unwrap()
            }
            Step::Ack(proxy, seqs) => drop(self.dispatcher.ack(&view, proxy, &seqs)),
            Step::Nack(proxy, seqs, delay_ms) => {
                self.dispatcher.nack(proxy, None, &seqs, delay_ms, self.now)
            }
            Step::GiveUp(proxy, seqs) => drop(self.dispatcher.term(&view, proxy, &seqs, "no")),
            Step::Subscribe(from) => {
                self.dispatcher.detach(ConsumerKey(PLAIN), Departure::Returned);
                self.attach(PLAIN, plain_from(from), 0);
            }
            Step::Wait(ms) => {
                self.now = self.now.plus_millis(ms);
                self.apply(Command::TrimHistory { channels: vec![CHANNEL] });
            }
            Step::FailOver => self.fail_over(),
        }
        self.finish_work();
        for key in 1..PLAIN {
            if let Some(proxy) =
                self.proxy_of(key).filter(|proxy| self.dispatcher.clients(*proxy) == 0)
            {
                let view = MachinePair::new(&self.world.machine, None);
                let consumer = (ConsumerKey(key), ConsumerIdentity::default());
                let mode = Mode::Push { events: 0, bytes: 1 << 20 };
                self.dispatcher.attach(&view, consumer, Attachment::Durable(proxy), mode).unwrap();
            }
        }
        (1..=PLAIN).for_each(|key| self.dispatcher.set_paused(ConsumerKey(key), false));
        self.finish_work();
    }

    /// Each proxy's outcomes and pending events, the dead letters, and the retained and erased events.
    fn outcome(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let machine = &self.world.machine;
        let found = channel(&self.world);
        let all = || 1..found.next_seq();
        let ledger = |proxy: &Proxy| {
            let pending: SeqRanges =
                all().filter(|seq| machine.is_pending(proxy.id(), *seq)).collect();
            (Outcome::ALL.map(|outcome| proxy.counts().get(outcome)), pending)
        };
        let letters = machine.channel_by_name(&found.name().dead_letter()).into_iter();
        let letters = letters.flat_map(|letters| letters.dead_letters_from(0));
        let mut letters =
            Vec::from_iter(letters.map(|(_, letter)| (letter.proxy, letter.seq, letter.attempts)));
        letters.sort_by_key(|(proxy, ..)| *proxy);
        let retained: SeqRanges = all().filter(|seq| found.retains(*seq)).collect();
        (Vec::from_iter(machine.proxies(CHANNEL).map(ledger)), letters, retained, found.erased())
    }

    /// The attempts that `job_history` has noted since the last call.
    fn take_attempts(&mut self) -> Vec<AttemptNote> {
        let mut notes = self.dispatcher.propose_attempts(self.now, true);
        self.dispatcher.attempts_stored(true, self.now);
        notes.sort_by_key(|note| (note.proxy, note.seq, note.attempt));
        notes
    }

    /// Lets all consumers leave and all events start. Only the two chunks at the ends may then exceed the budget.
    fn check_budget(&mut self) {
        self.fail_over();
        self.now = self.now.plus_millis(1 << 31);
        self.finish_work();
        self.pager_lead_ms += 100_000;
        self.finish_work();
        let machine = &self.world.machine;
        let found = channel(&self.world);
        let attempted: usize = machine.proxies(CHANNEL).map(|proxy| proxy.attempted().len()).sum();
        let most = self.budget.records_max + 2 * Page::LEN_MIN + 4 * attempted as u64;
        let all = SeqRange { first: 1, last: found.next_seq() };
        assert!(
            found.records_in_memory() <= most
                || !found.can_seal()
                || needs::must_stay(machine, found, all)
        );
    }
}

fn draw_setting(rng: &mut Rng, level: Level) -> (QosKey, Option<i64>) {
    let all = Vec::from_iter(QosKey::at(level).filter(|key| !EXCEPTIONS.contains(key)));
    let key = if rng.bool() { rng.choice(OF_ORDER) } else { rng.choice(all) }.unwrap();
    let value = match key.definition().domain {
        Domain::Number { min, max, .. } => rng.choice(NUMBERS).unwrap().clamp(min, max),
        Domain::Word(words) => rng.i64(0..words.len() as i64),
        Domain::Flag => rng.i64(0..=1),
        Domain::KeyRate => {
            key.parse_value(rng.choice(["0", "5/s", "30/m"]).unwrap()).unwrap().unwrap()
        }
        Domain::Backoff => key.definition().default,
    };
    (key, Some(value))
}

fn of_key(key: i64) -> Event {
    let mut event = event("", 0);
    event.header.variable.push(("key".into(), Value::Int(key)));
    event
}

fn draw_events(rng: &mut Rng, now_ms: u64) -> Vec<Event> {
    let [has_one_key, has_priorities, has_stops, has_starts] = [(); 4].map(|()| rng.bool());
    let key = rng.i64(0..6);
    let count = rng.usize(1..60);
    let draw = |_| {
        let mut event = of_key(if has_one_key { key } else { rng.i64(0..6) });
        event.header.kind = rng.choice(["a", "b"]).unwrap().into();
        event.priority = if has_priorities { rng.i16(-1..3) } else { 0 };
        event.timeout_ms = if has_stops { rng.u32(..900_000) } else { 0 };
        event.start_ms =
            if has_starts && rng.u8(..8) == 0 { now_ms + rng.u64(..200_000) } else { 0 };
        event
    };
    (0..count).map(draw).collect()
}

fn draw_step(rng: &mut Rng, leader: &Leader) -> Step {
    let key = rng.u64(1..PLAIN);
    let proxy = leader.proxy_of(key).unwrap();
    let seq = rng.u64(1..=channel(&leader.world).next_seq());
    let mut in_flight =
        leader.dispatcher.window_of(proxy).map(|entry| entry.seq).collect::<Vec<_>>();
    in_flight.sort_unstable();
    let some: SeqRanges = in_flight.into_iter().filter(|_| rng.u8(..4) > 0).collect();
    let change =
        |target, setting| Step::Apply(Command::ChangeQos { target, settings: vec![setting] });
    match rng.u8(..40) {
        0..7 => Step::Publish(draw_events(rng, leader.now.0 / 1000)),
        7..16 => Step::Credit(rng.u64(1..=PLAIN), rng.u32(1..30)),
        16..21 => Step::Ack(proxy, some),
        21..23 => Step::Nack(proxy, some, rng.choice([0, 5000]).unwrap()),
        23 => Step::GiveUp(proxy, some),
        24..27 => Step::Wait(rng.choice([300, 6000, 70_000]).unwrap()),
        27 => Step::FailOver,
        28 => Step::Subscribe(seq),
        29 => Step::Apply(Command::Seek { proxy, start: Start::Seq(seq) }),
        30 => Step::Apply(Command::Purge { proxy, sequences: (seq..seq + 9).collect() }),
        31 => Step::Apply(Command::StartEvents {
            channel: CHANNEL,
            sequences: (seq..seq + 30).collect(),
        }),
        32 => {
            let add = vec![rng.choice(["a", "b"]).unwrap().parse().unwrap()];
            Step::Apply(Command::Subscribe {
                target: Target::Proxy(proxy),
                add,
                remove: Vec::new(),
            })
        }
        33..37 => change(Target::Proxy(proxy), draw_setting(rng, Level::Proxy)),
        _ => change(Target::Channel(CHANNEL), draw_setting(rng, Level::Channel)),
    }
}

/// Returns what the sealing twin has cost, or the first difference.
fn compare(seed: u64) -> Result<Costs, String> {
    let mut rng = Rng::with_seed(seed);
    let history = rng.choice([HOUR, (QosKey::HISTORY_EVENTS, 0)]).unwrap();
    let mut twins =
        [rng.choice([16, 64, 256]).unwrap(), u64::MAX / 2].map(|max| Leader::twin(&[history], max));
    for twin in &mut twins {
        if seed >= SEEDS_OF_NEWEST {
            twin.budget.cached_bytes = 0;
        }
        add_proxy(&mut twin.world, Subscription::default());
        if seed >= SEEDS_OF_RATES {
            let key = QosKey::RATE_LIMIT_PER_KEY;
            let settings = vec![(key, key.parse_value("5/s").unwrap())];
            let target = Target::Channel(CHANNEL);
            twin.world.apply(Command::ChangeQos { target, settings }).unwrap();
        }
        if seed % 4 == 1 {
            configure(&mut twin.world, &[(QosKey::JOB_HISTORY, 1)]);
        }
    }
    for number in 0..STEPS {
        let step = if seed % 3 == 2 && number % 8 == 7 {
            let first = rng.u64(1..=channel(&twins[1].world).next_seq());
            let sequences = (first..first + 20).filter(|_| rng.bool()).collect();
            Step::Apply(Command::EraseEvents { channel: CHANNEL, sequences, is_by_key: true })
        } else if seed >= SEEDS_OF_RATES && number % 3 == 0 {
            Step::Wait(200)
        } else {
            draw_step(&mut rng, &twins[1])
        };
        let [sealing, plain] = twins.each_mut().map(|twin| {
            twin.take(step.clone());
            (std::mem::take(&mut twin.received), twin.outcome(), twin.take_attempts())
        });
        if sealing != plain {
            let machine = &twins[1].world.machine;
            let qos = Vec::from_iter(
                machine
                    .proxies(CHANNEL)
                    .map(Proxy::qos)
                    .chain(machine.channel(CHANNEL).map(Channel::qos)),
            );
            let step = format!("{step:?}");
            return Err(format!(
                "seed {seed}, step {number}: {step:.200}\n{qos:?}\n{sealing:?}\n{plain:?}"
            ));
        }
    }
    twins[0].check_budget();
    Ok(twins[0].costs)
}

#[test]
fn sealing_changes_neither_what_is_delivered_nor_its_order() {
    let seeds = std::env::var("TWIN_SEEDS").unwrap_or(SEEDS.into());
    let range = |text: &str| match text.split_once("..") {
        Some((first, end)) => Vec::from_iter(first.parse().unwrap()..end.parse().unwrap()),
        None => vec![text.parse().unwrap()],
    };
    let results = Vec::from_iter(seeds.split(' ').flat_map(range).map(compare));
    let differences = Vec::from_iter(results.iter().filter_map(|result| result.clone().err()));
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    assert!(results.iter().flatten().any(|costs| costs.copies > 0 && costs.loads > 0));
}

#[test]
fn a_backlog_that_is_read_all_over_costs_few_loads_and_one_command_for_each_half_share() {
    const KEYS: u64 = 40;
    const JOBS: u64 = 128;
    let budget = 2560;
    for setting in [(QosKey::FAIR_BY_KEY, 1), (QosKey::ORDER_BY_KEY, 1), (QosKey::ORDER_POLICY, 3)]
    {
        let mut leader = Leader::twin(&[setting, (QosKey::HISTORY_EVENTS, 0)], budget);
        let job = |at: u64| Event {
            timeout_ms: 1_000_000 + (at % JOBS) as u32,
            ..of_key((at / JOBS) as i64)
        };
        leader.take(Step::Publish((0..KEYS * JOBS).map(job).collect()));
        let pages = channel(&leader.world).sealed_pages();
        assert!(channel(&leader.world).records_in_memory() <= budget, "{setting:?}");
        leader.take(Step::FailOver);
        leader.costs = Costs::default();
        for round in 0..JOBS {
            leader.take(Step::Credit(1, KEYS as u32));
            let got = leader.received.remove(&1).unwrap();
            assert_eq!(
                got,
                Vec::from_iter((0..KEYS).map(|key| key * JOBS + round + 1)),
                "{setting:?}"
            );
            leader.take(Step::Ack(leader.proxy_of(1).unwrap(), got.into_iter().collect()));
        }
        let half_share = budget / 8 / KEYS / 2;
        let Costs { loads, copies, new_pages, .. } = leader.costs;
        assert!(
            loads <= 2 * pages && new_pages <= pages && copies <= budget / half_share,
            "{setting:?} {:?}",
            leader.costs
        );
    }
}

#[test]
fn the_next_record_of_a_key_is_fetched_during_its_rest() {
    const KEYS: u64 = 400;
    const JOBS: u64 = 8;
    let key = QosKey::RATE_LIMIT_PER_KEY;
    let rate = (key, key.parse_value("30/m").unwrap().unwrap());
    let mut leader = Leader::twin(&[rate, (QosKey::HISTORY_EVENTS, 0)], 2048);
    leader.take(Step::Publish((0..KEYS * JOBS).map(|at| of_key((at / JOBS) as i64)).collect()));
    leader.take(Step::FailOver);
    leader.take(Step::Credit(1, (KEYS * JOBS) as u32));
    for round in 0..JOBS - 1 {
        leader.take(Step::Wait(3000));
        let got = leader.received.remove(&1).unwrap();
        assert_eq!(got, Vec::from_iter((0..KEYS).map(|key| key * JOBS + round + 1)));
        let found = channel(&leader.world);
        assert!(found.sealed_pages() > 0 && got.iter().all(|seq| !found.is_sealed(seq + 1)));
        leader.take(Step::Ack(leader.proxy_of(1).unwrap(), got.into_iter().collect()));
    }
}

#[test]
fn a_fair_backlog_of_few_keys_has_its_pages_loaded_while_the_budget_has_room() {
    const KEYS: u64 = 4;
    const JOBS: u64 = 1280;
    let budget = 2560;
    let mut leader = Leader::twin(&[(QosKey::FAIR_BY_KEY, 1), (QosKey::HISTORY_EVENTS, 0)], budget);
    leader.take(Step::Publish((0..KEYS * JOBS).map(|at| of_key((at / JOBS) as i64)).collect()));
    let pages = channel(&leader.world).sealed_pages();
    leader.take(Step::FailOver);
    leader.costs = Costs::default();
    for _ in 0..JOBS / 32 {
        leader.take(Step::Credit(1, 32 * KEYS as u32));
        let got = leader.received.remove(&1).unwrap();
        assert_eq!(got.len() as u64, 32 * KEYS);
        leader.take(Step::Ack(leader.proxy_of(1).unwrap(), got.into_iter().collect()));
    }
    let Costs { loads, new_pages, .. } = leader.costs;
    assert!(2 * loads > pages && loads <= pages && new_pages == 0, "{pages} {:?}", leader.costs);
}

#[test]
fn more_slow_readers_than_loaded_pages_load_no_page_again_and_again() {
    let mut leader = Leader::twin(&[HOUR], 1024);
    leader.take(Step::Publish(vec![event("", 0); 4096]));
    let starts: BTreeMap<u64, Seq> =
        (0..20).map(|reader| (10 + reader, 1 + 128 * reader)).collect();
    starts.iter().for_each(|(key, from)| leader.attach(*key, plain_from(*from), 0));
    for _ in 0..60 {
        starts.keys().for_each(|key| leader.dispatcher.credit(ConsumerKey(*key), 1, 0).unwrap());
        leader.finish_work();
    }
    for (key, from) in starts {
        assert_eq!(leader.received(key), Vec::from_iter(from..from + 60));
    }
    assert!(leader.costs.loads <= 20 && leader.costs.copies <= 20 * 60 / 3, "{:?}", leader.costs);
}

#[test]
fn the_backlog_of_an_attached_fair_proxy_with_many_short_keys_is_sealed() {
    let mut leader = Leader::twin(&[(QosKey::FAIR_BY_KEY, 1)], 2560);
    leader.take(Step::Wait(1));
    leader.take(Step::Publish((0..5120).map(|at| of_key(at / 16)).collect()));
    assert!(channel(&leader.world).records_in_memory() <= 2560);
}
