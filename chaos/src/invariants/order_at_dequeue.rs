//! A client receives first deliveries in its proxy's order: of two deliverable events, the one that
//! the order prefers goes first. The order is by sequence, priority or deadline, with ties broken
//! by sequence.
//!
//! Event `a` waited behind `b` if one client received both as first deliveries in one tenure, `a`
//! after `b` (a client reads in the order in which the leader chose), and all of these held when
//! `b` was chosen:
//!
//! - The leader knew `a`: up to `b`, the client had received an event in this tenure that is `a` or
//!   later in the log.
//! - The start time of `a` had passed: up to `b`, the client had received an event accepted at or
//!   after that time.
//! - `a` was available: an event delivered for the first time in a tenure was not in flight or
//!   being dropped in it, and had not expired.
//! - The proxy's order is certain (see `definitions`).
//! - Its filters were certainly the same for all these deliveries. After an edit the leader evaluates
//!   the unsettled events again, and knows only those that it has reached.
//!
//! Redeliveries are not checked: they pass a full window while new events wait, and have their own
//! delays. Deliveries are not compared across clients, which read at different speeds, or across
//! tenures, because a new leader starts with the events that were in flight. Priorities come from
//! events; runs set none on channels.
//!
//! A listener has no proxy of its own and receives everything in sequence order.

use std::collections::BTreeMap;

use super::Invariant;
use super::definitions::{Definitions, Moment, Order};
use super::publishes::{Publish, Publishes};
use crate::history::{EventId, EventQos, Record, What};
use crate::table::entry;

/// A sort key; the lowest is delivered first.
type Rank = (i64, u64);

/// A delivery order, and the proxy's timeout in milliseconds if it also sets a deadline (0: none).
type Rule = (Order, u64);

#[derive(Default)]
pub(super) struct OrderAtDequeue {
    definitions: Definitions,
    publishes: Publishes,
    /// By consumer, then client.
    consumers: BTreeMap<String, BTreeMap<String, Client>>,
    judged: u64,
}

/// The deliveries to one client in the latest tenure.
#[derive(Default)]
struct Client {
    tenure: u64,
    /// A lower bound on the send time of the client's further deliveries.
    sent_after: u64,
    reached: Reached,
    order: Option<Rule>,
    /// The edit of the filters under which `reached` was found; `None` if that is uncertain.
    selection: Option<u64>,
    /// First deliveries under this order, less those superseded by a later one of higher rank.
    /// Ranks therefore descend while the leader's progress ascends.
    steps: Vec<(Reached, Rank)>,
}

/// Lower bounds on the leader's log position and time when it chose an event.
#[derive(Clone, Copy, Default)]
struct Reached {
    seq: u64,
    /// By the time of the cluster, in microseconds.
    time: u64,
}

/// A first delivery.
struct First {
    seq: u64,
    accepted: u64,
    asks: EventQos,
    /// 0: at once.
    start: u64,
}

impl First {
    fn rank(&self, (order, timeout_ms): Rule) -> Rank {
        let rank = match order {
            Order::Fifo => 0,
            Order::Priority => -i64::from(self.asks.priority),
            Order::Deadline => {
                let timeout = (timeout_ms > 0).then(|| self.accepted + timeout_ms * 1000);
                let ends = self.asks.end_us(self.accepted).into_iter().chain(timeout);
                ends.min().map_or(i64::MAX, |end| end.min(1 << 62) as i64)
            }
        };
        (rank, self.seq)
    }
}

impl Client {
    /// Notes a delivery. Returns false if its tenure is older than that of an earlier delivery.
    fn advance(&mut self, tenure: u64, seq: u64, accepted: u64) -> bool {
        if tenure > self.tenure {
            *self = Client { tenure, sent_after: self.sent_after, ..Client::default() };
        }
        self.reached.seq = self.reached.seq.max(seq);
        self.reached.time = self.reached.time.max(accepted);
        tenure == self.tenure
    }

    /// Forgets the deliveries before `seq` unless they were certainly under the same filters.
    fn select(&mut self, selection: Option<u64>, seq: u64) {
        if selection.is_none() || selection != self.selection {
            (self.selection, self.reached.seq) = (selection, seq);
            self.steps.clear();
        }
    }

