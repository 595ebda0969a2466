//! The types and filters that select the events of one consumer.

use std::sync::OnceLock;

use super::eval::{Evaluator, Fault};
use super::value::{Scalar, shorten};
use super::{Filter, Mismatch, ParseError, Subject};
use crate::types::{EventType, FilterError, Interest, OnFilterError, Seq, limits};

/// The steps of matching one type pattern.
const PATTERN_STEPS: usize = 32;

/// The interest of a consumer, ready for evaluation.
///
/// An event is tested against the admin's types, the consumer's own types, the admin's filter and
/// the own filter, in that order. The first that it does not pass decides.
#[derive(Debug)]
pub struct Selector {
    interest: Interest,
    on_error: OnFilterError,
    filters: OnceLock<Result<Vec<Stage>, ParseError>>,
}

/// One of the filters of a selector.
#[derive(Debug)]
pub(super) struct Stage {
    pub filter: Filter,
    of_admin: bool,
}

/// The reason why a selector does not select an event.
#[derive(Debug, Clone, PartialEq)]
pub struct Exclusion {
    /// Whether the admin's subscription decided, and not the consumer's own.
    pub of_admin: bool,
    /// The part of that subscription that decided.
    pub cause: Cause,
}

/// The part of a subscription that excludes an event.
#[derive(Debug, Clone, PartialEq)]
pub enum Cause {
    /// The event has this type, which no pattern matches.
    Type(EventType),
    /// The event does not pass the filter, or its evaluation failed.
    Filter(Mismatch),
}

/// A failed evaluation, not yet put into words.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failure<'f> {
    stage: &'f Stage,
    fault: Fault<'f>,
}

impl Selector {
    /// Creates a selector. Its filters are parsed when they are first needed.
    pub fn new(interest: Interest, on_error: OnFilterError) -> Selector {
        Selector { interest, on_error, filters: OnceLock::new() }
    }

    /// The types and filters.
    pub fn interest(&self) -> &Interest {
        &self.interest
    }

    /// What becomes of an event whose evaluation fails.
    pub fn on_error(&self) -> OnFilterError {
        self.on_error
    }

    /// Says why an event is not selected; `None` if it is. A failed evaluation is a reason, whatever
    /// [`Selector::on_error`] makes of it.
    pub fn explain(&self, subject: &Subject) -> Result<Option<Exclusion>, ParseError> {
        let stages = self.stages().map_err(ParseError::clone)?;
        for (of_admin, part) in [(true, &self.interest.admin), (false, &self.interest.own)] {
            if !part.wants(subject.event_type()) {
                let cause = Cause::Type(subject.event_type().into());
                return Ok(Some(Exclusion { of_admin, cause }));
            }
        }
        Ok(stages.iter().find_map(|Stage { filter, of_admin }| {
            Some(Exclusion { of_admin: *of_admin, cause: Cause::Filter(filter.explain(subject)?) })
        }))
    }

    /// The filters in the order of their evaluation. They are not checked as at their definition,
    /// so that a stricter build still evaluates what an earlier one accepted.
    pub(super) fn stages(&self) -> Result<&[Stage], &ParseError> {
        let parse = || {
            let parts = [(true, &self.interest.admin), (false, &self.interest.own)];
            let texts = parts.into_iter().filter_map(|(admin, part)| Some((admin, part.filter()?)));
            let stage =
                |(of_admin, text)| Ok(Stage { filter: Filter::parse_unchecked(text)?, of_admin });
            texts.map(stage).collect()
        };
        self.filters.get_or_init(parse).as_deref()
    }

    pub(super) fn wants_type(&self, subject: &Subject, steps: &mut usize) -> bool {
        let patterns = self.interest.admin.len() + self.interest.own.len();
        *steps += PATTERN_STEPS * patterns;
        patterns == 0 || self.interest.wants(subject.event_type())
    }

    /// Whether the event is selected. A selector that does not parse selects none.
    pub(super) fn selects(
        &self,
        subject: &Subject,
        steps: &mut usize,
    ) -> Result<bool, Failure<'_>> {
        let Ok(stages) = self.stages() else { return Ok(false) };
        if !self.wants_type(subject, steps) {
            return Ok(false);
        }
        for stage in stages {
            let mut evaluator = Evaluator::new(subject);
            let value = evaluator.value(&stage.filter.root);
            *steps += evaluator.steps;
            if !matches!(value.map_err(|fault| Failure { stage, fault })?, Scalar::Bool(true)) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Failure<'_> {
    pub fn describe(self, subject: &Subject, seq: Seq) -> FilterError {
        let error = self.stage.filter.describe(self.fault, subject);
        let whose = if self.stage.of_admin { " (in the admin's filter)" } else { "" };
        let message = shorten(&format!("{error}{whose}"), limits::REASON_BYTES_MAX).into_owned();
        FilterError { seq, kind: error.kind().into(), message }
    }
}
