//! The hash by which a channel tells the repeat of an event from another event with the same id.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::event::{body_of, header_section};
use super::{OrderKey, Recipients};

/// The field in which a rescued event has the time of its first acceptance.
pub const FIRST_ACCEPTED: &str = "aqacceptedus";

/// The fields that may differ in a repeat.
const UNCOMPARED: [&str; 3] = ["traceparent", "tracestate", FIRST_ACCEPTED];

/// The header section of an event whose header is all default, which events leave out.
const DEFAULT_HEADER: &[u8] = &[0; 5];

/// A hash of an event's type, subject, key, recipients, fields and body. It omits its times, its priority and
/// its trace. Replicated state depends on it, so it cannot change.
///
/// It is short, because a channel keeps one for each id. Of four billion reused ids, one passes as a repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentHash(pub [u8; 4]);

/// A [`Value`](super::Value) that is only stepped over.
#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields give each value its length")]
enum Passed<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a [u8]),
}

impl ContentHash {
    /// Hashes an encoded event without allocating. A malformed header counts byte for byte.
    pub fn of(event: &[u8]) -> ContentHash {
        let section = header_section(event);
        let section = if section.is_empty() { DEFAULT_HEADER } else { section };
        let header = of_header(section).unwrap_or_else(|| xxh3_64(section));
        ContentHash((xxh3_64_with_seed(body_of(event), header) as u32).to_le_bytes())
    }
}

fn of_header(section: &[u8]) -> Option<u64> {
    let (_, mut rest) = postcard::take_from_bytes::<[&[u8]; 3]>(section).ok()?;
    let names = xxh3_64(&section[..section.len() - rest.len()]);
    let variable = of_entries(&mut rest, 1, |name| {
        [OrderKey::HEADER, Recipients::HEADER].iter().any(|known| known.as_bytes() == name)
    })?;
    let fields =
        of_entries(&mut rest, 2, |name| UNCOMPARED.iter().all(|known| known.as_bytes() != name))?;
    Some(names.wrapping_add(variable).wrapping_add(fields))
}

/// Takes a list of named values, and adds up the hashes of those that count, so that their order does not.
fn of_entries(rest: &mut &[u8], seed: u64, counts: impl Fn(&[u8]) -> bool) -> Option<u64> {
    let (count, mut list) = postcard::take_from_bytes::<u32>(rest).ok()?;
    let mut sum = 0_u64;
    for _ in 0..count {
        let ((name, _), after) = postcard::take_from_bytes::<(&[u8], Passed)>(list).ok()?;
        if counts(name) {
            sum = sum.wrapping_add(xxh3_64_with_seed(&list[..list.len() - after.len()], seed));
        }
        list = after;
    }
    *rest = list;
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DedupKey, Event, Header, Value};

    type Change = fn(&mut Event);

    fn hash(event: &Event) -> ContentHash {
        ContentHash::of(event.encode().unwrap().as_bytes())
    }

    fn text(name: &str) -> (String, Value) {
        (name.into(), Value::Text("x".into()))
    }

    #[test]
    fn what_an_event_says_counts_and_its_times_and_trace_do_not() {
        let values = [Value::Bool(true), Value::Int(-7), Value::Float(0.5)];
        let fields = ["a", "b", "c"].map(String::from).into_iter().zip(values).collect();
        let first = Event { header: Header { fields, ..Header::default() }, ..Event::of_body("1") };
        let changes: [(bool, Change); 14] = [
            (false, |event| (event.start_ms, event.stop_ms, event.timeout_ms) = (1, 2, 3)),
            (false, |event| event.priority = 1),
            (false, |event| event.dedup = Some(DedupKey(1))),
            (false, |event| event.header.variable.extend(["id", "time"].map(text))),
            (false, |event| event.header.fields.extend(UNCOMPARED.map(text))),
            (false, |event| event.header.fields.reverse()),
            (true, |event| event.body = "2".into()),
            (true, |event| event.header.domain = "x".into()),
            (true, |event| event.header.kind = "x".into()),
            (true, |event| event.header.name = "x".into()),
            (true, |event| event.header.variable.push(text(OrderKey::HEADER))),
            (true, |event| event.header.variable.push(text(Recipients::HEADER))),
            (true, |event| event.header.fields.push(text("d"))),
            (true, |event| event.header.fields[1].1 = Value::Int(7)),
        ];
        for (counts, change) in changes {
            let mut other = first.clone();
            change(&mut other);
            assert_eq!(hash(&other) != hash(&first), counts, "{other:?}");
        }
    }

    #[test]
    fn an_event_without_a_header_equals_one_that_has_only_a_time() {
        let mut timed = Event::of_body("1");
        timed.header.variable.push(text("time"));
        assert_eq!(hash(&timed), hash(&Event::of_body("1")));
    }

    #[test]
    fn any_bytes_have_a_hash() {
        let event = Event::of_body("body").with_id(1).with_key("k").encode().unwrap();
        for end in 0..event.len() {
            assert_ne!(
                ContentHash::of(&event.as_bytes()[..end]),
                ContentHash::of(event.as_bytes())
            );
        }
    }
}
