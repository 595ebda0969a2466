//! The syntax of timestamps (RFC 3339) and URIs (RFC 3986).

use std::net::Ipv6Addr;

/// Whether a text is a `date-time` of RFC 3339.
pub(super) fn is_timestamp(text: &str) -> bool {
    let checked = || {
        let (date, time) = text.split_once(['T', 't'])?;
        let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
        let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-'])?);
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
        let [hour, minute, second] = numbers(clock, ':', [2, 2, 2])?;
        let [zone_hours, zone_minutes] = match zone {
            "Z" | "z" => [0, 0],
            _ => numbers(zone.strip_prefix(['+', '-'])?, ':', [2, 2])?,
        };
        let days = match month {
            2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => return None,
        };
        // Second 60 is a leap second.
        let in_range = hour.max(zone_hours) < 24 && minute.max(zone_minutes) < 60 && second <= 60;
        Some((1..=days).contains(&day) && in_range && !fraction.is_empty() && is_digits(fraction))
    };
    checked().unwrap_or(false)
}

/// Numbers of exactly these widths, with a separator between them.
fn numbers<const N: usize>(text: &str, separator: char, widths: [usize; N]) -> Option<[u32; N]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        *number = parts.next().filter(|p| p.len() == width && is_digits(p))?.parse().ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a text is a `URI`: a reference with a scheme.
pub(super) fn is_uri(text: &str) -> bool {
    split_scheme(text).is_some() && is_uri_reference(text)
}

/// Whether a text is a `URI-reference`.
pub(super) fn is_uri_reference(text: &str) -> bool {
    let (scheme, rest) = split_scheme(text).unwrap_or(("", text));
    let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        None => ("", rest),
    };
    let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    (is_scheme || split_scheme(text).is_none())
        && is_authority(authority)
        && is_encoded(path, ":@/")
        && is_encoded(query, ":@/?")
        && is_encoded(fragment, ":@/?")
}

/// Splits at a colon in the first segment, into the scheme and the rest.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(scheme, _)| !scheme.contains(['/', '?', '#']))
}

fn is_authority(text: &str) -> bool {
    let (user, rest) = text.split_once('@').unwrap_or(("", text));
    let (host, port) = rest.rsplit_once(':').filter(|_| !rest.ends_with(']')).unwrap_or((rest, ""));
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(future) if future.starts_with(['v', 'V']) => {
            future.contains('.') && is_encoded(future, ":")
        }
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => is_encoded(host, ""),
    };
    is_encoded(user, ":") && is_host && is_digits(port)
}

/// Whether a text has only unreserved characters, sub-delimiters, percent escapes and `more`.
fn is_encoded(text: &str, more: &str) -> bool {
    text.char_indices().all(|(at, c)| match c {
        '%' => {
            text.get(at + 1..at + 3).is_some_and(|hex| hex.bytes().all(|b| b.is_ascii_hexdigit()))
        }
        _ => c.is_ascii_alphanumeric() || "-._~!$&'()*+,;=".contains(c) || more.contains(c),
    })
}
