//! No acknowledged event is lost for any durable consumer.
//!
//! By the end of a drained run, every event acknowledged after a consumer's start position has
//! reached one of its clients, or is covered by an outcome in the last linearizable ledger.
//!
//! - Dead letters are read individually at the end, so each accounts for exactly its own event.
//!   Without a delivery limit, only events that a client terminated may be dead letters, or those
//!   of a filter's errors, which `filter_exact` checks.
//! - Other outcomes are only counts, and account for that many missing events. Expiry covers only
//!   events that can expire, by their own QoS or by the consumer's timeout.
//! - If some dead letters could not be read, they are treated as a count too, less those that the
//!   history explains (terminated by a client that held them).
//!
//! `status_linearizable` checks that acknowledged events stay known before the run is drained.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::Invariant;
use super::definitions::Definitions;
use crate::history::{EventId, Outcome, Place, ProxyView, Record, Verdict, What};
use crate::table::{Set, entry};

/// Missing sequences named in a violation.
const NAMED: usize = 5;

#[derive(Default)]
pub(super) struct AcknowledgedKept {
    /// Sequences of acknowledged events, by channel.
    acknowledged: BTreeMap<String, Set>,
    consumers: BTreeMap<String, Consumer>,
    /// Sequences of acknowledged events that can expire, by channel.
    expirable: BTreeMap<String, Set>,
    definitions: Definitions,
    /// Published events whose sequence has not been acknowledged.
    open: HashMap<EventId, Open>,
    /// Events acknowledged without a sequence.
    placeless: HashSet<EventId>,
    /// Events with a known sequence. A resend of an old event is acknowledged without one.
    placed: HashSet<EventId>,
    lost: u64,
}

struct Open {
    channel: String,
    /// The sequence at which it was seen; 0 if it was not.
    seq: u64,
    /// Whether it can expire.
    ends: bool,
}

#[derive(Default)]
struct Consumer {
    channel: String,
    after: u64,
    delivered: Set,
    terminated: Set,
    /// Whether the consumer has a delivery limit.
    limited: bool,
    /// Sequences that a client tried to terminate, whatever the outcome.
    given_up: Set,
    /// Its dead letters, as far as they were read.
    dead: Set,
    /// Its ledger in the latest linearizable status.
    ledger: ProxyView,
}

