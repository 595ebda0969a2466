//! Compares events by what they say.

use xxhash_rust::xxh3::xxh3_64;

use super::trace_context;
use crate::types::{EventBytes, OrderKey, Recipients};

/// A hash of an event's type, subject, key, recipients, fields and body. It omits what may differ in a
/// repeat, such as the id, the source, times and trace context. Stored answers depend on it, so it
/// cannot give way to the shorter `ContentHash` of ids, which compares the same.
pub(crate) fn content_digest(event: &EventBytes) -> u64 {
    let mut header = event.header().unwrap_or_default();
    header.variable.retain(|(name, _)| name == OrderKey::HEADER || name == Recipients::HEADER);
    header.fields.retain(|(name, _)| name != trace_context::PARENT && name != trace_context::STATE);
    header.fields.sort_by(|a, b| a.0.cmp(&b.0));
    xxh3_64(&postcard::to_stdvec(&(header, xxh3_64(&event.body()))).unwrap_or_default())
}
