//! The order of deliveries under the defaults of level 19.

use super::{Leader, PROXY};
use crate::dispatch::{ConsumerKey, Departure, FilterAction, FilterJobResult, Reasons, Wait};
use crate::filter::Matches;
use crate::machine::tests::subjects::{CHANNEL, event, publish};
use crate::machine::{Command, Target};
use crate::machine_pair::MachinePair;
use crate::types::{Event, QosKey, SeqRanges, limits};

const ORDERED: [QosKey; 3] =
    [QosKey::EXCLUSIVE_CONSUMER, QosKey::MAX_IN_FLIGHT, QosKey::ORDER_BY_KEY];
const ACK_WAIT_MS: u64 = 10_000;

/// A proxy with the defaults of level 19 and `key` set to 1, whose consumer has event 1.
fn with_first_event(key: QosKey) -> Leader {
    let mut leader = Leader::new(&[(QosKey::ACK_WAIT, ACK_WAIT_MS as i64)]);
    leader.world.apply(Command::BeginProtocol19).unwrap();
    let settings =
        vec![(key, Some(1)), (QosKey::MAX_DELIVERIES, None), (QosKey::ORDER_POLICY, None)];
    leader.world.apply(Command::ChangeQos { target: Target::Proxy(PROXY), settings }).unwrap();
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"]), [1]);
    leader
}

fn first() -> SeqRanges {
    SeqRanges::from_iter([1])
}

#[test]
fn no_event_passes_a_failed_one_during_its_pause() {
    let failures: [fn(&mut Leader); 3] = [
        |leader| leader.dispatcher.nack(PROXY, None, &first(), 0, leader.now),
        |leader| leader.dispatcher.back_off(PROXY, None, (&first(), &Reasons::new()), leader.now),
        |leader| leader.now = leader.now.plus_millis(ACK_WAIT_MS),
    ];
    for key in ORDERED {
        for fail in failures {
            let mut leader = with_first_event(key);
            fail(&mut leader);
            assert!(leader.run().is_empty() && leader.publish(&["k"]).is_empty(), "{key}");
            assert!(leader.wait(999).is_empty(), "{key}");
            let mut delivered = leader.wait(300);
            delivered.extend(leader.ack(1));
            assert_eq!(delivered, [1, 2], "{key}");
        }
    }
}

#[test]
fn the_event_of_a_lost_connection_comes_first() {
    for key in ORDERED {
        let mut leader = with_first_event(key);
        leader.dispatcher.detach(ConsumerKey(PROXY.0), Departure::Lost);
        assert!(leader.publish(&["k"]).is_empty());
        leader.attach(PROXY);
        assert_eq!(leader.run().first(), Some(&1), "{key}");
    }
}

#[test]
fn no_event_passes_a_paused_one_under_the_next_leader() {
    for key in ORDERED {
        let mut leader = with_first_event(key);
        assert!(leader.nack(1, 0).is_empty() && leader.publish(&["k"]).is_empty());
        leader.replace();
        let mut delivered = leader.run();
        delivered.extend(leader.wait(1300));
        assert_eq!(delivered.first(), Some(&1), "{key}");
    }
}

#[test]
fn an_exclusive_proxy_names_the_event_that_it_waits_for_and_goes_on_when_that_is_settled() {
    let mut leader = with_first_event(QosKey::EXCLUSIVE_CONSUMER);
    assert!(leader.nack(1, 0).is_empty() && leader.publish(&["k"]).is_empty());
    let view = MachinePair::new(&leader.world.machine, None);
    let explanation = leader.dispatcher.explain(&view, PROXY, None, leader.now).unwrap();
    assert_eq!(explanation.blocked, Some(Wait::Pause(1)));
    assert_eq!(leader.ack(1), [2]);
}

#[test]
fn on_an_exclusive_proxy_events_pass_a_delay_that_the_consumer_has_chosen() {
    let mut leader = with_first_event(QosKey::EXCLUSIVE_CONSUMER);
    assert!(leader.nack(1, 5000).is_empty());
    assert_eq!(leader.publish(&["k"]), [2]);
}

#[test]
fn only_a_chosen_order_by_priority_waits_until_a_filter_has_evaluated_a_long_backlog() {
    let backlog = 2 * limits::FILTER_LOOK_AHEAD;
    for (order, first) in [(None, 1), (Some(2), backlog + 1)] {
        let mut leader = Leader::new(&[]);
        leader.world.apply(Command::BeginProtocol19).unwrap();
        let settings = vec![(QosKey::ORDER_POLICY, order)];
        leader.world.apply(Command::ChangeQos { target: Target::Proxy(PROXY), settings }).unwrap();
        leader.world.set_filter(Some("subject = 'a'"));
        publish(&mut leader.world, &vec![event("a", 0); backlog as usize]);
        publish(&mut leader.world, &[Event { priority: 1, ..event("a", 0) }]);
        leader.attach(PROXY);
        let delivered = (0..100).find_map(|_| {
            for action in leader.dispatcher.take_filter_actions() {
                let FilterAction::Evaluate(job) = action else { continue };
                let passed = job.events.iter().map(|(seq, _)| *seq).collect();
                let matches = vec![(0, Matches { passed, ..Matches::default() })];
                let result =
                    FilterJobResult { channel: CHANNEL, kind: job.kind, unreadable: None, matches };
                let view = MachinePair::new(&leader.world.machine, None);
                leader.dispatcher.evaluated(&view, result, leader.now);
            }
            leader.wait(100).first().copied()
        });
        assert_eq!(delivered, Some(first));
    }
}
