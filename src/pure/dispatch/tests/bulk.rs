//! Behaviour that shows only with many events.

use super::fake::FakeFacts;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::*;
use crate::types::{
    ConsumerIdentity, Discard, OrderKey, ProxyId, ProxyQos, Seq, SeqRange, SeqRanges, Tenure,
    Timestamp, limits,
};

const PROXY: ProxyId = ProxyId(1);

/// So many events of two priorities, taking turns.
fn facts(events: usize, service: ProxyQos) -> FakeFacts {
    let mut facts = FakeFacts::default();
    facts.add_proxy(PROXY, service);
    let event = |n: usize| SlotView { priority: (n % 2) as i16, ..FakeFacts::plain(2, 10) };
    facts.events = (0..events).map(event).collect();
    facts
}

/// The first actions, which may take several polls while the index is built.
fn first_actions(dispatcher: &mut Dispatcher, facts: &FakeFacts) -> Vec<Action> {
    loop {
        let actions = dispatcher.poll(facts, Timestamp(0));
        if !actions.is_empty() || dispatcher.indexes.values().all(|index| index.is_ready()) {
            return actions;
        }
    }
}

/// A round once chose again and again what it had no room to settle, and never ended.
#[test]
fn more_than_can_be_settled_at_once_is_discarded_by_and_by() {
    let service = ProxyQos { max_events: 1000, discard: Discard::Priority, ..ProxyQos::default() };
    let mut facts = facts(100_000, service);
    let mut dispatcher = Dispatcher::new(Tenure(1));
    let mut left = 100_000;
    for _ in 0..2 {
        let actions = first_actions(&mut dispatcher, &facts);
        let [action @ Action::Settle { proposal, parts, .. }] = &actions[..] else {
            panic!("one settlement: {actions:?}")
        };
        assert!(parts.iter().map(|part| part.sequences.range_count()).sum::<usize>() > 1000);
        facts.apply(action);
        dispatcher.applied(PROXY, *proposal, false, Timestamp(0));
        let pending = facts.pending(PROXY).len();
        assert!(pending < left);
        left = pending;
    }
}

/// Events without a priority were once looked for among so many others that none was found, again and again.
#[test]
fn the_lowest_priority_is_found_behind_any_number_of_others() {
    let service =
        ProxyQos { max_events: 199_998, discard: Discard::Priority, ..ProxyQos::default() };
    for (plain, gone) in [(0, [1, 2]), (1, [1, 2]), (50_000, [49_999, 50_000])] {
        let mut facts = facts(200_000, service);
        for (at, event) in facts.events.iter_mut().enumerate() {
            event.priority = if at < plain { 0 } else { 1 + i16::from(at > 1) };
        }
        let actions = first_actions(&mut Dispatcher::new(Tenure(1)), &facts);
        let [action @ Action::Settle { .. }] = &actions[..] else { panic!("{plain}: {actions:?}") };
        facts.apply(action);
        let settled: Vec<Seq> = facts.proxies[&PROXY].settled.keys().copied().collect();
        assert_eq!(settled, gone, "with {plain} of none");
    }
}

/// Those chosen first are still there when the rest is chosen.
#[test]
fn higher_priorities_stay_until_all_lower_ones_have_gone() {
    let service =
        ProxyQos { max_events: 50_000, discard: Discard::Priority, ..ProxyQos::default() };
    let mut facts = facts(100_000, service);
    for (at, event) in facts.events.iter_mut().enumerate() {
        event.priority = if at < 80_000 { 0 } else { 5 };
    }
    let mut dispatcher = Dispatcher::new(Tenure(1));
    while facts.pending(PROXY).len() > 50_000 {
        let actions = first_actions(&mut dispatcher, &facts);
        assert!(!actions.is_empty(), "{} are left", facts.pending(PROXY).len());
        for action in &actions {
            let Action::Settle { proposal, parts, .. } = action else { panic!("{action:?}") };
            let last = parts.iter().flat_map(|part| part.sequences.iter()).map(|range| range.last);
            assert!(last.max() <= Some(80_000), "{parts:?}");
            facts.apply(action);
            dispatcher.applied(PROXY, *proposal, false, Timestamp(0));
        }
    }
}

#[test]
fn a_pull_ends_after_its_events() {
    let (most, batch_max) = (limits::DISPATCH_EVENTS_MAX, 1000);
    let service = ProxyQos { max_in_flight: 1 << 20, batch_max, ..ProxyQos::default() };
    let facts = facts(most + 5000, service);
    let mut dispatcher = Dispatcher::new(Tenure(1));
    let (consumer, member) = (ConsumerKey(1), ConsumerIdentity { client: 1, consumer: 1 });
    dispatcher.attach(&facts, (consumer, member), Attachment::Durable(PROXY), Mode::Pull).unwrap();
    let pull = Pull { request: 1, events_max: 1 << 20, bytes_max: 1 << 30, deadline: Timestamp(0) };
    dispatcher.pull(consumer, pull).unwrap();
    let mut given = 0;
    for action in first_actions(&mut dispatcher, &facts) {
        match action {
            Action::Deliver { events, .. } => given += events.len(),
            Action::PullDone { delivered, .. } => return assert_eq!(given, delivered as usize),
            other => panic!("{other:?}"),
        }
    }
    panic!("the pull did not end");
}

