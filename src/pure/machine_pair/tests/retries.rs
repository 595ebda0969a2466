//! Back-off, snoozes and rate limits through failovers.

use super::{Leader, PROXY};
use crate::dispatch::{Attachment, ConsumerKey, Departure, Mode, Reasons};
use crate::machine::Command;
use crate::machine_pair::MachinePair;
use crate::types::{ConsumerIdentity, QosKey, Seq, SeqRanges, limits};

const DAY_MS: u64 = 86_400_000;

impl Leader {
    pub(super) fn wait(&mut self, ms: u64) -> Vec<Seq> {
        self.now = self.now.plus_millis(ms);
        self.run()
    }

    /// Fails over to a leader of a later tenure than all events, and attaches to it.
    pub(super) fn replace(&mut self) {
        self.world.apply(Command::BeginProtocol16).unwrap();
        self.fail_over();
        self.attach(PROXY);
    }
}

#[test]
fn a_snooze_outlives_the_leader_and_uses_up_no_attempt() {
    let mut leader = Leader::new(&[(QosKey::MAX_DELIVERIES, 1)]);
    leader.publish(&["k"]);
    // This leader counts the first attempt ahead.
    leader.replace();
    assert_eq!(leader.run(), [1]);
    for _ in 0..3 {
        leader.dispatcher.snooze(PROXY, None, &SeqRanges::from_iter([1]), 7 * DAY_MS, leader.now);
        leader.run();
        leader.replace();
        assert!(leader.wait(7 * DAY_MS - 1).is_empty());
        assert_eq!(leader.wait(1), [1]);
    }
}

#[test]
fn events_that_fail_together_come_apart_and_a_new_leader_goes_on_doubling() {
    for (max_ms, shortest) in [(0, [1000, 2000, 4000, 8000]), (5000, [1000, 2000, 4000, 4000])] {
        let mut leader = Leader::new(&[(QosKey::REDELIVERY_DELAY_MAX, max_ms)]);
        leader.attach(PROXY);
        let all = SeqRanges::from_iter(leader.publish(&["k"; 40]));
        for ms in shortest {
            leader.dispatcher.back_off(PROXY, None, (&all, &Reasons::new()), leader.now);
            leader.run();
            leader.replace();
            assert!(leader.wait(ms - 1).is_empty());
            let early = leader.wait(ms / 8 + 1).len();
            assert!((1..40).contains(&early), "{early} after {ms} ms");
            assert_eq!(early + leader.wait(ms / 8).len(), 40);
        }
    }
}

#[test]
fn a_lease_of_no_length_gives_its_event_back_without_the_default_pause() {
    let mut leader = Leader::new(&[]);
    leader.world.apply(Command::BeginProtocol19).unwrap();
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"]), [1]);
    leader.dispatcher.touch_by_token((PROXY, 1), Some(0), leader.now);
    assert_eq!(leader.run(), [1]);
}

#[test]
fn paused_jobs_take_no_place_of_the_default_max_in_flight() {
    let max = limits::PROXY_IN_FLIGHT as usize;
    let mut leader = Leader::new(&[]);
    leader.world.apply(Command::BeginProtocol19).unwrap();
    let view = MachinePair::new(&leader.world.machine, None);
    let consumer = (ConsumerKey(PROXY.0), ConsumerIdentity::default());
    let mode = Mode::Push { events: limits::CREDIT_EVENTS_MAX, bytes: 1 << 24 };
    leader.dispatcher.attach(&view, consumer, Attachment::Durable(PROXY), mode).unwrap();
    let delivered = leader.publish(&vec!["k"; max + 1]);
    assert_eq!(delivered.len(), max);
    leader.dispatcher.nack(PROXY, None, &SeqRanges::from_iter(delivered), 0, leader.now);
    assert_eq!(leader.run(), [max as Seq + 1]);
    assert_eq!(leader.wait(1300).len(), max - 1);
}

#[test]
fn failovers_neither_raise_nor_starve_a_low_rate() {
    let mut leader =
        Leader::new(&[(QosKey::RATE_LIMIT, 1), (QosKey::RATE_LIMIT_PERIOD, DAY_MS as i64)]);
    leader.replace();
    assert_eq!(leader.publish(&["k"; 3]), [1]);
    leader.ack(1);
    for _ in 0..23 {
        leader.replace();
        assert!(leader.wait(DAY_MS / 24).is_empty());
    }
    assert_eq!(leader.wait(DAY_MS / 24), [2]);
}

#[test]
fn neither_a_new_leader_nor_a_new_consumer_gets_a_full_bucket() {
    let mut leader = Leader::new(&[(QosKey::RATE_LIMIT, 1)]);
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"; 4]), [1]);
    leader.ack(1);
    leader.replace();
    assert!(leader.wait(999).is_empty());
    assert_eq!(leader.wait(1), [2]);
    leader.ack(2);
    leader.dispatcher.detach(ConsumerKey(PROXY.0), Departure::Returned);
    leader.run();
    leader.attach(PROXY);
    assert!(leader.wait(999).is_empty());
    assert_eq!(leader.wait(1), [3]);
}

#[test]
fn retries_that_wait_leave_their_places_under_max_running_to_other_events() {
    let mut leader = Leader::new(&[(QosKey::MAX_RUNNING, 2)]);
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"; 5]), [1, 2]);
    leader.dispatcher.snooze(PROXY, None, &SeqRanges::from_iter([1, 2]), DAY_MS, leader.now);
    assert_eq!(leader.run(), [3, 4]);
    leader.replace();
    assert_eq!(leader.run(), [3, 4]);
    assert_eq!(leader.ack(3), [5]);
    assert_eq!(leader.wait(DAY_MS).len(), 2);
}
