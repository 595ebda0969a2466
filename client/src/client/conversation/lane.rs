//! The state of one lane: its queue of events, from `push` to the outcome of each.
//!
//! The client's knowledge of the lane's sequences, in order:
//!
//! ```text
//! answered │ accepted, place unknown │ outcome unknown │ certainly not accepted │ not given yet
//!          base                accepted_through  maybe_through             base + queue.len()
//! ```
//!
//! Opening the lane fences all earlier publishes, so none that was delayed can be accepted later.
//! The answer therefore lowers `maybe_through` to the last accepted sequence.
//!
//! When another handle of this client opens the lane, this one is fenced, and the answer to that
//! opening also resolves the events that this one sent.
//!
//! A publisher that repeats an earlier run knows less. Each sequence up to `earlier_through` was
//! either accepted or skipped, and only the server's answer to the repeat says which.

mod opening;
mod polls;

use std::collections::VecDeque;
use std::time::Duration;

pub use polls::PollToAnswer;
use polls::Polls;

use super::deadline::last_answer_wait;
use super::lane_flow::{Flow, Sent};
use crate::client::{AckRange, PublishOptions, PublishOutcome};
use crate::types::{Code, EventBytes, LaneId, Name, Rejection, limits};
use crate::wire::{AckRun, EventsBlock, EventsBlockBuilder, ExpiredOnArrival};

/// An idle open lane sends a keepalive at this interval, so that it does not expire.
const KEEPALIVE_EVERY: Duration = Duration::from_millis(limits::LANE_SPARE_MS / 2);

/// An event that waits for its answer.
#[derive(Debug)]
struct Pending {
    event: EventBytes,
    /// When the event began to wait.
    given: Duration,
    /// When the event times out.
    deadline: Duration,
    /// Whether it is in one batch with the event before it.
    continues_batch: bool,
}

/// A lane's id and current epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneIdentity {
    pub lane: LaneId,
    pub epoch: u32,
}

/// The next message of a lane.
#[derive(Debug, PartialEq, Eq)]
pub enum LaneOutput {
    Publish { identity: LaneIdentity, first_sequence: u64, events: EventsBlock },
    Skip { identity: LaneIdentity, through: u64 },
    Serve { identity: LaneIdentity },
    Polled { identity: LaneIdentity, poll: u32, count: u32 },
}

/// The client-side state of one lane.
#[derive(Debug)]
pub struct Lane {
    channel: Name,
    options: PublishOptions,
    /// Known since the lane was first opened.
    identity: Option<LaneIdentity>,
    /// Whether the channel had consumers when the lane was last opened.
    interest: bool,
    /// Whether the channel is best-effort.
    best_effort: bool,
    queue: VecDeque<Pending>,
    queue_bytes: usize,
    /// Sequence of the queue's front.
    base: u64,
    /// Highest sequence answered as accepted.
    accepted_high: u64,
    accepted_through: u64,
    maybe_through: u64,
    /// The highest sequence that had been sent when a retryable rejection last came.
    refused_through: u64,
    /// The lane's last sequence when this publisher first opened it.
    earlier_through: u64,
    /// The publishes in flight on the current connection.
    flow: Flow,
    /// When the lane last sent a message on the current connection.
    last_sent: Option<Duration>,
    /// The server's polls on the current connection.
    polls: Polls,
    /// Whether a permanently refused event fails the lane.
    ends_at_refusal: bool,
    /// Whether events for which the cluster has no room are refused instead of sent again.
    refuses_when_full: bool,
    /// Why the lane failed.
    failed: Option<Rejection>,
    /// Unreported outcomes, in lane order.
    reports: VecDeque<AckRange>,
    /// The latest report of expired events, with the count of all.
    pub(in crate::client) expired: Option<ExpiredOnArrival>,
    /// The spare lane to open in place of a new one.
    pub(super) spare: Option<LaneId>,
    /// Whether the application has asked for the lane's id, and so may open it again.
    pub(in crate::client) is_reserved: bool,
}

