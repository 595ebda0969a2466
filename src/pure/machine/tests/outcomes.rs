//! The outcome record: what it knows, and that it never claims more.

use proptest::prelude::*;
use proptest::sample::select;

use super::filters::{PROXY, World};
use crate::machine::{Machine, RecordedOutcome};
use crate::types::Outcome::{self, Acked, Expired, Filtered, Skipped};
use crate::types::Seq;

/// Panics if `claim` contradicts an event's real outcome, which is `None` if it has none.
pub fn assert_is_true(claim: RecordedOutcome, outcome: Option<Outcome>, is_unchanged: bool) {
    match claim {
        RecordedOutcome::Known(known) => assert_eq!(Some(known), outcome),
        RecordedOutcome::AckedOrFiltered { selection_unchanged } => {
            assert!(matches!(outcome, Some(Acked | Filtered)), "{outcome:?}");
            assert!(is_unchanged || !selection_unchanged);
        }
        RecordedOutcome::Unknown => {}
    }
}

/// A proxy that has settled events from 1 on with these outcomes.
fn settled(outcomes: impl IntoIterator<Item = Outcome>) -> World {
    let mut world = World::new(None);
    for (seq, outcome) in (1..).zip(outcomes) {
        world.publish(1);
        world.settle(seq, outcome);
    }
    world
}

/// A letter for each of the first events: the initial of a known outcome, `=` or `~` for acked or
/// filtered under the same or another selection, and `?`.
fn claims(machine: &Machine, events: Seq) -> String {
    let claim = |seq| match machine.recorded_outcome(machine.proxy(PROXY).unwrap(), seq) {
        RecordedOutcome::Known(outcome) => &outcome.as_str()[..1],
        RecordedOutcome::AckedOrFiltered { selection_unchanged: true } => "=",
        RecordedOutcome::AckedOrFiltered { selection_unchanged: false } => "~",
        RecordedOutcome::Unknown => "?",
    };
    (1..=events).map(claim).collect()
}

fn restarted(world: &World) -> Machine {
    Machine::decode(&world.machine.encode()).unwrap()
}

/// In tests a record has `filtered` events among six sequences, and four runs of other outcomes.
#[test]
fn the_record_and_the_counts_decide() {
    let outcome = |initial| Outcome::ALL.into_iter().find(|o| o.as_str().starts_with(initial));
    // Real outcomes; what is known; and what is known from a snapshot without records.
    for (real, known, from_counts) in [
        ("aaaa", "aaaa", "aaaa"),
        ("ffffffff", "ffffffff", "ffffffff"),
        ("afaf", "afaf", "===="),
        ("aesfd", "aesfd", "?????"),
        ("eafafafafaf", "e====afafaf", "???????????"),
        ("eaeaeaeaeaea", "???aeaeaeaea", "????????????"),
        ("esesese", "???sese", "???????"),
        ("sefefefe", "sefefefe", "????????"),
    ] {
        let world = settled(real.chars().filter_map(outcome));
        let events = real.len() as Seq;
        assert_eq!(claims(&world.machine, events), known, "{real}");
        assert_eq!(claims(&restarted(&world), events), from_counts, "{real}");
    }
}

#[test]
fn a_change_of_the_selection_is_remembered_with_the_record() {
    let mut world = settled([Expired, Acked, Filtered]);
    world.publish(1);
    world.set_filter(Some("a = 1"));
    world.publish(10);
    // Event 4 may have been in flight when the filter changed.
    (4..=14).for_each(|seq| world.settle(seq, if seq % 2 == 0 { Acked } else { Filtered }));
    world.publish(2);
    world.settle(16, Skipped);
    assert_eq!(claims(&world.machine, 17), "e~~~===afafafa?s?");
    assert_eq!(claims(&restarted(&world), 17), "e~~~===afafafa?s?");
}

#[test]
fn the_record_does_not_grow_with_the_events() {
    let size = |events: usize| {
        let world = settled([Filtered, Acked, Expired].into_iter().cycle().take(events));
        postcard::to_stdvec(&world.machine.proxy(PROXY).unwrap().settled.record).unwrap().len()
    };
    assert_eq!(size(300), size(3000));
}

fn outcomes_in_any_order() -> impl Strategy<Value = Vec<(Seq, Outcome)>> {
    let outcome =
        prop_oneof![5 => Just(Acked), 4 => Just(Filtered), 1 => select(&Outcome::ALL[..])];
    let numbered = |outcomes: Vec<Outcome>| (1..).zip(outcomes).collect::<Vec<_>>();
    prop::collection::vec(outcome, 1..40).prop_map(numbered).prop_shuffle()
}

proptest! {
    #[test]
    fn no_claim_is_false_and_the_order_of_settling_does_not_matter(
        mut outcomes in outcomes_in_any_order(),
    ) {
        let (mut world, events) = (World::new(None), outcomes.len());
        world.publish(events);
        for (done, (seq, outcome)) in outcomes.iter().enumerate() {
            world.settle(*seq, *outcome);
            for (i, (seq, outcome)) in outcomes.iter().enumerate() {
                let claim = world.machine.recorded_outcome(world.proxy(), *seq);
                assert_is_true(claim, (i <= done).then_some(*outcome), true);
            }
        }
        outcomes.sort();
        let in_order = settled(outcomes.into_iter().map(|(_, outcome)| outcome));
        let events = events as Seq;
        prop_assert_eq!(claims(&world.machine, events), claims(&in_order.machine, events));
    }
}
