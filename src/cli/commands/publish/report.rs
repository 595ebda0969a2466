//! Prints and counts the outcomes of published events.

use std::collections::VecDeque;
use std::io::Write;

use serde_json::json;

use super::form::Item;
use super::records::InputPosition;
use crate::args::Format;
use crate::client::{Ack, AckRange, PublishOutcome, Publisher};
use crate::support::exit::{Exit, Failure};
use crate::support::output;
use crate::types::{Code, EventBytes, LaneId, Rejection};

const LOOK_FIRST: &str = "the last attempt has no certain answer, so check the cluster's status, and \
    look for the event in the channel before you send it again; within dedup_window, an event \
    with an id is safe to repeat";

const RESCUE_ANEW: &str = "if they are needed once more, as after a second purge, save them with \
    another --from, such as --from 1, which makes them another rescue";

const RESCUE_THE_REST: &str = "an earlier run of this rescue did not have this event. Save the events \
    with another --from, such as this sequence, which makes them another rescue; then delete the lines \
    that earlier runs had, and publish the rest";

/// The outcomes of one run of `pub` or `serve`.
pub struct Report {
    format: Format,
    quiet: bool,
    pub lane: LaneId,
    best_effort: bool,
    acked: u64,
    refused: u64,
    unknown: u64,
    /// The acknowledged events that the cluster already had.
    duplicates: u64,
    /// Whether the summary tells new events from duplicates.
    pub is_rescue: bool,
    /// Whether the lane and its sequences come from the saved events, and not from the user.
    pub has_rescue_lane: bool,
    /// Records of the input that an earlier run published.
    pub skipped: u64,
    /// Rescued events that would have replaced a newer last value.
    pub left_out: u64,
    /// The reason for the current outage, if there is one.
    pub outage: Option<String>,
    /// Input positions of the unanswered events, in lane order.
    positions: VecDeque<InputPosition>,
    /// Why events were not accepted: the first failure per error code, or only the latest if the
    /// events have no input position.
    failures: Vec<Failure>,
    /// The code of a refusal whose retry got no answer.
    retried_code: Option<Code>,
    first_failed_line: Option<u64>,
    has_told_of_expiry: bool,
}

impl Report {
    /// Creates an empty report.
    pub fn new(format: Format, quiet: bool, publisher: &Publisher) -> Report {
        Report {
            format,
            quiet,
            lane: publisher.lane(),
            best_effort: publisher.is_best_effort(),
            acked: 0,
            refused: 0,
            unknown: 0,
            duplicates: 0,
            is_rescue: false,
            has_rescue_lane: false,
            skipped: 0,
            left_out: 0,
            outage: None,
            positions: VecDeque::new(),
            failures: Vec::new(),
            retried_code: None,
            first_failed_line: None,
            has_told_of_expiry: false,
        }
    }

    /// How many events have an answer.
    pub fn answered(&self) -> u64 {
        self.acked + self.refused + self.unknown
    }

    /// Whether an event was not accepted.
    pub fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    /// The input position of the oldest unanswered event.
    pub fn awaited(&self) -> Option<InputPosition> {
        self.positions.front().copied()
    }

    /// Records the positions of the events that are sent next, and returns the events.
    pub fn expect(&mut self, items: Vec<Item>) -> Vec<EventBytes> {
        let note = |Item { position, event, .. }| {
            self.positions.push_back(position);
            event
        };
        items.into_iter().map(note).collect()
    }

    /// Warns once that the cluster found events expired on arrival. It accepts those until its upgrade is finished.
    pub fn check_expired(&mut self, publisher: &Publisher) {
        if !self.has_told_of_expiry
            && let Some(expired) = publisher.expired_on_arrival()
        {
            self.has_told_of_expiry = true;
            eprintln!("warning: {expired}");
        }
    }

    /// Prints and counts outcomes.
    pub fn add(&mut self, ranges: &[AckRange]) {
        let mut out = std::io::stdout().lock();
        for range in ranges {
            let (count, position) = (u64::from(range.count), self.awaited());
            self.positions.drain(..self.positions.len().min(range.count as usize));
            match &range.fate {
                PublishOutcome::Accepted { first_seq, duplicate } => {
                    self.acked += count;
                    if *duplicate {
                        self.duplicates += count;
                    }
                    for i in (0..count).filter(|_| !self.quiet) {
                        // If the original sequence is no longer known, it is 0 for the whole range.
                        let seq = if *first_seq == 0 { 0 } else { first_seq + i };
                        let (lane, sequence) = (self.lane, range.first_sequence + i);
                        self.print(&mut out, Ack { lane, sequence, seq, duplicate: *duplicate });
                    }
                }
                PublishOutcome::Refused(rejection) => {
                    self.refused += count;
                    self.note_failure(position, false, rejection);
                }
                PublishOutcome::Unknown(rejection) => {
                    self.unknown += count;
                    self.note_failure(position, true, rejection);
                }
            }
        }
    }

