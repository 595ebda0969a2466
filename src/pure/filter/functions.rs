//! The built-in functions.

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

use super::eval::{Evaluator, Fault, Problem};
use super::number::Number;
use super::syntax::{Expr, Kind, Place, Reference};
use super::value::{Scalar, Type};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    Abs,
    Bool,
    Concat,
    ConcatWs,
    Int,
    IsFor,
    Left,
    Length,
    Lower,
    Right,
    String,
    Substring,
    Trim,
    Upper,
}

/// Each function with how it is called, and the number of its arguments.
pub(super) const FUNCTIONS: [(Function, &str, RangeInclusive<usize>); 14] = [
    (Function::Abs, "ABS(number)", 1..=1),
    (Function::Bool, "BOOL(value)", 1..=1),
    (Function::Concat, "CONCAT(text, …)", 0..=usize::MAX),
    (Function::ConcatWs, "CONCAT_WS(separator, text, …)", 1..=usize::MAX),
    (Function::Int, "INT(value)", 1..=1),
    (Function::IsFor, "IS_FOR(cluster)", 1..=1),
    (Function::Left, "LEFT(text, count)", 2..=2),
    (Function::Length, "LENGTH(text)", 1..=1),
    (Function::Lower, "LOWER(text)", 1..=1),
    (Function::Right, "RIGHT(text, count)", 2..=2),
    (Function::String, "STRING(value)", 1..=1),
    (Function::Substring, "SUBSTRING(text, position) or SUBSTRING(text, position, count)", 2..=3),
    (Function::Trim, "TRIM(text)", 1..=1),
    (Function::Upper, "UPPER(text)", 1..=1),
];

/// The name in a usage of [`FUNCTIONS`].
pub(super) fn name_of(usage: &str) -> &str {
    usage.split_once('(').map_or(usage, |(name, _)| name)
}

impl Function {
    pub fn find(name: &str, arguments: usize) -> Option<Function> {
        let found = FUNCTIONS.iter().find(|(_, usage, arity)| {
            name_of(usage).eq_ignore_ascii_case(name) && arity.contains(&arguments)
        });
        found.map(|(function, ..)| *function)
    }

    pub fn result_type(self) -> Type {
        match self {
            Function::Bool | Function::IsFor => Type::Bool,
            Function::Abs | Function::Int | Function::Length => Type::Number,
            _ => Type::Text,
        }
    }
}

impl<'s> Evaluator<'s, '_> {
    /// Evaluates `call`, whose number of arguments suits the function.
    pub fn call<'f: 's>(
        &mut self,
        call: &'f Expr,
        function: Function,
        arguments: &'f [Expr],
    ) -> Result<Scalar<'s>, Fault<'f>> {
        Ok(match function {
            Function::Abs => match self.number(&arguments[0])? {
                lowest if lowest.is_integer() && lowest == i64::from(i32::MIN).into() => {
                    return Err(Problem::NoAbsoluteValue.at(call));
                }
                number => Scalar::Number(number.abs()),
            },
            Function::Bool => Scalar::Bool(self.truth(&arguments[0])?),
            Function::Int => Scalar::Number(self.int(&arguments[0])?),
            Function::IsFor => {
                let cluster = self.text(&arguments[0])?;
                Scalar::Bool(self.subject.is_for(&cluster, &mut self.steps))
            }
            Function::String => Scalar::Text(self.text(&arguments[0])?),
            Function::Length => Scalar::integer(self.length(&arguments[0])? as i64),
            Function::Concat => self.join(call, "", arguments)?,
            Function::ConcatWs => {
                let separator = self.text(&arguments[0])?;
                self.join(call, &separator, &arguments[1..])?
            }
            Function::Lower | Function::Upper => {
                let text = self.text(&arguments[0])?;
                self.charge(32 + text.len() * if text.is_ascii() { 1 } else { 24 }, call)?;
                let is_lower = function == Function::Lower;
                Scalar::text(if is_lower { text.to_lowercase() } else { text.to_uppercase() })
            }
            Function::Trim | Function::Left | Function::Right | Function::Substring => {
                self.cut(call, function, arguments)?
            }
        })
    }

    fn int<'f: 's>(&mut self, argument: &'f Expr) -> Result<Number, Fault<'f>> {
        let value = self.value(argument)?;
        self.charge(value.text_len(), argument)?;
        let number = value.to_number_strictly().and_then(Number::truncated);
        number.ok_or(Problem::NotInteger.at(argument))
    }

    /// The characters of a text, or the elements of an array in the body.
    fn length<'f: 's>(&mut self, argument: &'f Expr) -> Result<usize, Fault<'f>> {
        if let Kind::Read(Reference { place: Place::Data(path), .. }) = &argument.kind
            && let Some(json) = self.subject.find(path, &mut self.steps)
            && let Some(elements) = json.array_len(&mut self.steps)
        {
            return Ok(elements);
        }
        let text = self.text(argument)?;
        self.charge(text.len() / 4, argument)?;
        Ok(text.chars().count())
    }

    fn join<'f: 's>(
        &mut self,
        call: &'f Expr,
        separator: &str,
        parts: &'f [Expr],
    ) -> Result<Scalar<'s>, Fault<'f>> {
        let mut joined = String::new();
        for (at, part) in parts.iter().enumerate() {
            let (separator, text) = (if at == 0 { "" } else { separator }, self.text(part)?);
            self.charge(32 + 2 * (separator.len() + text.len()), call)?;
            joined.extend([separator, &text]);
        }
        Ok(Scalar::text(joined))
    }

    /// The functions that return a part of their first argument.
    fn cut<'f: 's>(
        &mut self,
        call: &'f Expr,
        function: Function,
        arguments: &'f [Expr],
    ) -> Result<Scalar<'s>, Fault<'f>> {
        let text = self.text(&arguments[0])?;
        let mut numbers = [i64::MAX; 2];
        for (number, argument) in numbers.iter_mut().zip(&arguments[1..]) {
            *number = self.number(argument)?.saturated();
        }
        self.charge(text.len(), call)?;
        let count = || usize::try_from(numbers[0]).map_err(|_| Problem::NegativeCount.at(call));
        let part = match function {
            Function::Left => 0..after(&text, count()?).unwrap_or(text.len()),
            Function::Right => before_last(&text, count()?).unwrap_or(0)..text.len(),
            Function::Substring => {
                substring(&text, numbers[0], numbers[1]).ok_or(Problem::OutsideText.at(call))?
            }
            _ => {
                let rest = text.trim_start();
                let start = text.len() - rest.len();
                start..start + rest.trim_end().len()
            }
        };
        Ok(match text {
            Cow::Borrowed(text) => Scalar::text(&text[part]),
            Cow::Owned(text) => Scalar::text(text[part].to_owned()),
        })
    }
}

/// The offset after the first `count` characters, if there are more than that.
fn after(text: &str, count: usize) -> Option<usize> {
    text.char_indices().nth(count).map(|(at, _)| at)
}

/// The offset of the last `count` characters, if there are that many.
fn before_last(text: &str, count: usize) -> Option<usize> {
    let Some(skipped) = count.checked_sub(1) else { return Some(text.len()) };
    text.char_indices().nth_back(skipped).map(|(at, _)| at)
}

fn substring(text: &str, position: i64, count: i64) -> Option<Range<usize>> {
    let count = usize::try_from(count).ok()?;
    let distance = usize::try_from(position.unsigned_abs()).ok()?;
    let start =
        if position > 0 { after(text, distance - 1)? } else { before_last(text, distance)? };
    Some(start..after(&text[start..], count).map_or(text.len(), |length| start + length))
}
