//! The evaluation of operators.

use std::borrow::Cow;

use super::limits::EVALUATION_STEPS_MAX;
use super::number::Number;
use super::subject::Subject;
use super::syntax::{Arithmetic, Comparison, Expr, Kind, List, Logic, Place, Reference};
use super::value::{Scalar, Type, Value};

/// The steps of any operator, name or literal.
const NODE_STEPS: usize = 8;
/// The steps of writing a number as text, and of arithmetic on decimals.
const NUMBER_STEPS: usize = 512;

/// An error before it is put into words, which most errors never are.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fault<'f> {
    /// The operand that could not be cast, or else the expression that failed.
    pub at: &'f Expr,
    pub problem: Problem,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Problem {
    Missing,
    MalformedHeader,
    BinaryBody,
    /// The event did not pass, and the filter has looked for a value in such a body.
    MalformedJson,
    NotBoolean,
    NotNumber,
    NotInteger,
    NotList,
    DivisionByZero,
    OutOfRange,
    /// `ABS` of the lowest integer of 32 bits.
    NoAbsoluteValue,
    /// Of `LEFT` or `RIGHT`.
    NegativeCount,
    /// Of `SUBSTRING`.
    OutsideText,
    UnknownFunction,
    TooCostly,
}

impl Fault<'_> {
    /// Whether a value is missing, which makes the result unknown.
    pub fn is_unknown(self) -> bool {
        self.problem == Problem::Missing
    }
}

impl Problem {
    pub fn at(self, at: &Expr) -> Fault<'_> {
        Fault { at, problem: self }
    }
}

/// Evaluates one expression for one event, and counts the steps.
pub(super) struct Evaluator<'s, 'e> {
    pub subject: &'s Subject<'e>,
    pub steps: usize,
    /// Whether it has looked in the body for a value, and found none.
    has_missed_data: bool,
}

impl<'s, 'e> Evaluator<'s, 'e> {
    pub fn new(subject: &'s Subject<'e>) -> Evaluator<'s, 'e> {
        Evaluator { subject, steps: 0, has_missed_data: false }
    }

    /// Whether it has looked for a value in a body that is meant as JSON, and does not parse.
    #[inline]
    pub fn has_met_malformed_json(&self) -> bool {
        self.has_missed_data && self.subject.is_malformed_json()
    }

