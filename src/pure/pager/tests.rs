//! The pager and the dispatcher on the real machine, with tiny pages.

mod twins;

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{Budget, PageTask, Pager, TaskEnd, sealed_at};
use crate::dispatch::{Action, Attachment, ConsumerKey, Dispatcher, EventState, Mode, Wait};
use crate::machine::tests::filters::{PROXY, World};
use crate::machine::tests::pages::Records;
use crate::machine::tests::subjects::{CHANNEL, add_proxy, channel, event, publish, world_with};
use crate::machine::{Batch, Command, Machine, Reply, Settle, SettlePart};
use crate::machine_pair::MachinePair;
use crate::types::{
    ConsumerIdentity, Outcome, ProxyId, QosKey, Seq, SeqRanges, Start, Subscription, Tenure,
    Timestamp, Value,
};

const BUDGET: u64 = 16;
/// With such a cache, the oldest events are sealed.
const BUDGET_OF_OLDEST: Budget = Budget { records_max: BUDGET, cached_bytes: u64::MAX };
const HOUR: (QosKey, i64) = (QosKey::RETENTION, 3_600_000);

struct Leader {
    world: World,
    dispatcher: Dispatcher,
    pager: Pager,
    records: Records,
    now: Timestamp,
    /// What each consumer has received.
    received: BTreeMap<u64, Vec<Seq>>,
    /// Consumers give these events up, and acknowledge the others.
    poison: Vec<Seq>,
    /// The first sequence of a page whose records cannot be read.
    unreadable: Option<Seq>,
    most_in_memory: u64,
    budget: Budget,
    /// How far the pager's clock is ahead of the log's.
    pager_lead_ms: u64,
    costs: Costs,
}

/// The tasks that a pager has had carried out.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Costs {
    new_pages: u64,
    seals: u64,
    loads: u64,
    copies: u64,
}

impl Leader {
    /// A leader that has sealed what it can of `count` events with three types and five keys.
    fn new(settings: &[(QosKey, i64)], count: u64) -> Leader {
        let mut world = world_with(settings);
        world.apply(Command::BeginProtocol18).unwrap();
        for seq in 1..=count {
            let mut event = event("", 0);
            event.header.kind = format!("k{}", seq / 10 % 3);
            event.header.variable.push(("key".into(), Value::Int((seq % 5) as i64)));
            publish(&mut world, &[event]);
        }
        let mut leader = Leader::of(world, BUDGET_OF_OLDEST);
        leader.run_for(15_000);
        leader.most_in_memory = 0;
        leader
    }

    fn of(world: World, budget: Budget) -> Leader {
        let now = Timestamp(1);
        Leader {
            world,
            dispatcher: Dispatcher::new(Tenure(0)),
            pager: Pager::new(now),
            records: Records::default(),
            now,
            received: BTreeMap::new(),
            poison: Vec::new(),
            unreadable: None,
            most_in_memory: 0,
            budget,
            pager_lead_ms: 0,
            costs: Costs::default(),
        }
    }

    fn apply(&mut self, command: Command) -> Reply {
        while let Some(place) = self.world.machine.page_needed_by(&command) {
            self.apply(self.records.load(&self.world.machine, place));
        }
        let machine = &mut self.world.machine;
        let entry = Batch { tenure: machine.tenure(), stamp: self.now, commands: vec![command] };
        let reply = machine.apply_batch(machine.applied() + 1, &entry).remove(0);
        self.pager.changed(machine.touched());
        self.dispatcher.channel_touched(CHANNEL);
        reply
    }

    fn attach(&mut self, key: u64, attachment: Attachment, events: u32) {
        let view = MachinePair::new(&self.world.machine, None);
        let consumer = (ConsumerKey(key), ConsumerIdentity::default());
        let mode = Mode::Push { events, bytes: 1 << 30 };
        self.dispatcher.attach(&view, consumer, attachment, mode).unwrap();
    }

