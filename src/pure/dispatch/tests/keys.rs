//! Fairness, limits and batches by key.

use std::collections::{BTreeMap, BTreeSet};

use super::fake::FakeProxy;
use super::key_rig::{NOTHING, PROXY, Rig, WORKER};
use crate::dispatch::*;
use crate::types::{ConsumerIdentity, Order, ProxyQos, Seq, SeqRanges, limits};

/// The rules of docs/reference/delivery.md, applied by looking at every event.
#[derive(Default)]
struct Model {
    is_fair: bool,
    is_ordered: bool,
    limit: u32,
    /// With a rate, the steps of time for which a key rests, and those that are left of each rest.
    interval: u32,
    rests: BTreeMap<u32, u32>,
    /// The key and the priority of each unsettled event.
    events: BTreeMap<Seq, (u32, i16)>,
    in_flight: BTreeSet<Seq>,
    failed: BTreeSet<Seq>,
    delayed: BTreeSet<Seq>,
    served: BTreeMap<u32, u64>,
    deliveries: u64,
}

impl Model {
    fn count(&self, set: &BTreeSet<Seq>, key: u32) -> u32 {
        set.iter().filter(|seq| self.events[*seq].0 == key).count() as u32
    }

    fn deliver(&mut self) -> Option<Seq> {
        let order = |(&seq, &(key, priority)): (&Seq, &(u32, i16))| {
            let load = self.count(&self.in_flight, key);
            let is_new = !self.failed.contains(&seq);
            let is_held = self.is_ordered && is_new && load + self.count(&self.failed, key) > 0;
            let rests = self.rests.get(&key).is_some_and(|left| *left > 0);
            let is_closed = key > 0 && (is_held || rests || (1..=load).contains(&self.limit));
            let may_go =
                !is_closed && !self.in_flight.contains(&seq) && !self.delayed.contains(&seq);
            let turn = (self.is_fair && is_new).then(|| (load, self.served[&key]));
            may_go.then_some((-priority, turn, seq, key))
        };
        let (_, _, seq, key) = self.events.iter().filter_map(order).min()?;
        self.in_flight.insert(seq);
        self.deliveries += 1;
        self.rests.insert(key, self.interval);
        self.served.insert(key, self.deliveries);
        Some(seq)
    }

    fn publish(&mut self, seq: Seq, key: u32, priority: i16) {
        if self.events.values().all(|(other, _)| *other != key) {
            self.served.insert(key, self.deliveries.saturating_sub(1));
        }
        self.events.insert(seq, (key, priority));
    }
}

#[test]
fn every_delivery_is_the_one_that_the_model_of_fairness_chooses() {
    for seed in 0..400 {
        let has_rate = seed >= 200;
        let mut random = fastrand::Rng::with_seed(seed);
        let mut model = Model {
            is_fair: seed % 4 > 0 || has_rate,
            interval: if has_rate { 2 } else { 0 },
            is_ordered: seed % 3 == 0,
            limit: random.u32(..4),
            ..Model::default()
        };
        let top_priority = random.i16(0..2);
        let mut rig = Rig::new(|proxy| {
            proxy.facts.service.fair_by_key = seed % 4 > 0;
            if has_rate {
                proxy.facts.service.key_rate = "100/s".parse().unwrap();
            }
            proxy.facts.service.max_in_flight_per_key = model.limit;
            proxy.facts.service.by_key = model.is_ordered;
            proxy.facts.service.order =
                if top_priority > 0 { Order::Priority } else { Order::Fifo };
        });
        for step in 0..200 {
            match (random.u8(..10), random.choice(model.in_flight.iter().copied())) {
                (0..3, _) => {
                    let key = random.u32(..8).min(4);
                    let priority = random.i16(0..=top_priority);
                    model.publish(rig.facts.end(), key, priority);
                    rig.publish(key, 1, priority);
                    rig.run();
                }
                // A second failure brings the rules of `retries`, which have their own model.
                (3 | 4, Some(seq)) if !model.failed.contains(&seq) => {
                    let is_delayed = random.bool();
                    model.in_flight.remove(&seq);
                    model.failed.insert(seq);
                    model.delayed.extend(is_delayed.then_some(seq));
                    rig.nack(seq, is_delayed.into());
                }
                (5 | 6, Some(seq)) => {
                    model.in_flight.remove(&seq);
                    model.failed.remove(&seq);
                    model.events.remove(&seq);
                    rig.ack(seq);
                }
                (7, _) => {
                    model.delayed.clear();
                    model.rests.values_mut().for_each(|left| *left = left.saturating_sub(1));
                    rig.now = rig.now.plus_millis(5);
                }
                _ => {
                    let max = random.u32(1..4);
                    let expected: Vec<Seq> = (0..max).map_while(|_| model.deliver()).collect();
                    assert_eq!(rig.pull(max), expected, "seed {seed}, step {step}");
                }
            }
        }
    }
}