    /// Counts work that is about to be done, and fails if it is too much.
    #[inline]
    pub fn charge<'f>(&mut self, steps: usize, at: &'f Expr) -> Result<(), Fault<'f>> {
        self.steps += steps;
        if self.steps > EVALUATION_STEPS_MAX { Err(Problem::TooCostly.at(at)) } else { Ok(()) }
    }

    /// The value of a whole filter. No event passes once a condition that `AND` joins is unknown, so an
    /// error in a later one does not count. Malformed JSON is an error only if the event does not pass
    /// without its values.
    #[inline]
    pub fn result<'f: 's>(&mut self, root: &'f Expr) -> Result<Scalar<'s>, Fault<'f>> {
        let value = self.value(root).map_err(|fault| match root.kind {
            Kind::Logic(..) if !fault.is_unknown() => self.unknown_condition(root).unwrap_or(fault),
            _ => fault,
        });
        if self.has_met_malformed_json() && !matches!(value, Ok(Scalar::Bool(true))) {
            return Err(Problem::MalformedJson.at(root));
        }
        value
    }

    /// The first condition of `root` that is not true, if that is unknown.
    #[cold]
    fn unknown_condition<'f: 's>(&mut self, root: &'f Expr) -> Option<Fault<'f>> {
        let mut again = Evaluator::new(self.subject);
        let mut truths = root.conjuncts().into_iter().map(|condition| again.truth(condition));
        let first = truths.find(|truth| !matches!(truth, Ok(true)));
        self.steps += again.steps;
        first?.err().filter(|fault| fault.is_unknown())
    }

    /// Inlined, so that the usual operands, a name and a literal, need no call.
    #[inline(always)]
    pub fn value<'f: 's>(&mut self, expr: &'f Expr) -> Result<Scalar<'s>, Fault<'f>> {
        self.charge(NODE_STEPS, expr)?;
        match &expr.kind {
            Kind::Literal(value) => Ok(value.borrowed()),
            Kind::Read(read) => {
                let value = self.subject.read(&read.place, &mut self.steps);
                self.has_missed_data |= value.is_err() && matches!(read.place, Place::Data(_));
                value.map_err(|problem| problem.at(expr))
            }
            Kind::Negate(_) | Kind::Arithmetic(..) | Kind::Call { .. } => self.compute(expr),
            _ => self.truth(expr).map(Scalar::Bool),
        }
    }

    fn compute<'f: 's>(&mut self, expr: &'f Expr) -> Result<Scalar<'s>, Fault<'f>> {
        match &expr.kind {
            Kind::Negate(operand) => Ok(Scalar::Number(self.number(operand)?.negated())),
            Kind::Arithmetic(first, rest) => self.arithmetic(expr, first, rest),
            Kind::Call { function: Some(function), arguments, .. } => {
                self.call(expr, *function, arguments)
            }
            _ => Err(Problem::UnknownFunction.at(expr)),
        }
    }

    /// The value as a boolean. Operators that give one are evaluated here, without a [`Scalar`].
    pub fn truth<'f: 's>(&mut self, expr: &'f Expr) -> Result<bool, Fault<'f>> {
        self.charge(NODE_STEPS, expr)?;
        match &expr.kind {
            Kind::Exists(read) => {
                let exists = self.subject.exists(&read.place, &mut self.steps);
                self.has_missed_data |= exists == Ok(false) && matches!(read.place, Place::Data(_));
                exists.map_err(|problem| problem.at(expr))
            }
            Kind::Not(operand) => self.not(operand),
            Kind::Logic(first, rest) => self.logic(first, rest),
            Kind::Compare(left, comparison, right) => self.compare(left, *comparison, right),
            Kind::Like { operand, pattern, negated } => {
                let text = self.text(operand)?;
                self.charge(pattern.steps(text.len()), expr)?;
                Ok(pattern.matches(&text) != *negated)
            }
            Kind::In { operand, list, negated } => Ok(self.is_in(operand, list)? != *negated),
            Kind::InData { operand, list, negated } => {
                Ok(self.is_in_data(operand, list)? != *negated)
            }
            Kind::Literal(_)
            | Kind::Read(_)
            | Kind::Negate(_)
            | Kind::Arithmetic(..)
            | Kind::Call { .. } => self.value(expr)?.to_bool().ok_or(Problem::NotBoolean.at(expr)),
        }
    }

    #[inline]
    pub fn number<'f: 's>(&mut self, expr: &'f Expr) -> Result<Number, Fault<'f>> {
        let value = self.value(expr)?;
        match expr.kind {
            Kind::Literal(Scalar::Text(_)) => {
                value.to_number_strictly().ok_or(Problem::NotInteger.at(expr))
            }
            _ => self.cast_to_number(&value, expr),
        }
    }

    pub fn text<'f: 's>(&mut self, expr: &'f Expr) -> Result<Cow<'s, str>, Fault<'f>> {
        let value = self.value(expr)?;
        Ok(self.cast_to_text(value))
    }

    #[inline]
    pub fn cast_to_number<'f>(
        &mut self,
        value: &Scalar,
        of: &'f Expr,
    ) -> Result<Number, Fault<'f>> {
        self.charge(2 * value.text_len(), of)?;
        value.to_number().ok_or(Problem::NotNumber.at(of))
    }

    #[inline]
    pub fn cast_to_text(&mut self, value: Scalar<'s>) -> Cow<'s, str> {
        self.steps += if value.type_of() == Type::Number { NUMBER_STEPS } else { 0 };
        value.into_text()
    }

    /// The test kit wants a cast error for `NOT 10`, although other operators cast numbers.
    fn not<'f: 's>(&mut self, operand: &'f Expr) -> Result<bool, Fault<'f>> {
        let value = self.value(operand)?;
        let truth = value.to_bool().filter(|_| value.type_of() != Type::Number);
        Ok(!truth.ok_or(Problem::NotBoolean.at(operand))?)
    }

    /// Follows SQL: an unknown operand gives an unknown result, unless the other one decides.
    fn logic<'f: 's>(
        &mut self,
        first: &'f Expr,
        rest: &'f [(Logic, Expr)],
    ) -> Result<bool, Fault<'f>> {
        let mut left = known(self.truth(first))?;
        for (logic, operand) in rest {
            self.steps += 1;
            if matches!((logic, left), (Logic::And, Ok(false)) | (Logic::Or, Ok(true))) {
                continue;
            }
            left = match (logic, left, known(self.truth(operand))?) {
                (Logic::And, _, Ok(false)) => Ok(false),
                (Logic::Or, _, Ok(true)) => Ok(true),
                (_, Err(unknown), _) | (_, _, Err(unknown)) => Err(unknown),
                (Logic::Xor, Ok(one), Ok(other)) => Ok(one != other),
                (_, Ok(_), right) => right,
            };
        }
        left
    }

    fn arithmetic<'f: 's>(
        &mut self,
        expr: &'f Expr,
        first: &'f Expr,
        rest: &'f [(Arithmetic, Expr)],
    ) -> Result<Scalar<'s>, Fault<'f>> {
        let mut left = self.number(first)?;
        for (operator, operand) in rest {
            let right = self.number(operand)?;
            self.steps += if left.is_integer() && right.is_integer() { 8 } else { NUMBER_STEPS };
            let result = match operator {
                Arithmetic::Add => left.plus(right),
                Arithmetic::Subtract => left.plus(right.negated()),
                Arithmetic::Multiply => left.times(right),
                _ if right.is_zero() => return Err(Problem::DivisionByZero.at(expr)),
                Arithmetic::Divide => left.divided_by(right),
                Arithmetic::Remainder => left.remainder(right),
            };
            left = result.ok_or(Problem::OutOfRange.at(expr))?;
        }
        Ok(Scalar::Number(left))
    }

    fn compare<'f: 's>(
        &mut self,
        left: &'f Expr,
        comparison: Comparison,
        right: &'f Expr,
    ) -> Result<bool, Fault<'f>> {
        // The usual comparison needs no cast, and is much quicker without moving its values.
        if let (Kind::Read(read), Some(literal)) = (&left.kind, right.literal()) {
            match (&self.subject.read(&read.place, &mut self.steps), literal) {
                (Ok(Scalar::Number(number)), Scalar::Number(other)) => {
                    return Ok(comparison.holds(number.cmp(other)));
                }
                (Ok(Scalar::Text(text)), Scalar::Text(other)) if !comparison.is_ordering() => {
                    return Ok((text == other) == (comparison == Comparison::Equal));
                }
                (Err(problem), _) => {
                    self.has_missed_data |= matches!(read.place, Place::Data(_));
                    return Err(problem.at(left));
                }
                _ => {}
            }
        }
        if comparison.is_ordering() {
            return Ok(comparison.holds(self.number(left)?.cmp(&self.number(right)?)));
        }
        let (value, target) = (self.value(left)?, self.value(right)?);
        Ok(self.equals(value, left, &target)? == (comparison == Comparison::Equal))
    }

    /// Casts `value`, the result of `of`, to the type of `target`, and compares the two.
    #[inline]
    fn equals<'f>(
        &mut self,
        value: Scalar<'s>,
        of: &'f Expr,
        target: &Scalar,
    ) -> Result<bool, Fault<'f>> {
        Ok(match target {
            Scalar::Bool(truth) => value.to_bool().ok_or(Problem::NotBoolean.at(of))? == *truth,
            Scalar::Number(number) => self.cast_to_number(&value, of)? == *number,
            Scalar::Text(text) => {
                self.charge(value.text_len().min(text.len()) / 8, of)?;
                self.cast_to_text(value) == *text
            }
        })
    }

    fn is_in<'f: 's>(&mut self, operand: &'f Expr, list: &'f List) -> Result<bool, Fault<'f>> {
        let target = self.value(operand)?;
        if list.sorted.first().is_some_and(|item| item.type_of() == target.type_of()) {
            self.steps += 2 * NODE_STEPS * (list.sorted.len().ilog2() as usize + 1);
            return Ok(list.sorted.binary_search_by(|item| item.borrowed().cmp(&target)).is_ok());
        }
        let mut otherwise = Ok(false);
        for item in &list.items {
            let is_equal = self.value(item).and_then(|value| self.equals(value, item, &target));
            match known(is_equal)? {
                Ok(true) => return Ok(true),
                other => otherwise = otherwise.and(other),
            }
        }
        otherwise
    }

    fn is_in_data<'f: 's>(&mut self, operand: &'f Expr, list: &'f Expr) -> Result<bool, Fault<'f>> {
        let wanted = self.value(operand)?;
        let json = match &list.kind {
            Kind::Read(Reference { place: Place::Data(path), .. }) => {
                self.subject.find(path, &mut self.steps)
            }
            _ => None,
        };
        self.has_missed_data |= json.is_none();
        let found = json.ok_or(Problem::Missing.at(list))?.contains(&wanted, &mut self.steps);
        self.charge(NODE_STEPS, list)?;
        found.ok_or(Problem::NotList.at(list))
    }
}

/// Separates an error, which ends the evaluation, from an unknown result, which is the inner `Err`.
#[inline]
fn known(truth: Result<bool, Fault<'_>>) -> Result<Result<bool, Fault<'_>>, Fault<'_>> {
    match truth {
        Err(fault) if !fault.is_unknown() => Err(fault),
        other => Ok(other),
    }
}

/// The value of an expression whose evaluation failed: the zero of its type, except where the
/// specification or its test kit gives the outermost operator another.
pub(super) fn value_after(fault: Fault, root: &Expr, subject: &Subject) -> Value {
    let failed = |expr: &Expr| std::ptr::eq(fault.at, expr);
    match (&root.kind, fault.problem) {
        (Kind::Not(operand), Problem::NotBoolean) if failed(operand) => Value::Bool(true),
        (_, Problem::NoAbsoluteValue) if failed(root) => Value::integer(i32::MAX.into()),
        (Kind::Call { arguments, .. }, Problem::NegativeCount) if failed(root) => {
            let text = Evaluator::new(subject).text(&arguments[0]);
            Value::text(text.unwrap_or_default().into_owned())
        }
        _ => root.result_type().unwrap_or(Type::Bool).zero(),
    }
}
