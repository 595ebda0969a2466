//! Rewrites the forms of an expression that the parser lacks: a zone in front, long names, and ranges
//! that wrap. What is invalid stays as it is, so that `check_numbers` or the parser reports it.

use aqueduct_client::unstable::shorten;

use crate::types::{Code, Rejection};

/// The values of one field.
struct Field {
    noun: &'static str,
    first: usize,
    /// The number of distinct values.
    count: usize,
    /// The highest number that may be written. Weekday 7 is the same as 0.
    max: usize,
    names: &'static str,
}

const MONTHS: &str =
    "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER";
const WEEKDAYS: &str = "SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY";
const SHORT_NAME_BYTES: usize = 3;

/// From seconds to weekdays.
const FIELDS: &[Field] = &[
    Field { noun: "second", first: 0, count: 60, max: 59, names: "" },
    Field { noun: "minute", first: 0, count: 60, max: 59, names: "" },
    Field { noun: "hour", first: 0, count: 24, max: 23, names: "" },
    Field { noun: "day", first: 1, count: 31, max: 31, names: "" },
    Field { noun: "month", first: 1, count: 12, max: 12, names: MONTHS },
    Field { noun: "weekday", first: 0, count: 7, max: 7, names: WEEKDAYS },
];

/// The expression without a `TZ=` or `CRON_TZ=`, and its zone. `given` is empty if there is no other.
pub(super) fn split_zone<'a>(
    text: &'a str,
    given: &'a str,
) -> Result<(&'a str, &'a str), Rejection> {
    let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
    let is_zone = |key: &str| key.eq_ignore_ascii_case("TZ") || key.eq_ignore_ascii_case("CRON_TZ");
    let Some((_, zone)) = first.split_once('=').filter(|(key, _)| is_zone(key)) else {
        return Ok((text, if given.is_empty() { "UTC" } else { given }));
    };
    let zone = zone.trim_matches(['"', '\'']);
    if given.is_empty() || given.eq_ignore_ascii_case(zone) {
        return Ok((rest, zone));
    }
    let (first, given) = (shorten(first, 80), shorten(given, 80));
    let message = format!("'{first}' contradicts the time zone '{given}'");
    Err(Rejection::new(Code::BadRequest, message).hint("give only one of them"))
}

/// The same expression with short names and ascending ranges.
pub(super) fn standard(text: &str) -> String {
    let mut words: Vec<String> = text.split_whitespace().map(str::to_ascii_uppercase).collect();
    let fields = if words.len() == 5 { &FIELDS[1..] } else { FIELDS };
    for (word, field) in words.iter_mut().zip(fields) {
        let short = field.shorten_names(word);
        let items =
            short.split(',').map(|item| field.split_range(item).unwrap_or_else(|| item.into()));
        *word = items.collect::<Vec<_>>().join(",");
    }
    words.join(" ")
}

/// Refuses a value or a step beyond its field. The parser names no field, and takes any step.
pub(super) fn check_numbers(text: &str) -> Result<(), String> {
    let fields = match text.split_whitespace().count() {
        5 => &FIELDS[1..],
        6 | 7 => FIELDS,
        _ => return Ok(()),
    };
    for (word, field) in text.split_whitespace().zip(fields) {
        word.split(',').try_for_each(|item| field.check(item))?;
    }
    Ok(())
}

impl Field {
    fn check(&self, item: &str) -> Result<(), String> {
        let Field { noun, first, count, max, .. } = *self;
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let mut values = range.split('-').map_while(|word| word.parse::<usize>().ok());
        if let Some(value) = values.find(|value| !(first..=max).contains(value)) {
            return Err(format!("{noun} {value} is out of bounds ({first}-{max})"));
        }
        if step.parse::<usize>().is_ok_and(|step| step > count) {
            let interval =
                if self.names.is_empty() { format!("{step}{noun:.1}") } else { "14d".into() };
            return Err(format!(
                "a step of {step} exceeds the {count} {noun}s of its field; write an interval, \
                 such as '@every {interval}'"
            ));
        }
        Ok(())
    }

    /// The value of a name, or of its first three or more letters.
    fn named(&self, word: &str) -> Option<usize> {
        let position = self.names.split(' ').position(|name| name.starts_with(word))?;
        (word.len() >= SHORT_NAME_BYTES).then_some(self.first + position)
    }

    fn shorten_names(&self, text: &str) -> String {
        let is_separator = |letter: char| !letter.is_ascii_alphabetic();
        let mut short = String::new();
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            short.push_str(self.named(word).map_or(word, |_| &word[..SHORT_NAME_BYTES]));
            short.push_str(&piece[word.len()..]);
        }
        short
    }

    fn value(&self, word: &str) -> Option<usize> {
        let value = self.named(word).or_else(|| word.parse().ok())?;
        (self.first..=self.max).contains(&value).then_some(value)
    }

    /// Splits a range that wraps, such as `22-4/3`, into `22-23/3,1-4/3`.
    fn split_range(&self, item: &str) -> Option<String> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let suffix = &item[range.len()..];
        let step = usize::from(step.parse::<u16>().ok()?);
        let (start, end) = range.split_once('-')?;
        let start = self.value(start)?;
        let end = self.value(end)?;
        if start <= end || step == 0 {
            return None;
        }
        let before = format!("{start}-{}{suffix}", self.max);
        let resumed = start + (self.first + self.count - start).next_multiple_of(step) - self.count;
        Some(if resumed <= end { format!("{before},{resumed}-{end}{suffix}") } else { before })
    }
}
