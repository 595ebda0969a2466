//! No event is delivered before its start time or after its deadline, in cluster time.
//!
//! Cluster time is inferred only from event timestamps, so wall clocks may jump freely:
//!
//! - A leader's time is monotonic. An event published after a delivery was seen, and accepted in
//!   the same tenure, is stamped later than that delivery was decided. If its timestamp is before
//!   the delivered event's start time, the delivery was early. (An unmarked delivery is of an event
//!   accepted in the tenure that delivers it.)
//! - A repeat is not early if the consumer has had the event before. A leader that is cut off can
//!   reach a start time that its successor, which continues from the log's time, has yet to reach.
//! - A leader accepts an event before sending it, and a client reads deliveries in decision order.
//!   A first or repeated delivery is therefore late if the event's deadline is not after its own
//!   timestamp, or that of an event that the client received earlier in the tenure. A proxy timeout
//!   also sets a deadline if it is certain (see `definitions`).
//!
//! There is no tolerance, but an error smaller than the interval between two events goes
//! undetected.

use std::collections::{BTreeMap, BTreeSet};

use super::definitions::{Definitions, Moment};
use super::publishes::{Publish, Publishes};
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{Record, What};
use crate::table::entry;

/// The number of tenures whose start times are remembered, enough for a leader and its deposed
/// predecessors.
const TENURES: usize = 4;

#[derive(Default)]
pub(super) struct WithinItsTime {
    start_delay: u64,
    definitions: Definitions,
    publishes: Publishes,
    /// By tenure: when an event with a start time was delivered, and the latest start time so far.
    started: BTreeMap<u64, Vec<(u64, u64)>>,
    /// By consumer: the sequences of the events with a start time that it has had.
    received: BTreeMap<String, BTreeSet<u64>>,
    /// By consumer, then client.
    consumers: BTreeMap<String, BTreeMap<String, Client>>,
    starts_judged: u64,
    ends_judged: u64,
}

#[derive(Default)]
struct Client {
    tenure: u64,
    /// A lower bound on the leader's time when it decided the client's next delivery.
    time: u64,
    sent_after: u64,
}

impl WithinItsTime {
    pub fn new(rules: &Rules) -> WithinItsTime {
        WithinItsTime { start_delay: micros(rules.start_delay), ..WithinItsTime::default() }
    }

    fn delivered(&mut self, record: &Record) -> Result<(), String> {
        let What::Delivered { consumer, seq, event, delivery, marked, tenure, accepted_us, .. } =
            &record.what
        else {
            return Ok(());
        };
        let Some(publish) = self.publishes.get(*event).filter(|_| *tenure > 0) else {
            return Ok(());
        };
        if *delivery == 1 && !marked {
            self.check_starts(*tenure, publish.at, *accepted_us)?;
        }
        let delayed = if self.start_delay > 0 { accepted_us + self.start_delay } else { 0 };
        let start = publish.asks.start_us().max(delayed);
        if start > 0 {
            let is_new = entry(&mut self.received, consumer).insert(*seq);
            if is_new || *delivery == 1 {
                self.note_start(*tenure, record.at, start);
            }
        }
        let client = entry(entry(&mut self.consumers, consumer), &record.by);
        client.sent_after = client.sent_after.max(publish.at);
        if *tenure > client.tenure {
            *client = Client { tenure: *tenure, time: 0, sent_after: client.sent_after };
        }
        if *tenure < client.tenure {
            return Ok(());
        }
        client.time = client.time.max(*accepted_us);
        let moment = Moment { tenure: *tenure, after: client.sent_after, before: record.at };
        let timeout = self.definitions.timeout(consumer, moment).filter(|ms| *ms > 0);
        let timeout = timeout.map(|ms| start.max(*accepted_us) + ms * 1000);
        let Some(end) = publish.asks.end_us(*accepted_us).into_iter().chain(timeout).min() else {
            return Ok(());
        };
        self.ends_judged += 1;
        if end <= client.time {
            return Err(format!(
                "{} got seq {seq} of {consumer} {} us or more after its end",
                record.by,
                client.time - end
            ));
        }
        Ok(())
    }

    /// Notes the delivery of an event with this start time.
    fn note_start(&mut self, tenure: u64, at: u64, start: u64) {
        self.starts_judged += 1;
        let starts = self.started.entry(tenure).or_default();
        if starts.last().is_none_or(|(_, latest)| *latest < start) {
            starts.push((at, start));
        }
        while self.started.len() > TENURES {
            self.started.pop_first();
        }
    }

