//! Attributes and JSON bodies for filters to read. The help of [`BenchContent`] lists them.

use crate::args::BenchContent;
use crate::support::exit::Failure;
use crate::types::{Event, EventBytes, Value};

/// The number of events after which the attributes repeat.
pub const CYCLE: usize = 1000;
/// The cycle is shortened so that its bodies fit in this many bytes.
const CYCLE_BYTES_MAX: usize = 256 << 20;
const REGIONS: [&str; 4] = ["eu", "uk", "us", "jp"];
/// A JSON body begins with this, and then has room for a timestamp.
const JSON_START: &str = r#"{"sent":""#;
/// The length of a timestamp in a binary body. A JSON body has twice as many hexadecimal digits.
pub const STAMP_BYTES: usize = 8;

impl BenchContent {
    /// Whether events have attributes.
    pub(super) fn has_attributes(&self) -> bool {
        self.attributes || self.json || self.filter.is_some()
    }

    /// The events to cycle through: those of `plain` in turn, with the requested content.
    pub(super) fn events(&self, plain: Vec<EventBytes>) -> Result<Vec<EventBytes>, Failure> {
        let Some(first) = plain.first().filter(|_| self.has_attributes()) else { return Ok(plain) };
        let wanted = (CYCLE_BYTES_MAX / first.len().max(1)).clamp(1, CYCLE);
        let events = plain.iter().cycle().take(wanted.next_multiple_of(plain.len()));
        let filled = events.enumerate().map(|(n, event)| {
            let event = self.filled(event.decode()?, n % CYCLE);
            event.encode()
        });
        filled.collect::<Result<_, _>>().map_err(|error| Failure::usage(error.to_string()))
    }

    fn filled(&self, mut event: Event, number: usize) -> Event {
        let (region, customer) = (REGIONS[number % REGIONS.len()], format!("c{number}"));
        if self.json {
            event.body = json_body(region, &customer, number, event.body.len()).into();
        }
        event.header.fields = vec![
            ("region".into(), Value::Text(region.into())),
            ("tier".into(), Value::Text("gold".into())),
            ("customer".into(), Value::Text(customer)),
            ("number".into(), Value::Int(number as i64)),
        ];
        event
    }

    /// Writes a timestamp into a body of at least [`STAMP_BYTES`] from [`BenchContent::events`].
    pub(super) fn stamp(&self, body: &mut [u8], nanos: u64) {
        if self.json {
            let digits = &mut body[JSON_START.len()..][..2 * STAMP_BYTES];
            digits.copy_from_slice(format!("{nanos:016x}").as_bytes());
        } else {
            body[..STAMP_BYTES].copy_from_slice(&nanos.to_le_bytes());
        }
    }

    /// Reads the timestamp of a body. `None` if the body has no room for one.
    pub(super) fn stamp_of(&self, body: &[u8]) -> Option<u64> {
        if !self.json {
            return body.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        }
        let digits = body.strip_prefix(JSON_START.as_bytes())?.get(..2 * STAMP_BYTES)?;
        u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    }
}

/// An order of `size` bytes, or more if one item does not fit. It consists of small values, and
/// `total` comes last, so that a filter that reads it pays for a real body.
fn json_body(region: &str, customer: &str, number: usize, size: usize) -> String {
    let item = |n: usize| format!(r#"{{"sku":"s{n}","quantity":{},"price":{n}.25}}"#, n % 9 + 1);
    let mut body = format!(
        r#"{JSON_START}{:016x}","region":"{region}","customer":"{customer}","items":[{}"#,
        0,
        item(0)
    );
    let end = format!(r#"],"total":{number}.5}}"#);
    for next in (1..).map(item) {
        if body.len() + 1 + next.len() + end.len() > size {
            break;
        }
        body.push(',');
        body.push_str(&next);
    }
    let padding = " ".repeat(size.saturating_sub(body.len() + end.len()));
    body + &padding + &end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_body_has_its_size_and_stays_json_with_a_timestamp() {
        let content = BenchContent { json: true, ..BenchContent::default() };
        for size in [0, 200, 256, 1024, 5000] {
            let mut body = json_body("eu", "c7", 7, size).into_bytes();
            assert!(size == 0 || body.len() == size, "{size}: {}", body.len());
            content.stamp(&mut body, u64::MAX - 1);
            assert_eq!(content.stamp_of(&body), Some(u64::MAX - 1));
            let json: serde_json::Value = serde_json::from_slice(&body).unwrap();
            assert_eq!((&json["total"], &json["items"][0]["sku"]), (&7.5.into(), &"s0".into()));
        }
    }
}
