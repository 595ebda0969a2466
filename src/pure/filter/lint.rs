//! Finds valid expressions that do not mean what their author thinks.
//!
//! Such a filter would silently pass the wrong events, or none. So it is refused, and whoever
//! does mean the expression can write it in another way.

use aqueduct_types::unstable::shorten;

use super::hints::{self, brief};
use super::lexer::is_word_char;
use super::number::Number;
use super::parse_error::ParseError;
use super::syntax::{Arithmetic, Comparison, Expr, KEY, Kind, Logic, Place, Reference, Span};
use super::value::{Type, Value};

/// The first mistake. One that no cluster can have stored comes before the others.
pub(super) fn mistake(text: &str, root: &Expr) -> Option<ParseError> {
    let mut lint = Lint { text, found: None };
    root.walk(&mut |expr| lint.check(expr));
    if let Some(result @ (Type::Number | Type::Text)) = root.result_type() {
        let (what, hint) = match (result, root.literal()) {
            (Type::Text, Some(_)) => ("a text", "remove the quotes around the whole filter"),
            (Type::Text, None) => ("a text", "compare it with a value: … = 'eu'"),
            _ => ("a number", "compare it with a value: … > 0"),
        };
        lint.refuse(root.span, &format!("the filter gives {what}, and is never true"), hint);
    }
    lint.found
}

struct Lint<'a> {
    text: &'a str,
    found: Option<ParseError>,
}

