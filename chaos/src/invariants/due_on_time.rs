//! What is due comes neither early nor late, on the recorder's own clock and with the tolerance of
//! `stamps_true`.
//!
//! - *Early*: no event is delivered before its start time, or sooner after its sending than the
//!   channel's start delay. The schedule accounts for no second that has not come.
//! - *Late*: the consumer [`PUNCTUAL`] has each acknowledged event once it is due, and the schedule's next
//!   time is not past. Slow disks and long links add four commits. This holds until the first fault;
//!   `not_stuck` and `misses_explained` judge the time after it.

use std::collections::{BTreeSet, HashMap};

use super::dates::{Dates, SECOND};
use super::publishes::{Publish, Publishes};
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{EventId, Once, Outcome, PUNCTUAL, Record, What};

#[derive(Default)]
pub(super) struct DueOnTime {
    dates: Dates,
    start_delay: u64,
    /// What slow disks and long links add to the tolerance for lateness.
    commits: u64,
    publishes: Publishes,
    has_faults: bool,
    /// The channel of the punctual consumer, if there is one.
    channel: Option<String>,
    /// The events that it has yet to get, each with the date when it is due, once it is acknowledged.
    owed: HashMap<EventId, Option<u64>>,
    /// The acknowledged ones among them, by that date.
    awaited: BTreeSet<(u64, EventId)>,
    /// The date of the latest read of the schedule. The next read begins later.
    last_read: Option<u64>,
    not_early: u64,
    not_late: u64,
    schedule_reads: u64,
}

impl DueOnTime {
    pub fn new(rules: &Rules) -> DueOnTime {
        DueOnTime {
            dates: Dates::new(rules),
            start_delay: micros(rules.start_delay),
            commits: 2 * micros(rules.commit_delay),
            ..DueOnTime::default()
        }
    }

    /// By how many milliseconds something of this date is overdue, if that is too much.
    fn overdue_ms(&self, due: u64, now: u64) -> Option<u64> {
        let is_late = !self.has_faults && now > due + self.dates.tolerance + self.commits;
        is_late.then(|| (now - due) / 1000)
    }

    fn acknowledged(&mut self, event: EventId, now: u64) {
        let Some(publish) = self.publishes.get(Some(event)) else { return };
        if let Some(due @ None) = self.owed.get_mut(&event) {
            let date = publish.asks.start_us().max(now + self.start_delay);
            *due = Some(date);
            self.awaited.insert((date, event));
        }
    }

    fn delivered(&mut self, consumer: &str, event: EventId, now: u64) -> Result<(), String> {
        if consumer == PUNCTUAL
            && let Some(Some(due)) = self.owed.remove(&event)
            && self.awaited.remove(&(due, event))
        {
            self.not_late += u64::from(!self.has_faults);
        }
        let Some(publish) = self.publishes.get(Some(event)) else { return Ok(()) };
        let sent = self.dates.of(publish.at).filter(|_| self.start_delay > 0);
        let due = sent.map_or(0, |sent| sent + self.start_delay).max(publish.asks.start_us());
        self.not_early += u64::from(due > 0);
        if now + self.dates.tolerance < due {
            return Err(format!("{consumer} got event {event} {} ms early", (due - now) / 1000));
        }
        Ok(())
    }

    fn check_schedule(&mut self, next: u64, now: u64) -> Result<(), String> {
        self.schedule_reads += 1;
        let began = self.last_read.replace(now);
        if next > now + SECOND + self.dates.tolerance {
            return Err(format!("the schedule is {} ms early", (next - SECOND - now) / 1000));
        }
        let overdue = began.and_then(|began| self.overdue_ms(next, began));
        overdue.map_or(Ok(()), |ms| Err(format!("the schedule is {ms} ms late")))
    }

    fn check_awaited(&mut self, now: u64) -> Result<(), String> {
        let Some(&(due, event)) = self.awaited.first() else { return Ok(()) };
        let Some(ms) = self.overdue_ms(due, now) else { return Ok(()) };
        self.awaited.pop_first();
        Err(format!("{PUNCTUAL} still lacks event {event}, {ms} ms after it was due"))
    }
}

