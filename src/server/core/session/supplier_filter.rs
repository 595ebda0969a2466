//! Applies the filter of a supplier admin to the publishes of its lanes.
//!
//! Such publishes wait in the session's queue, and are evaluated one at a time on a blocking
//! thread. The events before the first that does not pass are proposed, and the rest is refused.
//! A refusal consumes no sequence: the client skips the event and resends those after it.
//!
//! Invariants:
//! - A lane's publishes and skips are proposed in the order of their arrival.
//! - A sequence that the lane is past is not evaluated, so a repeat gets its original answer.
//! - Publishes of a lane without a filter do not wait.

use std::collections::VecDeque;
use std::sync::Arc;

use super::protocol::Session;
use super::view::{SupplierFilterView, View};
use crate::core::filter::{Filter, Origin, Subject};
use crate::core::machine::{Publish, Published};
use crate::types::{Code, EventBytes, Name, Rejection, advice};
use crate::wire::{EventsBlock, Skip};

/// The publishes that wait for evaluation, and the skips that arrived behind them.
#[derive(Debug, Default)]
pub(super) struct FilterQueue {
    waiting: VecDeque<Queued>,
    /// Whether the first publish is being evaluated.
    is_evaluating: bool,
}

#[derive(Debug)]
enum Queued {
    Publish(Checked),
    Skip(Skip),
}

/// A valid publish that has its place among the lane's answers.
#[derive(Debug)]
pub(super) struct Checked {
    pub publish: Publish,
    pub block: EventsBlock,
    pub ticket: u64,
}

/// A lane's state with regard to its admin's filter.
#[derive(Debug, Default)]
pub(super) struct LaneFilter {
    /// The filter's text, and the result of parsing it.
    parsed: Option<(String, Arc<Filter>)>,
    /// The number of the lane's messages in the queue.
    queued: usize,
    /// The sequence of a refused event, until the client skips or resends it.
    refused: Option<u64>,
}

/// The evaluation of one publish, to be run on a blocking thread.
#[derive(Debug)]
pub(super) struct EvaluationJob {
    filter: Arc<Filter>,
    admin: Name,
    origin: Origin,
    block: EventsBlock,
    /// The number of leading events that the lane is already past.
    repeated: usize,
}

/// The first event of a publish that does not pass.
#[derive(Debug)]
pub(super) struct Failure {
    /// Its position in the publish.
    position: u32,
    rejection: Rejection,
}

impl EvaluationJob {
    /// Evaluates the events up to the first that does not pass.
    pub fn run(self) -> Option<Failure> {
        let mut events = (0..).zip(self.block.events()).skip(self.repeated);
        events.find_map(|(position, event)| {
            let rejection = check_event(&self.filter, &self.admin, &event, &self.origin).err()?;
            Some(Failure { position, rejection })
        })
    }
}

/// Refuses an event that does not pass the filter of a supplier admin.
pub(super) fn check_event(
    filter: &Filter,
    admin: &Name,
    event: &EventBytes,
    origin: &Origin,
) -> Result<(), Rejection> {
    let Some(mismatch) = filter.explain(&Subject::new(event, origin, 0)) else { return Ok(()) };
    let message =
        format!("the event does not pass the filter of supplier admin '{admin}': {mismatch}");
    Err(Rejection::new(Code::BadRequest, message).hint(concat!(
        "correct the event, or change the filter with ",
        advice!(filter_of_suppliers)
    )))
}

impl LaneFilter {
    fn parse(&mut self, text: String) -> Result<Arc<Filter>, Rejection> {
        if let Some((_, filter)) = self.parsed.as_ref().filter(|(known, _)| *known == text) {
            return Ok(filter.clone());
        }
        let filter = Arc::new(Filter::parse_unchecked(&text)?);
        self.parsed = Some((text, filter.clone()));
        Ok(filter)
    }
}

impl Session {
    /// Proposes a publish, or queues it for evaluation.
    pub(super) fn filter_publish(&mut self, checked: Checked, view: &impl View) {
        let Some(lane) = self.lanes.get_mut(&checked.publish.lane) else { return };
        if lane.filter.queued == 0 && view.supplier_filter(lane.id).is_none() {
            lane.filter.refused = None;
            return self.propose_publish(checked.publish, checked.ticket);
        }
        lane.filter.queued += 1;
        self.publish_bytes += checked.publish.events.len();
        self.filter_queue.waiting.push_back(Queued::Publish(checked));
    }

    /// Proposes a skip, or queues it behind its lane's publishes.
    pub(super) fn filter_skip(&mut self, skip: Skip) {
        match self.lanes.get_mut(&skip.lane).filter(|lane| lane.epoch == skip.epoch) {
            Some(lane) if lane.filter.queued > 0 => {
                lane.filter.queued += 1;
                self.requests += 1;
                self.filter_queue.waiting.push_back(Queued::Skip(skip));
            }
            _ => self.release_skip(skip),
        }
    }

