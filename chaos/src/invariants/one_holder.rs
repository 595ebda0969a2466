//! An exclusive consumer has one holder at a time, and earlier holders are fenced off.
//!
//! Each delivery carries its holder's fencing token, and a token belongs to one client. A client
//! that reads a delivery with a higher token became the holder before that read. A later settlement
//! from a client that received nothing under that token must not be confirmed, unless the client is
//! the holder again. It may be so without having read a delivery under its new token. A confirmation
//! is therefore wrong only once an event that was published after it arrives under the other's token.

use std::collections::BTreeMap;

use super::Invariant;
use super::publishes::{Publish, Publishes};
use crate::history::{Outcome, Record, Verdict, What, is_exclusive};

#[derive(Default)]
pub(super) struct OneHolder {
    consumers: BTreeMap<String, Exclusive>,
    publishes: Publishes,
    judged: u64,
}

#[derive(Default)]
struct Exclusive {
    /// The client that holds each token.
    holders: BTreeMap<u64, String>,
    /// The token of each client's latest delivery.
    tokens: BTreeMap<String, u64>,
    /// Settlements by fenced-off clients, by client and first sequence: the newest token then.
    late: BTreeMap<(String, u64), u64>,
    /// By that token: the first such settlement that was confirmed.
    confirmed: BTreeMap<u64, Confirmed>,
}

struct Confirmed {
    at: u64,
    by: String,
    seq: u64,
}

impl Exclusive {
    fn delivered(&mut self, by: &str, seq: u64, token: u64) -> Result<(), String> {
        let holder = self.holders.entry(token).or_insert_with(|| by.into());
        if token == 0 || holder != by {
            return Err(format!("{by} got seq {seq} under token {token}, which is {holder}'s"));
        }
        let latest = self.tokens.entry(by.into()).or_default();
        *latest = token.max(*latest);
        Ok(())
    }

    fn settles(&mut self, by: &str, first: u64) {
        let newest = self.holders.last_key_value().map_or(0, |(token, _)| *token);
        let verdict = (by.into(), first);
        match self.tokens.get(by).is_some_and(|token| *token < newest) {
            true => self.late.insert(verdict, newest),
            false => self.late.remove(&verdict),
        };
    }

    /// Checks a delivery under `token` of an event that was first published at `published`.
    fn check_confirmed(&mut self, name: &str, token: u64, published: u64) -> Result<(), String> {
        let was_current = self.confirmed.get(&token).is_some_and(|late| late.at < published);
        match was_current.then(|| self.confirmed.remove(&token)).flatten() {
            Some(Confirmed { by, seq, .. }) => {
                Err(format!("{by} settled seq {seq} of {name}, which another held by then"))
            }
            None => Ok(()),
        }
    }
}

impl Invariant for OneHolder {
    fn name(&self) -> &'static str {
        "one-holder"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Delivered { fencing: 1.., .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let by = &record.by;
        match &record.what {
            What::Subscribed { consumer, qos, .. } if is_exclusive(qos) => {
                self.consumers.insert(consumer.clone(), Exclusive::default());
            }
            What::Publish { event, asks, .. } if !self.consumers.is_empty() => {
                self.publishes.add(*event, Publish { at: record.at, asks: *asks });
            }
            What::Delivered { consumer, seq, event, fencing, .. } => {
                let Some(known) = self.consumers.get_mut(consumer) else { return Ok(()) };
                known.delivered(by, *seq, *fencing)?;
                let published = self.publishes.get(*event).map_or(0, |publish| publish.at);
                return known.check_confirmed(consumer, *fencing, published);
            }
            What::Settle { consumer, seqs, verdict: Verdict::Ack | Verdict::Terminate } => {
                let known = self.consumers.get_mut(consumer);
                known
                    .into_iter()
                    .zip(seqs.first())
                    .for_each(|(known, seq)| known.settles(by, *seq));
            }
            What::Settled { consumer, seqs, outcome, .. } => {
                let Some(known) = self.consumers.get_mut(consumer) else { return Ok(()) };
                let seq = seqs.first().copied().unwrap_or_default();
                let Some(token) = known.late.remove(&(by.clone(), seq)) else { return Ok(()) };
                self.judged += 1;
                if *outcome == Outcome::Ok(()) {
                    let confirmed = Confirmed { at: record.at, by: by.clone(), seq };
                    known.confirmed.entry(token).or_insert(confirmed);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let holders = self.consumers.values().map(|known| known.holders.len() as u64).sum();
        vec![("holders", holders), ("late_verdicts_judged", self.judged)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn one() -> OneHolder {
        OneHolder::default()
    }

    fn exclusive() -> HistoryBuilder {
        story().subscribed_as(0, &[("exclusive_consumer", "true")])
    }

    #[test]
    fn holders_may_follow_each_other() {
        let two = exclusive().by("w/1").held(7, 1).acks(&[1]).by("w/2").held(9, 2).acks(&[2]);
        holds(one(), two.clone().by("w/1").held(12, 3).acks(&[3]));
        // Asked before the other had anything.
        let before = exclusive().by("w/1").held(7, 1).settle(&[1], Verdict::Ack);
        let before = before.by("w/2").held(9, 2).by("w/1");
        holds(one(), before.settled(&[1], Verdict::Ack, Outcome::Ok(())));
        let refused = two.by("w/1").settle(&[1], Verdict::Ack);
        holds(one(), refused.settled(&[1], Verdict::Ack, Outcome::Fail("fenced".into())));
        holds(one(), story().subscribed(0).by("w/1").delivered(1, 1).by("w/2").delivered(2, 2));
    }

    #[test]
    fn catches_two_at_a_time() {
        let story = exclusive().by("w/1").held(7, 1).by("w/2").held(7, 2);
        catches(one(), story, "w/2 got seq 2 under token 7, which is w/1's");
        catches(one(), exclusive().delivered(1, 1), "under token 0");
    }

    #[test]
    fn catches_a_verdict_that_comes_too_late() {
        let story = exclusive().by("w/1").held(7, 1).by("w/2").held(9, 2).by("w/1").acks(&[1]);
        let story = story.publish(3).by("w/2").held(9, 3);
        catches(one(), story, "w/1 settled seq 1 of w, which another held by then");
    }

    #[test]
    fn a_former_holder_may_hold_again_before_it_reads_its_token() {
        let story = exclusive().by("w/2").held(9, 1).acks(&[1]).publish(2);
        let story = story.by("w/1").held(7, 1).acks(&[1]);
        let story = story.by("w/2").held(9, 2).publish(3);
        holds(one(), story.by("w/1").held(12, 3));
    }
}