impl Invariant for DueOnTime {
    fn name(&self) -> &'static str {
        "due-on-time"
    }

    fn judges(&self, _: &What) -> bool {
        self.not_early + self.not_late + self.schedule_reads > 0
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.dates.observe(record);
        let Some(now) = self.dates.of(record.at) else { return Ok(()) };
        let in_time = self.check_awaited(now);
        match &record.what {
            What::Fault { .. } => self.has_faults = true,
            What::Subscribed { consumer, channel, .. } if consumer == PUNCTUAL => {
                self.channel = Some(channel.clone());
            }
            What::Publish { event, channel, asks, .. } => {
                let is_new = self.publishes.get(Some(*event)).is_none();
                if is_new && !self.has_faults && self.channel.as_ref() == Some(channel) {
                    self.owed.insert(*event, None);
                }
                self.publishes.add(*event, Publish { at: record.at, asks: *asks });
            }
            What::Published { event, outcome: Outcome::Ok(_) } => self.acknowledged(*event, now),
            What::Delivered { consumer, event: Some(event), .. } => {
                self.delivered(consumer, *event, now)?;
            }
            What::Once(Once::Counted { counts }) => {
                counts.next.map_or(Ok(()), |next| self.check_schedule(next * SECOND, now))?;
            }
            _ => {}
        }
        in_time
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("dues_not_early", self.not_early),
            ("dues_not_late", self.not_late),
            ("schedule_times_judged", self.schedule_reads),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::{EventQos, ScheduleCounts, Stage};
    use crate::invariants::testing::*;

    fn one() -> DueOnTime {
        DueOnTime::new(&Rules::default())
    }

    /// In second 100, an event is published that starts in second 110.
    fn delayed() -> HistoryBuilder {
        let asks = EventQos { start_ms: 110_000, ..EventQos::default() };
        story().date(100_000).subscribed(0).asking(1, asks).published(1, 1)
    }

    /// The same history, with a consumer that is punctual.
    fn punctual(mut story: HistoryBuilder) -> HistoryBuilder {
        for record in &mut story.records {
            if let What::Subscribed { consumer, .. } | What::Delivered { consumer, .. } =
                &mut record.what
            {
                *consumer = PUNCTUAL.into();
            }
        }
        story
    }

    #[test]
    fn no_event_comes_over_a_second_early() {
        holds(one(), delayed().wait(9_000).delivered(1, 1));
        catches(one(), delayed().wait(8_900).delivered(1, 1), "ms early");
        let rules = Rules { start_delay: Duration::from_secs(3), ..Rules::default() };
        let story = story().date(100_000).event(1, 1);
        holds(DueOnTime::new(&rules), story.clone().wait(2_000).delivered(1, 1));
        catches(DueOnTime::new(&rules), story.wait(1_900).delivered(1, 1), "ms early");
    }

    #[test]
    fn a_punctual_consumer_waits_a_second_at_most_until_the_first_fault() {
        holds(one(), punctual(delayed().wait(10_900).delivered(1, 1).wait(9_000).attached()));
        let late = |story: HistoryBuilder| story.wait(11_100).delivered(1, 1);
        catches(one(), punctual(late(delayed())), "1100 ms after it was due");
        catches(one(), punctual(delayed().wait(11_100).attached()), "still lacks event 1");
        holds(one(), late(delayed()));
        holds(one(), punctual(late(delayed().fault(Stage::Begin))));
    }

    #[test]
    fn the_schedule_keeps_up_with_the_clock_and_does_not_pass_it() {
        let read = |next| Once::Counted { counts: ScheduleCounts { fired: 1, missed: 0, next } };
        let reads = |next| story().date(100_100).once([read(Some(101)), read(Some(next))]);
        holds(one(), reads(100));
        holds(one(), reads(102));
        catches(one(), reads(99), "1100 ms late");
        catches(one(), reads(103), "ms early");
    }
}
