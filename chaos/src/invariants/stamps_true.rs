//! An event's timestamp lies between its sending and its acknowledgement, on the recorder's own clock.
//!
//! The tolerance is a second, and the error that the run gives the nodes' clocks. A delivery shows the
//! timestamp, and takes the place of an acknowledgement that has not come yet. An event that was
//! acknowledged after a clock had jumped is not judged.

use super::dates::{Dates, SECOND};
use super::publishes::Publishes;
use super::{Invariant, Rules};
use crate::history::{EventId, Outcome, Record, What};

/// A run counts as judged from so many timestamps on.
const ENOUGH: u64 = 50;

pub(super) struct StampsTrue {
    dates: Dates,
    publishes: Publishes<Sent>,
    judged: u64,
}

#[derive(Clone, Copy)]
struct Sent {
    at: u64,
    /// The sequence that it was first acknowledged with, and when.
    acked: Option<(u64, u64)>,
}

impl StampsTrue {
    pub fn new(rules: &Rules) -> StampsTrue {
        StampsTrue { dates: Dates::new(rules), publishes: Publishes::default(), judged: 0 }
    }

    fn check(&mut self, at: u64, event: EventId, seq: u64, stamp: u64) -> Result<(), String> {
        let Some(sent) = self.publishes.get(Some(event)) else { return Ok(()) };
        let acked = sent.acked.filter(|(acked, _)| *acked == seq).map_or(at, |(_, at)| at);
        let Some((sent, acked)) = self.dates.of(sent.at).zip(self.dates.of(acked)) else {
            return Ok(());
        };
        self.judged += 1;
        if stamp + self.dates.tolerance < sent {
            let ms = (sent - stamp) / 1000;
            return Err(format!("seq {seq} is stamped {ms} ms before it was sent"));
        }
        if stamp > acked + self.dates.tolerance {
            let ms = (stamp - acked) / 1000;
            return Err(format!("seq {seq} is stamped {ms} ms after it was acknowledged"));
        }
        Ok(())
    }
}

impl Invariant for StampsTrue {
    fn name(&self) -> &'static str {
        "stamps-true"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Delivered { accepted_us: 1.., .. }) && self.judged > 0
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.dates.observe(record);
        let at = record.at;
        match record.what {
            What::Publish { event, .. } => self.publishes.add(event, Sent { at, acked: None }),
            What::Published { event, outcome: Outcome::Ok(place) } => {
                if let Some(sent) = self.publishes.get_mut(event) {
                    sent.acked.get_or_insert((place.seq, at));
                }
            }
            What::Delivered { event: Some(event), seq, accepted_us: stamp @ 1.., .. } => {
                return self.check(at, event, seq, stamp);
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let is_close = self.dates.tolerance <= SECOND + SECOND / 2 && self.judged >= ENOUGH;
        vec![("stamps_judged", self.judged), ("runs_on_true_time", is_close.into())]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::invariants::testing::*;

    fn one() -> StampsTrue {
        StampsTrue::new(&Rules::default())
    }

    /// An event that is sent in second 100 and acknowledged in second 102. It is then second 107.
    fn acknowledged() -> HistoryBuilder {
        story().date(100_000).publish(1).wait(2_000).published(1, 1).wait(5_000)
    }

    #[test]
    fn a_stamp_lies_within_a_second_of_its_publish() {
        let stamped = |ms| acknowledged().delivered_in(7, 1, 1, ms);
        holds(one(), stamped(99_001));
        holds(one(), stamped(103_000));
        catches(one(), stamped(98_900), "1100 ms before it was sent");
        catches(one(), stamped(103_100), "after it was acknowledged");
        let unanswered = story().date(100_000).publish(1).delivered_in(7, 1, 1, 101_100);
        catches(one(), unanswered, "after it was acknowledged");
    }

    #[test]
    fn a_wrong_clock_excuses_only_its_error_and_only_what_came_after_its_jump() {
        let rules = Rules { clock_error: Duration::from_secs(5), ..Rules::default() };
        holds(StampsTrue::new(&rules), acknowledged().delivered_in(7, 1, 1, 108_000));
        catches(StampsTrue::new(&rules), acknowledged().delivered_in(7, 1, 1, 108_100), "after");
        let jumped = acknowledged().clock_jumps().event(2, 2);
        holds(one(), jumped.clone().delivered_in(7, 2, 2, 900_000));
        catches(one(), jumped.delivered_in(7, 1, 1, 900_000), "seq 1");
    }
}
