//! An error in the text of an expression, and how it is shown.

use std::fmt;

use super::syntax::Span;
use crate::types::{Code, Rejection};

/// The characters that a pointer shows before the place, and from it on.
const CONTEXT_CHARS: usize = 48;

/// The reason why an expression is refused. `Display` gives the cause and
/// the position on one line. None of its texts has a control character of the expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError(Box<Details>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Details {
    cause: String,
    hint: String,
    position: String,
    pointer: String,
    may_be_stored: bool,
}

impl ParseError {
    pub(super) fn new(text: &str, span: Span, cause: &str, hint: &str) -> ParseError {
        let (before, after) = text.split_at(span.start);
        let line = before.matches('\n').count() + 1;
        let before = before.rsplit('\n').next().unwrap_or_default();
        let column = before.chars().count() + 1;
        let position = match text.trim_end().contains('\n') {
            true => format!("line {line}, column {column}"),
            false => format!("column {column}"),
        };
        let after = after.lines().next().unwrap_or_default();
        let pointer = pointer(before, after, span.of(text).chars().count());
        let (cause, hint) = (printable(cause), printable(hint));
        ParseError(Box::new(Details { cause, hint, position, pointer, may_be_stored: false }))
    }

    /// Marks a mistake that an earlier release accepted.
    pub(super) fn once_accepted(mut self) -> ParseError {
        self.0.may_be_stored = true;
        self
    }

    /// Whether a cluster may have a filter with this mistake. Only it knows if the filter is repeated.
    pub fn may_be_stored(&self) -> bool {
        self.0.may_be_stored
    }

    /// Two lines: the expression's line, cut if it is long, and carets under the place.
    pub fn pointer(&self) -> String {
        self.0.pointer.clone()
    }

    /// What to write instead.
    pub fn hint(&self) -> &str {
        &self.0.hint
    }
}

fn pointer(before: &str, after: &str, marked: usize) -> String {
    let before = match before.char_indices().nth_back(CONTEXT_CHARS) {
        Some((at, _)) => format!("…{}", printable(&before[at..])),
        None => printable(before),
    };
    let marked: String = after.chars().take(marked.min(CONTEXT_CHARS)).collect();
    let after = match after.char_indices().nth(CONTEXT_CHARS) {
        Some((at, _)) => format!("{}…", printable(&after[..at])),
        None => printable(after),
    };
    let carets = "^".repeat(width(&printable(&marked)).max(1));
    format!("{before}{after}\n{}{carets}", " ".repeat(width(&before)))
}

fn width(text: &str) -> usize {
    unicode_width::UnicodeWidthStr::width(text)
}

/// Escapes what a terminal would act on or hide.
fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\t' => shown.push(' '),
            '\u{200b}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                shown.extend(c.escape_default());
            }
            _ if c.is_control() => shown.extend(c.escape_default()),
            _ => shown.push(c),
        }
    }
    shown
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (at {})", self.0.cause, self.0.position)
    }
}

impl std::error::Error for ParseError {}

impl From<ParseError> for Rejection {
    fn from(error: ParseError) -> Rejection {
        let Details { cause, hint, position, .. } = *error.0;
        let message = format!("the filter is not valid at {position}: {cause}");
        Rejection::new(Code::BadRequest, message).hint(hint)
    }
}
