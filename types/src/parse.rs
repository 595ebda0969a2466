//! Parsers for values that users type. Flags, QoS properties and settings all use them, so a value
//! has the same syntax everywhere.
//!
//! Each parser ignores surrounding white space and returns an error, never a panic, for any text.

mod moment;
mod position;
mod server;
#[cfg(test)]
mod tests;

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use thiserror::Error;

pub use self::moment::{Moment, moment};
#[doc(hidden)]
pub use self::position::{End, Position, end, position};
pub use self::server::{Scheme, is_loopback, scheme, server};

/// Unix times in seconds of the years 2001 to 2286. As milliseconds they are in early 1970.
#[doc(hidden)]
pub const UNIX_SECONDS: std::ops::Range<u64> = 1_000_000_000..10_000_000_000;

/// The error for text that does not parse. Its message describes the expected syntax.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("'{}' is not {kind}: {advice}", text.escape_debug())]
pub struct ParseError {
    text: String,
    kind: &'static str,
    advice: &'static str,
}

impl ParseError {
    fn new(text: &str, kind: &'static str, advice: &'static str) -> ParseError {
        ParseError { text: text.into(), kind, advice }
    }
}

/// Parses a duration with units: `250ms`, `30s`, `1.5h`, `1h 30m`, `7 days`.
pub fn duration(text: &str) -> Result<Duration, ParseError> {
    let malformed = || {
        ParseError::new(text, "a duration", "write a number and a unit, as 250ms, 30s, 2h or 7d")
    };
    let too_long = || ParseError::new(text, "a duration", "it is too long");
    // Terms are added here, because humantime panics on a sum that just exceeds the range.
    let mut rest = text.trim();
    let mut sum = Duration::ZERO;
    loop {
        let unit = rest.find(char::is_alphabetic).unwrap_or(rest.len());
        let end = rest[unit..].find(|c: char| !c.is_alphabetic()).map_or(rest.len(), |n| unit + n);
        // A lone `M` is a month and `m` a minute; letter case means nothing in other units.
        let term = match &rest[unit..end] {
            "M" => rest[..end].to_string(),
            _ => rest[..end].to_lowercase(),
        };
        let term = humantime::parse_duration(&term).map_err(|_| malformed())?;
        sum = sum.checked_add(term).ok_or_else(too_long)?;
        rest = rest[end..].trim_start();
        if rest.is_empty() {
            return Ok(sum);
        }
    }
}

/// Writes a duration as [`duration`] reads it: `250ms`, `1h 30m`, `7d`. It uses no months or years, whose
/// lengths vary.
#[doc(hidden)]
pub fn format_duration(duration: Duration) -> String {
    const DAY_SECONDS: u64 = 86_400;
    let days = duration.as_secs() / DAY_SECONDS;
    let rest = Duration::new(duration.as_secs() % DAY_SECONDS, duration.subsec_nanos());
    match days {
        0 => humantime::format_duration(rest).to_string(),
        _ if rest.is_zero() => format!("{days}d"),
        _ => format!("{days}d {}", humantime::format_duration(rest)),
    }
}

/// Parses a [`duration`] into milliseconds, rounding up. A bare number is milliseconds.
pub fn millis(text: &str) -> Result<u64, ParseError> {
    if let Ok(millis) = text.trim().parse() {
        return Ok(millis);
    }
    let millis = duration(text)?.as_nanos().div_ceil(1_000_000);
    u64::try_from(millis).map_err(|_| ParseError::new(text, "a duration", "it is too long"))
}

/// Parses a size in bytes: `4096`, `64KiB`, `1.5 GiB`, `1GB`.
///
/// `kB`, `MB`, `GB` and `TB` are powers of 1,000. `KiB`, `MiB`, `GiB`, `TiB` and the single letters
/// are powers of 1,024. Letter case is ignored, and a fraction of a byte is dropped.
pub fn size(text: &str) -> Result<u64, ParseError> {
    let malformed = || ParseError::new(text, "a size", "write bytes, or as 64KiB, 1.5 GiB or 1GB");
    let too_large = || ParseError::new(text, "a size", "it is too large");
    let trimmed = text.trim();
    let number = trimmed.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor: u128 = match trimmed[number.len()..].to_ascii_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        _ => return Err(malformed()),
    };
    let number = number.trim_end();
    let number = number.strip_prefix('+').unwrap_or(number);
    // Without a unit, `1.000` may well mean a thousand.
    let (whole, fraction) = number.split_once('.').filter(|_| factor > 1).unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}");
    if !is_digits(&digits) {
        return Err(malformed());
    }
    let scale = u32::try_from(fraction.len()).ok().and_then(|places| 10u128.checked_pow(places));
    let scaled = digits.parse::<u128>().ok().and_then(|digits| digits.checked_mul(factor));
    let bytes = scaled.zip(scale).map(|(scaled, scale)| scaled / scale);
    bytes.and_then(|bytes| u64::try_from(bytes).ok()).ok_or_else(too_large)
}

/// Parses a boolean: `true`, `yes`, `on` or `1`, or their opposites, in any letter case.
pub fn flag(text: &str) -> Result<bool, ParseError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(ParseError::new(text, "a boolean", "write true or false")),
    }
}

/// Whether `text` spells `word`, ignoring letter case and separators: `RoundRobin` and
/// `round-robin` both spell `round_robin`.
pub fn spells(text: &str, word: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        let letters = text.trim().bytes().filter(|byte| !b"_- ".contains(byte));
        letters.map(|byte| byte.to_ascii_lowercase())
    }
    letters(text).eq(letters(word))
}

/// Splits a comma-separated list, trimming each item and skipping empty ones.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Normalizes a network address to `HOST:PORT`. A host without a port gets `default_port`, and an
/// IPv6 address gets brackets. Names are not resolved.
pub fn address(text: &str, default_port: u16) -> Result<String, ParseError> {
    let trimmed = text.trim();
    let with_port = trimmed.rsplit_once(':').and_then(|(name, port)| {
        let port: u16 = port.parse().ok()?;
        Some(format!("{}:{port}", host(name)?))
    });
    let advice = "write HOST or HOST:PORT, as in 127.0.0.1:7400";
    with_port
        .or_else(|| Some(format!("{}:{default_port}", host(trimmed)?)))
        .ok_or_else(|| ParseError::new(text, "an address", advice))
}

/// A host name or an IP address, in the form that a port can follow.
fn host(text: &str) -> Option<String> {
    if text.parse::<Ipv6Addr>().is_ok() {
        return Some(format!("[{text}]"));
    }
    let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    // A lone number is a port without its host, though resolvers would take it for an IPv4 address.
    let is_name =
        !text.is_empty() && text.bytes().all(in_name) && (text == "0" || !is_digits(text));
    // An interface may follow the address, as in `fe80::1%eth0`.
    let scoped = text.split_once('%').is_some_and(|(ip, interface)| {
        ip.parse::<Ipv6Addr>().is_ok() && interface.bytes().all(in_name)
    });
    (is_name || scoped || format!("{text}:0").parse::<SocketAddrV6>().is_ok()).then(|| text.into())
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
