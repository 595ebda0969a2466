//! Why an event does not pass, in words.

use std::fmt;

use super::eval::{Evaluator, Fault, Problem};
use super::limits::EVALUATION_STEPS_MAX;
use super::subject::Subject;
use super::syntax::{Expr, Kind, Place, Reference, Segment};
use super::value::{Scalar, Value, shorten};
use super::{Filter, hints};

/// The values that a [`Mismatch`] lists.
const VALUES_MAX: usize = 8;
/// The bytes of an expression that a [`Mismatch`] quotes.
const PART_BYTES_MAX: usize = 240;
/// The bytes of an expression that an [`EvalError`] quotes.
const QUOTE_BYTES_MAX: usize = 100;
/// The largest body that is searched for a name that the author of a filter may have meant.
const SUGGESTION_BODY_BYTES_MAX: usize = 4096;

/// The error that ended an evaluation. `Display` gives its cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EvalError {
    kind: &'static str,
    message: String,
}

impl EvalError {
    /// The kind, as the test kit of CloudEvents SQL names it: `missingAttribute`, `cast`, `math`,
    /// `functionEvaluation`, `missingFunction` or `generic`.
    pub fn kind(&self) -> &'static str {
        self.kind
    }
}

/// The reason why an event does not pass a filter. `Display` gives it as a clause.
#[derive(Debug, Clone, PartialEq)]
pub struct Mismatch {
    /// The part of the expression that decided, on one line. A long one is cut.
    pub part: String,
    /// The first few names in that part, with their values; `None` if the event lacks one. Long
    /// texts are cut.
    pub values: Vec<(String, Option<Value>)>,
    /// The error, if that part failed.
    pub error: Option<EvalError>,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(error) = &self.error {
            return write!(f, "`{}` failed: {error}", self.part);
        }
        write!(f, "`{}` is not true", self.part)?;
        for (at, (name, value)) in self.values.iter().enumerate() {
            f.write_str(if at == 0 { ": " } else { ", " })?;
            match value {
                Some(value) => write!(f, "{name} is {value}")?,
                None => write!(f, "{name} is missing")?,
            }
        }
        Ok(())
    }
}

impl Filter {
    /// Says why an event does not pass; `None` if it does.
    pub fn explain(&self, subject: &Subject) -> Option<Mismatch> {
        let (part, error) = match Evaluator::new(subject).value(&self.root) {
            Ok(Scalar::Bool(true)) => return None,
            Ok(_) => {
                let mut evaluator = Evaluator::new(subject);
                let mut conjuncts = self.root.conjuncts().into_iter();
                let part = conjuncts.find(|part| !matches!(evaluator.truth(part), Ok(true)));
                (part.unwrap_or(&self.root), None)
            }
            Err(fault) => (condition(&self.root, fault.at), Some(self.describe(fault, subject))),
        };
        let values = self.values(part, subject);
        Some(Mismatch { part: one_line(part.span.of(&self.text), PART_BYTES_MAX), values, error })
    }

    fn values(&self, part: &Expr, subject: &Subject) -> Vec<(String, Option<Value>)> {
        let mut values: Vec<(String, Option<Value>)> = Vec::new();
        part.walk(&mut |expr| {
            let (Kind::Read(read) | Kind::Exists(read)) = &expr.kind else { return };
            let name = one_line(read.span.of(&self.text), QUOTE_BYTES_MAX);
            if values.len() == VALUES_MAX || values.iter().any(|(known, _)| *known == name) {
                return;
            }
            match subject.read(&read.place, &mut 0) {
                Ok(value) => values.push((name, Some(value.shortened()))),
                Err(Problem::Missing) => values.push((name, None)),
                // It is there, but has no value to show.
                Err(_) => {}
            }
        });
        values
    }

    pub(super) fn describe(&self, fault: Fault, subject: &Subject) -> EvalError {
        let quote = one_line(fault.at.span.of(&self.text), QUOTE_BYTES_MAX);
        let is_not = |what: &str| match Evaluator::new(subject).value(fault.at) {
            Ok(value) if fault.at.literal().is_none() => {
                ("cast", format!("{quote} is {}, which is not {what}", value.shortened()))
            }
            _ => ("cast", format!("{quote} is not {what}")),
        };
        let (kind, message) = match fault.problem {
            Problem::Missing => ("missingAttribute", missing(&quote, fault.at, subject)),
            Problem::NotBoolean => is_not("true or false"),
            Problem::NotNumber => is_not("a number"),
            Problem::NotInteger => is_not("an integer of 32 bits"),
            Problem::BinaryBody => ("cast", "the body is neither JSON nor text in UTF-8".into()),
            Problem::DivisionByZero => ("math", format!("{quote} divides by zero")),
            Problem::OutOfRange => ("math", format!("the result of {quote} is out of range")),
            Problem::NoAbsoluteValue => ("math", format!("{quote} does not fit in 32 bits")),
            Problem::NegativeCount => {
                ("functionEvaluation", format!("{quote} has a negative count"))
            }
            Problem::OutsideText => {
                let cause = "has a position outside the text, or a negative count";
                ("functionEvaluation", format!("{quote} {cause}"))
            }
            Problem::UnknownFunction => {
                let (cause, hint) = hints::unknown_call(&self.text, fault.at);
                ("missingFunction", format!("{cause}; {hint}"))
            }
            Problem::MalformedHeader => ("generic", "the event's header does not parse".into()),
            Problem::TooCostly => {
                let limit = format!("the limit of {EVALUATION_STEPS_MAX} steps for one event");
                ("generic", format!("the filter exceeds {limit} at {quote}"))
            }
        };
        EvalError { kind, message }
    }
}

/// The innermost operand of `AND`, `OR` or `XOR` that contains `failed`.
fn condition<'f>(expr: &'f Expr, failed: &Expr) -> &'f Expr {
    let Kind::Logic(..) = expr.kind else { return expr };
    let operand = expr.operands().into_iter().find(|operand| operand.span.contains(failed.span));
    operand.map_or(expr, |operand| condition(operand, failed))
}

fn missing(quote: &str, read: &Expr, subject: &Subject) -> String {
    let Kind::Read(Reference { place, .. }) = &read.kind else {
        return format!("the event has no {quote}");
    };
    let exists = |place: Place| subject.exists(&place, &mut 0) == Ok(true);
    match place {
        Place::Data(_) if subject.body().is_empty() => format!("no {quote}: the body is empty"),
        Place::Data(_) if !subject.is_json() => format!("no {quote}: the body is not JSON"),
        Place::Attribute { written, .. } => {
            let name = shorten(written, QUOTE_BYTES_MAX);
            let in_body = || Place::Data(vec![Segment::Key(written.clone())]);
            let instead = if exists(Place::Header(written.clone())) {
                format!(", but it has header['{name}']")
            } else if subject.body().len() <= SUGGESTION_BODY_BYTES_MAX && exists(in_body()) {
                format!(", but it has data.{name}")
            } else {
                String::new()
            };
            format!("the event has no attribute '{name}'{instead}")
        }
        _ => format!("the event has no {quote}"),
    }
}

/// Joins the lines of a part of an expression, and cuts it to `max` bytes.
fn one_line(text: &str, max: usize) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    shorten(&lines.join(" "), max).into_owned()
}
