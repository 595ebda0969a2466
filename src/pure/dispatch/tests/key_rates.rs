//! `rate_limit_per_key`. The model in `keys` has it too.

use super::fake::CHANNEL;
use super::key_rig::{NOTHING, PROXY, Rig, WORKER};
use crate::dispatch::*;
use crate::types::{ConsumerIdentity, Order, ProxyId, Seq, Timestamp, limits};

/// A proxy whose keys rest for two seconds.
fn rig() -> Rig {
    Rig::new(|proxy| proxy.facts.service.key_rate = "30/m".parse().unwrap())
}

impl Rig {
    /// Pulls at so many milliseconds.
    fn pull_at(&mut self, ms: u64) -> Vec<Seq> {
        self.now = Timestamp(0).plus_millis(ms);
        self.pull(9)
    }

    fn attach_to(&mut self, proxy: ProxyId) {
        let worker = (WORKER, ConsumerIdentity::default());
        self.dispatcher
            .attach(&self.facts, worker, Attachment::Durable(proxy), Mode::Pull)
            .unwrap();
    }
}

fn waits_until(ms: u64) -> EventState<ConsumerKey> {
    EventState::Waiting(Wait::KeyRate(Some(Timestamp(0).plus_millis(ms))))
}

#[test]
fn a_trickle_is_limited_too() {
    let mut rig = rig();
    rig.publish(1, 1, 0);
    assert_eq!(rig.pull_at(0), [1]);
    rig.ack(1);
    // Nothing but the rest is left of the proxy's state.
    rig.dispatcher.detach(WORKER, Departure::Returned);
    rig.run();
    rig.attach_to(PROXY);
    rig.publish(1, 1, 0);
    rig.publish(2, 1, 0);
    assert_eq!(rig.pull_at(1999), [3]);
    assert_eq!(rig.explain(2), waits_until(2000));
    assert_eq!(rig.pull_at(2000), [2]);
}

#[test]
fn a_proxy_without_work_is_dropped_after_its_last_rest() {
    let mut rig = rig();
    rig.publish(1, 1, 0);
    assert_eq!(rig.pull_at(0), [1]);
    rig.ack(1);
    rig.dispatcher.detach(WORKER, Departure::Returned);
    rig.now = rig.now.plus_millis(2000);
    rig.run();
    assert!(rig.dispatcher.queues.is_empty());
    rig.attach_to(PROXY);
    rig.publish(1, 1, 0);
    assert_eq!(rig.pull_at(2000), [2]);
}

#[test]
fn rests_outlast_a_rebuild() {
    let mut rig = rig();
    rig.publish(1, 3, 0);
    assert_eq!(rig.pull_at(0), [1]);
    rig.nack(1, 0);
    assert_eq!(rig.pull_at(1), NOTHING);
    rig.define(|proxy| proxy.facts.service.order = Order::Priority);
    assert_eq!(rig.pull_at(1999), NOTHING);
    assert_eq!(rig.pull_at(2000), [1]);
    assert_eq!(rig.pull_at(4000), [2]);
}

#[test]
fn a_batch_has_one_event_of_a_key() {
    let mut rig = rig();
    rig.define(|proxy| proxy.facts.service.by_key = true);
    rig.terms.key_batches = true;
    rig.publish(1, 3, 0);
    rig.publish(2, 1, 0);
    assert_eq!(rig.pull_at(0), [1, 4]);
    rig.ack(1);
    assert_eq!(rig.pull_at(1999), NOTHING);
    assert_eq!(rig.pull_at(2000), [2]);
    assert_eq!(rig.pull_at(4000), NOTHING);
}

#[test]
fn a_retry_waits_for_the_rate_and_then_goes_first() {
    let mut rig = rig();
    rig.publish(1, 2, 0);
    for attempt in 0..4 {
        assert_eq!(rig.pull_at(2000 * attempt), [1]);
        rig.nack(1, 0);
        assert_eq!(rig.pull(9), NOTHING);
        assert_eq!(rig.explain(1), waits_until(2000 * (attempt + 1)));
    }
}

#[test]
fn the_proxy_that_a_seek_makes_waits_for_the_last_rest() {
    const SOUGHT: ProxyId = ProxyId(2);
    for closes_first in [false, true] {
        let mut rig = rig();
        rig.publish(1, 1, 0);
        assert_eq!(rig.pull_at(500), [1]);
        let proxy = rig.facts.proxies.remove(&PROXY).unwrap();
        rig.facts.proxies.insert(SOUGHT, proxy);
        rig.facts.definitions += 1;
        rig.dispatcher.channel_touched(CHANNEL);
        if closes_first {
            rig.run();
        }
        rig.dispatcher.detach(WORKER, Departure::Returned);
        rig.attach_to(SOUGHT);
        assert_eq!(rig.pull_at(2499), NOTHING);
        assert_eq!(rig.pull_at(2500), [1]);
    }
}

#[test]
#[ignore = "slow: scripts/nightly runs it"]
fn at_the_limit_of_resting_keys_the_proxy_waits_and_forgets_none() {
    const KEYS: usize = limits::RESTING_KEYS_MAX;
    let mut rig = rig();
    (1..=KEYS as u32 + 1).for_each(|key| rig.publish(key, 1, 0));
    rig.publish(1, 1, 0);
    let mut delivered = 0;
    while let batch @ [_, ..] = &rig.pull(4096)[..] {
        delivered += batch.len();
        rig.dispatcher.ack(&rig.facts, PROXY, &batch.iter().copied().collect()).unwrap();
    }
    assert_eq!(delivered, KEYS);
    let pull = Pull { request: 2, events_max: 9, bytes_max: 1 << 20, deadline: Timestamp(1 << 30) };
    rig.dispatcher.pull(WORKER, pull).unwrap();
    assert_eq!(rig.run(), NOTHING);
    assert_eq!(rig.explain(KEYS as Seq + 1), EventState::Waiting(Wait::RestingKeys));
    rig.now = rig.now.plus_millis(2000);
    assert_eq!(rig.run(), [KEYS as Seq + 2, KEYS as Seq + 1]);
}

#[test]
#[ignore = "slow: scripts/nightly runs it"]
fn explain_says_when_the_bound_on_the_search_hides_a_key() {
    // With so many keys in turn, each event takes a block of its own.
    const KEYS: u32 = 64;
    const EVENTS: u32 = (1 << 21) + 2 * KEYS;
    let mut rig = rig();
    (0..EVENTS).for_each(|number| rig.publish(1 + number % KEYS, 1, 0));
    rig.publish(KEYS + 1, 1, 0);
    let last = Seq::from(EVENTS) + 1;
    assert_eq!(rig.pull(999).len(), KEYS as usize);
    assert_eq!(rig.explain(last), EventState::Waiting(Wait::KeySearch));
    rig.now = rig.now.plus_millis(2000);
    rig.pull(999);
    rig.now = rig.now.plus_millis(2000);
    assert!(rig.pull(999).contains(&last));
}
