//! Splits an expression into tokens.

use super::limits::DIGITS_MAX;
use super::number::Number;
use super::parse_error::ParseError;
use super::syntax::Span;

/// Symbols of several characters, longest first. Those of other languages are here for their hints.
const SYMBOLS: [&str; 14] =
    ["===", "!==", "<=", ">=", "<>", "!=", "==", "&&", "||", "=>", "=<", "=~", "!~", "::"];

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// A name or a keyword.
    Word,
    Number(Number),
    /// A string literal, without its quotes and escapes.
    Text(String),
    /// One of [`SYMBOLS`], or any other single character.
    Symbol,
    End,
}

/// The tokens of a text. The last is [`Token::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<(Token, Span)>, ParseError> {
    let (mut tokens, mut end) = (Vec::new(), 0);
    loop {
        let rest = text[end..].trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let start = text.len() - rest.len();
        let Some(first) = rest.chars().next() else {
            tokens.push((Token::End, Span { start: end, end }));
            return Ok(tokens);
        };
        let follows_name = text[..start].ends_with(|c| is_word_char(c) || c == ']');
        let (token, length) = if first == '\'' || first == '"' {
            string(rest, first).ok_or_else(|| unclosed(text, start, first))?
        } else if let Some(length) = number_length(rest).filter(|_| !follows_name) {
            (number(text, Span { start, end: start + length })?, length)
        } else if is_word_char(first) {
            (Token::Word, rest.find(|c| !is_word_char(c)).unwrap_or(rest.len()))
        } else {
            let symbol = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol));
            (Token::Symbol, symbol.map_or(first.len_utf8(), |symbol| symbol.len()))
        };
        end = start + length;
        tokens.push((token, Span { start, end }));
    }
}

pub(super) fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The length of the number at the start of `text`. An exponent needs a point, because `1e3` is a
/// valid name, as is `2fa`.
fn number_length(text: &str) -> Option<usize> {
    let digits = |from: usize| text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut end = digits(0);
    if text[end..].starts_with('.') && digits(end + 1) > 0 {
        end += 1 + digits(end + 1);
        if text[end..].starts_with(['e', 'E']) {
            let exponent = end + 1 + usize::from(text[end + 1..].starts_with(['+', '-']));
            end = if digits(exponent) > 0 { exponent + digits(exponent) } else { end };
        }
        return Some(end);
    }
    (end > 0 && !text[end..].starts_with(is_word_char)).then_some(end)
}

fn number(text: &str, span: Span) -> Result<Token, ParseError> {
    let number = Number::parse(span.of(text)).filter(|number| number.is_exact());
    number.map(Token::Number).ok_or_else(|| {
        let hint = format!("use at most {DIGITS_MAX} digits, and an exponent of at most 4 digits");
        ParseError::new(text, span, "this number is too long", &hint)
    })
}

/// The string at the start of `text`, and its length. A backslash escapes only the quote: before
/// anything else it stays, for `LIKE` to read.
fn string(text: &str, quote: char) -> Option<(Token, usize)> {
    let (mut value, mut chars) = (String::new(), text[1..].chars());
    loop {
        let c = chars.next()?;
        let rest = chars.as_str();
        // In `path = 'C:\'` nothing else could close the string.
        let is_last = || rest[1..].chars().all(|c| c.is_whitespace() || c == ')');
        match c {
            '\\' if rest.starts_with(quote) && is_last() => value.push(c),
            '\\' if rest.starts_with('\\') => value.extend([c, chars.next()?]),
            _ if (c == '\\' || c == quote) && rest.starts_with(quote) => value.push(chars.next()?),
            _ if c == quote => return Some((Token::Text(value), text.len() - rest.len())),
            _ => value.push(c),
        }
    }
}

fn unclosed(text: &str, start: usize, quote: char) -> ParseError {
    let hint = match text[start..].contains(['‘', '’', '“', '”']) {
        true => format!("end it with a straight quote ({quote}), not a curly one"),
        false => format!("end it with {quote}, and write \\{quote} for a quote inside it"),
    };
    ParseError::new(text, Span { start, end: text.len() }, "this text has no closing quote", &hint)
}