    /// An event that was delivered first although this one was deliverable and preferred.
    fn overtaken_by(&self, first: &First) -> Option<u64> {
        let rank = first.rank(self.order?);
        let waited = |(reached, _): &(Reached, Rank)| {
            reached.seq >= first.seq && reached.time >= first.start
        };
        let since = self.steps.partition_point(|step| !waited(step));
        self.steps.get(since).filter(|(_, other)| *other > rank).map(|(_, other)| other.1)
    }

    fn add(&mut self, order: Option<Rule>, first: &First) {
        if order != self.order {
            self.order = order;
            self.steps.clear();
        }
        let Some(order) = order else { return };
        let rank = first.rank(order);
        while self.steps.last().is_some_and(|(_, other)| *other <= rank) {
            self.steps.pop();
        }
        self.steps.push((self.reached, rank));
    }
}

/// The rule that the consumer's proxy followed, or `None` if that is uncertain.
fn rule(definitions: &Definitions, consumer: &str, moment: Moment) -> Option<Rule> {
    let order = definitions.order(consumer, moment)?;
    let timeout_ms = match order {
        Order::Deadline => definitions.timeout(consumer, moment)?,
        Order::Fifo | Order::Priority => 0,
    };
    Some((order, timeout_ms))
}

impl OrderAtDequeue {
    fn delivered(&mut self, record: &Record, event: Option<EventId>) -> Result<(), String> {
        let What::Delivered { consumer, seq, delivery, tenure, accepted_us, .. } = &record.what
        else {
            return Ok(());
        };
        let Some(publish) = self.publishes.get(event) else { return Ok(()) };
        let client = entry(entry(&mut self.consumers, consumer), &record.by);
        client.sent_after = client.sent_after.max(publish.at);
        if *tenure == 0 || !client.advance(*tenure, *seq, *accepted_us) {
            return Ok(());
        }
        let moment = Moment { tenure: *tenure, after: client.sent_after, before: record.at };
        let known = &self.definitions;
        let (order, selection) = match known.knows(consumer) {
            true => (rule(known, consumer, moment), known.selection(consumer, moment)),
            false => (Some((Order::Fifo, 0)), Some(0)),
        };
        client.select(selection, *seq);
        if *delivery != 1 {
            return Ok(());
        }
        let start = publish.asks.start_us();
        let first = First { seq: *seq, accepted: *accepted_us, asks: publish.asks, start };
        let (by, under) = (client.overtaken_by(&first), client.order);
        client.add(order, &first);
        self.judged += 1;
        match by {
            None => Ok(()),
            Some(other) => Err(format!(
                "{} got seq {seq} of {consumer} after {other} in tenure {tenure}, although it had \
                 waited then and goes before it by {}",
                record.by,
                under.map_or_else(String::new, |(order, _)| format!("{order:?}").to_lowercase())
            )),
        }
    }
}