/// What is judged beyond the room for settlements is forgotten, and may be at a consumer by the time that
/// the settlement fails.
#[test]
fn what_is_at_a_consumer_goes_to_nobody_else_when_a_verdict_on_it_falls() {
    let facts = facts(2, ProxyQos::default());
    let mut queue =
        Queue::new(PROXY, facts.proxy(PROXY).unwrap(), Tenure(1), false, slice::Slice::DEFAULT);
    let state =
        State::InFlight { consumer: ConsumerKey(1), since: Timestamp(0), due: Timestamp(9) };
    queue.window.add(WindowEntry {
        key: OrderKey::default(),
        worker: Default::default(),
        seq: 1,
        tenure: Tenure(1),
        length_ms: None,
        has_record: false,
        is_lenient: false,
        delivery: 1,
        attempts: Default::default(),
        rank: 0,
        user: crate::dispatch::UserKey::UNNAMED,
        state,
    });
    queue.progress.pass(2);
    queue.reconsider(SeqRanges::from_iter([SeqRange { first: 1, last: 2 }]));
    assert!(!queue.passed.contains(1) && queue.passed.contains(2));
}

/// The rounds before are full of others.
#[test]
fn a_pull_that_does_not_wait_gets_what_is_there() {
    let service = ProxyQos { max_in_flight: 1 << 20, ..ProxyQos::default() };
    let mut facts = facts(2_000, service);
    let mut dispatcher = Dispatcher::new(Tenure(1));
    for id in 1..=20 {
        let (proxy, key) = (ProxyId(id), ConsumerKey(id));
        facts.add_proxy(proxy, service);
        let member = ConsumerIdentity { client: id, consumer: 1 };
        let mode = Mode::Push { events: 1 << 20, bytes: 1 << 30 };
        let mode = if id < 20 { mode } else { Mode::Pull };
        dispatcher.attach(&facts, (key, member), Attachment::Durable(proxy), mode).unwrap();
    }
    let pull = Pull { request: 1, events_max: 100, bytes_max: 1 << 30, deadline: Timestamp(0) };
    dispatcher.pull(ConsumerKey(20), pull).unwrap();
    let actions =
        std::iter::from_fn(|| Some(dispatcher.poll(&facts, Timestamp(1)))).take(9).flatten();
    let mut pulls = actions.filter_map(|action| match action {
        Action::PullDone { delivered, .. } => Some(delivered),
        _ => None,
    });
    assert_eq!((pulls.next(), pulls.next()), (Some(100), None));
}

/// Whoever wants none of many events is told so now and then, and begins there after a failover.
#[test]
fn a_subscriber_knows_of_what_it_does_not_want() {
    let mut facts = facts(10_000, ProxyQos::default());
    let kind = facts.number("a::b");
    facts.events.iter_mut().for_each(|event| event.kind = kind);
    let mut dispatcher = Dispatcher::new(Tenure(1));
    let types = ["c::d".parse().unwrap()].into_iter().collect();
    let to =
        Attachment::Volatile { channel: super::fake::CHANNEL, next_seq: 1, types, resumes: None };
    let mode = Mode::Push { events: 10, bytes: 1000 };
    let member = ConsumerIdentity { client: 1, consumer: 1 };
    dispatcher.attach(&facts, (ConsumerKey(1), member), to, mode).unwrap();
    let actions = first_actions(&mut dispatcher, &facts);
    let told = [4098, 8195].map(|before| Action::Passed { consumer: ConsumerKey(1), before });
    assert_eq!(actions, told);
}

/// A consumer repeats scattered acks after a failover, and their commit takes its time.
#[test]
fn delivery_goes_on_through_a_slow_commit_and_leaves_out_what_is_being_settled() {
    let count = 2 * (limits::SETTLING_RANGES_MAX as u64 + 100);
    let facts = facts(count as usize, ProxyQos::default());
    let mut dispatcher = Dispatcher::new(Tenure(1));
    dispatcher.ack(&facts, PROXY, &(1..=count).step_by(2).collect()).unwrap();
    let who = (ConsumerKey(1), ConsumerIdentity { client: 1, consumer: 1 });
    let mode = Mode::Push { events: 1 << 20, bytes: 1 << 30 };
    dispatcher.attach(&facts, who, Attachment::Durable(PROXY), mode).unwrap();
    let mut given = Vec::new();
    for action in (0..9).flat_map(|_| dispatcher.poll(&facts, Timestamp(0))) {
        if let Action::Deliver { events, .. } = action {
            given.extend(events.iter().map(|event| event.seq));
        }
    }
    assert!(given.iter().copied().eq((2..=count).step_by(2)), "{} of {count}", given.len());
}

/// Each such event once shifted a list of all the others, so that a million of them stopped the leader.
#[test]
fn events_whose_start_times_are_in_no_order_all_come() {
    const COUNT: usize = 200_000;
    let mut facts = facts(COUNT, ProxyQos { max_in_flight: 1 << 20, ..ProxyQos::default() });
    for (event, n) in facts.events.iter_mut().zip(0..) {
        (event.priority, event.start) = (0, Timestamp(1 + n * 617 % 1000));
    }
    let mut dispatcher = Dispatcher::new(Tenure(1));
    let (consumer, member) = (ConsumerKey(1), ConsumerIdentity { client: 1, consumer: 1 });
    let mode = Mode::Push { events: 0, bytes: 0 };
    dispatcher.attach(&facts, (consumer, member), Attachment::Durable(PROXY), mode).unwrap();
    let mut delivered = std::collections::BTreeSet::new();
    for now in [0, 300, 1000].map(Timestamp) {
        let due = facts.events.iter().filter(|event| event.start <= now).count();
        loop {
            dispatcher.credit(consumer, 1000, 1 << 20).unwrap();
            for action in dispatcher.poll(&facts, now) {
                let Action::Deliver { events, .. } = action else { panic!("{action:?}") };
                assert!(events.iter().all(|event| delivered.insert(event.seq)));
            }
            if delivered.len() >= due {
                break;
            }
        }
        assert_eq!(delivered.len(), due);
    }
}