impl Lane {
    /// Creates an unopened lane.
    pub fn new(channel: Name, mut options: PublishOptions) -> Lane {
        options.in_flight_events = options.in_flight_events.clamp(1, limits::LANE_IN_FLIGHT_MAX);
        Lane {
            channel,
            options,
            identity: None,
            interest: true,
            best_effort: false,
            queue: VecDeque::new(),
            queue_bytes: 0,
            base: 1,
            accepted_high: 0,
            accepted_through: 0,
            maybe_through: 0,
            refused_through: 0,
            earlier_through: 0,
            flow: Flow::default(),
            last_sent: None,
            polls: Polls::default(),
            ends_at_refusal: false,
            refuses_when_full: false,
            failed: None,
            reports: VecDeque::new(),
            expired: None,
            spare: None,
            is_reserved: false,
        }
    }

    pub fn channel(&self) -> &Name {
        &self.channel
    }

    pub fn identity(&self) -> Option<LaneIdentity> {
        self.identity
    }

    /// Whether the channel had consumers when the lane was last opened.
    pub fn interest(&self) -> bool {
        self.interest
    }

    /// Whether the channel is best-effort.
    pub fn best_effort(&self) -> bool {
        self.best_effort
    }

    pub fn failed(&self) -> Option<&Rejection> {
        self.failed.as_ref()
    }

    /// Makes a permanently refused event fail the lane.
    pub fn end_at_refusal(&mut self) {
        self.ends_at_refusal = true;
    }

    /// Makes the lane refuse events for which the cluster has no room, instead of sending them again.
    pub fn refuse_when_full(&mut self) {
        self.refuses_when_full = true;
    }

    /// The sequence that the next queued event gets.
    pub fn next_sequence(&self) -> u64 {
        self.base + self.queue.len() as u64
    }

    /// The last sequence that the lane had when it was first opened.
    pub(in crate::client) fn earlier_through(&self) -> u64 {
        self.earlier_through
    }

    /// Gives up the sequences before this one, if no event is queued.
    pub(in crate::client) fn skip_to(&mut self, sequence: u64) {
        if self.queue.is_empty() {
            self.base = self.base.max(sequence);
        }
    }

    /// The retryable rejection that is holding up the lane, such as `channel_full`.
    pub fn hindrance(&self) -> Option<&Rejection> {
        self.flow.last_refusal()
    }

    /// The number of unanswered events.
    pub fn unanswered(&self) -> usize {
        self.queue.len()
    }

    /// Whether another event may be queued now. A single event may exceed the byte limit.
    pub fn has_room(&self) -> bool {
        self.queue.len() < self.options.in_flight_events
            && self.queue_bytes < self.options.in_flight_bytes
    }

    /// Queues an event and returns its sequence. The caller asked [`Self::has_room`], and the lane
    /// has been opened once and has not failed.
    pub fn push(&mut self, event: EventBytes, given: Duration, now: Duration) -> u64 {
        let sequence = self.next_sequence();
        self.queue_bytes += event.len();
        let deadline = match self.options.polled {
            true => Duration::MAX,
            false => now.saturating_add(self.options.deadline),
        };
        self.queue.push_back(Pending { event, given, deadline, continues_batch: false });
        sequence
    }

    /// Puts the newest event into one batch with the event before it.
    pub(in crate::client) fn continue_batch(&mut self) {
        if let Some(newest) = self.queue.back_mut() {
            newest.continues_batch = true;
        }
    }

    /// Takes the next unreported outcome.
    pub fn report(&mut self) -> Option<AckRange> {
        self.reports.pop_front()
    }

