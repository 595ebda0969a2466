//! A consumer gets exactly the events that match.
//!
//! A *selection* is the filter of the admin, the consumer's own, and `on_filter_error`. `selections`
//! infers which ones can have been in force; an edit with an unknown outcome allows both.
//!
//! - *Delivered*: the event passes a selection that can have been in force when the delivery was
//!   decided. That holds for redeliveries too.
//! - *Excluded*: a log entry that settles an event for a filter takes effect only under the selection
//!   in force at its index. The entry is *justified* if that selection gives the event this ending.
//!   An entry that is not may have come too late, and must then have had no effect. So after a
//!   drained run each acknowledged event has a justified entry or another reason to be settled, and
//!   the ledger counts no more `filtered` events than have a justified entry.
//! - If log entries were not seen, any selection since the publish may have excluded an event, and
//!   expiries and discards are only counts.
//! - A plain subscriber gets each matching event between two that it got in one attachment, unless
//!   it reported a gap. Events with a start or an end are left out of this.
//!
//! Only events with [`Content`] are considered, so a run without filters costs no memory.

use std::collections::{BTreeMap, HashMap};

use super::Invariant;
use super::definitions::{Definitions, Moment};
use super::selections::{Selections, When};
use crate::history::content::WITH_CONTENT;
use crate::history::{
    Content, Ending, EventId, Outcome, Place, Predicate, ProxyView, Record, Verdict, What,
};
use crate::table::{Set, entry};

/// Sequences named in a violation.
const NAMED: usize = 5;

#[derive(Default)]
pub(super) struct FilterExact {
    definitions: Definitions,
    published: HashMap<EventId, Published>,
    /// By channel: the event at each sequence, where known.
    channels: BTreeMap<String, BTreeMap<u64, EventId>>,
    consumers: BTreeMap<String, Consumer>,
    /// The indexes of the log entries that were seen.
    log: Set,
    figures: BTreeMap<&'static str, u64>,
}

struct Published {
    at: u64,
    channel: String,
    /// Whether it has a start or an end.
    timed: bool,
}

#[derive(Default)]
struct Consumer {
    channel: String,
    after: u64,
    filter: Option<Predicate>,
    /// Whether it has a delivery limit, by which any event may become a dead letter.
    limited: bool,
    /// By client: the tenure of its last delivery, and the latest publish that it got in it.
    clients: BTreeMap<String, (u64, u64)>,
    /// Sequences that a client tried to ack or terminate, or that were to expire or be discarded.
    ended: Set,
    /// Its dead letters, as far as they were read.
    dead: Set,
    /// The log entries that settled events for its filter.
    excluded: Vec<(When, Ending, Vec<u64>)>,
    ledger: ProxyView,
    listening: Listening,
}

/// The deliveries of a plain subscriber.
#[derive(Default)]
struct Listening {
    delivered: Set,
    /// For each attachment, the first and last event without times that it got.
    attachments: Vec<Option<(u64, u64)>>,
    /// The number of events in the gaps that it reported.
    missed: u64,
}

impl FilterExact {
    fn selections<'a>(&'a self, name: &str, consumer: &'a Consumer) -> Selections<'a> {
        Selections { first: consumer.filter.as_ref(), changes: self.definitions.changes(name) }
    }

    fn place(&mut self, event: EventId, seq: u64) {
        if let Some(published) = self.published.get(&event) {
            entry(&mut self.channels, &published.channel).insert(seq, event);
        }
    }

    fn delivered(&mut self, record: &Record) -> Result<(), String> {
        let What::Delivered { consumer: name, channel, seq, event: Some(event), tenure, .. } =
            &record.what
        else {
            return Ok(());
        };
        let published = self.published.get(event).filter(|known| known.channel == *channel);
        let Some(&Published { at, timed, .. }) = published else { return Ok(()) };
        self.place(*event, *seq);
        let consumer = entry(&mut self.consumers, name);
        consumer.channel.clone_from(channel);
        consumer.listening.got(*seq, timed);
        let client = entry(&mut consumer.clients, &record.by);
        let after = if client.0 == *tenure { client.1.max(at) } else { at };
        *client = (*tenure, after);
        let when = When::Delivering(Moment { tenure: *tenure, after, before: record.at });
        let (selections, content) =
            (self.selections(name, &self.consumers[name]), Content::of(*event));
        if !selections.allow(when, &content, None) {
            let by = &record.by;
            return Err(format!("{by} got seq {seq} of {name}, which does not pass: {content:?}"));
        }
        let figure = match selections.certain_result(when, &content) {
            Some(Some(true)) => "filters_passed",
            Some(None) => "filter_errors_delivered",
            _ => return Ok(()),
        };
        *self.figures.entry(figure).or_default() += 1;
        Ok(())
    }

    /// The sequences with a justified log entry of this ending. An unknown event may have any.
    fn justified(&self, name: &str, consumer: &Consumer, wanted: Ending) -> Set {
        let (selections, events) =
            (self.selections(name, consumer), self.channels.get(&consumer.channel));
        let mut justified = Set::default();
        for (when, _, seqs) in consumer.excluded.iter().filter(|(_, ending, _)| *ending == wanted) {
            for seq in seqs {
                let content = events.and_then(|events| events.get(seq)).copied().map(Content::of);
                if content.is_none_or(|content| selections.allow(*when, &content, Some(wanted))) {
                    justified.insert(*seq);
                }
            }
        }
        justified
    }

