//! Filters: expressions in CloudEvents SQL 1.0, with our additions, that select events by content.
//!
//! `docs/reference/filters.md` describes the language. The module is pure, and reads events in their encoded
//! form.
//!
//! - Parsing: `lexer` and `parser` build the tree of `syntax`. `hints` words the errors, and `lint`
//!   finds valid expressions that are mistakes.
//! - Reading: a [`Subject`] scans an event's `header` and `json` body at most once.
//! - Evaluating: `eval`, with `value`, `number`, `functions` and `like`. `explain` words the result.
//! - Selecting: a [`Selector`] has the types and filters of one consumer. A [`SelectorSet`]
//!   evaluates many, and its `index` skips those that cannot pass.
//! - Names: [`Names`] finds those that no event has, because they are probably mistyped.
//!
//! Invariants:
//! - A missing value is unknown, as in SQL. An unknown result is reported as the specification's error
//!   `missingAttribute`. Evaluation stops at any other error.
//! - The result depends only on the expression and the event. Work is counted in steps, never
//!   timed, and the count does not depend on what other filters have read.
//! - The index changes no result, and hides no error.
//!
//! Source: CloudEvents SQL Expression Language 1.0.0, and its test kit.

mod eval;
mod explain;
mod functions;
#[cfg(fuzzing)]
pub mod fuzz;
mod header;
mod hints;
mod index;
mod json;
mod lexer;
mod like;
pub mod limits;
mod lint;
mod names;
mod number;
mod origin;
mod parse_error;
mod parser;
mod patterns;
mod selector;
mod set;
mod subject;
mod syntax;
#[cfg(test)]
mod tests;
mod value;

use std::fmt;
use std::str::FromStr;

use self::eval::Evaluator;
pub use self::explain::{EvalError, Mismatch, ShownValue};
pub use self::names::Names;
pub use self::origin::Origin;
pub use self::parse_error::ParseError;
pub use self::patterns::check_new_patterns;
pub use self::selector::{Cause, Exclusion, Selector};
pub use self::set::{Matches, Members, SelectorSet, is_error_reason};
pub use self::subject::Subject;
use self::syntax::{Expr, KEY, Place};
pub use self::value::Value;
use crate::types::{Rejection, Subscription};

/// A parsed expression. `Display` gives its text.
///
/// `FromStr` is for definitions: it also refuses valid expressions that cannot work as meant, such
/// as a call of an unknown function.
#[derive(Debug, Clone)]
pub struct Filter {
    text: Box<str>,
    root: Expr,
}

/// The result of an expression for one event.
#[derive(Debug, Clone, PartialEq)]
pub struct Evaluation {
    /// The value. After an error it is usually `false`, 0 or the empty text.
    pub value: Value,
    /// The error that ended the evaluation.
    pub error: Option<EvalError>,
}

impl Evaluation {
    /// Whether the value is `true`, without an error.
    pub fn passes(&self) -> bool {
        self.error.is_none() && self.value == Value::Bool(true)
    }
}

impl Filter {
    /// Parses any valid expression within the limits, also one that `FromStr` refuses. It is for stored
    /// filters, which must keep running under a stricter build.
    pub fn parse_unchecked(text: &str) -> Result<Filter, ParseError> {
        Ok(Filter { root: parser::parse(text)?, text: text.into() })
    }

    /// Evaluates the expression for an event.
    pub fn evaluate(&self, subject: &Subject) -> Evaluation {
        match Evaluator::new(subject).result(&self.root) {
            Ok(value) => Evaluation { value: value.into_owned(), error: None },
            Err(fault) => Evaluation {
                value: eval::value_after(fault, &self.root, subject),
                error: Some(self.describe(fault, subject)),
            },
        }
    }
}

impl FromStr for Filter {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Filter, ParseError> {
        let filter = Filter::parse_unchecked(text)?;
        lint::mistake(text, &filter.root).map_or(Ok(filter), Err)
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

/// Refuses a subscription whose filter does not parse, exceeds a limit or cannot work.
pub fn check(subscription: &Subscription) -> Result<(), Rejection> {
    subscription.filter().map(Filter::from_str).transpose()?;
    Ok(())
}

/// Like [`check`], but a subscription may repeat the `stored` filter, in any spelling.
pub fn check_unless_stored(asked: &Subscription, stored: Option<&str>) -> Result<(), Rejection> {
    if with_existing_text(asked.clone(), stored).filter() == stored { Ok(()) } else { check(asked) }
}

/// Refuses a new filter with a bare `key`, where a node of release 0.6.0 may evaluate it. That node would look only
/// for a field, and drop the events.
pub fn check_for_older_nodes(asked: &Subscription, stored: Option<&str>) -> Result<(), Rejection> {
    let asked = with_existing_text(asked.clone(), stored);
    let Some(text) = asked.filter().filter(|text| Some(*text) != stored) else { return Ok(()) };
    for (read, _) in names::references(&Filter::parse_unchecked(text)?) {
        if matches!(&read.place, Place::Attribute { lower, .. } if &**lower == KEY) {
            let cause =
                "a node of release 0.6.0 may evaluate this filter, and takes key for a field";
            let hint = "write partitionkey, or fields['key'] for the field";
            return Err(ParseError::new(text, read.span, cause, hint).into());
        }
    }
    Ok(())
}

/// Refuses an expression that no cluster accepts, not even as the repetition of a stored filter.
pub fn check_storable(text: &str) -> Result<(), ParseError> {
    match text.parse::<Filter>() {
        Err(mistake) if !mistake.may_be_stored() => Err(mistake),
        _ => Ok(()),
    }
}

/// Gives `asked` the text of an `existing` filter if both parse to the same tree. The state machine
/// compares only texts.
pub fn with_existing_text(asked: Subscription, existing: Option<&str>) -> Subscription {
    let is_respelled = asked.filter().zip(existing).is_some_and(|(one, other)| {
        let tree = |text| parser::parse(text).ok();
        one != other && tree(one).zip(tree(other)).is_some_and(|(one, other)| one.is_same(&other))
    });
    if is_respelled { asked.with_filter(existing) } else { asked }
}
