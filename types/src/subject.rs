//! The subject of an encoded event.

use super::event::header_section;

/// Reads the subject, the third field of the header, without decoding the rest. An empty one is none.
pub fn read_subject(event: &[u8]) -> Option<&str> {
    let (names, _) = postcard::take_from_bytes::<[&str; 3]>(header_section(event)).ok()?;
    let [_domain, _kind, subject] = names;
    (!subject.is_empty()).then_some(subject)
}