    /// Checks earlier deliveries of the tenure against an event's publish and accept times.
    fn check_starts(&self, tenure: u64, published: u64, accepted: u64) -> Result<(), String> {
        let Some(starts) = self.started.get(&tenure) else { return Ok(()) };
        let before = starts.partition_point(|(at, _)| *at < published);
        let Some((at, start)) = before.checked_sub(1).and_then(|last| starts.get(last)) else {
            return Ok(());
        };
        if *start > accepted {
            return Err(format!(
                "what was delivered in tenure {tenure} before {} ms went {} us or more before its \
                 start",
                at / 1000,
                start - accepted
            ));
        }
        Ok(())
    }
}

impl Invariant for WithinItsTime {
    fn name(&self) -> &'static str {
        "within-its-time"
    }

    fn judges(&self, what: &What) -> bool {
        let is_delayed = self.start_delay > 0;
        matches!(what, What::Publish { asks, .. } if is_delayed || asks.ends() || asks.start_ms > 0)
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.definitions.observe(record.at, &record.what);
        match &record.what {
            What::Publish { event, asks, .. } => {
                self.publishes.add(*event, Publish { at: record.at, asks: *asks });
                Ok(())
            }
            What::Delivered { .. } => self.delivered(record),
            _ => Ok(()),
        }
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("starts_judged", self.starts_judged), ("ends_judged", self.ends_judged)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::EventQos;
    use crate::invariants::testing::*;

    fn one() -> WithinItsTime {
        WithinItsTime::default()
    }

    fn starts_at(ms: u64) -> HistoryBuilder {
        story().subscribed(0).asking(1, EventQos { start_ms: ms, ..EventQos::default() })
    }

    #[test]
    fn a_later_stamp_shows_what_went_too_early() {
        let story = starts_at(900).delivered_in(7, 1, 1, 100).publish(2);
        holds(one(), story.clone().delivered_in(7, 2, 2, 900));
        catches(
            one(),
            story.clone().delivered_in(7, 2, 2, 899),
            "1000 us or more before its start",
        );
        // Accepted in another tenure, or perhaps before.
        holds(one(), story.clone().delivered_in(8, 2, 2, 500));
        let mut older = in_tenure(delivery(2, 2), 7, 500);
        if let What::Delivered { marked, .. } = &mut older {
            *marked = true;
        }
        holds(one(), story.then(older));
        let before = starts_at(900).publish(2).delivered_in(7, 1, 1, 100);
        holds(one(), before.delivered_in(7, 2, 2, 500));
        let listener = crate::invariants::testing::story()
            .asking(1, EventQos { start_ms: 900, ..EventQos::default() });
        let early = listener.delivered_in(7, 1, 1, 100).publish(2).delivered_in(7, 2, 2, 200);
        catches(one(), early, "before its start");
    }

    #[test]
    fn a_repeat_is_early_only_if_the_consumer_has_not_had_the_event() {
        let mut repeat = in_tenure(delivery(1, 1), 8, 100);
        if let What::Delivered { delivery, marked, .. } = &mut repeat {
            *delivery = 2;
            *marked = true;
        }
        let later = |story: HistoryBuilder| story.publish(2).delivered_in(8, 2, 2, 500);
        let had = starts_at(900).delivered_in(7, 1, 1, 100);
        holds(one(), later(had.clone().then(repeat.clone())));
        catches(one(), later(starts_at(900).then(repeat)), "before its start");
        catches(one(), later(had.delivered_in(8, 1, 1, 100)), "before its start");
    }

    #[test]
    fn the_start_delay_of_the_channel_is_a_start_time() {
        let rules =
            Rules { start_delay: std::time::Duration::from_millis(400), ..Rules::default() };
        let story = starts_at(0).delivered_in(7, 1, 1, 100).publish(2);
        holds(WithinItsTime::new(&rules), story.clone().delivered_in(7, 2, 2, 500));
        catches(WithinItsTime::new(&rules), story.delivered_in(7, 2, 2, 499), "before its start");
    }

    fn ends(asks: EventQos, qos: &[(&str, &str)]) -> HistoryBuilder {
        story().subscribed_as(0, qos).asking(1, asks).publish(2).delivered_in(7, 2, 2, 900)
    }

    #[test]
    fn an_earlier_stamp_shows_what_went_too_late() {
        let stops = EventQos { stop_ms: 800, ..EventQos::default() };
        let too_late = |story: HistoryBuilder| story.delivered_in(7, 1, 1, 100);
        catches(one(), too_late(ends(stops, &[])), "100000 us or more after its end");
        holds(one(), too_late(ends(EventQos { stop_ms: 901, ..stops }, &[])));
        catches(
            one(),
            too_late(ends(EventQos { timeout_ms: 800, ..EventQos::default() }, &[])),
            "seq 1",
        );
        catches(one(), too_late(ends(EventQos::default(), &[("timeout", "700")])), "seq 1 of w");
        holds(one(), too_late(ends(stops, &[]).by("w/2")));
        holds(one(), ends(stops, &[]).delivered_in(8, 1, 1, 100));
    }
}