    /// Prints and counts the acknowledgement of an event that was sent on another lane.
    pub fn add_ack(&mut self, ack: Ack) {
        self.acked += 1;
        if !self.quiet {
            self.print(&mut std::io::stdout(), ack);
        }
    }

    fn note_failure(
        &mut self,
        position: Option<InputPosition>,
        is_unknown: bool,
        rejection: &Rejection,
    ) {
        let mut failure = failure_of(rejection, is_unknown);
        let fate =
            if is_unknown { "may or may not have been published" } else { "was not published" };
        if failure.code != rejection.code.as_str() {
            self.retried_code = Some(rejection.code);
        }
        if self.has_rescue_lane && rejection.code == Code::OutOfSequence {
            failure.hint = RESCUE_THE_REST.into();
        }
        if self.has_rescue_lane && rejection.code == Code::LaneFenced {
            failure.hint = "an erasure or another run has stopped this rescue; repeat it".into();
        }
        if let (Code::NoLeader, Some(outage)) = (rejection.code, &self.outage) {
            failure.message = format!("{} ({outage})", failure.message);
        }
        match position {
            None => {
                if is_unknown {
                    failure.message = format!("an event {fate}: {}", failure.message);
                }
                self.failures = vec![failure];
            }
            Some(_) if self.has_failure_like(&failure) => {}
            Some(position) => {
                // Every failure ends the run, except a gap that an earlier run left in the lane.
                let ends = rejection.code != Code::OutOfSequence;
                let end = if ends { ", which ends the run" } else { "" };
                failure.message = format!("{position} {fate}{end}: {}", failure.message);
                self.first_failed_line.get_or_insert(position.line);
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
                let note = if duplicate { ", duplicate" } else { "" };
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

    /// Prints the failures and the summary line, and returns the exit code.
    pub fn end(mut self, outcome: Result<(), Failure>) -> Exit {
        // The failure of a lane is usually also the answer to its last events.
        if let Err(failure) = outcome
            && !self.has_failure_like(&failure)
            && self.retried_code.is_none_or(|code| code.as_str() != failure.code)
        {
            self.failures.push(failure);
        }
        self.failures.iter().for_each(|failure| failure.print(self.format));
        self.print_counts();
        if self.has_rescue_lane && self.duplicates > 0 && self.duplicates == self.answered() {
            let events = output::events(self.duplicates);
            let message =
                format!("this run did not add {events} that the cluster had accepted before");
            output::warn(&message, RESCUE_ANEW);
        }
        match self.failures.last() {
            _ if self.unknown > 0 => Exit::Unknown,
            Some(failure) => failure.exit,
            None => Exit::Ok,
        }
    }

    fn print_counts(&self) {
        let Report { acked, refused, unknown, duplicates, skipped, left_out, .. } = *self;
        let new = acked - duplicates;
        let mut counts = format!("{acked} acked, {refused} refused, {unknown} unknown");
        if self.is_rescue {
            counts = format!("{counts}; {new} new, {duplicates} published before");
        }
        match self.format {
            Format::Table if skipped > 0 => {
                output::say(format_args!("{counts}; {skipped} skipped as published before"));
            }
            Format::Table if left_out > 0 => {
                output::say(format_args!("{counts}; {left_out} left out to keep newer values"));
            }
            Format::Table if self.answered() == 1 && !self.quiet && !self.is_rescue => {}
            Format::Table => output::say(counts),
            _ => {
                let reliability = if self.best_effort { "best_effort" } else { "persistent" };
                let mut line = json!({
                    "acked": acked,
                    "refused": refused,
                    "unknown": unknown,
                    "reliability": reliability,
                });
                if self.is_rescue {
                    line["new"] = new.into();
                    line["published_before"] = duplicates.into();
                }
                if skipped > 0 {
                    line["skipped"] = skipped.into();
                }
                if left_out > 0 {
                    line["left_out"] = left_out.into();
                }
                if let Some(number) = self.first_failed_line {
                    line["first_failed_line"] = number.into();
                }
                output::say(line);
            }
        }
    }
}

/// If the outcome is unknown, the rejection may be that of an earlier attempt. Its code and its hint would say that
/// the event was refused, and can be sent again.
fn failure_of(rejection: &Rejection, is_unknown: bool) -> Failure {
    let failure = Failure::from(rejection.clone());
    if !is_unknown || !failure.retryable {
        return failure;
    }
    let failure = failure.hint(LOOK_FIRST);
    if failure.exit != Exit::Refused {
        return failure;
    }
    Failure { exit: Exit::Unknown, retryable: false, cause: None, ..failure.code("unknown") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unanswered_retry_does_not_have_the_code_of_the_earlier_refusal() {
        for (code, is_unknown, shown, retryable) in [
            (Code::ChannelFull, false, "channel_full", true),
            (Code::ChannelFull, true, "unknown", false),
            (Code::TenureLost, true, "tenure_lost", true),
            (Code::LaneFenced, true, "lane_fenced", false),
        ] {
            let failure = failure_of(&Rejection::new(code, "a reason"), is_unknown);
            assert_eq!((failure.code.as_str(), failure.retryable), (shown, retryable));
        }
    }
}
