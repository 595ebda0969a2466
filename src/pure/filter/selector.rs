//! The types and filters that select the events of one consumer.

use std::sync::OnceLock;

use aqueduct_types::unstable::shorten;

use super::eval::{Evaluator, Fault};
use super::value::Scalar;
use super::{Filter, Mismatch, Names, ParseError, Subject};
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
    /// Whether an unknown result counts as an error. Otherwise the event just does not pass.
    unknown_is_error: bool,
    filters: OnceLock<Result<Vec<Stage>, ParseError>>,
    names: OnceLock<Names>,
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
    /// Creates a selector for which an unknown result is an error. Its filters are parsed when they are
    /// first needed.
    pub fn new(interest: Interest, on_error: OnFilterError) -> Selector {
        Selector::of_proxy(interest, on_error, true)
    }

    /// Creates the selector of a proxy. Unless it `keeps_unknown`, an event with an unknown result is
    /// filtered out without an error, and the selector watches for names that no event has.
    pub fn of_proxy(interest: Interest, on_error: OnFilterError, keeps_unknown: bool) -> Selector {
        let (filters, names) = (OnceLock::new(), OnceLock::new());
        Selector { interest, on_error, unknown_is_error: keeps_unknown, filters, names }
    }

    /// A name that the filters need, and that none of the many events that they have judged has had.
    pub fn lacking_name(&self) -> Option<&str> {
        let names = self.names.get()?;
        names.unseen().next().filter(|_| names.searched() >= limits::FILTER_NAME_EVENTS_MIN)
    }

    /// The names that are watched for, unless all are found.
    #[inline]
    pub(super) fn sought_names(&self) -> Option<&Names> {
        let names = self.names.get_or_init(|| {
            let stages = self.stages().ok().filter(|_| !self.unknown_is_error).unwrap_or_default();
            Names::required_by(&Vec::from_iter(stages.iter().map(|stage| &stage.filter)))
        });
        (!names.are_found()).then_some(names)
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
            let mut mismatch = filter.explain(subject)?;
            mismatch.unknown =
                mismatch.error.take_if(|error| error.is_unknown() && !self.unknown_is_error);
            Some(Exclusion { of_admin: *of_admin, cause: Cause::Filter(mismatch) })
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
        *steps += self.sought_names().map_or(0, |names| names.search(subject));
        for stage in stages {
            let mut evaluator = Evaluator::new(subject);
            let value = evaluator.result(&stage.filter.root);
            *steps += evaluator.steps;
            match value {
                Ok(Scalar::Bool(true)) => {}
                Err(fault) if self.unknown_is_error || !fault.is_unknown() => {
                    return Err(Failure { stage, fault });
                }
                _ => return Ok(false),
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
