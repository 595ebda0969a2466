//! A model of which events a discard policy chooses while others are in flight.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::fake::{CHANNEL, FakeFacts};
use crate::dispatch::*;
use crate::types::{ConsumerIdentity, Discard, ProxyId, ProxyQos, Seq, Tenure, Timestamp, limits};

const PROXY: ProxyId = ProxyId(1);
const LIMIT: usize = 4;

/// A proxy under a limit of its own or of its channel, with a consumer that settles nothing.
struct World {
    facts: FakeFacts,
    dispatcher: Dispatcher,
    in_flight: BTreeSet<Seq>,
}

impl World {
    fn new(discard: Discard, is_of_channel: bool) -> World {
        let mut facts = FakeFacts::default();
        let (own, of_channel) = if is_of_channel { (0, LIMIT as u64) } else { (LIMIT as u64, 0) };
        facts.add_proxy(PROXY, ProxyQos { max_events: own, discard, ..ProxyQos::default() });
        facts.max_queue_length = (of_channel, discard);
        World { facts, dispatcher: Dispatcher::new(Tenure(1)), in_flight: BTreeSet::new() }
    }

    fn publish(&mut self, priority: i16) {
        self.facts.events.push(SlotView { priority, ..FakeFacts::plain(2, 10) });
        self.dispatcher.channel_touched(CHANNEL);
    }

    fn poll(&mut self, now: Timestamp) {
        for action in self.dispatcher.poll(&self.facts, now) {
            match &action {
                Action::Deliver { events, .. } => {
                    self.in_flight.extend(events.iter().map(|e| e.seq))
                }
                Action::Settle { proposal, .. } => {
                    self.facts.apply(&action);
                    self.dispatcher.applied(PROXY, *proposal, false, now);
                }
                _ => {}
            }
        }
    }

    fn waiting(&self) -> Vec<Seq> {
        self.facts.pending(PROXY).difference(&self.in_flight).copied().collect()
    }
}

proptest! {
    #[test]
    fn a_policy_chooses_among_the_waiting_events_however_many_are_in_flight(
        discard in prop::sample::select(vec![Discard::Fifo, Discard::Lifo, Discard::Priority]),
        is_of_channel: bool,
        steps in prop::collection::vec((0..4i16, 0..4u32), 1..40),
    ) {
        let mut world = World::new(discard, is_of_channel);
        let consumer = (ConsumerKey(1), ConsumerIdentity { client: 1, consumer: 1 });
        let mode = Mode::Push { events: 0, bytes: 1 << 20 };
        world.dispatcher.attach(&world.facts, consumer, Attachment::Durable(PROXY), mode).unwrap();
        for (priority, credit) in steps {
            world.publish(priority);
            let mut expected = world.waiting();
            if expected.len() > LIMIT {
                let priority = |seq: &Seq| world.facts.events[*seq as usize - 1].priority;
                let victim = match discard {
                    Discard::Fifo => expected.first(),
                    Discard::Lifo => expected.last(),
                    _ => expected.iter().rev().min_by_key(|seq| priority(seq)),
                };
                let victim = victim.copied();
                expected.retain(|seq| Some(*seq) != victim);
            }
            world.poll(Timestamp(0));
            prop_assert_eq!(world.waiting(), expected);
            prop_assert!(world.in_flight.is_subset(&world.facts.pending(PROXY)));
            if credit == 0 {
                world.dispatcher.credit(consumer.0, 1, 0).unwrap();
                world.poll(Timestamp(0));
            }
        }
    }
}

#[test]
fn a_new_leader_discards_nothing_while_consumers_may_claim_their_events() {
    for is_of_channel in [false, true] {
        let mut world = World::new(Discard::Fifo, is_of_channel);
        (0..6).for_each(|_| world.publish(0));
        world.dispatcher.inherit(&world.facts, Timestamp(0));
        world.poll(Timestamp(0).plus_millis(limits::CLAIM_WAIT_MS - 1));
        assert_eq!(world.waiting(), [1, 2, 3, 4, 5, 6]);
        world.poll(Timestamp(0).plus_millis(limits::CLAIM_WAIT_MS));
        assert_eq!(world.waiting(), [3, 4, 5, 6]);
    }
}