    /// Whether there are unreported outcomes.
    pub fn has_reports(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Handles a lost connection. Events in flight stay unknown until the lane is reopened.
    pub fn disconnected(&mut self) {
        self.polls.close();
        self.last_sent = None;
        let fatal = self.flow.close();
        if let Some(rejection) = fatal {
            self.fail(rejection);
        }
    }

    /// Like [`Self::say_at_most`], with frames of the usual size.
    #[cfg(test)]
    pub fn say(&mut self, now: Duration) -> Option<LaneOutput> {
        self.say_at_most(limits::FRAME_BYTES_TARGET, now)
    }

    /// The next message to send on the current connection. A frame is full at `frame_bytes`.
    pub(super) fn say_at_most(&mut self, frame_bytes: usize, now: Duration) -> Option<LaneOutput> {
        let identity = self.identity?;
        if let Some(said) = self.next_polled() {
            return Some(said);
        }
        if self.failed.is_some() || !self.flow.may_send(now) {
            return None;
        }
        if self.queue.is_empty() {
            return self.keepalive(identity, now);
        }
        if let Some(through) = self.flow.skip_before(self.base) {
            self.maybe_through = self.maybe_through.max(through);
            return Some(LaneOutput::Skip { identity, through });
        }
        let first_sequence = self.flow.cursor(self.base);
        let events = self.take_frame(first_sequence, frame_bytes, now);
        if events.count() == 0 {
            return None;
        }
        self.last_sent = Some(now);
        self.flow.sent(first_sequence, events.count());
        self.maybe_through = self.maybe_through.max(first_sequence + u64::from(events.count()) - 1);
        Some(LaneOutput::Publish { identity, first_sequence, events })
    }

    /// Keeps an idle lane from expiring, with a `Skip` that changes nothing.
    fn keepalive(&mut self, identity: LaneIdentity, now: Duration) -> Option<LaneOutput> {
        let last_sent = self.last_sent.get_or_insert(now);
        if now < *last_sent + KEEPALIVE_EVERY {
            return None;
        }
        *last_sent = now;
        let through = self.base - 1;
        self.maybe_through = self.maybe_through.max(through);
        Some(LaneOutput::Skip { identity, through })
    }

    /// Builds one frame of events, starting at `first`. A bridged event's waiting time is
    /// subtracted from its timeout.
    fn take_frame(&self, first: u64, frame_bytes: usize, now: Duration) -> EventsBlock {
        let start = first.saturating_sub(self.base) as usize;
        let most = self.flow.frame_room(first);
        let waiting = self.queue.range(start.min(self.queue.len())..).take(most);
        let mut block = EventsBlockBuilder::sized_for(waiting.clone().map(|next| &next.event));
        let mut bytes = 0;
        for pending in waiting {
            // An overdue event stays queued while an earlier one waits for its last answer.
            if bytes >= frame_bytes || !block.has_room(&pending.event) || pending.deadline <= now {
                break;
            }
            bytes += pending.event.len();
            if self.options.bridged {
                let waited = now.saturating_sub(pending.given).as_millis() as u64;
                block.push(&pending.event.clone().having_waited(waited));
            } else {
                block.push(&pending.event);
            }
        }
        block.finish()
    }

    /// Handles `PublishAck`: accepted runs in lane order, then possibly the rejection of the rest
    /// of one publish. An error is a protocol violation, and the connection must be dropped.
    pub fn answered(
        &mut self,
        runs: &[AckRun],
        refused: Option<Rejection>,
        now: Duration,
        pause: impl FnMut(u32) -> Duration,
    ) -> Result<(), &'static str> {
        for run in runs {
            self.flow.accepted(run)?;
            self.accepted(run);
        }
        if let Some(rejection) = refused {
            let rest = self.flow.refused_rest()?;
            self.refused(rest, rejection, now, pause);
        }
        self.apply_refusal();
        Ok(())
    }

    /// Reports accepted events at the front of the queue, ignoring those that already timed out.
    fn accepted(&mut self, run: &AckRun) {
        let end = run.first_sequence + u64::from(run.count);
        self.accepted_high = self.accepted_high.max(end - 1);
        if end <= self.base {
            return;
        }
        // Events behind a skipped one are accepted too, even new ones. They are resent after it.
        if run.first_sequence > self.base {
            self.accepted_through = self.accepted_through.max(end - 1);
            return;
        }
        let first = self.base.max(run.first_sequence);
        let offset = first - run.first_sequence;
        let first_seq = if run.first_seq == 0 { 0 } else { run.first_seq + offset };
        let fate = PublishOutcome::Accepted { first_seq, duplicate: run.duplicate };
        self.finish((end - first) as usize, fate);
    }

