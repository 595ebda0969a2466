//! An exclusive consumer has one holder at a time, and earlier holders are fenced off.
//!
//! Each delivery carries its holder's fencing token, and a token belongs to one client. A client
//! that reads a delivery with a higher token became the holder before that read. A later settlement
//! from a client that received nothing under that token must not be confirmed.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::history::{Outcome, Record, Verdict, What, is_exclusive};

#[derive(Default)]
pub(super) struct OneHolder {
    consumers: BTreeMap<String, Exclusive>,
    judged: u64,
}

#[derive(Default)]
struct Exclusive {
    /// The client that holds each token.
    holders: BTreeMap<u64, String>,
    /// The token of each client's latest delivery.
    tokens: BTreeMap<String, u64>,
    /// Settlements by fenced-off clients: the client and the first sequence.
    late: BTreeSet<(String, u64)>,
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
            true => self.late.insert(verdict),
            false => self.late.remove(&verdict),
        };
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
            What::Delivered { consumer, seq, fencing, .. } => {
                let known = self.consumers.get_mut(consumer);
                return known.map_or(Ok(()), |known| known.delivered(by, *seq, *fencing));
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
                let first = seqs.first().copied().unwrap_or_default();
                let is_late = known.late.remove(&(by.clone(), first));
                self.judged += u64::from(is_late);
                if is_late && *outcome == Outcome::Ok(()) {
                    return Err(format!(
                        "{by} settled seq {first} of {consumer}, which another held by then"
                    ));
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
        catches(one(), story, "w/1 settled seq 1 of w, which another held by then");
    }
}