    /// Checks that a durable consumer had a reason to settle each event.
    fn check_durable(&self, name: &str, consumer: &Consumer) -> Option<String> {
        let events = self.channels.get(&consumer.channel)?.range(consumer.after + 1..);
        let selections = self.selections(name, consumer);
        let filtered = self.justified(name, consumer, Ending::Filtered);
        let dead_lettered = self.justified(name, consumer, Ending::DeadLettered);
        let log_is_whole = self.log.iter().last().is_some_and(|last| self.log.len() >= last);
        let has_reason = |seq: u64, event: EventId| {
            let since = When::Since(self.published[&event].at);
            let may = |ending| selections.allow(since, &Content::of(event), Some(ending));
            let is_dead = consumer.dead.contains(seq);
            consumer.ended.contains(seq)
                || (is_dead && consumer.limited)
                || (!is_dead && (filtered.contains(seq) || !log_is_whole && may(Ending::Filtered)))
                || dead_lettered.contains(seq)
                || (!log_is_whole && may(Ending::DeadLettered))
        };
        let lost = events.filter(|(seq, event)| !has_reason(**seq, **event));
        let lost: Vec<u64> = lost.map(|(seq, _)| *seq).collect();
        let ledger = &consumer.ledger;
        let unread = ledger.dead_lettered.saturating_sub(consumer.dead.len());
        let unseen = if log_is_whole { 0 } else { ledger.expired + ledger.discarded };
        if lost.len() as u64 > unseen + if consumer.limited { unread } else { 0 } {
            let (count, named) = (lost.len(), &lost[..lost.len().min(NAMED)]);
            return Some(format!(
                "{count} events of {name} were settled as no filter in force allows, such as {named:?}"
            ));
        }
        let (counted, justified) = (ledger.filtered, filtered.len());
        (log_is_whole && counted > justified).then(|| {
            format!("{name} counts {counted} filtered, but only {justified} events did not pass")
        })
    }

    /// Checks that a plain subscriber left out no matching event.
    fn check_listener(&self, name: &str, consumer: &Consumer) -> Option<String> {
        let (events, listening) = (self.channels.get(&consumer.channel)?, &consumer.listening);
        let selections = self.selections(name, consumer);
        let is_lost = |(seq, event): &(&u64, &EventId)| {
            !listening.delivered.contains(**seq)
                && !self.published[*event].timed
                && selections.allow(When::Since(0), &Content::of(**event), None)
        };
        let attachments = listening.attachments.iter().flatten();
        let offered = attachments.flat_map(|(first, last)| events.range(first..=last));
        let lost: Vec<u64> = offered.filter(is_lost).map(|(seq, _)| *seq).collect();
        let (count, named) = (lost.len() as u64, &lost[..lost.len().min(NAMED)]);
        (count > listening.missed)
            .then(|| format!("{name} never got {count} matching events, such as {named:?}"))
    }
}

impl Listening {
    fn got(&mut self, seq: u64, timed: bool) {
        self.delivered.insert(seq);
        if let Some(range) = self.attachments.last_mut().filter(|_| !timed) {
            *range = Some(range.map_or((seq, seq), |(first, last)| (first, last.max(seq))));
        }
    }
}

impl Invariant for FilterExact {
    fn name(&self) -> &'static str {
        "filter-exact"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Publish { event, .. } if event & WITH_CONTENT != 0)
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let at = record.at;
        self.definitions.observe(at, &record.what);
        let consumers = &mut self.consumers;
        match &record.what {
            What::Publish { event, channel, asks, .. } if event & WITH_CONTENT != 0 => {
                let (channel, timed) = (channel.clone(), asks.ends() || asks.start_ms > 0);
                self.published.entry(*event).or_insert(Published { at, channel, timed });
            }
            What::Published { event, outcome: Outcome::Ok(Place { seq: seq @ 1.., .. }) } => {
                self.place(*event, *seq);
            }
            What::Subscribed { consumer, channel, after, max_deliveries, .. } => {
                let consumer = entry(consumers, consumer);
                (consumer.channel, consumer.after) = (channel.clone(), *after);
                consumer.limited = max_deliveries.is_some();
            }
            What::Filtering { consumer, channel, filter } => {
                let consumer = entry(consumers, consumer);
                (consumer.channel, consumer.filter) = (channel.clone(), Some(filter.clone()));
            }
            What::Attached { consumer } => {
                entry(consumers, consumer).listening.attachments.push(None);
            }
            What::Note { key, count, .. } if key == "gaps" => {
                entry(consumers, &record.by).listening.missed += count;
            }
            What::Delivered { .. } => return self.delivered(record),
            What::Settle { consumer, seqs, verdict: Verdict::Ack | Verdict::Terminate }
            | What::Judged { consumer, seqs, .. } => entry(consumers, consumer).ended.extend(seqs),
            What::DeadLetter { consumer, seq, .. } => {
                entry(consumers, consumer).dead.insert(*seq);
            }
            What::Excluded { index, consumer, ending, seqs } => {
                let when = When::Applying { index: *index, before: at };
                entry(consumers, consumer).excluded.push((when, *ending, seqs.clone()));
            }
            What::Committed { index, .. } => drop(self.log.insert(*index)),
            What::Status { outcome: Outcome::Ok(view), .. } if view.linearizable => {
                for proxy in view.channels.iter().flat_map(|channel| &channel.proxies) {
                    entry(consumers, &proxy.name).ledger.clone_from(proxy);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        let check = |(name, consumer): (&String, &Consumer)| match self.definitions.knows(name) {
            true if drained => self.check_durable(name, consumer),
            true => None,
            false => self.check_listener(name, consumer),
        };
        self.consumers.iter().filter_map(check).collect()
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        self.figures.clone().into_iter().collect()
    }
}

#[cfg(test)]
mod tests;
