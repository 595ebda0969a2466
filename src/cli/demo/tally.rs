//! Counts the demo's acknowledged events and their deliveries to each consumer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use roaring::RoaringTreemap;
use serde::Serialize;

use super::alerts::AlertReport;
use super::job::JobReport;
use crate::types::Seq;

/// One consumer's view of the run.
#[derive(Debug, Default)]
pub struct Received {
    seen: RoaringTreemap,
    duplicates: u64,
    unmarked_duplicates: u64,
}

impl Received {
    /// Notes a delivery. `marked`: the delivery itself said that it may not be the first.
    pub fn note(&mut self, seq: Seq, marked: bool) {
        if self.seen.insert(seq) {
            return;
        }
        self.duplicates += 1;
        self.unmarked_duplicates += u64::from(!marked);
    }

    /// Deliveries of events that had been delivered before.
    pub fn duplicates(&self) -> u64 {
        self.duplicates
    }

    /// Duplicates that were not marked as possible redeliveries.
    pub fn unmarked_duplicates(&self) -> u64 {
        self.unmarked_duplicates
    }

    /// Different events received.
    pub fn distinct(&self) -> u64 {
        self.seen.len()
    }
}

/// The counts of the whole run.
#[derive(Debug, Default)]
pub struct Tally {
    acked: RoaringTreemap,
    pub unknown: u64,
    pub refused: u64,
    pub received: BTreeMap<String, Received>,
    /// The acknowledged events that should pass the filter, by the supplier's own arithmetic.
    pub matching: RoaringTreemap,
    /// What the consumer with the filter received.
    pub filtered: Received,
    pub kills: u64,
    pub failover_ms: Vec<u64>,
    last_ack: Option<Instant>,
    /// The longest time between two acknowledgements since it was last taken.
    longest_gap: Duration,
}

/// The closing report. Its JSON is a stable interface.
#[derive(Debug, Serialize)]
pub struct Report {
    pub acked: u64,
    pub unknown: u64,
    pub refused: u64,
    /// Different events that each consumer received.
    pub delivered: BTreeMap<String, u64>,
    /// Acknowledged but not delivered, summed over consumers.
    pub lost: u64,
    pub duplicates: u64,
    pub unmarked_duplicates: u64,
    pub kills: u64,
    /// From each SIGKILL to the next acknowledged publish.
    pub failover_ms: Vec<u64>,
    /// Whether all nodes have equal state and their ledgers add up.
    pub audit_equal: bool,
    pub alerts: AlertReport,
    pub slow_job: JobReport,
    pub filtered: FilterReport,
    pub servers: Vec<String>,
}

/// What the consumer with the filter received; part of the closing report.
#[derive(Debug, Serialize)]
pub struct FilterReport {
    /// Different events that it received.
    pub delivered: u64,
    /// Acknowledged events that match, and that it did not receive.
    pub missing: u64,
    /// Acknowledged events that do not match, and that it received.
    pub unexpected: u64,
}

impl FilterReport {
    /// Whether it received exactly the matching events.
    pub fn is_exact(&self) -> bool {
        self.missing == 0 && self.unexpected == 0
    }
}

impl Tally {
    /// Notes an acknowledged event.
    pub fn ack(&mut self, seq: Seq) {
        self.acked.insert(seq);
        self.longest_gap = self.take_gap();
        self.last_ack = Some(Instant::now());
    }

    /// The longest time without an acknowledgement since the last call, which may still last.
    pub fn take_gap(&mut self) -> Duration {
        let current = self.last_ack.map(|at| at.elapsed()).unwrap_or_default();
        std::mem::take(&mut self.longest_gap).max(current)
    }

    /// What each consumer has received.
    pub fn consumers(&self) -> impl Iterator<Item = &Received> {
        self.received.values().chain([&self.filtered])
    }

    pub fn acked(&self) -> u64 {
        self.acked.len()
    }

