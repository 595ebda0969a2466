//! Integers and decimals, in base 10, so that `0.1 + 0.2 = 0.3` and large ids keep their digits.

use std::cmp::Ordering;
use std::fmt;
use std::io::Write;

use serde::{Serialize, Serializer};

use super::limits::DIGITS_MAX;

/// Digits stay below this. It leaves one digit beyond [`DIGITS_MAX`], to mark a number that was cut.
const DIGITS_END: i128 = 10_i128.pow(DIGITS_MAX + 1);
/// A literal or a result with a larger exponent is out of range.
const EXPONENT_MAX: i32 = 9999;

/// The number `digits × 10^exponent`. Numbers compare by value: `2 = 2.0`.
#[derive(Debug, Clone, Copy)]
pub struct Number {
    digits: i128,
    exponent: i32,
    /// Written without a point or an exponent. Integers divide without a fraction.
    is_integer: bool,
}

impl From<i64> for Number {
    fn from(integer: i64) -> Number {
        Number { digits: integer.into(), exponent: 0, is_integer: true }
    }
}

impl Number {
    /// Parses `[+-]digits[.digits][e[+-]digits]`. Digits beyond [`DIGITS_MAX`] become a single 1,
    /// unless all are 0, so that the comparison with any literal is still exact.
    pub(super) fn parse(text: &str) -> Option<Number> {
        if text.len() <= 18
            && let Ok(integer) = text.parse::<i64>()
        {
            return Some(integer.into());
        }
        let (sign, text) = split_sign(text.as_bytes());
        let end = text.iter().position(|byte| matches!(byte, b'e' | b'E')).unwrap_or(text.len());
        let mut exponent = text.get(end + 1..).map_or(Some(0), parse_exponent)?;
        let (mut digits, mut has_point, mut is_cut) = (0, false, false);
        for &byte in &text[..end] {
            match byte {
                b'.' if !has_point => has_point = true,
                b'0'..=b'9' if digits < DIGITS_END / 100 => {
                    digits = digits * 10 + i128::from(byte - b'0');
                    exponent -= i32::from(has_point);
                }
                b'0'..=b'9' => {
                    is_cut |= byte != b'0';
                    exponent += i32::from(!has_point);
                }
                _ => return None,
            }
        }
        if is_cut {
            (digits, exponent) = (digits * 10 + 1, exponent - 1);
        }
        let is_integer = !has_point && end == text.len() && exponent == 0 && !is_cut;
        let has_digits = end > usize::from(has_point);
        has_digits.then_some(Number { digits: digits * i128::from(sign), exponent, is_integer })
    }

    /// The shortest decimal that reads back as this float; `None` if the float is not finite.
    pub(super) fn of_float(float: f64) -> Option<Number> {
        let mut buffer = [0; 32];
        let mut rest = &mut buffer[..];
        write!(rest, "{float:?}").ok()?;
        let length = 32 - rest.len();
        Number::parse(str::from_utf8(&buffer[..length]).ok()?)
    }

    /// Whether a parsed number has kept all its digits and is in range.
    pub(super) fn is_exact(self) -> bool {
        self.digits.abs() < DIGITS_END / 10 && self.exponent.abs() <= EXPONENT_MAX
    }

    pub(super) fn is_integer(self) -> bool {
        self.is_integer
    }

    pub(super) fn is_zero(self) -> bool {
        self.digits == 0
    }

    pub(super) fn negated(self) -> Number {
        Number { digits: -self.digits, ..self }
    }

    pub(super) fn abs(self) -> Number {
        Number { digits: self.digits.abs(), ..self }
    }

    /// The integer part; `None` if it has too many digits.
    pub(super) fn truncated(self) -> Option<Number> {
        Number::integer(self.digits_at(0)?)
    }

    /// The integer part, or the nearest that fits.
    pub(super) fn saturated(self) -> i64 {
        let nearest = if self.digits < 0 { i64::MIN } else { i64::MAX };
        self.digits_at(0).and_then(|digits| digits.try_into().ok()).unwrap_or(nearest)
    }

    /// The sum; `None` if it is out of range, as for the other operations.
    pub(super) fn plus(self, other: Number) -> Option<Number> {
        if self.is_integer && other.is_integer {
            return Number::integer(self.digits + other.digits);
        }
        let lowest = |n: Number| n.magnitude().map_or(i32::MIN, |m| m - DIGITS_MAX as i32 - 1);
        let exponent = self.exponent.min(other.exponent).max(lowest(self)).max(lowest(other));
        Number::decimal(self.digits_at(exponent)? + other.digits_at(exponent)?, exponent)
    }