impl Lint<'_> {
    fn check(&mut self, expr: &Expr) {
        match &expr.kind {
            Kind::Call { function: None, name, .. } => {
                let (cause, hint) = hints::unknown_call(self.text, expr);
                self.refuse(*name, &cause, &hint);
            }
            Kind::Read(read) => self.check_name(read),
            Kind::Exists(read) => self.check_hyphen(read),
            Kind::Logic(_, rest) => {
                self.check_conditions(&expr.operands());
                self.check_mixed_logic(expr, rest);
            }
            Kind::Arithmetic(first, rest) => self.check_arithmetic(first, rest),
            Kind::Compare(left, comparison, right) => {
                if let Some(literal) = right.literal() {
                    self.check_quoted_name(left);
                    if literal.type_of() != Type::Bool {
                        self.check_left_of_test(left, expr);
                    }
                }
                self.check_unquoted_id(left, right);
                if comparison.is_ordering() {
                    self.check_number(left);
                    self.check_number(right);
                }
            }
            Kind::InData { operand, .. } => self.check_left_of_test(operand, expr),
            Kind::In { list, .. } if matches!(&list.items[..], [only] if reads_body(only)) => {
                let cause = "in parentheses, a list of the body is one value: its JSON text";
                self.refuse_unless_stored(
                    expr.span,
                    cause,
                    "compare one value with =; to search a list, write 'vip' IN data.tags",
                );
            }
            Kind::In { list, .. } if list.items.iter().any(|item| item.literal().is_none()) => {}
            Kind::Like { operand, .. } | Kind::In { operand, .. } => {
                self.check_quoted_name(operand);
                self.check_left_of_test(operand, expr);
                self.check_wildcard(operand, expr);
            }
            _ => {}
        }
    }

    /// `NULL`, `1e3` and `order-id` are read as names.
    fn check_name(&mut self, read: &Reference) {
        let name = read.span.of(self.text);
        if name.eq_ignore_ascii_case("NULL") {
            self.refuse(read.span, "there is no NULL", hints::NULL);
        } else if let Some((digits, exponent)) = name.split_once(['e', 'E'])
            && Number::parse(name).is_some()
        {
            let hint = format!("write {}", brief(&format!("{digits}.0e{exponent}")));
            self.refuse(read.span, "a number with an exponent needs a point", &hint);
        }
        self.check_hyphen(read);
    }

    fn check_hyphen(&mut self, read: &Reference) {
        let rest = &self.text[read.span.end..];
        let tail = rest.split(|c| !is_word_char(c) && c != '-').next().unwrap_or_default();
        let joins_word = tail.strip_prefix('-').is_some_and(|t| t.starts_with(char::is_alphabetic));
        let written = read.span.of(self.text);
        let subtracts_path = rest[tail.len()..].starts_with(['.', '['])
            && ["-data", "-event", "-fields", "-header"].contains(&tail);
        if !joins_word || written.ends_with(']') || subtracts_path {
            return;
        }
        let instead = match (&read.place, written.rsplit_once('.')) {
            (Place::Data(_), Some((parent, key))) => format!("{parent}['{key}{tail}']"),
            (Place::Field(key), _) => format!("fields['{key}{tail}']"),
            (Place::Header(key), _) => format!("header['{key}{tail}']"),
            (Place::Attribute { .. }, _) => {
                format!("fields['{written}{tail}'] for a field, '{written}{tail}' for a text")
            }
            _ => return,
        };
        let span = Span { start: read.span.start, end: read.span.end + tail.len() };
        let hint = format!("write {}, or put spaces around '-'", shorten(&instead, 160));
        self.refuse(span, &format!("{} is a subtraction", brief(span.of(self.text))), &hint);
    }

    /// `key = c-17` subtracts 17 from a field named `c`.
    fn check_unquoted_id(&mut self, left: &Expr, right: &Expr) {
        let names = [KEY, "partitionkey", "id", "subject", "type", "source"];
        let written = right.span.of(self.text);
        if let Kind::Read(Reference { place: Place::Attribute { lower, .. }, .. }) = &left.kind
            && names.contains(&&**lower)
            && let Kind::Arithmetic(..) = right.kind
            && written.chars().all(|c| is_word_char(c) || c == '-')
        {
            let cause = format!("{} is a subtraction", brief(written));
            let hint = format!("write '{}' for a text, or put spaces around '-'", brief(written));
            self.refuse_unless_stored(right.span, &cause, &hint);
        }
    }

    /// `"region" = 'eu'` compares two texts.
    fn check_quoted_name(&mut self, left: &Expr) {
        let written = left.span.of(self.text);
        if let Some(Value::Text(name)) = left.literal()
            && written.starts_with('"')
        {
            let cause = format!("{} is a text, not a name", brief(written));
            self.refuse(left.span, &cause, &hints::unquoted(name));
        }
    }

    /// `NOT a = 1` and `1 < a < 5` compare a boolean.
    fn check_left_of_test(&mut self, left: &Expr, test: &Expr) {
        match &left.kind {
            _ if left.in_parentheses => {}
            Kind::Not(operand) => {
                let hint = match test.in_parentheses {
                    true => "put what follows NOT in parentheses: NOT (a = 1)".into(),
                    false => {
                        format!("write NOT ({})", brief(operand.span.to(test.span).of(self.text)))
                    }
                };
                let cause = format!("NOT applies only to {}", brief(operand.span.of(self.text)));
                self.refuse(left.span, &cause, &hint);
            }
            Kind::Compare(..) => {
                let cause = "this compares the result of a comparison";
                self.refuse(test.span, cause, "join comparisons with AND: 1 < x AND x < 5");
            }
            _ => {}
        }
    }

    /// A text that is not an integer fails wherever a number is needed.
    fn check_number(&mut self, operand: &Expr) {
        let Some(value) = operand.literal().filter(|v| v.to_number_strictly().is_none()) else {
            return;
        };
        let hint = match value.to_number() {
            Some(number) => format!("write it without quotes: {number}"),
            None => "compare texts with =, IN or LIKE, and join them with CONCAT".into(),
        };
        let cause = format!("this operator takes numbers, and {} is a text", value.shortened());
        self.refuse(operand.span, &cause, &hint);
    }

    /// In `n % 2 IN (0)`, `IN` applies only to the 2.
    fn check_arithmetic(&mut self, first: &Expr, rest: &[(Arithmetic, Expr)]) {
        self.check_number(first);
        for (_, operand) in rest {
            self.check_number(operand);
            if let Kind::In { operand: left, .. }
            | Kind::InData { operand: left, .. }
            | Kind::Like { operand: left, .. } = &operand.kind
                && !operand.in_parentheses
            {
                let cause = format!("IN and LIKE apply only to {}", brief(left.span.of(self.text)));
                self.refuse(
                    operand.span,
                    &cause,
                    "put the calculation in parentheses: (a + b) IN …",
                );
            }
        }
    }

    /// SQL reads `a OR b AND c` as `a OR (b AND c)`.
    fn check_mixed_logic(&mut self, chain: &Expr, rest: &[(Logic, Expr)]) {
        let is_mixed = rest.windows(2).any(|w| w[0].0 != Logic::And && w[1].0 == Logic::And);
        if is_mixed {
            let cause = "AND, OR and XOR apply from left to right: a OR b AND c is (a OR b) AND c";
            self.refuse_unless_stored(chain.span, cause, "add parentheses to say which is meant");
        }
    }

    /// In `region = 'uk' OR 'eu'`, nothing is compared with `'eu'`.
    fn check_conditions(&mut self, operands: &[&Expr]) {
        for (at, operand) in operands.iter().enumerate() {
            let is_value = |v: &&Value| v.type_of() == Type::Number || v.to_bool().is_none();
            let Some(value) = operand.literal().filter(is_value) else { continue };
            let written = |expr: &Expr| brief(expr.span.of(self.text));
            let example = match operands[..at].last().map(|previous| &previous.kind) {
                Some(Kind::Compare(left, test, right)) if !test.is_ordering() => {
                    let not = if *test == Comparison::NotEqual { "NOT " } else { "" };
                    format!("{} {not}IN ({}, {})", written(left), written(right), written(operand))
                }
                _ => "region IN ('uk', 'eu')".into(),
            };
            let cause = format!("{} is a value, not a condition", value.shortened());
            return self.refuse(
                operand.span,
                &cause,
                &format!("use IN for several values: {example}"),
            );
        }
    }

    /// In `type LIKE 'shop.*'`, the `*` is an ordinary character.
    fn check_wildcard(&mut self, operand: &Expr, test: &Expr) {
        let Kind::Like { .. } = test.kind else { return };
        let (from, quotes) = (operand.span.end, ['\'', '"']);
        let rest = &self.text[from..test.span.end];
        let (Some(first), Some(last)) = (rest.find(quotes), rest.rfind(quotes)) else { return };
        let span = Span { start: from + first, end: from + last + 1 };
        let pattern = span.of(self.text);
        if pattern.contains('*') && !pattern.contains('%') {
            let hint = format!("write % for any text: {}", brief(&pattern.replace('*', "%")));
            self.refuse_unless_stored(span, "in a pattern of LIKE, * matches only itself", &hint);
        }
    }

    fn refuse_unless_stored(&mut self, span: Span, cause: &str, hint: &str) {
        if self.found.is_none() {
            self.found = Some(ParseError::new(self.text, span, cause, hint).once_accepted());
        }
    }

    fn refuse(&mut self, span: Span, cause: &str, hint: &str) {
        if self.found.as_ref().is_none_or(ParseError::may_be_stored) {
            self.found = Some(ParseError::new(self.text, span, cause, hint));
        }
    }
}

fn reads_body(expr: &Expr) -> bool {
    matches!(expr.kind, Kind::Read(Reference { place: Place::Data(_), .. }))
}
