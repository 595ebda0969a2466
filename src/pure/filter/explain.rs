//! Why an event does not pass, in words.

use std::fmt;

use aqueduct_types::unstable::shorten;
use serde::{Serialize, Serializer};

use super::eval::{Evaluator, Fault, Problem};
use super::limits::EVALUATION_STEPS_MAX;
use super::subject::Subject;
use super::syntax::{Expr, Kind, Place, Reference, Segment};
use super::value::{Scalar, Value};
use super::{Filter, hints};
use crate::types::{FilterError, FilterErrors, Seq, limits};

/// The values that a [`Mismatch`] lists.
const VALUES_MAX: usize = 8;
/// The bytes of an expression that a [`Mismatch`] quotes.
const PART_BYTES_MAX: usize = 240;
/// The bytes of an expression that an [`EvalError`] quotes.
pub(super) const QUOTE_BYTES_MAX: usize = 100;

/// The kind of an unknown result.
const MISSING: &str = "missingAttribute";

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

    /// Counts it as the latest of `errors`, for the event `seq`.
    pub fn count_in(&self, errors: &mut FilterErrors, seq: Seq) {
        let message = shorten(&self.to_string(), limits::REASON_BYTES_MAX).into_owned();
        errors.count += 1;
        errors.latest = Some(FilterError { seq, kind: self.kind.into(), message });
    }

    /// Whether the result is unknown, because a value is missing. The test kit calls that an error.
    pub fn is_unknown(&self) -> bool {
        self.kind == MISSING
    }
}

/// A value for a message. `Display` gives a number of the body as it is written there. `Serialize`
/// gives the JSON value, or that text if the number has too many digits or too large an exponent.
#[derive(Debug, Clone, PartialEq)]
pub struct ShownValue {
    value: Value,
    written: Option<String>,
}

impl ShownValue {
    fn new(value: &Scalar, of: &Expr, subject: &Subject) -> ShownValue {
        let written = match (value, &of.kind) {
            (Scalar::Number(_), Kind::Read(Reference { place: Place::Data(path), .. })) => {
                subject.find(path, &mut 0).map(|json| shorten(json.text(), 80).into_owned())
            }
            _ => None,
        };
        ShownValue { value: value.shortened(), written }
    }
}

impl fmt::Display for ShownValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.written {
            Some(written) => written.fmt(f),
            None => self.value.fmt(f),
        }
    }
}

impl Serialize for ShownValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (&self.value, &self.written) {
            (Value::Number(number), Some(written)) if !number.is_exact() => {
                written.serialize(serializer)
            }
            (value, _) => value.serialize(serializer),
        }
    }
}

/// The reason why an event does not pass a filter. `Display` gives it as a clause.
#[derive(Debug, Clone, PartialEq)]
pub struct Mismatch {
    /// The part of the expression that decided, on one line. A long one is cut.
    pub part: String,
    /// The first few names in that part, with their values; `None` if the event lacks one. Long
    /// texts are cut.
    pub values: Vec<(String, Option<ShownValue>)>,
    /// The error, if that part failed.
    pub error: Option<EvalError>,
    /// What is missing, if that part is unknown and this does not count as an error.
    pub unknown: Option<EvalError>,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(error) = &self.error {
            return write!(f, "`{}` failed: {error}", self.part);
        }
        if let Some(missing) = &self.unknown {
            return write!(f, "`{}` is unknown: {missing}", self.part);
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
        let (part, error) = match Evaluator::new(subject).result(&self.root) {
            Ok(Scalar::Bool(true)) => return None,
            Ok(_) => {
                let mut evaluator = Evaluator::new(subject);
                let mut conjuncts = self.root.conjuncts().into_iter();
                let part = conjuncts.find(|part| matches!(evaluator.truth(part), Ok(false)));
                (part.unwrap_or(&self.root), None)
            }
            Err(fault) => (condition(&self.root, fault.at), Some(self.describe(fault, subject))),
        };
        let values = self.values(part, subject);
        let part = one_line(part.span.of(&self.text), PART_BYTES_MAX);
        Some(Mismatch { part, values, error, unknown: None })
    }

    fn values(&self, part: &Expr, subject: &Subject) -> Vec<(String, Option<ShownValue>)> {
        let mut values: Vec<(String, Option<ShownValue>)> = Vec::new();
        part.walk(&mut |expr| {
            let (Kind::Read(read) | Kind::Exists(read)) = &expr.kind else { return };
            let name = one_line(read.span.of(&self.text), QUOTE_BYTES_MAX);
            if values.len() == VALUES_MAX || values.iter().any(|(known, _)| *known == name) {
                return;
            }
            match subject.read(&read.place, &mut 0) {
                Ok(value) => values.push((name, Some(ShownValue::new(&value, expr, subject)))),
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
                let value = ShownValue::new(&value, fault.at, subject);
                ("cast", format!("{quote} is {value}, which is not {what}"))
            }
            _ => ("cast", format!("{quote} is not {what}")),
        };
        let (kind, message) = match fault.problem {
            Problem::Missing => (MISSING, missing(&quote, fault.at, &self.root, subject)),
            Problem::NotBoolean => is_not("true or false"),
            Problem::NotNumber => is_not("a number"),
            Problem::NotInteger => is_not("an integer of 32 bits"),
            Problem::NotList => is_not("a list"),
            Problem::BinaryBody => ("cast", "the body is neither JSON nor text in UTF-8".into()),
            Problem::MalformedJson => ("cast", "the body is not valid JSON".into()),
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

fn missing(quote: &str, read: &Expr, root: &Expr, subject: &Subject) -> String {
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
            } else if exists(in_body()) {
                format!(", but it has data.{name}")
            } else if stands_for_a_literal(root, read) {
                format!("; if you mean a text, put it in quotes: '{name}'")
            } else {
                String::new()
            };
            format!("the event has no attribute '{name}'{instead}")
        }
        Place::Field(name) | Place::Header(name) => {
            // The HTTP API keeps a request's header under this name.
            let attribute = name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_lowercase();
            match exists(Place::Field(attribute.as_str().into())) {
                true => {
                    format!("the event has no {quote}, but it has {}", hints::brief(&attribute))
                }
                false => format!("the event has no {quote}"),
            }
        }
        _ => format!("the event has no {quote}"),
    }
}

/// Whether `read` is where a literal usually is, as `eu` in `region = eu` and `region IN (eu)`.
fn stands_for_a_literal(expr: &Expr, read: &Expr) -> bool {
    let operands = expr.operands();
    let Some(at) = operands.iter().position(|operand| operand.span.contains(read.span)) else {
        return false;
    };
    if operands[at].span != read.span {
        return stands_for_a_literal(operands[at], read);
    }
    let tests_equality = match &expr.kind {
        Kind::Compare(_, comparison, _) => !comparison.is_ordering(),
        kind => matches!(kind, Kind::In { .. }),
    };
    tests_equality && at > 0 && operands[0].literal().is_none()
}

/// Joins the lines of a part of an expression, and cuts it to `max` bytes.
pub(super) fn one_line(text: &str, max: usize) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    shorten(&lines.join(" "), max).into_owned()
}
