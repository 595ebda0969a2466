//! A channel stays within its quota, by the recorder's own counts and clock.
//!
//! - *Bytes*: an acknowledged event is certainly pending until a client of the consumer begins to settle
//!   it, if the event cannot expire and the consumer has no filter, QoS or limit. The bodies of such
//!   events are less than `max_bytes`, apart from the one event that reaches the limit.
//! - *Rate*: an event was accepted between its first sending and its acknowledgement. From any whole
//!   second on, no more events lie in an interval than the rate allows, and a second's events for each
//!   tenure. Both may be a tenth more: the cluster's time slews, and a publish is not cut finer.

use std::collections::{BTreeMap, HashMap};

use super::dates::SECOND;
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{EventId, Outcome, Record, Verdict, What};
use crate::table::Set;

#[derive(Default)]
pub(super) struct QuotaKept {
    observe_lag: u64,
    /// The channel under the quota, until its limits are lifted.
    channel: Option<String>,
    max_bytes: Option<u64>,
    max_events_per_s: Option<u64>,
    /// The events of that channel. `None` once they are acknowledged.
    sent: HashMap<EventId, Option<Sent>>,
    /// When events were sent and acknowledged, in the order of the acknowledgements.
    accepted: Vec<(u64, u64)>,
    /// When each tenure was first seen.
    tenures: BTreeMap<u64, u64>,
    /// Of the consumers that only their clients can relieve.
    backlogs: BTreeMap<String, Backlog>,
    /// How often half of a limit was certainly used.
    near_bytes: u64,
    near_rate: u64,
}

struct Sent {
    at: u64,
    bytes: u64,
    can_expire: bool,
}

#[derive(Default)]
struct Backlog {
    /// The bytes of each pending sequence.
    pending: BTreeMap<u64, u64>,
    settled: Set,
}

impl QuotaKept {
    pub fn new(rules: &Rules) -> QuotaKept {
        QuotaKept { observe_lag: micros(rules.observe_lag), ..QuotaKept::default() }
    }

    fn acknowledged(&mut self, at: u64, event: EventId, seq: u64) -> Result<(), String> {
        let Some(sent) = self.sent.get_mut(&event).and_then(Option::take) else { return Ok(()) };
        self.accepted.push((sent.at, at));
        let Some(max) = self.max_bytes.filter(|_| seq > 0 && !sent.can_expire) else {
            return Ok(());
        };
        for (name, backlog) in &mut self.backlogs {
            if backlog.settled.contains(seq) {
                continue;
            }
            backlog.pending.insert(seq, sent.bytes);
            let before_last: u64 = backlog.pending.values().rev().skip(1).sum();
            self.near_bytes += u64::from(2 * before_last >= max);
            if before_last >= max {
                return Err(format!(
                    "{name} had {before_last} bytes pending under a quota of {max}, and more came"
                ));
            }
        }
        Ok(())
    }

    /// Checks the intervals that begin at `from`.
    fn check_rate(&mut self, rate: u64, from: u64) -> Result<(), String> {
        let inside = self.accepted.iter().filter(|(sent, _)| *sent >= from);
        for (count, &(_, to)) in (1u64..).zip(inside) {
            let near = from.saturating_sub(self.observe_lag)..=to + self.observe_lag;
            let tenures = 1 + self.tenures.values().filter(|seen| near.contains(seen)).count();
            let time = to - from + tenures as u64 * SECOND;
            let allowed = (rate * time * 11 / 10).div_ceil(SECOND) + 1;
            self.near_rate += u64::from(2 * count >= allowed);
            if count > allowed {
                let ms = (to - from) / 1000;
                return Err(format!(
                    "{count} events came in {ms} ms, at a quota of {rate} a second"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for QuotaKept {
    fn name(&self) -> &'static str {
        "quota-kept"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Quota { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let at = record.at;
        match &record.what {
            What::Quota { channel, max_bytes, max_events_per_s } => {
                self.channel = Some(channel.clone());
                self.max_bytes = *max_bytes;
                self.max_events_per_s = *max_events_per_s;
            }
            _ if self.channel.is_none() => {}
            What::QuotaLifted => self.channel = None,
            What::Node { view, .. } => {
                if let Some(tenure) = view.tenure {
                    self.tenures.entry(tenure).or_insert(at);
                }
            }
            What::Subscribed { consumer, channel, max_deliveries: None, qos, .. }
                if qos.is_empty() && self.channel.as_ref() == Some(channel) =>
            {
                self.backlogs.insert(consumer.clone(), Backlog::default());
            }
            What::Filtering { consumer, .. } | What::Redefine { consumer, .. } => {
                self.backlogs.remove(consumer);
            }
            What::Settle { consumer, seqs, verdict: Verdict::Ack | Verdict::Terminate } => {
                if let Some(Backlog { pending, settled }) = self.backlogs.get_mut(consumer) {
                    settled.extend(seqs);
                    pending.retain(|seq, _| !settled.contains(*seq));
                }
            }
            What::Publish { event, channel, bytes, asks, .. }
                if self.channel.as_ref() == Some(channel) =>
            {
                let sent = Sent { at, bytes: u64::from(*bytes), can_expire: asks.ends() };
                self.sent.entry(*event).or_insert(Some(sent));
            }
            What::Published { event, outcome: Outcome::Ok(place) } => {
                return self.acknowledged(at, *event, place.seq);
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, _drained: bool) -> Vec<String> {
        let Some(rate) = self.max_events_per_s else { return Vec::new() };
        let seconds = self.accepted.last().map_or(0, |(_, at)| at / SECOND);
        Vec::from_iter((0..=seconds).find_map(|from| self.check_rate(rate, from * SECOND).err()))
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("quota_bytes_judged", self.near_bytes), ("quota_rates_judged", self.near_rate)]
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::invariants::testing::*;

    fn under(max_bytes: Option<u64>, max_events_per_s: Option<u64>) -> HistoryBuilder {
        story().then(What::Quota { channel: "c".into(), max_bytes, max_events_per_s }).subscribed(0)
    }

    fn events(story: HistoryBuilder, seqs: RangeInclusive<u64>) -> HistoryBuilder {
        seqs.fold(story, |story, seq| story.event(seq, seq))
    }

    #[test]
    fn only_one_event_goes_beyond_the_bytes() {
        let one = QuotaKept::default;
        let full = events(under(Some(250), None), 1..=3);
        catches(one(), full.clone().event(4, 4), "300 bytes pending under a quota of 250");
        holds(one(), full.clone().settle(&[1], Verdict::Ack).event(4, 4));
        holds(one(), full.then(What::QuotaLifted).event(4, 4));
    }

    #[test]
    fn a_quiet_time_and_a_new_leader_each_allow_one_burst() {
        let one = QuotaKept::default;
        let burst = events(under(None, Some(10)).wait(5_000), 1..=11);
        holds(one(), events(burst.clone().wait(1_000), 12..=22));
        holds(one(), events(burst.clone().leads(2, 2), 12..=22));
        catches(one(), events(burst, 12..=22), "at a quota of 10 a second");
    }
}