#[test]
fn a_long_backlog_of_one_key_is_read_in_several_polls_and_blocks_no_other_key() {
    const BACKLOG: usize = 5 * limits::DISPATCH_EVENTS_MAX;
    let rules: [fn(&mut FakeProxy); 3] = [
        |proxy| proxy.facts.service.fair_by_key = true,
        |proxy| proxy.facts.service.by_key = true,
        |proxy| proxy.facts.service.max_in_flight_per_key = 1,
    ];
    for rule in rules {
        let mut rig = Rig::new(rule);
        rig.publish(1, BACKLOG, 0);
        rig.publish(2, 1, 0);
        assert_eq!(rig.pull(1), [1]);
        assert_eq!(rig.pull(1), [BACKLOG as Seq + 1]);
        assert!(rig.polls >= 5, "{} polls", rig.polls);
        rig.ack(1);
        assert_eq!(rig.pull(1), [2]);
    }
}

#[test]
fn the_retries_of_one_key_leave_room_in_the_window() {
    let mut rig = Rig::new(|proxy| {
        proxy.facts.service.max_in_flight_per_key = 1;
        proxy.facts.service.max_in_flight = 8;
    });
    rig.publish(1, 20, 0);
    for seq in [1, 2] {
        assert_eq!(rig.pull(9), [seq]);
        rig.nack(seq, 100);
    }
    rig.publish(2, 1, 0);
    assert_eq!(rig.pull(9), [21]);
    assert_eq!(rig.explain(3), EventState::Waiting(Wait::KeyRetries(2)));
    rig.now = rig.now.plus_millis(100);
    assert_eq!(rig.pull(9), [1]);
    assert_eq!(rig.explain(2), EventState::Waiting(Wait::KeyLimit(1)));
}

#[test]
fn a_changed_limit_counts_the_events_in_flight() {
    let mut rig = Rig::new(|_| {});
    rig.publish(1, 6, 0);
    assert_eq!(rig.pull(3), [1, 2, 3]);
    rig.define(|proxy| proxy.facts.service.max_in_flight_per_key = 2);
    rig.nack(1, 0);
    assert_eq!(rig.pull(9), NOTHING);
    rig.define(|proxy| proxy.facts.service.max_in_flight_per_key = 4);
    assert_eq!(rig.pull(9), [1, 4]);
    rig.define(|proxy| proxy.facts.service.max_in_flight_per_key = 0);
    assert_eq!(rig.pull(9), [5, 6]);
}

#[test]
fn a_batch_holds_its_key_and_goes_again_in_order() {
    let mut rig = Rig::new(|proxy| proxy.facts.service.by_key = true);
    rig.terms.key_batches = true;
    for key in [1, 2, 1, 1, 2, 1] {
        rig.publish(key, 1, 0);
    }
    assert_eq!(rig.pull(3), [1, 3, 4]);
    assert_eq!(rig.pull(9), [2, 5]);
    rig.nack(4, 0);
    rig.nack(1, 0);
    assert_eq!(rig.pull(9), NOTHING);
    rig.nack(3, 0);
    assert_eq!(rig.pull(1), [1]);
    assert_eq!(rig.pull(9), NOTHING);
    rig.ack(1);
    assert_eq!(rig.pull(9), [3, 4, 6]);

    rig.terms.key_batches = false;
    rig.now = rig.now.plus_millis(ProxyQos::default().ack_wait_ms);
    assert_eq!(rig.pull(1), [2]);
    assert_eq!(rig.pull(9), [3]);
    assert_eq!(rig.pull(9), NOTHING);
}

#[test]
fn a_consumer_with_an_end_gets_the_events_behind_urgent_later_ones() {
    let rules: [fn(&mut ProxyQos); 5] = [
        |_| {},
        |service| service.max_in_flight = 1,
        |service| service.by_key = true,
        |service| service.fair_by_key = true,
        |service| service.max_in_flight_per_key = 1,
    ];
    for (case, rule) in rules.into_iter().enumerate() {
        let mut rig = Rig::new(|proxy| {
            let service = &mut proxy.facts.service;
            (service.order, service.max_deliveries) = (Order::Priority, 1);
            rule(service);
        });
        rig.publish(1, 1, 0);
        rig.publish(1, 1, 1);
        rig.publish(1, 100, 5);
        assert_eq!(rig.pull(1), [3], "{case}");
        rig.dispatcher.release(PROXY, Some(WORKER), &SeqRanges::from_iter([3]));
        rig.dispatcher.end_after(PROXY, WORKER, 2);
        assert_eq!(rig.pull(1), [2], "{case}");
        rig.ack(2);

        // The order holds again while another consumer takes the later events.
        let other = ConsumerKey(2);
        let consumer = (other, ConsumerIdentity::default());
        rig.dispatcher
            .attach(&rig.facts, consumer, Attachment::Durable(PROXY), Mode::Pull)
            .unwrap();
        assert_eq!(rig.pull(1), NOTHING, "{case}");
        for seq in 3..=102 {
            let pull = Pull { request: 1, events_max: 1, bytes_max: 1 << 20, deadline: rig.now };
            rig.dispatcher.pull(other, pull).unwrap();
            let delivered = if seq < 102 { rig.pull(1) } else { rig.run() };
            assert_eq!(delivered, [seq], "{case}");
            rig.ack(seq);
        }
        assert_eq!(rig.pull(1), [1], "{case}");
    }
}
