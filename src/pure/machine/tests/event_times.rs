//! Where timeouts count from, and which times are refused.

use super::duplicates::{at_level_19, transact};
use super::filters::PROXY;
use super::subjects::{channel, publish, sweep_at, world_with};
use crate::types::{ClusterId, DedupKey, Event, ProxyId, QosKey, Route, Timestamp};

const NOW: u64 = 1_800_000_000_000;

fn timed(start_ms: u64, stop_ms: u64, timeout_ms: u32) -> Event {
    Event { start_ms, stop_ms, timeout_ms, ..Event::of_body("x") }
}

#[test]
fn an_inherited_timeout_counts_from_the_start_and_an_own_one_from_the_acceptance() {
    let settings = [(QosKey::TIMEOUT, 50), (QosKey::START_DELAY, 100)];
    for (mut world, stops) in
        [(world_with(&settings), [50, 50, 400]), (at_level_19(&settings), [150, 350, 400])]
    {
        publish(&mut world, &[timed(0, 0, 0), timed(300, 0, 0), timed(300, 0, 400)]);
        let stop = |seq| channel(&world).slot(seq).unwrap().mark.stop;
        assert_eq!([1, 2, 3].map(stop), stops.map(|ms| Timestamp(0).plus_millis(ms)));
    }
}

#[test]
fn times_that_cannot_be_obeyed_are_refused_from_level_19_on() {
    for (event, delay_ms, says) in [
        (timed(NOW + 5, NOW + 6, 6), 0, None),
        (timed(NOW - 5, 0, 1), 0, None),
        (timed(0, NOW / 1000, 0), 0, Some("stop time 1800000000 is in 1970")),
        (timed(NOW / 1000, 0, 0), 0, Some("start time 1800000000 is in 1970")),
        (timed(0, NOW, 0), 0, Some("has passed")),
        (timed(NOW + 9, NOW + 9, 0), 0, Some("9 ms for its start time, and its stop time")),
        (timed(NOW + 5, 0, 5), 0, Some("5 ms for its start time, and its timeout")),
        (timed(0, 0, 7), 7, Some("7 ms for the channel's start_delay")),
    ] {
        let settings = [(QosKey::START_DELAY, delay_ms)];
        let [old, new] = [world_with(&settings), at_level_19(&settings)].map(|mut world| {
            sweep_at(&mut world, NOW);
            publish(&mut world, &[Event::of_body("first"), event.clone()]).refused
        });
        assert_eq!((old, new.is_some()), (None, says.is_some()), "{event:?}");
        if let Some((refusal, says)) = new.zip(says) {
            assert!(refusal.message.contains(says) && refusal.expected == Some(2), "{refusal:?}");
        }
    }
}

#[test]
fn a_repeat_and_a_bridged_event_may_come_after_their_stop_time() {
    let mut world = at_level_19(&[]);
    let event = Event { dedup: Some(DedupKey(1)), ..timed(0, 10, 0) };
    publish(&mut world, std::slice::from_ref(&event));
    sweep_at(&mut world, 20);
    let path = vec![ClusterId(9)];
    let route =
        Route { path, proxy: ProxyId(1), seq: 1, floor: 1, accepted: Timestamp(0), first: None };
    let answer = publish(&mut world, &[event, Event { route: Some(route), ..timed(0, 10, 0) }]);
    assert_eq!(answer.refused, None);
    assert_eq!(Vec::from_iter(answer.runs.iter().map(|run| run.duplicate)), [true, false]);
}

#[test]
fn a_transaction_with_impossible_times_changes_nothing() {
    let mut world = at_level_19(&[]);
    publish(&mut world, &[Event::of_body("job")]);
    assert!(transact(&mut world, 1, &[Event::of_body("x"), timed(9, 5, 0)]).is_err());
    assert!(world.machine.is_pending(PROXY, 1) && channel(&world).accepted() == 1);
}
