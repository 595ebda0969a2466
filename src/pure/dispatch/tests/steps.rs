//! The longest poll does not grow with the backlog. Its length is the number of records that it reads.

mod property;

use super::fake::{CHANNEL, FakeFacts};
use crate::dispatch::slice::Slice;
use crate::dispatch::*;
use crate::types::{
    ConsumerIdentity, Order, OrderKey, ProxyId, ProxyQos, Seq, SeqRange, Tenure, Timestamp, limits,
};

const PROXY: ProxyId = ProxyId(1);
const CONSUMER: ConsumerKey = ConsumerKey(1);
const LATER: Timestamp = Timestamp(3_600_000_000);
/// The smaller backlog. The larger one is large enough for a cleanup of the index.
const SIZE: usize = 10_000;

struct Run {
    facts: FakeFacts,
    dispatcher: Dispatcher,
    now: Timestamp,
    proxy: ProxyId,
    /// The most records that a poll has read.
    longest: usize,
    /// The same with its other lookups, and the delayed events that it has released.
    most_steps: usize,
    delivered: Vec<Seq>,
}

impl Run {
    fn new(service: ProxyQos) -> Run {
        let mut facts = FakeFacts::default();
        facts.add_proxy(PROXY, service);
        let dispatcher = Dispatcher::new(Tenure(1));
        let (now, delivered) = (Timestamp(1), Vec::new());
        Run { facts, dispatcher, now, proxy: PROXY, longest: 0, most_steps: 0, delivered }
    }

    /// Polls, and applies the settlements, until nothing is due.
    fn settle(&mut self) {
        self.dispatcher.channel_touched(CHANNEL);
        while self.dispatcher.next_wakeup().is_some_and(|due| due <= self.now) {
            self.poll();
        }
    }

    fn poll(&mut self) {
        self.facts.reads.set(0);
        self.facts.lookups.set(0);
        let unstarted = self.unstarted();
        let actions = self.dispatcher.poll(&self.facts, self.now);
        self.longest = self.longest.max(self.facts.reads.get());
        let released = unstarted.saturating_sub(self.unstarted());
        let steps = self.facts.reads.get() + self.facts.lookups.get() + released;
        self.most_steps = self.most_steps.max(steps);
        for action in actions {
            match &action {
                Action::Settle { proxy, proposal, .. } => {
                    let stale = self.facts.apply(&action);
                    self.dispatcher.applied(*proxy, *proposal, stale, self.now);
                }
                Action::Deliver { events, .. } => {
                    self.delivered.extend(events.iter().map(|event| event.seq));
                }
                _ => {}
            }
        }
    }

    fn unstarted(&self) -> usize {
        self.dispatcher.indexes.get(&CHANNEL).map_or(0, |index| index.unstarted().len() as usize)
    }

    /// Publishes in batches. `mark` gets each event with its number.
    fn publish(&mut self, count: usize, mark: impl Fn(u64, &mut SlotView)) {
        for number in 0..count as u64 {
            let mut event = FakeFacts::plain(2, 10);
            mark(number, &mut event);
            self.facts.events.push(event);
            if number % 1000 == 999 {
                self.settle();
            }
        }
        self.settle();
    }

    /// Publishes events whose start times are all different, and in no order.
    fn delay(&mut self, count: usize) {
        let offset = |number: u64| number * 7919 % count as u64;
        self.publish(count, |number, event| event.start = LATER.plus_millis(offset(number)));
    }

    fn attach(&mut self, events: u32) {
        let who = (CONSUMER, ConsumerIdentity { client: 1, consumer: 1 });
        let mode = Mode::Push { events, bytes: 1 << 30 };
        self.dispatcher.attach(&self.facts, who, Attachment::Durable(self.proxy), mode).unwrap();
    }

    fn start_early(&mut self, seq: Seq) {
        let start = &mut self.facts.events[seq as usize - 1].start;
        self.facts.started_early.push((seq, std::mem::replace(start, self.now)));
    }
}

/// Runs a scenario at two sizes. A slice of a cleanup may come on top at the larger one.
fn assert_no_cliff(scenario: impl Fn(usize) -> Run) {
    let (small, large) = (scenario(SIZE).longest, scenario(10 * SIZE).longest);
    assert!(
        large <= small + 2 * Slice::DEFAULT.steps,
        "a poll reads {small} records, and then {large}"
    );
}

