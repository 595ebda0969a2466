//! The announcements that wait on one node, with the limits on their rate and number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use aqueduct_client::unstable::shorten;
use serde_json::{Value, json};

use super::limits::{
    BURST, BYTE_INTERVAL, CHANGES_INTERVAL, CHANGES_WAITING_MAX, DATA_BYTES_MAX,
    DEFINITION_BYTES_BURST, INTERVAL, OPERATION_BYTES_BURST, REFUSALS_BURST, REFUSALS_INTERVAL,
    SUBJECT_BYTES_MAX, SUMMARY_AFTER, SUMMARY_AFTER_MAX, SUMMARY_SUBJECTS_MAX, WAITING_MAX,
};
use super::{Announcement, Bucket, Kind};
use crate::types::Timestamp;

/// A moment on both clocks: the monotonic one for limits, the wall clock for events.
pub(super) type Now = (Instant, Timestamp);

/// A kind, with the user if it is about changes. Each source has its own limits, so that a flood from
/// one hides no other.
type Source = (Kind, Option<String>);

/// The room for a summary's subjects and records. The rest is for its other fields.
const SUMMARY_BYTES_MAX: usize = DATA_BYTES_MAX - 512;

/// Announcements in the order in which they were made, each with a rising number.
#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: VecDeque<(Source, Announcement)>,
    sources: BTreeMap<Source, Limiter>,
    last_number: u64,
    omitted_total: u64,
}

/// The limits of one source.
#[derive(Debug, Default)]
struct Limiter {
    events: Bucket,
    record_bytes: Bucket,
    waiting: usize,
    summary: Option<Summary>,
    /// When the latest summary was due, and how long it had collected.
    summarised: Option<(Instant, Duration)>,
}

/// The announcements that get no event of their own.
#[derive(Debug)]
struct Summary {
    due: Instant,
    count: u64,
    subjects: BTreeSet<String>,
    /// The records of those that are changes, as far as their user's limit allows.
    changes: Vec<Value>,
    /// The events that all its changes have dropped.
    dropped: u64,
    /// The size of `subjects` and `changes`.
    bytes: usize,
}

impl Summary {
    fn new(due: Instant) -> Summary {
        Summary {
            due,
            count: 0,
            subjects: BTreeSet::new(),
            changes: Vec::new(),
            dropped: 0,
            bytes: 0,
        }
    }

    fn add(&mut self, subject: String) {
        self.count += 1;
        let bytes = self.bytes + size(&json!(subject));
        if self.subjects.len() < SUMMARY_SUBJECTS_MAX
            && bytes <= SUMMARY_BYTES_MAX
            && self.subjects.insert(subject)
        {
            self.bytes = bytes;
        }
    }
}

/// The bytes that a value takes in a JSON list.
fn size(value: &Value) -> usize {
    value.to_string().len() + 1
}

impl Limiter {
    fn has_room(&self, (_, user): &Source) -> bool {
        let most = if user.is_some() { CHANGES_WAITING_MAX } else { WAITING_MAX };
        self.waiting < most
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.waiting == 0
            && self.summary.is_none()
            && self.events.is_full(now)
            && self.record_bytes.is_full(now)
    }

    /// The next summary, which begins now if there is none.
    fn summary(&mut self, wait_max: Duration, now: Instant) -> &mut Summary {
        self.summary.get_or_insert_with(|| {
            let wait = match self.summarised {
                Some((at, waited)) if now < at + wait_max => 2 * waited,
                _ => SUMMARY_AFTER,
            };
            let wait = wait.min(wait_max);
            self.summarised = Some((now + wait, wait));
            Summary::new(now + wait)
        })
    }
}

impl Queue {
    /// Adds an announcement, or counts it for a summary.
    pub fn push(&mut self, kind: Kind, subject: &str, data: &dyn Fn() -> Value, (now, time): Now) {
        let subject = shorten(subject, SUBJECT_BYTES_MAX).into_owned();
        let rate = match kind {
            Kind::AccessDenied => (REFUSALS_BURST, REFUSALS_INTERVAL),
            _ => (BURST, INTERVAL),
        };
        let source: Source = (kind, None);
        let limiter = self.sources.entry(source.clone()).or_default();
        if limiter.has_room(&source) && limiter.events.take(1, rate, now) {
            return self.append(source, &subject, data(), time);
        }
        limiter.summary(SUMMARY_AFTER_MAX, now).add(subject);
        self.omitted_total += 1;
    }

