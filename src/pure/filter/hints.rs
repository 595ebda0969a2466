//! The words of parse errors: what is wrong, and what to write instead.

use aqueduct_types::unstable::shorten;

use super::functions::{FUNCTIONS, name_of};
use super::lexer::is_word_char;
use super::parse_error::ParseError;
use super::syntax::{Expr, Kind, Span};

pub(super) const VALUE: &str = "write a name, a number, or a text in quotes: region = 'eu'";
pub(super) const AFTER_VALUE: &str =
    "join conditions with AND or OR, and put a text in quotes: city = 'New York'";
pub(super) const SEGMENT: &str = "write data.items[0].sku, or data['unit price'] for any key";
pub(super) const NULL: &str = "write EXISTS x or NOT EXISTS x: null counts as missing";
pub(super) const MEMBERSHIP: &str =
    "put the values in parentheses, or name a list: region IN ('eu', 'uk'), 'vip' IN data.tags";
const LIKE: &str = "write x LIKE '%text%', where % is any text and _ any character";
const CONTAINS: &str =
    "write x LIKE '%text%' for a part of a text, or 'vip' IN data.tags for a list";

/// What other languages write, and the hint for it.
const FOREIGN: [(&[&str], &str); 20] = [
    (&["==", "===", "EQ", "EQUALS"], "write = to compare"),
    (&["!==", "NE"], "write != or <>"),
    (&["=>"], "write >="),
    (&["=<"], "write <="),
    (&["&&", "&"], "write AND"),
    (&["||", "|"], "write OR, or CONCAT(a, b) to join texts"),
    (&["!"], "write NOT (…), or != to compare"),
    (&["‘", "’", "“", "”", "„", "‚", "«", "»", "´"], "write straight quotes ('), not curly ones"),
    (&["`"], "write a name without quotes or as fields['Any Name'], and a text in ' quotes"),
    (&["IS"], NULL),
    (&["BETWEEN"], "write x >= 1 AND x <= 5"),
    (&["ILIKE"], "write LOWER(x) LIKE 'pattern'"),
    (&["CONTAINS"], CONTAINS),
    (&["=~", "!~", "~", "MATCHES", "REGEXP", "RLIKE", "STARTSWITH", "ENDSWITH"], LIKE),
    (&["ESCAPE"], "leave it out: write \\% and \\_ in the pattern"),
    (&["$", "@"], "write a path into the body as data.customer.tier"),
    (&[";"], "leave it out"),
    (&["::", ":"], "put a text in quotes, and compare with =: type = 'shop::order'"),
    (&["–", "—", "−"], "write a plain minus sign (-)"),
    (&["≠", "≤", "≥"], "write !=, <= or >="),
];

/// Functions of other languages, and the hint for them.
const FOREIGN_FUNCTIONS: [(&[&str], &str); 7] = [
    (&["CONTAINS", "ARRAY_CONTAINS", "INCLUDES", "ANY"], CONTAINS),
    (&["STARTSWITH", "ENDSWITH", "STARTS_WITH", "ENDS_WITH", "MATCHES"], LIKE),
    (&["LEN", "SIZE", "COUNT", "STRLEN", "CHAR_LENGTH"], "did you mean LENGTH(text)?"),
    (&["SUBSTR", "MID"], "did you mean SUBSTRING(text, position, count)?"),
    (&["HAS", "ISNULL", "IFNULL", "COALESCE"], NULL),
    (&["FLOAT", "DOUBLE", "DECIMAL", "NUMBER"], "leave it out: < and > read a text as a number"),
    (&["WHERE"], "leave WHERE out: a filter is only the condition"),
];