#[test]
fn publishing_delayed_events_has_no_long_step() {
    assert_no_cliff(|size| {
        let mut run = Run::new(ProxyQos::default());
        run.delay(size);
        run
    });
}

#[test]
fn an_early_start_has_no_long_step() {
    // So many are not remembered.
    for count in [1, 101] {
        assert_no_cliff(|size| {
            let mut run = Run::new(ProxyQos::default());
            run.attach(1000);
            run.delay(size);
            (7..7 + count).for_each(|seq| run.start_early(seq));
            run.settle();
            run.delivered.sort_unstable();
            assert_eq!(run.delivered, Vec::from_iter(7..7 + count));
            run
        });
    }
}

#[test]
fn the_expiry_of_a_backlog_has_no_long_step() {
    assert_no_cliff(|size| {
        let mut run = Run::new(ProxyQos { timeout_ms: 1000, ..ProxyQos::default() });
        run.publish(size, |_, _| {});
        run.now = LATER;
        run.settle();
        assert!(run.facts.pending(PROXY).is_empty());
        run
    });
}

#[test]
fn the_first_delivery_among_many_fair_keys_has_no_long_step() {
    assert_no_cliff(|size| {
        let mut run = Run::new(ProxyQos { fair_by_key: true, ..ProxyQos::default() });
        run.publish(size, |number, event| event.order_key = OrderKey((number + 1) as _));
        run.attach(10);
        run.settle();
        assert_eq!(run.delivered.len(), 10);
        run
    });
}

#[test]
fn events_that_come_due_behind_many_due_ones_have_no_long_step() {
    assert_no_cliff(|size| {
        let mut run = Run::new(ProxyQos { order: Order::Priority, ..ProxyQos::default() });
        run.attach(1);
        run.delay(size);
        for ms in (0..size as u64).step_by(1000) {
            run.now = LATER.plus_millis(ms);
            run.dispatcher.credit(CONSUMER, 1, 0).unwrap();
            run.settle();
        }
        assert!(run.delivered.len() >= size / 1000);
        run
    });
}

#[test]
fn a_cleanup_removes_settled_events_and_a_later_proxy_still_gets_them_in_order() {
    let mut run = Run::new(ProxyQos { timeout_ms: 1, ..ProxyQos::default() });
    run.now = LATER;
    run.publish(10 * SIZE, |number, event| event.priority = 1 + i16::from(number == 5));
    let index = &run.dispatcher.indexes[&CHANNEL];
    assert!(index.marked(Order::Priority).count() < 5 * SIZE as u64);
    run.facts.proxies.clear();
    run.facts.add_proxy(ProxyId(2), ProxyQos { order: Order::Priority, ..ProxyQos::default() });
    let who = (CONSUMER, ConsumerIdentity { client: 1, consumer: 1 });
    let mode = Mode::Push { events: 3, bytes: 1 << 30 };
    run.dispatcher.attach(&run.facts, who, Attachment::Durable(ProxyId(2)), mode).unwrap();
    run.settle();
    assert_eq!(run.delivered, [6, 1, 2]);
}

#[test]
fn missed_changes_of_pages_have_no_long_step_and_loaded_events_come_in_order() {
    assert_no_cliff(|size| {
        let mut run = Run::new(ProxyQos { order: Order::Priority, ..ProxyQos::default() });
        run.publish(size, |number, event| event.priority = i16::from(number + 1 < size as u64));
        // The index has not seen this record, as if it had been sealed.
        run.facts.events[size - 1].priority = 2;
        run.facts.page_changes += 1;
        run.attach(2);
        run.settle();
        assert_eq!(run.delivered, [size as Seq, 1]);
        run
    });
}

/// A new leader that has done one poll. The last event is the only one that is due.
fn amid_first_index() -> Run {
    let mut run = Run::new(ProxyQos::default());
    run.facts.events = vec![SlotView { start: LATER, ..FakeFacts::plain(2, 10) }; SIZE];
    run.facts.events.push(FakeFacts::plain(2, 10));
    run.dispatcher.poll(&run.facts, run.now);
    assert!(run.dispatcher.is_building_indexes());
    run
}