    /// Removes `count` events from the front of the queue and reports their outcome.
    fn finish(&mut self, count: usize, fate: PublishOutcome) {
        let count = count.min(self.queue.len());
        if count == 0 {
            return;
        }
        let gone = self.queue.drain(..count).map(|pending| pending.event.len()).sum::<usize>();
        self.queue_bytes -= gone;
        let report = AckRange { first_sequence: self.base, count: count as u32, fate };
        self.base += count as u64;
        self.reports.push_back(report);
    }

    /// Handles the rejection of the rest of a publish.
    fn refused(
        &mut self,
        rest: Sent,
        rejection: Rejection,
        now: Duration,
        mut pause: impl FnMut(u32) -> Duration,
    ) {
        if rejection.code == Code::OutOfSequence {
            let expected = rejection.expected.unwrap_or(rest.first_sequence);
            if expected <= self.accepted_high {
                let message = format!(
                    "the server expects lane sequence {expected} although {} was acknowledged",
                    self.accepted_high
                );
                return self.flow.fatal(Rejection::new(Code::StorageFailed, message));
            }
            if expected > rest.first_sequence {
                return self.skipped_earlier(rest, rejection);
            }
            return self.flow.out_of_sequence(expected, now, &mut pause);
        }
        match rejection.code {
            code if code.retryable() => {
                // A quota refuses for long. Resending all that waits would delay the connection's other lanes.
                if rejection.quota().is_some() && !self.refuses_when_full {
                    self.flow.narrow();
                }
                self.refused_through = self.maybe_through;
                self.flow.refused(rest.first_sequence, rejection, now, &mut pause);
            }
            Code::EventTooLarge | Code::BadRequest | Code::Echo => {
                // A filter's rejection names the event; others may concern any of the publish.
                let is_first = rejection.expected == Some(rest.first_sequence);
                let rest = if is_first { Sent { count: 1, ..rest } } else { rest };
                self.flow.refused_for_good(rest, rejection)
            }
            _ => self.flow.fatal(rejection),
        }
    }

    /// Handles the rejection of a publish whose first unanswered event an earlier run has skipped.
    fn skipped_earlier(&mut self, rest: Sent, rejection: Rejection) {
        let sequence = rest.first_sequence;
        let message = format!("sequence {sequence} was skipped earlier");
        let rejection = Rejection { message, ..rejection };
        // Later publishes get answers of their own, so only the rest of this one needs a rewind.
        if rest.count == 1 && sequence <= self.base && !self.flow.is_draining() {
            self.finish_through(sequence, PublishOutcome::Refused(rejection));
        } else {
            self.flow.refused_for_good(Sent { count: 1, ..rest }, rejection);
        }
        self.flow.expect_gap_after(sequence);
    }

    /// Applies a rejection once every publish in flight has been answered.
    fn apply_refusal(&mut self) {
        let Some(drained) = self.flow.drained() else { return };
        if drained.certain {
            // Everything sent was either accepted or refused, apart from the events that the server
            // had accepted earlier.
            let accepted = self.accepted_through.max(self.base - 1);
            self.maybe_through = self.maybe_through.min(accepted);
        }
        if let Some(rejection) = drained.fatal {
            return self.fail(rejection);
        }
        if let Some((sequence, rejection)) = drained.refused_event
            && sequence == self.base
        {
            self.finish(1, PublishOutcome::Refused(rejection.clone()));
            // A gap left by an earlier run cannot be filled, so failing would not help.
            if self.ends_at_refusal && rejection.code != Code::OutOfSequence {
                self.fail(rejection);
            }
        } else if self.refuses_when_full && drained.certain {
            self.refuse_hindered();
        }
    }