    /// Attaches consumer `key` to a new proxy for these types.
    fn replay(&mut self, key: u64, start: Start, types: Subscription) {
        let proxy = add_proxy(&mut self.world, types);
        self.apply(Command::Seek { proxy, start });
        let newest = self.world.machine.proxies(CHANNEL).map(|proxy| proxy.id()).max().unwrap();
        self.attach(key, Attachment::Durable(newest), 10_000);
    }

    fn settle(&mut self, proxy: ProxyId, seq: Seq) {
        let view = MachinePair::new(&self.world.machine, None);
        let seqs = SeqRanges::from_iter([seq]);
        if self.poison.contains(&seq) {
            self.dispatcher.nack(proxy, None, &seqs, 0, self.now);
        } else {
            self.dispatcher.ack(&view, proxy, &seqs).unwrap();
        }
    }

    fn act(&mut self, action: Action) {
        let (proxy, proposal, command) = match action {
            Action::Deliver { consumer, proxy, events, .. } => {
                for seq in events.iter().map(|event| event.seq) {
                    self.received.entry(consumer.0).or_default().push(seq);
                    proxy.into_iter().for_each(|proxy| self.settle(proxy, seq));
                }
                return;
            }
            Action::Settle { proxy, proposal, revision, fencing, parts } => {
                let parts = parts.into_iter().map(|part| SettlePart {
                    outcome: part.outcome,
                    sequences: part.sequences,
                    reason: part.reason,
                });
                let settle = Settle { proxy, revision, fencing, parts: parts.collect() };
                (proxy, proposal, Command::Settle(settle))
            }
            Action::Delay { proxy, proposal, events } => {
                (proxy, proposal, Command::Delay { proxy, events })
            }
            Action::CountAttempts { proxy, proposal, sequences } => {
                (proxy, proposal, Command::CountAttempts { proxy, sequences })
            }
            Action::Hold { proxy, holder } => {
                let is_applied =
                    !matches!(self.apply(Command::Hold { proxy, holder }), Reply::Rejected(_));
                return self.dispatcher.held(proxy, is_applied, self.now);
            }
            Action::Gap { .. } | Action::Close { .. } => panic!("{action:?}"),
            _ => return,
        };
        let reply = self.apply(command);
        assert!(
            !matches!(reply, Reply::Rejected(_)) || self.world.machine.proxy(proxy).is_none(),
            "{reply:?}"
        );
        let is_stale = matches!(reply, Reply::Settled(settled) if settled.stale > 0);
        self.dispatcher.applied(proxy, proposal, is_stale, self.now);
    }

    fn carry_out(&mut self, task: PageTask) {
        let ended = match task {
            PageTask::Load(place) | PageTask::Read(place) if Some(place.1) == self.unreadable => {
                (place, TaskEnd::Unreadable)
            }
            PageTask::Read(place) => match sealed_at(&self.world.machine, place) {
                Some((_, sealed)) => {
                    (place, TaskEnd::Read(sealed.page.id, self.records.of(place.0, &sealed.page)))
                }
                None => (place, TaskEnd::Done),
            },
            PageTask::Load(place) => {
                self.costs.loads += 1;
                if sealed_at(&self.world.machine, place).is_some() {
                    self.apply(self.records.load(&self.world.machine, place));
                }
                (place, TaskEnd::Done)
            }
            PageTask::Propose(place, command) => {
                match *command {
                    Command::SealPage { records: Some(_), .. } => self.costs.new_pages += 1,
                    Command::SealPage { .. } => self.costs.seals += 1,
                    _ => self.costs.copies += 1,
                }
                self.records.store(&command);
                let is_done = self.apply(*command) == Reply::Done;
                (place, if is_done { TaskEnd::Done } else { TaskEnd::Refused })
            }
        };
        self.pager.ended(
            &self.world.machine,
            &mut self.dispatcher,
            ended,
            self.now.plus_millis(self.pager_lead_ms),
        );
    }