impl Invariant for OrderAtDequeue {
    fn name(&self) -> &'static str {
        "order-at-dequeue"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Delivered { tenure: 1.., .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.definitions.observe(record.at, &record.what);
        match &record.what {
            What::Publish { event, asks, .. } => {
                self.publishes.add(*event, Publish { at: record.at, asks: *asks });
                Ok(())
            }
            What::Delivered { event, .. } => self.delivered(record, *event),
            _ => Ok(()),
        }
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("orders_judged", self.judged)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Definition;
    use crate::invariants::testing::*;

    fn one() -> OrderAtDequeue {
        OrderAtDequeue::default()
    }

    /// Event 1 has priority 0, event 2 priority 5, event 3 starts at 900 ms, event 4 ends at 2000 ms
    /// and event 5 at 1000 ms.
    fn events(order: &str) -> HistoryBuilder {
        let story = story().subscribed_as(0, &[("order_policy", order)]).publish(1);
        let story = story.asking(2, EventQos { priority: 5, ..EventQos::default() });
        let story = story.asking(3, EventQos { start_ms: 900, ..EventQos::default() });
        let story = story.asking(4, EventQos { stop_ms: 2_000, ..EventQos::default() });
        story.asking(5, EventQos { timeout_ms: 500, ..EventQos::default() })
    }

    #[test]
    fn fifo_goes_by_sequence() {
        let story = events("fifo").delivered_in(7, 1, 1, 100).delivered_in(7, 4, 4, 400);
        holds(one(), story.clone().delivered_in(7, 5, 5, 500));
        catches(one(), story.clone().delivered_in(7, 2, 2, 200), "seq 2 of w after 4 in tenure 7");
        holds(one(), story.clone().by("w/2").delivered_in(7, 2, 2, 200));
        holds(one(), story.clone().delivered_in(8, 2, 2, 200));
        holds(one(), story.delivered_in(6, 2, 2, 200));
    }

    #[test]
    fn a_start_to_come_lets_others_pass() {
        let story = events("fifo").delivered_in(7, 4, 4, 400);
        holds(one(), story.clone().delivered_in(7, 3, 3, 300));
        let started = story.delivered_in(7, 5, 5, 900).delivered_in(7, 3, 3, 300);
        catches(one(), started, "seq 3 of w after 5");
    }

    #[test]
    fn priorities_go_first_once_they_are_known() {
        let story = events("priority").delivered_in(7, 1, 1, 100);
        holds(one(), story.clone().delivered_in(7, 2, 2, 200).delivered_in(7, 4, 4, 400));
        let story = story.delivered_in(7, 4, 4, 400);
        catches(one(), story.delivered_in(7, 2, 2, 200), "after 4 in tenure 7, although it had");
    }

    #[test]
    fn what_ends_first_goes_first() {
        let story = events("deadline").delivered_in(7, 5, 5, 500).delivered_in(7, 4, 4, 400);
        holds(one(), story.delivered_in(7, 1, 1, 100).delivered_in(7, 2, 2, 200));
        let story = events("deadline").delivered_in(7, 5, 5, 500).delivered_in(7, 1, 1, 100);
        catches(one(), story.delivered_in(7, 4, 4, 400), "seq 4 of w after 1");
    }

    #[test]
    fn a_timeout_of_the_proxy_is_an_end_too() {
        let qos = [("order_policy", "deadline"), ("timeout", "1000")];
        let story = story().subscribed_as(0, &qos).publish(1);
        // It ends by itself before the first is too old, or after that.
        for (stop_ms, first) in [(800, 2), (1_500, 1)] {
            let story = story.clone().asking(2, EventQos { stop_ms, ..EventQos::default() });
            let story = story.delivered_in(7, 2, 2, 200).delivered_in(7, 1, 1, 100);
            match first {
                2 => holds(one(), story),
                _ => catches(one(), story, "seq 1 of w after 2"),
            }
        }
    }

    #[test]
    fn what_goes_again_says_nothing() {
        let story = events("priority").delivered_in(7, 4, 4, 400);
        let mut again = in_tenure(delivery(2, 2), 7, 200);
        if let What::Delivered { delivery, .. } = &mut again {
            *delivery = 2;
        }
        holds(one(), story.then(again));
    }

    #[test]
    fn under_a_doubtful_order_nothing_is_judged() {
        let story =
            events("priority").redefine(1, Definition::Qos(qos_of(&[("order_policy", "fifo")])));
        let after =
            |story: HistoryBuilder| story.delivered_in(7, 4, 4, 400).delivered_in(7, 2, 2, 200);
        holds(one(), after(story.clone()));
        holds(one(), after(story.clone().redefined(1, 9, 7)));
        let known = story.redefined(1, 9, 7).publish(6).delivered_in(7, 6, 3, 350);
        catches(one(), known.delivered_in(7, 2, 2, 200), "by fifo");
    }

    #[test]
    fn an_edit_of_the_filter_may_let_earlier_events_pass() {
        let story = events("fifo").delivered_in(7, 4, 4, 400).redefine(1, Definition::Filter(None));
        let story = story.redefined(1, 9, 7).delivered_in(7, 2, 2, 200);
        holds(one(), story.clone().delivered_in(7, 1, 1, 100));
        let certain = story.publish(6).delivered_in(7, 6, 6, 600);
        catches(one(), certain.delivered_in(7, 5, 5, 500), "seq 5 of w after 6");
    }

    #[test]
    fn a_listener_gets_everything_by_sequence() {
        let story = story().asking(1, EventQos { priority: -5, ..EventQos::default() }).publish(2);
        let story = story.delivered_in(7, 2, 2, 200).delivered_in(7, 1, 1, 100);
        catches(one(), story, "seq 1 of w after 2");
        let story =
            self::story().asking(1, EventQos { start_ms: 900, ..EventQos::default() }).publish(2);
        holds(one(), story.delivered_in(7, 2, 2, 200).delivered_in(7, 1, 1, 100));
    }
}
