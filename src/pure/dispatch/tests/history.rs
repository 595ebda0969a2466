//! A new leader indexes no settled history, and still serves those who go back into it.

use super::fake::{CHANNEL, FakeFacts};
use crate::dispatch::*;
use crate::types::{
    ConsumerIdentity, Order, Outcome, ProxyId, ProxyQos, Seq, SeqRange, Tenure, Timestamp, limits,
};

const PROXY: ProxyId = ProxyId(1);
const CONSUMER: ConsumerKey = ConsumerKey(1);
const COUNT: u64 = 3 * limits::HISTORY_EVENTS;
/// When the leader takes over.
const NOW: Timestamp = Timestamp(3_600_000_000);

/// `count` events with the attributes that `mark` gives them. All but `pending` are settled.
fn history(count: u64, pending: &[Seq], mark: impl Fn(Seq, &mut SlotView)) -> FakeFacts {
    let mut facts = FakeFacts::default();
    facts.add_proxy(PROXY, ProxyQos::default());
    for seq in 1..=count {
        let mut event = FakeFacts::plain(2, 10);
        mark(seq, &mut event);
        facts.events.push(event);
    }
    let settled = (1..=count).filter(|seq| !pending.contains(seq));
    facts.proxies.get_mut(&PROXY).unwrap().settled =
        settled.map(|seq| (seq, Outcome::Acked)).collect();
    facts
}

fn take_over(facts: &FakeFacts) -> Dispatcher {
    let mut dispatcher = Dispatcher::new(Tenure(3));
    actions(&mut dispatcher, facts, NOW);
    dispatcher
}

fn attach(dispatcher: &mut Dispatcher, facts: &FakeFacts, to: Attachment) {
    let identity = ConsumerIdentity { client: 1, consumer: 1 };
    let mode = Mode::Push { events: 1 << 20, bytes: 1 << 30 };
    dispatcher.attach(facts, (CONSUMER, identity), to, mode).unwrap();
}

/// A plain subscriber that has passed all events.
fn resumed() -> Attachment {
    let types = Default::default();
    Attachment::Volatile { channel: CHANNEL, next_seq: COUNT + 1, types, resumes: Some(1) }
}

/// Polls until nothing is due.
fn actions(dispatcher: &mut Dispatcher, facts: &FakeFacts, now: Timestamp) -> Vec<Action> {
    let mut actions = dispatcher.poll(facts, now);
    while dispatcher.next_wakeup().is_some_and(|due| due <= now) {
        actions.extend(dispatcher.poll(facts, now));
    }
    actions
}

fn delivered(actions: &[Action]) -> Vec<Seq> {
    let batches = actions.iter().filter_map(|action| match action {
        Action::Deliver { events, .. } => Some(events),
        _ => None,
    });
    batches.flatten().map(|event| event.seq).collect()
}

#[test]
fn a_new_leader_indexes_only_pending_events() {
    let facts = history(COUNT, &[1, COUNT], |seq, event| {
        event.priority = 1;
        event.start = Timestamp(seq);
        event.stop = NOW.plus_millis(seq);
    });
    let mut dispatcher = take_over(&facts);
    attach(&mut dispatcher, &facts, Attachment::Durable(PROXY));
    assert_eq!(delivered(&actions(&mut dispatcher, &facts, NOW)), [1, COUNT]);
    assert_eq!(dispatcher.indexes[&CHANNEL].indexed(), 2);
}

#[test]
fn a_changed_proxy_does_not_index_the_history() {
    let mut facts = history(100, &[1], |_, event| event.priority = 1);
    let mut dispatcher = take_over(&facts);
    facts.subscribe(PROXY, Default::default());
    dispatcher.channel_touched(CHANNEL);
    dispatcher.poll(&facts, NOW);
    assert_eq!(dispatcher.indexes[&CHANNEL].indexed(), 1);
}

#[test]
fn a_proxy_that_starts_in_the_history_gets_it_in_its_order() {
    for order in [Order::Priority, Order::Deadline] {
        let mut facts = history(6, &[4], |seq, event| {
            event.priority = (seq % 3) as i16;
            event.stop = NOW.plus_millis(10 - seq % 3);
        });
        let mut dispatcher = take_over(&facts);
        facts.add_proxy(ProxyId(2), ProxyQos { order, ..ProxyQos::default() });
        attach(&mut dispatcher, &facts, Attachment::Durable(ProxyId(2)));
        let actions = actions(&mut dispatcher, &facts, NOW);
        assert_eq!(delivered(&actions), [2, 5, 1, 4, 3, 6], "{order:?}");
    }
}

#[test]
fn a_resumed_subscriber_gets_settled_events_that_started_lately_or_start_later() {
    let later = NOW.plus_millis(5);
    let facts = history(COUNT, &[], |seq, event| {
        event.start = if seq == COUNT / 2 { later } else { Timestamp(NOW.0 - seq) };
    });
    let mut dispatcher = take_over(&facts);
    assert_eq!(dispatcher.indexes[&CHANNEL].indexed() as u64, limits::HISTORY_EVENTS + 1);
    attach(&mut dispatcher, &facts, resumed());
    let started = (1..=COUNT).filter(|seq| *seq != COUNT / 2);
    assert!(delivered(&actions(&mut dispatcher, &facts, NOW)).into_iter().eq(started));
    assert_eq!(delivered(&actions(&mut dispatcher, &facts, later)), [COUNT / 2]);
}

#[test]
fn a_resumed_subscriber_is_told_of_started_events_that_left_since_the_takeover() {
    let mut facts = history(COUNT, &[], |seq, event| event.start = Timestamp(NOW.0 - seq));
    let mut dispatcher = take_over(&facts);
    facts.first_retained = 101;
    attach(&mut dispatcher, &facts, resumed());
    let gap = Action::Gap { consumer: CONSUMER, missed: SeqRange { first: 1, last: 100 } };
    assert!(actions(&mut dispatcher, &facts, NOW).contains(&gap));
}
