//! Positions in a channel, at which a reader starts or ends.

use super::{ParseError, UNIX_SECONDS, is_digits, moment};
use crate::{Seq, Start};

/// A position parsed by [`position`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The position as a request carries it.
    pub start: Start,
    /// Whether the text was a date without a time zone, which was read as UTC.
    pub assumed_utc: bool,
}

/// The position at which a reader ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// After the newest event that the channel has.
    Now,
    /// After this sequence.
    Seq(Seq),
    /// After the event at which [`Start::last`] of this count begins.
    Last(u64),
    /// Before the first event accepted after this time, in milliseconds since the Unix epoch.
    Time(u64),
}

/// Parses a position: `new`, `all`, `N` or `seq:N`, `last:N`, or a [`moment`] relative to `now_ms`.
/// `time:` may precede a moment, and must precede one that is a bare number.
pub fn position(text: &str, now_ms: u64) -> Result<Position, ParseError> {
    // Text that is pasted from a document may have a typographic minus.
    let plain = text.trim().replace(['\u{2212}', '\u{2013}'], "-");
    let wrong = |advice| ParseError::new(text, "a position", advice);
    let unknown = || {
        wrong("write new, all, a sequence (17), last:100, or a time (-2h, 2027-01-31T12:00:00Z)")
    };
    let exact = |start| Position { start, assumed_utc: false };
    let seq = |digits: &str| match ungrouped(digits).parse().map(Start::Seq) {
        Ok(start) if start.last_count().is_some() => Err(wrong("no channel reaches that sequence")),
        Ok(start) => Ok(exact(start)),
        Err(_) => Err(unknown()),
    };
    let time = |text| {
        let moment = moment(text, now_ms)?;
        Ok(Position { start: Start::Time(moment.millis), assumed_utc: moment.assumed_utc })
    };
    let trimmed = plain.as_str();
    let (kind, value) =
        trimmed.split_once(':').map_or((trimmed, None), |(kind, value)| (kind, Some(value.trim())));
    match (kind.trim().to_ascii_lowercase().as_str(), value) {
        ("new", None) => Ok(exact(Start::New)),
        ("all", None) => Ok(exact(Start::All)),
        ("seq", Some(digits)) => seq(digits),
        ("last", Some(count)) => {
            ungrouped(count).parse().map(Start::last).map(exact).map_err(|_| unknown())
        }
        ("time", Some(digits))
            if digits.parse().is_ok_and(|ms: u64| UNIX_SECONDS.contains(&ms)) =>
        {
            Err(wrong("it is in 1970, because the unit is milliseconds; add 000 to Unix seconds"))
        }
        ("time", Some(text)) => time(text),
        _ if is_digits(&ungrouped(trimmed.strip_prefix('+').unwrap_or(trimmed))) => seq(trimmed),
        // `-5` may mean the last five events, and as a time would be 5 ms ago.
        _ if trimmed.strip_prefix('-').is_some_and(|rest| is_digits(rest.trim_start())) => {
            Err(wrong("write last:5 for the last five events, or -5m for five minutes ago"))
        }
        _ => time(trimmed).map_err(|_| unknown()),
    }
}

/// Removes the commas of `1,000`. Those of `1,5` stay, so that it is refused.
fn ungrouped(number: &str) -> String {
    let is_grouped =
        !number.starts_with(',') && number.split(',').skip(1).all(|group| group.len() == 3);
    if is_grouped { number.replace(',', "") } else { number.into() }
}

/// Parses an end: `now`, or any [`position`] but `all`. `new` is the same as `now`.
pub fn end(text: &str, now_ms: u64) -> Result<End, ParseError> {
    if text.trim().eq_ignore_ascii_case("now") {
        return Ok(End::Now);
    }
    let start = position(text, now_ms)?.start;
    match start {
        Start::New => Ok(End::Now),
        Start::All => Err(ParseError::new(text, "an end", "write now to read all that there is")),
        Start::Seq(seq) => Ok(start.last_count().map_or(End::Seq(seq), End::Last)),
        Start::Time(millis) => Ok(End::Time(millis)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-31T12:00:00Z.
    const NOW: u64 = 1_801_396_800_000;
    const HOUR: u64 = 3_600_000;

    #[test]
    fn every_form_of_a_position_is_read() {
        for (text, start, assumed_utc) in [
            ("new", Start::New, false),
            (" ALL ", Start::All, false),
            ("17", Start::Seq(17), false),
            ("+17", Start::Seq(17), false),
            ("Seq : 17", Start::Seq(17), false),
            ("last:100", Start::last(100), false),
            ("last:1,000", Start::last(1000), false),
            ("20,000", Start::Seq(20_000), false),
            ("\u{2212}2h", Start::Time(NOW - 2 * HOUR), false),
            ("last:0", Start::last(0), false),
            ("now", Start::Time(NOW), false),
            ("-2h", Start::Time(NOW - 2 * HOUR), false),
            ("+1h", Start::Time(NOW + HOUR), false),
            ("time:-2h", Start::Time(NOW - 2 * HOUR), false),
            ("time:-5", Start::Time(NOW - 5), false),
            ("time:17", Start::Time(17), false),
            ("2027-01-31T13:00:00+01:00", Start::Time(NOW), false),
            ("time:2027-01-31T12:00:00Z", Start::Time(NOW), false),
            ("2027-01-31", Start::Time(NOW - 12 * HOUR), true),
        ] {
            assert_eq!(position(text, NOW), Ok(Position { start, assumed_utc }), "{text}");
        }
    }

    #[test]
    fn a_refused_position_gets_advice() {
        for (text, advice) in [
            ("-5", "last:5"),
            ("", "last:100"),
            ("oldest", "last:100"),
            ("3.5", "last:100"),
            ("2h", "-2h"),
            ("seq", "a sequence"),
            ("seq:-1", "a sequence"),
            ("last:", "last:100"),
            ("last:1,5", "last:100"),
            ("last:-1", "last:100"),
            ("99999999999999999999", "a sequence"),
            ("13835058055282163713", "no channel reaches"),
            ("time:1800000000", "add 000"),
            ("time:soon", "'soon' is not a time"),
        ] {
            let said = position(text, NOW).unwrap_err().to_string();
            assert!(said.contains(advice), "{text}: {said}");
        }
    }

    #[test]
    fn an_end_is_now_or_a_position() {
        for (text, expected) in [
            (" Now", Some(End::Now)),
            ("new", Some(End::Now)),
            ("seq:0", Some(End::Seq(0))),
            ("last:3", Some(End::Last(3))),
            ("-1h", Some(End::Time(NOW - HOUR))),
            ("time:now", Some(End::Time(NOW))),
            ("all", None),
            ("-5", None),
        ] {
            assert_eq!(end(text, NOW).ok(), expected, "{text}");
        }
    }
}