#[test]
fn a_pull_that_does_not_wait_outlasts_the_first_index() {
    let mut run = amid_first_index();
    let who = (CONSUMER, ConsumerIdentity { client: 1, consumer: 1 });
    run.dispatcher.attach(&run.facts, who, Attachment::Durable(PROXY), Mode::Pull).unwrap();
    let pull = Pull { request: 1, events_max: 5, bytes_max: 1 << 30, deadline: Timestamp(0) };
    run.dispatcher.pull(CONSUMER, pull).unwrap();
    run.settle();
    assert_eq!(run.delivered, [SIZE as Seq + 1]);
}

#[test]
fn a_report_amid_the_first_index_counts_all_delayed_events() {
    let mut run = amid_first_index();
    let activity = run.dispatcher.activity(&run.facts, PROXY, run.now).unwrap();
    assert_eq!(activity.delayed, SIZE as u64);
}

#[test]
fn a_subscriber_gets_many_events_of_one_start_time_once_and_in_order() {
    let mut run = Run::new(ProxyQos::default());
    let who = (CONSUMER, ConsumerIdentity { client: 1, consumer: 1 });
    let types = Default::default();
    let to = Attachment::Volatile { channel: CHANNEL, next_seq: 1, types, resumes: None };
    let mode = Mode::Push { events: 1 << 20, bytes: 1 << 30 };
    run.dispatcher.attach(&run.facts, who, to, mode).unwrap();
    run.publish(SIZE, |_, event| event.start = LATER);
    run.now = LATER;
    run.settle();
    assert!(run.delivered.into_iter().eq(1..=SIZE as Seq));
}

#[test]
fn changes_of_definitions_do_not_hold_up_a_channel_with_many_expired_events() {
    let mut run = Run::new(ProxyQos::default());
    run.publish(SIZE, |_, event| event.stop = LATER);
    run.now = LATER;
    run.settle();
    run.attach(1);
    run.facts.events.push(FakeFacts::plain(2, 10));
    run.facts.definitions += 1;
    run.poll();
    assert_eq!(run.delivered, [SIZE as Seq + 1]);
}

/// Lets a subscriber resume behind all events.
fn resume(run: &mut Run) {
    let who = (CONSUMER, ConsumerIdentity { client: 1, consumer: 1 });
    let (next_seq, types) = (run.facts.end(), Default::default());
    let to = Attachment::Volatile { channel: CHANNEL, next_seq, types, resumes: Some(1) };
    let mode = Mode::Push { events: limits::CREDIT_EVENTS_MAX, bytes: 1 << 30 };
    run.dispatcher.attach(&run.facts, who, to, mode).unwrap();
}

/// A channel whose first events have just started. More than the last 10,000 have no start time.
fn after_many_starts() -> Run {
    let mut run = Run::new(ProxyQos::default());
    run.dispatcher = Dispatcher::new(Tenure(1)).with_slice(Slice { steps: 8 });
    run.publish(2000, |_, event| event.start = LATER);
    run.publish(limits::HISTORY_EVENTS as usize, |_, _| {});
    run.now = LATER;
    run.settle();
    run
}

#[test]
fn a_resumed_subscriber_looks_back_in_slices() {
    let mut run = after_many_starts();
    resume(&mut run);
    run.longest = 0;
    run.poll();
    assert!(run.longest <= run.dispatcher.slice.search_steps(), "{}", run.longest);
    run.settle();
    assert!(run.delivered.into_iter().eq(1..=2000));
}

#[test]
fn old_starts_are_forgotten_in_slices() {
    let mut run = after_many_starts();
    let remembered = |run: &Run| {
        let (index, all) = (&run.dispatcher.indexes[&CHANNEL], SeqRange { first: 1, last: 2000 });
        index.started_lately_within(&run.facts, CHANNEL, all, run.now).count()
    };
    run.now = LATER.plus_millis(2 * limits::RESUME_STARTS_MS);
    run.facts.events.push(SlotView { start: run.now, ..FakeFacts::plain(2, 10) });
    run.dispatcher.channel_touched(CHANNEL);
    run.poll();
    assert!((1900..2000).contains(&remembered(&run)));
    run.settle();
    assert_eq!(remembered(&run), 0);
}