fn look_up(table: &[(&[&str], &'static str)], word: &str) -> Option<&'static str> {
    let row = table.iter().find(|(words, _)| words.iter().any(|w| w.eq_ignore_ascii_case(word)));
    row.map(|(_, hint)| *hint)
}

/// A part of an expression, cut for a message.
pub(super) fn brief(text: &str) -> String {
    shorten(text, 60).into_owned()
}

/// How to write a name that the author put in double quotes.
pub(super) fn unquoted(name: &str) -> String {
    let is_path = name.starts_with("data.");
    match name.chars().all(|c| is_word_char(c) || (is_path && ".[]".contains(c))) {
        true => format!("write the name without quotes: {}", brief(name)),
        false => format!("write fields['{0}'], or data['{0}'] for the body", brief(name)),
    }
}

/// The error for the token at `span`, where `expected` belongs. `hint` is used unless the token, or
/// the `previous` one, is a known mistake.
pub(super) fn unexpected(
    text: &str,
    span: Span,
    previous: &str,
    expected: &str,
    hint: &str,
) -> ParseError {
    let found = span.of(text);
    let cause = match found.chars().next() {
        None => format!("expected {expected}, but the filter ends"),
        Some('\'' | '"') => format!("expected {expected}, found the text {}", brief(found)),
        Some(_) => format!("expected {expected}, found '{}'", brief(found)),
    };
    let follows = |word: &str| previous.eq_ignore_ascii_case(word);
    let hint = match found {
        _ if follows("WHERE") || follows("SELECT") => {
            "leave out SELECT and WHERE: a filter is only the condition".into()
        }
        _ if found.starts_with('"') && follows("EXISTS") => unquoted(found.trim_matches('"')),
        "*" if follows("[") => "search a list with IN: 'vip' IN data.tags".into(),
        _ if expected == "a value" && found.starts_with(char::is_alphabetic) => {
            format!("write a value before it; a name with the keyword {found} is fields['…']")
        }
        "," => decimal_comma(text, span, previous).unwrap_or_else(|| hint.to_owned()),
        ")" if expected == "an operator" => "remove it, or add the '(' that it closes".into(),
        _ => look_up(&FOREIGN, found).unwrap_or(hint).to_owned(),
    };
    ParseError::new(text, span, &cause, &hint)
}

/// The hint for a comma between the digits of a number, as in `99,5`.
fn decimal_comma(text: &str, comma: Span, whole: &str) -> Option<String> {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let fraction = text[comma.end..].split(|c| !is_word_char(c)).next()?;
    if !is_digits(whole) || !is_digits(fraction) || !text[..comma.start].ends_with(whole) {
        return None;
    }
    let (whole, fraction) = (brief(whole), brief(fraction));
    Some(match fraction.len() {
        3 => {
            format!("leave out commas between thousands, or write {whole}.{fraction} for a decimal")
        }
        _ => format!("write {whole}.{fraction}"),
    })
}

/// The error for a path that begins with `name` and leads nowhere.
pub(super) fn unknown_path(text: &str, span: Span, name: &str) -> ParseError {
    let path = brief(span.of(text));
    let hint = match name.to_ascii_lowercase().as_str() {
        "event" => "there are event.priority and event.size; attributes stand alone: type".into(),
        "fields" | "field" => "write fields['name'], with one name".into(),
        "header" | "headers" => "write header['name'], with one name".into(),
        "body" | "payload" => {
            format!("the body is called data: data{}", brief(&span.of(text)[name.len()..]))
        }
        _ => format!("write data.{path} for the body, or '{path}' in quotes for a text"),
    };
    ParseError::new(text, span, &format!("{path} is not a part of an event"), &hint)
}

/// The cause and the hint for a call that matches no function.
pub(super) fn unknown_call(text: &str, call: &Expr) -> (String, String) {
    let (name, count) = match &call.kind {
        Kind::Call { name, arguments, .. } => (name.of(text), arguments.len()),
        _ => (call.span.of(text), 0),
    };
    let name = brief(name).to_ascii_uppercase();
    let usages = FUNCTIONS.map(|(_, usage, _)| usage);
    let distances = usages.map(|usage| (strsim::damerau_levenshtein(&name, name_of(usage)), usage));
    let hint = match (distances.into_iter().min(), look_up(&FOREIGN_FUNCTIONS, &name)) {
        (Some((0, usage)), _) => {
            let arguments = if count == 1 { "argument" } else { "arguments" };
            return (format!("{name} does not take {count} {arguments}"), format!("write {usage}"));
        }
        (_, Some(hint)) => hint.into(),
        (Some((distance, usage)), _) if distance <= name.len().div_ceil(3) => {
            format!("did you mean {usage}?")
        }
        _ => format!("the functions are {}", usages.map(name_of).join(", ")),
    };
    (format!("there is no function {name}"), hint)
}