    /// Polls only when a driver would, so that a missing wakeup shows.
    fn run_for(&mut self, ms: u64) {
        let end = self.now.plus_millis(ms);
        self.dispatcher.channel_touched(CHANNEL);
        self.pager.changed(&[CHANNEL].into());
        while self.now < end {
            let view = MachinePair::new(&self.world.machine, None);
            let actions = self.dispatcher.poll(&view, self.now);
            let tasks = self.pager.plan(&view, &mut self.dispatcher, self.budget, self.now);
            actions.into_iter().for_each(|action| self.act(action));
            tasks.into_iter().for_each(|task| self.carry_out(task));
            let in_memory = self.world.machine.channel(CHANNEL).unwrap().records_in_memory();
            self.most_in_memory = self.most_in_memory.max(in_memory);
            let due = self.dispatcher.next_wakeup().into_iter().chain(self.pager.next_due()).min();
            let due = if self.pager.has_news { Some(self.now) } else { due };
            self.now = due.unwrap_or(end).clamp(self.now.plus_millis(1), end);
        }
    }

    fn fail_over(&mut self) {
        self.world.machine = Machine::decode(&self.world.machine.encode()).unwrap();
        self.dispatcher = Dispatcher::new(Tenure(self.world.machine.applied() + 1));
        self.dispatcher.inherit(&MachinePair::new(&self.world.machine, None), self.now);
        self.pager = Pager::new(self.now);
    }

    fn received(&self, key: u64) -> Vec<Seq> {
        self.received.get(&key).cloned().unwrap_or_default()
    }
}

fn plain_from(next_seq: Seq) -> Attachment {
    let types = Subscription::default();
    Attachment::Volatile { channel: CHANNEL, next_seq, types, resumes: None }
}

#[test]
fn a_check_visits_no_channel_that_is_unchanged_and_has_no_page() {
    let visits = |others: u64| {
        let mut world = world_with(&[HOUR]);
        for number in 0..others {
            let name = format!("other-{number}").parse().unwrap();
            world.apply(Command::CreateChannel { name, qos: Default::default() }).unwrap();
        }
        let mut leader = Leader::of(world, BUDGET_OF_OLDEST);
        leader.run_for(1_000);
        let before = leader.pager.census.visits;
        for _ in 0..8 {
            publish(&mut leader.world, &[event("", 0)]);
            leader.run_for(1_000);
        }
        assert_eq!(leader.pager.census.total(), channel(&leader.world).records_in_memory());
        leader.pager.census.visits - before
    };
    assert_eq!((visits(10), visits(100)), (8, 8));
}

#[test]
fn a_growing_history_has_its_newest_events_sealed_as_soon_as_they_fill_a_page() {
    let budget = Budget { records_max: 256, cached_bytes: 0 };
    let mut world = world_with(&[HOUR]);
    world.apply(Command::BeginProtocol18).unwrap();
    let mut leader = Leader::of(world, budget);
    leader.attach(0, Attachment::Durable(PROXY), 10_000);
    leader.run_for(15_000);
    let mut unsealed_max = 0;
    for seq in 1..=1_000 {
        publish(&mut leader.world, &[event("", 0)]);
        leader.run_for(20);
        let found = channel(&leader.world);
        if seq > 400 {
            let newest = found.sealed_from(0).last().unwrap();
            unsealed_max = unsealed_max.max(seq - newest.page.range.last);
            assert!(found.records_in_memory() <= budget.records_max + budget.page_events());
        }
    }
    assert!(unsealed_max <= budget.page_events(), "{unsealed_max}");
    let oldest = channel(&leader.world).sealed_from(0).filter(|of| of.page.range.last < 200);
    assert!(oldest.count() <= 2, "the oldest events would be written a third time");
    assert_eq!((leader.received(0), leader.costs.loads), (Vec::from_iter(1..=1_000), 0));
}

#[test]
fn readers_at_different_positions_get_everything_in_order_and_in_bounded_memory() {
    let mut leader = Leader::new(&[HOUR], 600);
    assert!(channel(&leader.world).records_in_memory() <= BUDGET);
    leader.attach(0, Attachment::Durable(PROXY), 10_000);
    (1..12).for_each(|key| leader.attach(key, plain_from(key * 50), 10_000));
    leader.replay(12, Start::All, Subscription::from_iter(["k1".parse().unwrap()]));
    leader.run_for(200_000);
    for key in 0..12 {
        assert_eq!(leader.received(key), Vec::from_iter((key * 50).max(1)..=600), "reader {key}");
    }
    assert_eq!(leader.received(12), Vec::from_iter((1..=600).filter(|seq| seq / 10 % 3 == 1)));
    assert!(leader.most_in_memory <= 120, "{}", leader.most_in_memory);
    assert!(channel(&leader.world).records_in_memory() <= BUDGET, "idle pages are sealed again");
}