    pub(super) fn times(mut self, mut other: Number) -> Option<Number> {
        if self.is_integer && other.is_integer {
            return Number::integer(self.digits.checked_mul(other.digits)?);
        }
        loop {
            if let Some(digits) = self.digits.checked_mul(other.digits) {
                return Number::decimal(digits, self.exponent + other.exponent);
            }
            let longer =
                if self.digits.abs() > other.digits.abs() { &mut self } else { &mut other };
            (longer.digits, longer.exponent) = (longer.digits / 10, longer.exponent + 1);
        }
    }

    pub(super) fn divided_by(self, divisor: Number) -> Option<Number> {
        let mut digits = self.digits.checked_div(divisor.digits)?;
        if self.is_integer && divisor.is_integer {
            return Number::integer(digits);
        }
        let mut rest = self.digits % divisor.digits;
        let mut exponent = self.exponent - divisor.exponent;
        while rest != 0 && digits.abs() < DIGITS_END / 100 {
            digits = digits * 10 + rest * 10 / divisor.digits;
            rest = rest * 10 % divisor.digits;
            exponent -= 1;
        }
        Number::decimal(digits, exponent)
    }

    /// The remainder, with the sign of `self`.
    pub(super) fn remainder(self, divisor: Number) -> Option<Number> {
        let exponent = self.exponent.min(divisor.exponent);
        let digits = self.digits_at(exponent)?.checked_rem(divisor.digits_at(exponent)?)?;
        Some(Number { digits, exponent, is_integer: self.is_integer && divisor.is_integer })
    }

    fn integer(digits: i128) -> Option<Number> {
        let number = Number { digits, exponent: 0, is_integer: true };
        (digits.unsigned_abs() < DIGITS_END as u128 / 10).then_some(number)
    }

    fn decimal(mut digits: i128, mut exponent: i32) -> Option<Number> {
        while digits.unsigned_abs() >= DIGITS_END as u128 / 10 {
            (digits, exponent) = (digits / 10, exponent + 1);
        }
        (exponent.abs() <= EXPONENT_MAX).then_some(Number { digits, exponent, is_integer: false })
    }

    /// The digits of this number with another exponent. Digits below it are dropped.
    fn digits_at(self, exponent: i32) -> Option<i128> {
        let factor = 10_i128.checked_pow(self.exponent.abs_diff(exponent));
        if self.exponent <= exponent || self.is_zero() {
            return Some(factor.map_or(0, |factor| self.digits / factor));
        }
        self.digits.checked_mul(factor?)
    }

    /// The number of digits before the point, which is negative below 0.1; `None` for 0.
    fn magnitude(self) -> Option<i32> {
        Some(self.digits.unsigned_abs().checked_ilog10()? as i32 + 1 + self.exponent)
    }
}

fn split_sign(text: &[u8]) -> (i32, &[u8]) {
    match text {
        [b'-', rest @ ..] => (-1, rest),
        [b'+', rest @ ..] => (1, rest),
        _ => (1, text),
    }
}

/// Saturates far beyond any exponent that a literal or the digits of an event can reach.
fn parse_exponent(text: &[u8]) -> Option<i32> {
    let (sign, digits) = split_sign(text);
    let append = |sum: i32, digit: &u8| (sum * 10 + i32::from(digit - b'0')).min(100_000_000);
    let is_valid = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    is_valid.then(|| sign * digits.iter().fold(0, append))
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        match self.exponent.cmp(&other.exponent) {
            Ordering::Equal => self.digits.cmp(&other.digits),
            Ordering::Less => other.cmp(self).reverse(),
            Ordering::Greater => match self.digits_at(other.exponent) {
                Some(digits) => digits.cmp(&other.digits),
                // Too many digits to fit, and so more than the other has.
                None => self.digits.cmp(&0),
            },
        }
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number {
    fn eq(&self, other: &Number) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number {}

/// Keeps the zeros that the number was written with: `2.50`.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.digits < 0 { "-" } else { "" };
        let (digits, places) = (self.digits.unsigned_abs(), self.exponent.unsigned_abs() as usize);
        match self.exponent {
            0 => write!(f, "{sign}{digits}"),
            1..=20 if digits != 0 => write!(f, "{sign}{digits}{:0places$}", 0),
            -48..0 => {
                let padded = format!("{digits:00$}", places + 1);
                let (whole, fraction) = padded.split_at(padded.len() - places);
                write!(f, "{sign}{whole}.{fraction}")
            }
            exponent => write!(f, "{sign}{digits}.0e{exponent}"),
        }
    }
}

/// A JSON number, or a string for an integer beyond 64 bits and a decimal beyond a float's range.
impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.to_string();
        match (text.parse::<i64>(), text.parse::<u64>(), text.parse::<f64>()) {
            (Ok(integer), ..) => serializer.serialize_i64(integer),
            (_, Ok(integer), _) => serializer.serialize_u64(integer),
            (.., Ok(float)) if !self.is_integer && (float.is_normal() || self.is_zero()) => {
                serializer.serialize_f64(float)
            }
            _ => serializer.serialize_str(&text),
        }
    }
}
