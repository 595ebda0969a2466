//! The events in a channel of results, which the workers of all languages write alike.

use crate::types::{Event, Name, Seq, Value};

/// The types of these events.
pub const RESULT: &str = "aqueduct.result";
pub const FAILURE: &str = "aqueduct.failure";
pub const PROGRESS: &str = "aqueduct.progress";
/// The attribute that names the job, as in `mails/17`.
pub const JOB: &str = crate::types::unstable::JOB_ATTRIBUTE;
/// What follows a queue's name in that of its channel of results.
pub const SUFFIX: &str = ".results";
/// What follows the prefix of Django's queues in the name of their one channel of results.
pub const DJANGO_SUFFIX: &str = "._results";
/// The type of the events in which Django's backend keeps a task's call and attempts.
pub const DJANGO_RECORD: &str = "aqueduct.django.record";
/// What the subject of a job's progress has after that of its result.
const PROGRESS_SUFFIX: &str = ".progress";

/// A queue's channel of results, unless the name would be too long.
pub fn channel_of(queue: &Name) -> Option<Name> {
    Name::new(format!("{queue}{SUFFIX}")).ok()
}

/// The subject of a job's result or failure: its id, with each `.progress` at its end doubled. The subject of a
/// progress ends with an odd number of them, so no two jobs share a subject.
pub fn result_subject(id: &str) -> String {
    format!("{id}{}", progress_suffixes(id))
}

/// The subject of a job's progress.
pub fn progress_subject(id: &str) -> String {
    format!("{}{PROGRESS_SUFFIX}", result_subject(id))
}

/// All repeats of `.progress` at the end of a text.
fn progress_suffixes(text: &str) -> &str {
    &text[text.trim_end_matches(PROGRESS_SUFFIX).len()..]
}

/// The id of the job whose result, failure or progress an event is.
pub fn id_of_job(event: &Event) -> Option<&str> {
    let subject = match event.event_type()? {
        RESULT | FAILURE => event.subject()?,
        PROGRESS => event.subject()?.strip_suffix(PROGRESS_SUFFIX)?,
        _ => return None,
    };
    let added = progress_suffixes(subject).len() / PROGRESS_SUFFIX.len() / 2;
    Some(&subject[..subject.len() - added * PROGRESS_SUFFIX.len()])
}

/// The channel and the sequence of the job that an event names.
pub fn named_job(event: &Event) -> Option<(&str, Seq)> {
    let (_, Value::Text(job)) = event.header.fields.iter().find(|(name, _)| name == JOB)? else {
        return None;
    };
    let (of, seq) = job.rsplit_once('/')?;
    Some((of, seq.parse().ok()?))
}

/// The sequence of the job that an event names, if that job is of `channel`.
pub fn job_of(event: &Event, channel: &Name) -> Option<Seq> {
    named_job(event).filter(|(of, _)| *of == channel.as_str()).map(|(_, seq)| seq)
}

/// Whether an event names a job that had the same id before the job `seq`.
pub fn is_of_earlier_job(event: &Event, channel: &Name, seq: Option<Seq>) -> bool {
    job_of(event, channel).zip(seq).is_some_and(|(named, seq)| named < seq)
}

/// Whether the last event of a job's id is that job's result or failure.
pub fn is_outcome(event: &Event, channel: &Name, seq: Option<Seq>) -> bool {
    matches!(event.event_type(), Some(RESULT | FAILURE)) && !is_of_earlier_job(event, channel, seq)
}