    /// Acknowledged events that have not reached a consumer yet, summed over consumers.
    pub fn missing(&self) -> u64 {
        let unfiltered: u64 = self.received.values().map(|r| (&self.acked - &r.seen).len()).sum();
        unfiltered + self.filter_report().missing
    }

    pub fn filter_report(&self) -> FilterReport {
        let seen = &self.filtered.seen;
        FilterReport {
            delivered: seen.len(),
            missing: (&self.matching - seen).len(),
            unexpected: ((seen & &self.acked) - &self.matching).len(),
        }
    }

    /// The report on what happened so far.
    pub fn report(&self, audit_equal: bool, alerts: AlertReport, servers: Vec<String>) -> Report {
        Report {
            acked: self.acked(),
            unknown: self.unknown,
            refused: self.refused,
            delivered: self.received.iter().map(|(n, r)| (n.clone(), r.distinct())).collect(),
            lost: self.missing(),
            duplicates: self.consumers().map(|r| r.duplicates).sum(),
            unmarked_duplicates: self.consumers().map(|r| r.unmarked_duplicates).sum(),
            kills: self.kills,
            failover_ms: self.failover_ms.clone(),
            audit_equal,
            alerts,
            slow_job: JobReport::default(),
            filtered: self.filter_report(),
            servers,
        }
    }
}

impl Report {
    /// Whether nothing was lost, all requested kills happened, duplicates were marked, the nodes
    /// agree, and the alerts and the filter passed their checks.
    pub fn passed(&self, kills_asked: u64) -> bool {
        self.lost == 0
            && self.acked > 0
            && self.kills >= kills_asked
            && self.unmarked_duplicates == 0
            && self.audit_equal
            && self.alerts.passed()
            && self.filtered.is_exact()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alerts() -> AlertReport {
        let (dead_letter, priorities) = (Some("poison".into()), vec![4, 3]);
        AlertReport { priorities, in_order: true, processed: 19, dead_letter }
    }

    #[test]
    fn alerts_out_of_order_or_without_a_dead_letter_are_seen() {
        assert!(alerts().passed());
        assert!(!AlertReport { in_order: false, ..alerts() }.passed());
        assert!(!AlertReport { dead_letter: None, ..alerts() }.passed());
        assert!(!AlertReport { processed: 18, ..alerts() }.passed());
    }

    fn tally() -> Tally {
        let mut tally = Tally::default();
        tally.received.insert("a".into(), Received::default());
        tally.received.insert("b".into(), Received::default());
        tally
    }

    #[test]
    fn a_lost_event_is_seen() {
        let mut tally = tally();
        (1..=3).for_each(|seq| tally.ack(seq));
        (1..=3).for_each(|seq| tally.received.get_mut("a").unwrap().note(seq, false));
        (2..=9).for_each(|seq| tally.received.get_mut("b").unwrap().note(seq, false));
        assert_eq!(tally.missing(), 1);
        assert!(!tally.report(true, alerts(), vec![]).passed(0));
        tally.received.get_mut("b").unwrap().note(1, false);
        assert!(tally.report(true, alerts(), vec![]).passed(0));
        assert!(!tally.report(true, alerts(), vec![]).passed(1), "a kill that did not happen");
    }

    #[test]
    fn the_filtered_consumer_must_get_exactly_the_matching_events() {
        for (received, exact) in [(&[2][..], true), (&[], false), (&[2, 3], false)] {
            let mut tally = Tally::default();
            (1..=3).for_each(|seq| tally.ack(seq));
            tally.matching.insert(2);
            received.iter().for_each(|seq| tally.filtered.note(*seq, false));
            assert_eq!(tally.report(true, alerts(), vec![]).passed(0), exact, "{received:?}");
        }
    }

    #[test]
    fn duplicates_must_be_marked() {
        let mut tally = tally();
        let a = tally.received.get_mut("a").unwrap();
        [(1, false), (1, true), (1, false)].into_iter().for_each(|(s, m)| a.note(s, m));
        let report = tally.report(true, alerts(), vec![]);
        assert_eq!((report.duplicates, report.unmarked_duplicates), (2, 1));
    }
}
