//! Values and the casts between them.

use std::borrow::Cow;
use std::fmt;

use aqueduct_types::unstable::shorten;
use serde::{Serialize, Serializer};

use super::number::Number;

/// A value that may borrow its text from an event or an expression.
///
/// `Display` writes it as a literal, and `Serialize` as the JSON value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scalar<'a> {
    /// `TRUE` or `FALSE`.
    Bool(bool),
    /// An integer or a decimal.
    Number(Number),
    /// A string.
    Text(Cow<'a, str>),
}

/// A value that owns its text.
pub type Value = Scalar<'static>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Type {
    Bool,
    Number,
    Text,
}

impl Type {
    /// The value of an expression of this type after an error.
    pub fn zero(self) -> Value {
        match self {
            Type::Bool => Value::Bool(false),
            Type::Number => Value::integer(0),
            Type::Text => Value::text(""),
        }
    }
}

impl<'a> Scalar<'a> {
    pub(super) fn integer(integer: i64) -> Scalar<'a> {
        Scalar::Number(integer.into())
    }

    pub(super) fn text(text: impl Into<Cow<'a, str>>) -> Scalar<'a> {
        Scalar::Text(text.into())
    }

    pub(super) fn type_of(&self) -> Type {
        match self {
            Scalar::Bool(_) => Type::Bool,
            Scalar::Number(_) => Type::Number,
            Scalar::Text(_) => Type::Text,
        }
    }

    #[inline]
    pub(super) fn borrowed(&self) -> Scalar<'_> {
        match self {
            Scalar::Bool(truth) => Scalar::Bool(*truth),
            Scalar::Number(number) => Scalar::Number(*number),
            Scalar::Text(text) => Scalar::Text(Cow::Borrowed(text)),
        }
    }

    pub(super) fn into_owned(self) -> Value {
        match self {
            Scalar::Bool(truth) => Value::Bool(truth),
            Scalar::Number(number) => Value::Number(number),
            Scalar::Text(text) => Value::text(text.into_owned()),
        }
    }

    /// A copy that is short enough for a message.
    pub(super) fn shortened(&self) -> Value {
        match self {
            Scalar::Text(text) => Value::text(shorten(text, 80).into_owned()),
            other => other.borrowed().into_owned(),
        }
    }

    /// The bytes of a text; 0 for other values.
    pub(super) fn text_len(&self) -> usize {
        if let Scalar::Text(text) = self { text.len() } else { 0 }
    }

    pub(super) fn to_bool(&self) -> Option<bool> {
        match self {
            Scalar::Bool(truth) => Some(*truth),
            Scalar::Number(number) => Some(!number.is_zero()),
            Scalar::Text(text) if text.eq_ignore_ascii_case("true") => Some(true),
            Scalar::Text(text) => text.eq_ignore_ascii_case("false").then_some(false),
        }
    }

    /// Takes decimals and large integers in a text too: publishers store `99.50` as a text.
    #[inline]
    pub(super) fn to_number(&self) -> Option<Number> {
        match self {
            Scalar::Bool(truth) => Some(i64::from(*truth).into()),
            Scalar::Number(number) => Some(*number),
            Scalar::Text(text) => Number::parse(text),
        }
    }

    /// As the specification casts: a text must be an integer of 32 bits.
    pub(super) fn to_number_strictly(&self) -> Option<Number> {
        match self {
            Scalar::Text(text) => text.parse::<i32>().ok().map(|n| i64::from(n).into()),
            other => other.to_number(),
        }
    }

    #[inline]
    pub(super) fn into_text(self) -> Cow<'a, str> {
        match self {
            Scalar::Bool(truth) => if truth { "true" } else { "false" }.into(),
            Scalar::Number(number) => number.to_string().into(),
            Scalar::Text(text) => text,
        }
    }
}

impl fmt::Display for Scalar<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Bool(truth) => truth.fmt(f),
            Scalar::Number(number) => number.fmt(f),
            Scalar::Text(text) => f.pad(&format!("'{}'", text.replace('\'', "\\'"))),
        }
    }
}

impl Serialize for Scalar<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Scalar::Bool(truth) => truth.serialize(serializer),
            Scalar::Number(number) => number.serialize(serializer),
            Scalar::Text(text) => text.serialize(serializer),
        }
    }
}