    /// Refuses the events that wait because the cluster has no room for them.
    fn refuse_hindered(&mut self) {
        let Some(hindrance) = self.hindrance().cloned() else { return };
        let is_within_batch = self.queue.front().is_some_and(|next| next.continues_batch);
        match hindrance.code {
            // A batch of several frames waits for a quota's rate once it has begun.
            Code::Overloaded if is_within_batch && hindrance.quota().is_some() => {}
            Code::TooManyTypes => self.refuse_batch(&hindrance),
            // A limit on subjects names its event.
            Code::ChannelFull if hindrance.expected.is_some() => self.refuse_batch(&hindrance),
            Code::ChannelFull | Code::Overloaded | Code::StorageFailed | Code::Suspended => {
                self.give_up(self.queue.len(), &hindrance);
            }
            _ => {}
        }
    }

    /// Refuses the first event and the rest of its batch. Later events go on at once, because their types
    /// or subjects may fit.
    fn refuse_batch(&mut self, reason: &Rejection) {
        let rest = self.queue.iter().skip(1).take_while(|next| next.continues_batch).count();
        self.give_up(self.queue.len().min(1 + rest), reason);
        self.flow.resume();
    }

    /// Fails the lane, and reports an outcome for every event without waiting for those in flight.
    pub fn fail(&mut self, rejection: Rejection) {
        self.flow.close();
        self.give_up(self.queue.len(), &rejection);
        self.failed = Some(rejection);
    }

    /// When the event at `place` in the queue is given up.
    fn give_up_at(&self, place: usize, pending: &Pending) -> Duration {
        let retried_through = self.refused_through.min(self.flow.in_flight_through());
        if self.base + place as u64 <= retried_through {
            pending.deadline.saturating_add(last_answer_wait(self.options.deadline))
        } else {
            pending.deadline
        }
    }

    /// Reports the events whose deadline has passed.
    pub fn tick(&mut self, now: Duration) {
        let is_due = |(place, pending): &(usize, &Pending)| self.give_up_at(*place, pending) <= now;
        let due = self.queue.iter().enumerate().take_while(is_due).count();
        if due > 0 {
            let reason = self.flow.last_refusal().cloned().unwrap_or_else(|| {
                let message = format!("no answer within {:?}", self.options.deadline);
                Rejection::new(Code::NoLeader, message)
                    .hint("check the cluster's status, or wait longer")
            });
            match self.options.ends_at_deadline {
                true => self.fail(reason),
                false => self.give_up(due, &reason),
            }
        }
    }

    /// Reports the first `count` events as far as their outcome is known: accepted, unknown, or
    /// refused for `reason`.
    pub fn give_up(&mut self, count: usize, reason: &Rejection) {
        let last = self.base + count as u64 - 1;
        let unknown = || PublishOutcome::Unknown(reason.clone());
        let accepted = PublishOutcome::Accepted { first_seq: 0, duplicate: true };
        self.finish_through(self.earlier_through.min(last), unknown());
        self.finish_through(self.accepted_through.min(last), accepted);
        self.finish_through(self.maybe_through.min(last), unknown());
        self.finish_through(last, PublishOutcome::Refused(reason.clone()));
    }

    fn finish_through(&mut self, last: u64, fate: PublishOutcome) {
        self.finish((last + 1).saturating_sub(self.base) as usize, fate);
    }

    /// When [`Self::tick`] or [`Self::say_at_most`] may have something to do again.
    pub fn wake_at(&self) -> Option<Duration> {
        let Some(front) = self.queue.front() else {
            return self
                .last_sent
                .filter(|_| self.failed.is_none())
                .map(|last_sent| last_sent + KEEPALIVE_EVERY);
        };
        let deadline = Some(self.give_up_at(0, front)).filter(|at| *at < Duration::MAX);
        deadline.into_iter().chain(self.flow.resume_at()).min()
    }

    /// Whether the lane has nothing to send, await or report until its next keepalive.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        let is_empty = self.queue.is_empty() && self.reports.is_empty() && !self.awaits();
        is_empty && !self.options.polled && self.wake_at().is_some_and(|at| at > now)
    }

    /// Whether the server owes an answer.
    pub fn awaits(&self) -> bool {
        self.flow.awaits()
    }
}
