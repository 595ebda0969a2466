//! Points in time: dates, offsets from now, and milliseconds since the Unix epoch.

use std::time::UNIX_EPOCH;

use super::{ParseError, is_digits, millis};

/// A point in time parsed by [`moment`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moment {
    /// Milliseconds since the Unix epoch.
    pub millis: u64,
    /// Whether the text was a date without a time zone, which was read as UTC.
    pub assumed_utc: bool,
}

/// Parses a point in time: milliseconds since the Unix epoch, `now`, `+DURATION` or `-DURATION`
/// relative to `now_ms`, a date, or a date and time with an optional zone (`Z`, `UTC`, `+01:00`,
/// `+0100`).
pub fn moment(text: &str, now_ms: u64) -> Result<Moment, ParseError> {
    let wrong = |advice| ParseError::new(text, "a time", advice);
    let exact = |millis| Moment { millis, assumed_utc: false };
    let trimmed = text.trim();
    if trimmed.eq_ignore_ascii_case("now") {
        return Ok(exact(now_ms));
    }
    if is_digits(trimmed) {
        return trimmed.parse().map(exact).map_err(|_| wrong("it is too far in the future"));
    }
    if let Some(later) = trimmed.strip_prefix('+') {
        return now_ms
            .checked_add(millis(later)?)
            .map(exact)
            .ok_or_else(|| wrong("it is too far in the future"));
    }
    if let Some(earlier) = trimmed.strip_prefix('-') {
        let moment = now_ms.checked_sub(millis(earlier)?);
        return moment.map(exact).ok_or_else(|| wrong("it is before 1970"));
    }
    date_time(trimmed).ok_or_else(|| {
        wrong(
            "write +DURATION (as +90s), a date from 1970 on (as 2027-01-31 or \
             2027-01-31T12:00:00Z), or milliseconds since 1970",
        )
    })
}

fn date_time(text: &str) -> Option<Moment> {
    let (date, rest) = text.split_at_checked("2027-01-31".len())?;
    let rest = rest.strip_prefix(['T', 't', ' ']).unwrap_or(rest);
    let in_clock = |c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | ',');
    let (clock, zone) = rest.split_at(rest.find(|c| !in_clock(c)).unwrap_or(rest.len()));
    let clock = match clock.len() {
        0 => "00:00:00".into(),
        5 => format!("{clock}:00"),
        _ => clock.replace(',', "."),
    };
    let local = humantime::parse_rfc3339_weak(&format!("{date}T{clock}")).ok()?;
    let local = u64::try_from(local.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
    let zone = zone.trim_start();
    let millis = local.checked_add_signed(-minutes_ahead(zone)? * 60_000)?;
    Some(Moment { millis, assumed_utc: zone.is_empty() })
}

/// The offset of a time zone from UTC.
fn minutes_ahead(zone: &str) -> Option<i64> {
    if ["", "Z", "UTC", "GMT"].iter().any(|utc| zone.eq_ignore_ascii_case(utc)) {
        return Some(0);
    }
    let (sign, offset) = match zone.split_at_checked(1)? {
        ("+", offset) => (1, offset),
        ("-", offset) => (-1, offset),
        _ => return None,
    };
    let (hours, minutes) = offset.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.trim_start_matches(':') };
    let below = |end: i64, text: &str| {
        text.parse::<i64>()
            .ok()
            .filter(|number| is_digits(text) && text.len() == 2 && *number < end)
    };
    Some(sign * (below(24, hours)? * 60 + below(60, minutes)?))
}