    /// Adds the record of a user's change. Beyond the user's rate of events it goes into a summary, and
    /// beyond the rate of bytes it is only counted there.
    pub fn push_change(
        &mut self,
        kind: Kind,
        user: &str,
        subject: &str,
        record: Value,
        (now, time): Now,
    ) {
        let source = (kind, Some(user.to_string()));
        let limiter = self.sources.entry(source.clone()).or_default();
        let burst = match kind {
            Kind::DefinitionChanged => DEFINITION_BYTES_BURST,
            _ => OPERATION_BYTES_BURST,
        };
        let bytes = size(&record);
        let is_kept = limiter.has_room(&source)
            && limiter.record_bytes.take(bytes as u32, (burst, BYTE_INTERVAL), now);
        // A change must not overtake those in the summary.
        if is_kept
            && limiter.summary.is_none()
            && limiter.events.take(1, (BURST, CHANGES_INTERVAL), now)
        {
            return self.append(source, subject, record, time);
        }
        let summary = limiter.summary(CHANGES_INTERVAL, now);
        let mut full = None;
        if is_kept && summary.bytes + bytes > SUMMARY_BYTES_MAX {
            let next = Summary::new(summary.due);
            full = Some(std::mem::replace(summary, next));
        }
        summary.dropped += record["dropped"].as_u64().unwrap_or(0);
        if is_kept {
            summary.bytes += bytes;
            summary.changes.push(record);
        } else {
            self.omitted_total += 1;
        }
        summary.add(subject.to_string());
        if let Some(full) = full {
            self.append_summary(source, full, time);
        }
    }

    fn append(&mut self, source: Source, subject: &str, data: Value, time: Timestamp) {
        let fits = data.to_string().len() <= DATA_BYTES_MAX;
        let data = if fits { data } else { json!({ "truncated": true }) };
        let mut announcement = Announcement::new(source.0, subject, data, time);
        self.last_number += 1;
        announcement.number = self.last_number;
        self.sources.entry(source.clone()).or_default().waiting += 1;
        self.waiting.push_back((source, announcement));
    }

    fn append_summary(&mut self, source: Source, summary: Summary, time: Timestamp) {
        let mut data = json!({ "omitted": summary.count, "subjects": summary.subjects });
        if let Some(user) = &source.1 {
            data["user"] = json!(user);
            data["dropped"] = summary.dropped.into();
            data["changes"] = summary.changes.into();
        }
        self.append(source, "summary", data, time);
    }

    /// Adds the summaries that are due, and returns when the next one is. A source whose queue is full
    /// goes on counting.
    pub fn summarise(&mut self, (now, time): Now) -> Option<Instant> {
        self.end_summaries(time, |_, summary| now >= summary.due);
        self.sources.retain(|_, limiter| !limiter.is_idle(now));
        let with_room = self.sources.iter().filter(|(source, limiter)| limiter.has_room(source));
        with_room.filter_map(|(_, limiter)| Some(limiter.summary.as_ref()?.due)).min()
    }

    /// Adds the summaries of changes before they are due.
    pub fn summarise_changes(&mut self, time: Timestamp) {
        self.end_summaries(time, |(_, user), _| user.is_some());
    }

    fn end_summaries(&mut self, time: Timestamp, ends: impl Fn(&Source, &Summary) -> bool) {
        let mut ended = Vec::new();
        for (source, limiter) in &mut self.sources {
            if limiter.has_room(source)
                && let Some(summary) = limiter.summary.take_if(|summary| ends(source, summary))
            {
                ended.push((source.clone(), summary));
            }
        }
        for (source, summary) in ended {
            self.append_summary(source, summary, time);
        }
    }

    /// The oldest announcements. They stay until [`Queue::remove_through`].
    pub fn oldest(&self, most: usize) -> Vec<Announcement> {
        self.waiting.iter().take(most).map(|(_, announcement)| announcement.clone()).collect()
    }

    /// Removes the announcements up to this number.
    pub fn remove_through(&mut self, number: u64) {
        while self.holds_up_to(number)
            && let Some((source, _)) = self.waiting.pop_front()
        {
            self.sources.entry(source).and_modify(|limiter| limiter.waiting -= 1);
        }
    }

    /// The number of the newest announcement.
    pub fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Whether an announcement up to this number still waits.
    pub fn holds_up_to(&self, number: u64) -> bool {
        self.waiting.front().is_some_and(|(_, first)| first.number <= number)
    }

    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub fn omitted_total(&self) -> u64 {
        self.omitted_total
    }
}