    fn release_skip(&mut self, skip: Skip) {
        if let Some(lane) = self.lanes.get_mut(&skip.lane) {
            lane.filter.refused = None;
        }
        self.propose_skip(skip);
    }

    /// Works through the queue until a publish needs evaluation. The result of the job goes to
    /// [`Session::on_evaluated`]; no other job is returned before that.
    pub(super) fn next_evaluation(&mut self, view: &impl View) -> Option<EvaluationJob> {
        while !self.filter_queue.is_evaluating {
            let step = match self.filter_queue.waiting.front()? {
                Queued::Publish(Checked { publish, block, .. }) => {
                    let (publish, block) = (publish.clone(), block.clone());
                    self.next_step(&publish, block, view)
                }
                Queued::Skip(_) => Step::Release(None),
            };
            match step {
                Step::Wait => break,
                Step::Release(failure) => self.release_first(failure),
                Step::Evaluate(job) => {
                    self.filter_queue.is_evaluating = true;
                    return Some(job);
                }
            }
        }
        None
    }

    /// Handles the result of the job from [`Session::next_evaluation`].
    pub(super) fn on_evaluated(&mut self, failure: Option<Failure>) {
        self.filter_queue.is_evaluating = false;
        self.release_first(failure);
    }

    /// Decides on the first publish of the queue.
    fn next_step(&mut self, publish: &Publish, block: EventsBlock, view: &impl View) -> Step {
        let refuse = |rejection| Step::Release(Some(Failure { position: 0, rejection }));
        let first = publish.first_sequence;
        let Some(lane) = self.lanes.get_mut(&publish.lane).filter(|l| l.epoch == publish.epoch)
        else {
            return Step::Release(None);
        };
        // The machine would answer the same, after an evaluation and a log entry.
        if let Some(expected) = lane.filter.refused.filter(|refused| *refused < first) {
            return refuse(Rejection::out_of_sequence(first, expected));
        }
        lane.filter.refused = None;
        if lane.may_be_proposed(first) {
            return Step::Wait;
        }
        let Some(found) = view.supplier_filter(publish.lane) else { return Step::Release(None) };
        let SupplierFilterView { expression, admin, channel, next_sequence } = found;
        let filter = match lane.filter.parse(expression) {
            Ok(filter) => filter,
            Err(rejection) => return refuse(rejection),
        };
        let origin = Origin::new(self.params.home, &channel, publish.channel);
        let repeated = next_sequence.saturating_sub(first).min(u64::from(publish.count)) as usize;
        Step::Evaluate(EvaluationJob { filter, admin, origin, block, repeated })
    }

    /// Takes the first message from the queue and proposes it, up to `failure` if it is a publish.
    fn release_first(&mut self, failure: Option<Failure>) {
        let Some(first) = self.filter_queue.waiting.pop_front() else { return };
        let (id, epoch) = match &first {
            Queued::Publish(Checked { publish, .. }) => {
                self.publish_bytes -= publish.events.len();
                (publish.lane, publish.epoch)
            }
            Queued::Skip(skip) => {
                self.requests -= 1;
                (skip.lane, skip.epoch)
            }
        };
        let lane = self.lanes.get_mut(&id).filter(|lane| lane.epoch == epoch);
        let is_current = lane.map(|lane| lane.filter.queued -= 1).is_some();
        match (first, failure) {
            (Queued::Skip(skip), _) => self.release_skip(skip),
            // The lane was opened again, which has fenced this publish.
            (Queued::Publish(_), _) if !is_current => {}
            (Queued::Publish(checked), None) => {
                self.propose_publish(checked.publish, checked.ticket)
            }
            (Queued::Publish(checked), Some(failure)) => self.refuse_rest(checked, failure),
        }
    }

    /// Proposes the events before the failure, and refuses the others.
    fn refuse_rest(&mut self, checked: Checked, failure: Failure) {
        let Checked { publish, block, ticket } = checked;
        let Failure { position, mut rejection } = failure;
        let Some(lane) = self.lanes.get_mut(&publish.lane) else { return };
        if !rejection.code.retryable() {
            // This tells the client which event of the publish is meant.
            rejection.expected = Some(publish.first_sequence + u64::from(position));
            lane.filter.refused = rejection.expected;
            if let Some(member) = self.params.member {
                self.refusals.count(member, &rejection);
            }
        }
        lane.refuse_rest(ticket, rejection);
        if position == 0 {
            lane.answer(ticket, Published::default());
            self.answered.insert(publish.lane);
        } else {
            let events = block.first(position).into_bytes();
            self.propose_publish(Publish { count: position, events, ..publish }, ticket);
        }
    }
}

/// What to do with the first message of the queue.
enum Step {
    /// It repeats sequences whose outcome is not known yet.
    Wait,
    Evaluate(EvaluationJob),
    Release(Option<Failure>),
}
