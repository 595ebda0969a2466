//! Tests of the `duplicates_justified` invariant.

use super::*;
use crate::history::{EventQos, QosProperties};
use crate::invariants::testing::*;

fn one() -> DuplicatesJustified {
    DuplicatesJustified::new(&Rules::default())
}

/// Long enough for everything before to be no cause of anything after.
const LONG: u64 = 20_000;

/// One event, delivered once, without faults.
fn once() -> HistoryBuilder {
    story().leads(1, 1).subscribed(0).attached().wait(LONG).delivered(1, 1).wait(10)
}

fn reconnect() -> What {
    What::Reconnected { consumer: "w".into(), away_ms: 1 }
}

#[test]
fn catches_a_duplicate_without_a_cause() {
    let says = "w got seq 1 again at 21010 ms (repeat 1; first at 21000 ms)";
    catches(one(), once().redelivered(1, 1, 2), says);
    let goes_on = once().redelivered(1, 1, 2).wait(2001).delivered(2, 2).leads(2, 2);
    catches(one(), goes_on, says);
}

#[test]
fn each_cause_justifies_one() {
    let failed = |outcome| once().settled(&[1], Verdict::Ack, outcome);
    let causes = [
        ("duplicates_nacked", once().settle(&[1], Verdict::Nack)),
        ("duplicates_unsettled", failed(Outcome::Unknown("timeout".into()))),
        ("duplicates_unsettled", failed(Outcome::Fail("tenure_lost".into()))),
        ("duplicates_leadership", once().leads(2, 2)),
        ("duplicates_clients", once().detached()),
        ("duplicates_clients", once().then(reconnect())),
        ("duplicates_leases", once().clock_jumps()),
        ("duplicates_leases", once().wait(15_000)),
    ];
    for (cause, story) in causes {
        let story = story.redelivered(1, 1, 2);
        let mut judged = one();
        story.records.iter().for_each(|record| judged.observe(record).unwrap());
        assert_eq!(judged.finish(true), Vec::<String>::new(), "{cause}");
        assert!(judged.figures().contains(&(cause, 1)), "{cause}: {:?}", judged.figures());
        catches(one(), story.redelivered(1, 1, 3), "repeat 2");
    }
}

#[test]
fn a_settlement_of_another_event_justifies_nothing() {
    let failed = once().settled(&[2], Verdict::Ack, Outcome::Unknown("timeout".into()));
    catches(one(), failed.redelivered(1, 1, 2), "nothing justifies");
    catches(one(), once().settle(&[2], Verdict::Nack).redelivered(1, 1, 2), "nothing justifies");
}

#[test]
fn a_cause_may_be_noticed_later() {
    holds(one(), once().redelivered(1, 1, 1).wait(1500).leads(2, 2));
    catches(one(), once().redelivered(1, 1, 1).wait(2500).leads(2, 2), "nothing justifies");
}

#[test]
fn a_fault_justifies_only_one_move_away_from_each_client() {
    let faulty = once().fault(Stage::Begin);
    catches(one(), faulty.clone().redelivered(1, 1, 2), "repeat 1");
    let moved = faulty.by("w/2").redelivered(1, 1, 2).by("w/1").redelivered(1, 1, 3);
    holds(one(), moved.clone());
    catches(one(), moved.by("w/2").redelivered(1, 1, 4), "repeat 3");
    let long_ago = story().fault(Stage::Begin).fault(Stage::End).wait(LONG).delivered(1, 1);
    catches(one(), long_ago.by("w/2").redelivered(1, 1, 2), "repeat 1");
}

#[test]
fn causes_count_from_the_publish() {
    let before = story().subscribed(0).wait(LONG).leads(1, 1).detached().attached();
    let delivered = before.event(1, 1).delivered(1, 1);
    catches(one(), delivered.clone().wait(26_000).redelivered(1, 1, 2), "repeat 1");
    holds(one(), delivered.wait(30_000).redelivered(1, 1, 2));
}

#[test]
fn causes_count_from_the_start_time_unless_a_clock_has_jumped() {
    let repeated_after = |story: HistoryBuilder, ms| {
        let delayed = EventQos { start_ms: 110_000, ..EventQos::default() };
        let published = story.date(100_000).subscribed(0).asking(1, delayed);
        published.wait(10_000).delivered(1, 1).wait(ms).redelivered(1, 1, 2)
    };
    catches(one(), repeated_after(story(), 25_000), "repeat 1");
    holds(one(), repeated_after(story(), 29_000));
    holds(one(), repeated_after(story().clock_jumps(), 20_000));
}