impl Invariant for AcknowledgedKept {
    fn name(&self) -> &'static str {
        "acknowledged-kept"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Published { outcome: Outcome::Ok(_), .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.definitions.observe(record.at, &record.what);
        match &record.what {
            What::Publish { event, channel, asks, .. } if !self.placed.contains(event) => {
                let open = || Open { channel: channel.clone(), seq: 0, ends: asks.ends() };
                self.open.entry(*event).or_insert_with(open);
            }
            What::Published { event, outcome } => self.published(*event, outcome),
            What::Subscribed { consumer, channel, after, max_deliveries, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                (consumer.channel, consumer.after) = (channel.clone(), *after);
                consumer.limited = max_deliveries.is_some();
            }
            What::Settle { consumer, seqs, verdict: Verdict::Terminate } => {
                entry(&mut self.consumers, consumer).given_up.extend(seqs);
            }
            What::DeadLetter { consumer, channel, seq } => {
                if let Some(known) = self.consumers.get_mut(consumer)
                    && known.channel == *channel
                {
                    known.dead.insert(*seq);
                }
            }
            What::Delivered { consumer, channel, seq, event, .. } => {
                let known = entry(&mut self.consumers, consumer);
                known.delivered.insert(*seq);
                if let Some(open) = event.and_then(|event| self.open.get_mut(&event))
                    && open.channel == *channel
                {
                    open.seq = *seq;
                }
            }
            What::Settled {
                consumer,
                seqs,
                verdict: Verdict::Terminate,
                outcome: Outcome::Ok(()),
            } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.terminated.extend(seqs);
            }
            What::Status { outcome: Outcome::Ok(view), .. } if view.linearizable => {
                for proxy in view.channels.iter().flat_map(|channel| &channel.proxies) {
                    if let Some(consumer) = self.consumers.get_mut(&proxy.name) {
                        consumer.ledger.clone_from(proxy);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        if !drained {
            return Vec::new();
        }
        let mut found = self.resolve_unplaced();
        for (name, consumer) in &self.consumers {
            let Some(acknowledged) = self.acknowledged.get(&consumer.channel) else { continue };
            let missing = acknowledged.iter().filter(|seq| consumer.misses(*seq));
            let all_end = self.definitions.least(name, "timeout").is_some();
            let expirable = self.expirable.get(&consumer.channel);
            let ends =
                |seq: &u64| all_end || expirable.is_some_and(|expirable| expirable.contains(*seq));
            let (expirable, immortal): (Vec<u64>, Vec<u64>) = missing.partition(ends);
            let filter_may = self.definitions.may_dead_letter_errors(name);
            found.extend(consumer.unexplained_dead_letter().filter(|_| !filter_may).map(|seq| {
                format!("{name} has a dead letter that nobody asked for, such as [{seq}]")
            }));
            let excused = consumer.excused();
            let immortals_excused = excused - consumer.ledger.expired;
            let count = immortal.len() as u64;
            if count > immortals_excused {
                let named = &immortal[..immortal.len().min(NAMED)];
                self.lost += count - immortals_excused;
                found.push(format!(
                    "{name} never got {count} acknowledged events, such as {named:?}; its ledger \
                     accounts for {immortals_excused} of them"
                ));
                continue;
            }
            let named: Vec<u64> = immortal.into_iter().chain(expirable).collect();
            let (count, named) = (named.len() as u64, &named[..named.len().min(NAMED)]);
            if count > excused {
                self.lost += count - excused;
                found.push(format!(
                    "{name} never got {count} acknowledged events, such as {named:?}; its ledger \
                     accounts for {excused} of them"
                ));
            }
        }
        found
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("lost", self.lost)]
    }
}

impl AcknowledgedKept {
    fn published(&mut self, event: EventId, outcome: &Outcome<Place>) {
        let Outcome::Ok(place) = outcome else { return };
        if place.seq == 0 {
            self.placeless.extend(self.open.contains_key(&event).then_some(event));
        } else if let Some(open) = self.open.remove(&event) {
            self.placeless.remove(&event);
            self.placed.insert(event);
            self.acknowledge(&open, place.seq);
        }
    }

    fn acknowledge(&mut self, open: &Open, seq: u64) {
        entry(&mut self.acknowledged, &open.channel).insert(seq);
        if open.ends {
            entry(&mut self.expirable, &open.channel).insert(seq);
        }
    }

    /// Resolves events acknowledged without a sequence from their deliveries. One that was never
    /// delivered is lost if any consumer should have received it.
    fn resolve_unplaced(&mut self) -> Vec<String> {
        let mut unseen = Vec::new();
        for event in std::mem::take(&mut self.placeless) {
            match self.open.remove(&event) {
                Some(Open { channel, seq: 0, .. }) => {
                    let is_owed = |(name, consumer): (&String, &Consumer)| {
                        consumer.channel == channel
                            && consumer.excused() == 0
                            && !self.definitions.may_dead_letter_errors(name)
                    };
                    if self.consumers.iter().any(is_owed) {
                        unseen.push(event);
                    }
                }
                Some(open) => self.acknowledge(&open, open.seq),
                None => {}
            }
        }
        if unseen.is_empty() {
            return Vec::new();
        }
        self.lost += unseen.len() as u64;
        let some = &unseen[..unseen.len().min(NAMED)];
        vec![format!("nobody ever got {} acknowledged events, such as {some:?}", unseen.len())]
    }
}

impl Consumer {
    fn misses(&self, seq: u64) -> bool {
        seq > self.after && !self.delivered.contains(seq) && !self.dead.contains(seq)
    }

    /// Whether every dead letter was read.
    fn dead_are_known(&self) -> bool {
        self.dead.len() >= self.ledger.dead_lettered
    }

    /// How many undelivered events the ledger's counts account for.
    fn excused(&self) -> u64 {
        let ProxyView { filtered, expired, discarded, dead_lettered, skipped, .. } = self.ledger;
        let nameless = match self.dead_are_known() {
            true => 0,
            false => dead_lettered.saturating_sub(self.terminated.len()),
        };
        filtered + expired + discarded + skipped + nameless
    }

    /// The first dead letter without a cause.
    fn unexplained_dead_letter(&self) -> Option<u64> {
        self.dead.iter().find(|seq| !self.limited && !self.given_up.contains(*seq))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{EventQos, QosProperties};
    use crate::invariants::testing::*;

    fn one() -> AcknowledgedKept {
        AcknowledgedKept::default()
    }

    #[test]
    fn holds_when_everything_arrives() {
        let story = story().event(1, 1).subscribed(1).event(2, 2).event(3, 3);
        holds(one(), story.clone().redelivered(3, 3, 2).delivered(2, 2));
        assert!(judge(one(), story, false).is_empty(), "not drained: it may still come");
    }

    #[test]
    fn catches_what_is_missing() {
        let story = story().subscribed(0).event(1, 1).event(2, 2).delivered(1, 1);
        catches(one(), story.clone(), "w never got 1 acknowledged events, such as [2]");
        let mut lost = one();
        judge_in(&mut lost, story);
        assert_eq!(lost.figures(), [("lost", 1)]);
    }

    fn judge_in(one: &mut AcknowledgedKept, story: HistoryBuilder) {
        story.records.iter().for_each(|record| one.observe(record).unwrap());
        one.finish(true);
    }

    #[test]
    fn outcomes_excuse_only_what_they_count() {
        let story = story().subscribed(0).event(1, 1).event(2, 2).delivered(1, 1);
        let dead = |dead_lettered| ProxyView { dead_lettered, ..proxy(1, 0) };
        holds(one(), story.clone().status(view(2, &[dead(1)])));
        let terminated = story.settled(&[1], Verdict::Terminate, Outcome::Ok(()));
        catches(one(), terminated.status(view(2, &[dead(1)])), "such as [2]");
    }

    #[test]
    fn expiry_excuses_only_what_can_end() {
        let stops = EventQos { stop_ms: 7, ..EventQos::default() };
        let expired = |story: HistoryBuilder| {
            story.status(view(2, &[ProxyView { expired: 1, ..proxy(1, 0) }]))
        };
        let expirable = story().subscribed(0).asking(1, stops).published(1, 1).event(2, 2);
        holds(one(), expired(expirable.clone().delivered(2, 2)));
        catches(
            one(),
            expired(expirable.delivered(1, 1)),
            "such as [2]; its ledger accounts for 0",
        );
        let all = story().subscribed_as(0, &[("timeout", "9")]).event(1, 1);
        holds(one(), expired(all));
    }

    fn dead(story: HistoryBuilder, seq: u64) -> HistoryBuilder {
        story.then(What::DeadLetter { consumer: "w".into(), channel: "c".into(), seq })
    }

    fn limited(story: HistoryBuilder) -> HistoryBuilder {
        let (consumer, channel) = ("w".into(), "c".into());
        let (max_deliveries, ack_wait_ms, max_in_flight) = (Some(3), 1_000, 4_096);
        story.then(What::Subscribed {
            consumer,
            channel,
            after: 0,
            max_deliveries,
            ack_wait_ms,
            max_in_flight,
            credit: 0,
            qos: QosProperties::new(),
        })
    }

    #[test]
    fn a_dead_letter_excuses_the_event_that_it_is() {
        let story = limited(story()).event(1, 1).event(2, 2).event(3, 3).delivered(1, 1);
        let story = story.status(view(3, &[ProxyView { dead_lettered: 2, ..proxy(1, 0) }]));
        holds(one(), dead(dead(story.clone(), 2), 3));
        catches(one(), dead(dead(story.clone(), 1), 2), "such as [3]; its ledger accounts for 0");
        holds(one(), story);
    }

    #[test]
    fn without_a_limit_only_what_was_terminated_is_dead() {
        let story = story().subscribed(0).event(1, 1).delivered(1, 1);
        let story = story.status(view(1, &[ProxyView { dead_lettered: 1, ..proxy(0, 0) }]));
        let given_up = story.clone().settle(&[1], Verdict::Terminate);
        holds(one(), dead(given_up, 1));
        catches(one(), dead(story, 1), "a dead letter that nobody asked for, such as [1]");
    }

    #[test]
    fn an_error_in_a_filter_may_make_a_dead_letter() {
        let story = story().subscribed_as(0, &[("on_filter_error", "dead_letter")]);
        let story = story.event(1, 1).event(2, 0);
        let story = story.status(view(2, &[ProxyView { dead_lettered: 2, ..proxy(0, 0) }]));
        holds(one(), dead(dead(story, 1), 2));
    }

    #[test]
    fn an_unknown_or_refused_publish_may_be_missing() {
        let story = story().subscribed(0).publish(1).publish_unknown(1).publish(2);
        holds(one(), story.publish_fails(2, "overloaded"));
    }

    #[test]
    fn a_place_not_known_any_more_is_where_it_was_seen() {
        let story = story().subscribed(0).publish(1);
        holds(one(), story.clone().delivered(1, 7).published(1, 0));
        let again = story.clone().published(1, 7).delivered(1, 7).publish(1);
        holds(one(), again.published(1, 0));
        holds(one(), story.clone().published(1, 0).delivered(1, 7));
        catches(one(), story.published(1, 0), "nobody ever got 1");
    }
}
