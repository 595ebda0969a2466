//! Prints and counts what became of published events.

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;

use super::form::Item;
use super::records::Place;
use super::times;
use crate::cli::args::Format;
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::output;
use crate::client::{Ack, AckRange, PublishOutcome, Publisher};
use crate::types::{Code, EventBytes, EventQos, LaneId, Rejection};

/// Prints answers and counts them.
pub struct Report {
    format: Format,
    quiet: bool,
    lane: LaneId,
    best_effort: bool,
    acked: u64,
    refused: u64,
    unknown: u64,
    /// Records of the input that an earlier run published.
    pub skipped: u64,
    /// The timeout of events that have none of their own, if it is known.
    pub inherited_timeout_ms: u64,
    /// Why there is no connection, while there is none.
    pub outage: Option<String>,
    /// Where the events without an answer were in the input, in lane order.
    places: VecDeque<Place>,
    /// Why events were not accepted: the first of the input for each reason, or else the last.
    failures: Vec<Failure>,
    first_failed_line: Option<u64>,
    warned: BTreeSet<&'static str>,
}

impl Report {
    /// Nothing was answered yet.
    pub fn new(format: Format, quiet: bool, publisher: &Publisher) -> Report {
        Report {
            format,
            quiet,
            lane: publisher.lane(),
            best_effort: publisher.is_best_effort(),
            acked: 0,
            refused: 0,
            unknown: 0,
            skipped: 0,
            inherited_timeout_ms: 0,
            outage: None,
            places: VecDeque::new(),
            failures: Vec::new(),
            first_failed_line: None,
            warned: BTreeSet::new(),
        }
    }

    /// How many events have an answer.
    pub fn answered(&self) -> u64 {
        self.acked + self.refused + self.unknown
    }

    /// Where the oldest event without an answer was in the input.
    pub fn awaited(&self) -> Option<Place> {
        self.places.front().copied()
    }

    /// Notes the places of events that go to the lane next, and returns the events.
    pub fn expect(&mut self, items: Vec<Item>) -> Vec<EventBytes> {
        let note = |Item { place, event }| {
            self.check_times(&event, Some(place));
            self.places.push_back(place);
            event
        };
        items.into_iter().map(note).collect()
    }

    /// Warns of times that cannot work, once for each cause.
    pub fn check_times(&mut self, event: &EventBytes, place: Option<Place>) {
        let qos = event.qos();
        if matches!(qos, EventQos { start_ms: 0, stop_ms: 0, .. }) {
            return;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let warning = times::warning(qos, self.inherited_timeout_ms, now.as_millis() as u64);
        match (warning.filter(|warning| self.warned.insert(warning)), place) {
            (Some(warning), Some(place)) => {
                eprintln!("warning: {place} (and later events like it): {warning}")
            }
            (Some(warning), None) => eprintln!("warning: {warning}"),
            (None, _) => {}
        }
    }

    /// Prints answers.
    pub fn add(&mut self, ranges: &[AckRange]) {
        let mut out = std::io::stdout().lock();
        for range in ranges {
            let (count, place) = (u64::from(range.count), self.awaited());
            self.places.drain(..self.places.len().min(range.count as usize));
            match &range.fate {
                PublishOutcome::Accepted { first_seq, duplicate } => {
                    self.acked += count;
                    for i in (0..count).filter(|_| !self.quiet) {
                        // A place that is forgotten is 0 for all of them.
                        let seq = if *first_seq == 0 { 0 } else { first_seq + i };
                        let (lane, sequence) = (self.lane, range.first_sequence + i);
                        self.print(&mut out, Ack { lane, sequence, seq, duplicate: *duplicate });
                    }
                }
                PublishOutcome::Refused(rejection) => {
                    self.refused += count;
                    self.note_failure(place, "was not published", rejection);
                }
                PublishOutcome::Unknown(rejection) => {
                    self.unknown += count;
                    self.note_failure(place, "may or may not have been published", rejection);
                }
            }
        }
    }

    /// Prints the answer to an event that went by another lane.
    pub fn add_ack(&mut self, ack: Ack) {
        self.acked += 1;
        if !self.quiet {
            self.print(&mut std::io::stdout(), ack);
        }
    }

    fn note_failure(&mut self, place: Option<Place>, fate: &str, rejection: &Rejection) {
        let mut failure = Failure::from(rejection.clone());
        if let (Code::NoLeader, Some(outage)) = (rejection.code, &self.outage) {
            failure.message = format!("{} ({outage})", failure.message);
        }
        match place {
            None => self.failures = vec![failure],
            Some(_) if self.has_failure_like(&failure) => {}
            Some(place) => {
                // Only a gap that an earlier run left in the lane does not end this one.
                let ends = rejection.code != Code::OutOfSequence;
                let end = if ends { ", which ends the run" } else { "" };
                failure.message = format!("{place} {fate}{end}: {}", failure.message);
                self.first_failed_line.get_or_insert(place.line);
                self.failures.push(failure);
            }
        }
    }

    fn has_failure_like(&self, failure: &Failure) -> bool {
        self.failures.iter().any(|known| known.code == failure.code)
    }

    fn print(&self, out: &mut impl Write, Ack { lane, sequence, seq, duplicate }: Ack) {
        // A closed stdout (`| head`) is no reason to stop publishing.
        let _ = match self.format {
            Format::Table => {
                let note = if duplicate { ", was there already" } else { "" };
                writeln!(out, "accepted as {seq} (lane {lane}, sequence {sequence}{note})")
            }
            _ => {
                let lane = lane.to_string();
                let line =
                    json!({"seq": seq, "lane": lane, "sequence": sequence, "duplicate": duplicate});
                writeln!(out, "{line}")
            }
        };
    }

    /// Prints why events were not accepted or the run ended early, and then the closing line.
    pub fn end(mut self, outcome: Result<(), Failure>) -> Exit {
        // The failure of a lane is usually also the answer to its last events.
        if let Some(failure) = outcome.err().filter(|failure| !self.has_failure_like(failure)) {
            self.failures.push(failure);
        }
        self.failures.iter().for_each(|failure| failure.print(self.format));
        self.print_counts();
        match self.failures.last() {
            _ if self.unknown > 0 => Exit::Unknown,
            Some(failure) => failure.exit,
            None => Exit::Ok,
        }
    }

    fn print_counts(&self) {
        let Report { acked, refused, unknown, skipped, .. } = *self;
        let counts = format!("{acked} acked, {refused} refused, {unknown} unknown");
        match self.format {
            Format::Table if skipped > 0 => {
                output::say(format_args!("{counts}; {skipped} skipped as published before"));
            }
            Format::Table if self.answered() == 1 && !self.quiet => {}
            Format::Table => output::say(counts),
            _ => {
                let reliability = if self.best_effort { "best_effort" } else { "persistent" };
                let mut line = json!({
                    "acked": acked,
                    "refused": refused,
                    "unknown": unknown,
                    "reliability": reliability,
                });
                if skipped > 0 {
                    line["skipped"] = skipped.into();
                }
                if let Some(number) = self.first_failed_line {
                    line["first_failed_line"] = number.into();
                }
                output::say(line);
            }
        }
    }
}