#[test]
fn an_election_justifies_no_repeat_within_one_tenure() {
    let repeated_in = |tenure| {
        let mut repeat = in_tenure(delivery(2, 2), tenure, 0);
        if let What::Delivered { marked, .. } = &mut repeat {
            *marked = true;
        }
        once().delivered_in(10, 2, 2, 0).leads(2, 2).then(repeat)
    };
    holds(one(), repeated_in(20));
    catches(one(), repeated_in(10), "repeat 1");
}

#[test]
fn a_repeat_to_the_same_client_needs_its_own_earlier_reconnect() {
    let of_another = once().by("w/2").then(reconnect()).by("w/1");
    catches(one(), of_another.redelivered(1, 1, 2), "repeat 1");
    let later = |to| once().by(to).redelivered(1, 1, 2).wait(1000).by("w/1").then(reconnect());
    catches(one(), later("w/1"), "repeat 1");
    holds(one(), later("w/2"));
}

#[test]
fn catches_two_unmarked_deliveries() {
    let story = once().settle(&[1], Verdict::Nack);
    catches(one(), story.clone().delivered(1, 1), "seq 1 twice, and neither is marked");
    // In the order in which they were read, not sent.
    let swapped = once().settle(&[2], Verdict::Nack).by("w/2").redelivered(2, 2, 2);
    holds(one(), swapped.by("w/1").delivered(2, 2));
}

#[test]
fn catches_more_deliveries_than_allowed() {
    let (consumer, channel) = ("w".into(), "c".into());
    let (after, max_deliveries, ack_wait_ms, max_in_flight) = (0, Some(2), 30_000, 4_096);
    let subscribed = What::Subscribed {
        consumer,
        channel,
        after,
        max_deliveries,
        ack_wait_ms,
        max_in_flight,
        credit: 0,
        qos: QosProperties::new(),
    };
    let first = once().then(subscribed).settle(&[1], Verdict::Nack);
    let story = first.clone().redelivered(1, 1, 2);
    holds(one(), story.clone());
    let story = story.settle(&[1], Verdict::Nack);
    catches(one(), story.clone().redelivered(1, 1, 3), "delivery 3, with at most 2 and 0 returns");
    holds(one(), story.clone().detached().redelivered(1, 1, 3));
    let holders = |next| story.clone().held(5, 2).held(next, 3).redelivered(1, 1, 3);
    holds(one(), holders(6));
    catches(one(), holders(5), "with at most 2 and 0 returns");
    let confirmed = |story: HistoryBuilder| story.settled(&[1], Verdict::Nack, Outcome::Ok(()));
    let resent = confirmed(story.clone().leads(2, 2)).redelivered(1, 1, 3);
    holds(one(), resent.clone());
    let again = confirmed(resent.wait(10).settle(&[1], Verdict::Nack)).redelivered(1, 1, 4);
    catches(one(), again, "with at most 2 and 1 returns");
    let counted = confirmed(story.clone()).wait(10).leads(2, 2).redelivered(1, 1, 3);
    catches(one(), counted, "with at most 2 and 0 returns");
    catches(one(), story.then(reconnect()).redelivered(1, 1, 3), "with at most 2 and 0 returns");
    let back = first.clone().then(reconnect());
    holds(one(), back.clone().redelivered(1, 1, 3));
    catches(one(), back.redelivered(1, 1, 4), "delivery 4, with at most 2 and 1 returns");
    let damaged = first.then(What::Damaged { node: 2, file: "log".into(), how: "bit flip".into() });
    holds(one(), damaged.clone().redelivered(1, 1, 3));
    let later = damaged.then(What::Wiped { node: 2 }).wait(LONG).delivered(2, 2);
    catches(one(), later.settle(&[2], Verdict::Nack).redelivered(2, 2, 3), "with at most 2");
}

#[test]
fn leases_count_from_when_a_client_had_credit() {
    let backlog = |events: u64| {
        let mut story = story().subscribed(0).attached().wait(LONG);
        if let What::Subscribed { ack_wait_ms, credit, .. } = &mut story.records[0].what {
            *ack_wait_ms = 2_000;
            *credit = 4;
        }
        (1..=events).fold(story, |story, seq| story.delivered(seq, seq))
    };
    holds(one(), backlog(8).redelivered(8, 8, 2));
    catches(one(), backlog(9).redelivered(9, 9, 2), "repeat 1");
    holds(one(), backlog(9).wait(2_000).redelivered(9, 9, 2));
    let reconnected = backlog(9).then(reconnect()).delivered(10, 10).wait(1_000);
    catches(one(), reconnected.redelivered(10, 10, 2).redelivered(10, 10, 3), "repeat 2");
    // The other client may have had it since long before.
    holds(one(), backlog(9).by("w/2").redelivered(9, 9, 2));
}
