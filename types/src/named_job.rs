//! The job that an event in a channel of results belongs to.

use super::Seq;
use super::event::header_section;
use super::order_key::ValueRef;

/// The attribute that names the job, as in `mails/17`.
pub const JOB_ATTRIBUTE: &str = "aqueductjob";

/// Reads the channel and the sequence of the job from an encoded event, if its type is one that workers store.
pub fn read_job(event: &[u8]) -> Option<(&str, Seq)> {
    let ([_domain, kind, _subject], mut rest) =
        postcard::take_from_bytes::<[&str; 3]>(header_section(event)).ok()?;
    if !kind.starts_with("aqueduct.") {
        return None;
    }
    for is_field in [false, true] {
        let entries: usize;
        (entries, rest) = postcard::take_from_bytes(rest).ok()?;
        for _ in 0..entries {
            let entry: (&str, ValueRef);
            (entry, rest) = postcard::take_from_bytes(rest).ok()?;
            if is_field && let (JOB_ATTRIBUTE, ValueRef::Text(job)) = entry {
                let (channel, seq) = job.rsplit_once('/')?;
                return Some((channel, seq.parse().ok()?));
            }
        }
    }
    None
}