#[test]
fn later_events_pass_a_page_that_cannot_be_read_and_it_follows_after_its_repair() {
    let mut leader = Leader::new(&[HOUR], 60);
    leader.unreadable = Some(9);
    leader.attach(0, Attachment::Durable(PROXY), 10_000);
    leader.run_for(10_000);
    assert_eq!(leader.received(0), Vec::from_iter((1..=8).chain(17..=60)));
    let view = MachinePair::new(&leader.world.machine, None);
    let oldest = leader.dispatcher.explain(&view, PROXY, None, leader.now).unwrap().event;
    assert_eq!(oldest, Some((9, EventState::Waiting(Wait::Unreadable(9)))));
    leader.unreadable = None;
    leader.run_for(10_000);
    assert_eq!(leader.received(0)[52..], Vec::from_iter(9..=16));
}

#[test]
fn a_sealed_backlog_expires_and_its_history_ends_without_a_reader() {
    let mut leader = Leader::new(&[(QosKey::RETENTION, 60_000), (QosKey::TIMEOUT, 30_000)], 100);
    assert!(channel(&leader.world).sealed_pages() > 8);
    leader.run_for(30_000);
    assert_eq!(leader.world.proxy().counts().get(Outcome::Expired), 100);
    leader.run_for(30_000);
    leader.apply(Command::TrimHistory { channels: vec![CHANNEL] });
    leader.run_for(5_000);
    assert_eq!(
        (channel(&leader.world).retained().events, leader.world.machine.pages().count()),
        (0, 0)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 10, ..Default::default() })]

    #[test]
    fn each_event_of_a_sealed_backlog_ends_once_through_retries_and_a_failover(
        (has_history, by_key, order) in (any::<bool>(), any::<bool>(), 0..4i64),
        in_flight in 1..40i64,
        credit in 0..150u32,
        poison in prop::collection::btree_set(1..=120u64, 0..8),
    ) {
        let mut settings = vec![
            if has_history { HOUR } else { (QosKey::HISTORY_EVENTS, 0) },
            (QosKey::ORDER_BY_KEY, by_key.into()),
            (QosKey::MAX_IN_FLIGHT, in_flight),
            (QosKey::MAX_DELIVERIES, 3),
        ];
        settings.extend((!by_key).then_some((QosKey::ORDER_POLICY, order)));
        let mut leader = Leader::new(&settings, 120);
        prop_assert!(channel(&leader.world).sealed_pages() > 8);
        leader.poison.extend(&poison);
        leader.attach(0, Attachment::Durable(PROXY), credit);
        leader.run_for(70_000);
        leader.fail_over();
        leader.attach(0, Attachment::Durable(PROXY), 10_000);
        leader.run_for(70_000);
        let counts = leader.world.proxy().counts();
        let dead = poison.len() as u64;
        prop_assert_eq!(
            [Outcome::Acked, Outcome::DeadLettered].map(|outcome| counts.get(outcome)),
            [120 - dead, dead]
        );
        let letters = leader.world.machine.channel_by_name(&"c.dead".parse().unwrap());
        prop_assert_eq!(letters.map_or(0, |letters| letters.accepted()), dead);
        let mut acked = leader.received(0);
        acked.retain(|seq| !poison.contains(seq));
        // A stable sort leaves the order within each key.
        acked.sort_by_key(|seq| if by_key { seq % 5 } else { 0 });
        prop_assert!(acked.windows(2).all(|two| two[0] < two[1] || (by_key && two[0] % 5 < two[1] % 5)));
        prop_assert_eq!(acked.len() as u64, 120 - dead);
    }
}
