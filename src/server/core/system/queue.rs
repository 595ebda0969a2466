//! The announcements that wait on one node, with the limits on their rate and number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::limits::{
    BURST, DATA_BYTES_MAX, INTERVAL, REFUSALS_BURST, REFUSALS_INTERVAL, SUBJECT_CHARS_MAX,
    SUMMARY_AFTER, SUMMARY_AFTER_MAX, SUMMARY_SUBJECTS_MAX, WAITING_MAX,
};
use super::{Announcement, Kind};
use crate::types::Timestamp;

/// A moment on both clocks: the monotonic one for limits, the wall clock for events.
pub(super) type Now = (Instant, Timestamp);

/// Announcements in the order in which they were made, each with a rising number.
#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: VecDeque<Announcement>,
    kinds: BTreeMap<Kind, Limiter>,
    last_number: u64,
    omitted_total: u64,
}

/// The limits of one kind, so that a flood of one kind hides no other.
#[derive(Debug)]
struct Limiter {
    /// When the kind has its whole burst again.
    rested_at: Instant,
    waiting: usize,
    omitted: Option<Omitted>,
    /// When the latest summary was due, and how long it had collected.
    summarised: Option<(Instant, Duration)>,
}

/// What the next summary stands for.
#[derive(Debug)]
struct Omitted {
    due: Instant,
    count: u64,
    subjects: BTreeSet<String>,
}

impl Limiter {
    /// Whether another event is within the rate and has room.
    fn admits(&mut self, kind: Kind, now: Instant) -> bool {
        let (burst, cost) = match kind {
            Kind::AccessDenied => (REFUSALS_BURST, REFUSALS_INTERVAL),
            _ => (BURST, INTERVAL),
        };
        let rested_at = self.rested_at.max(now) + cost;
        let admits = rested_at - now <= cost * burst && self.waiting < WAITING_MAX;
        if admits {
            self.rested_at = rested_at;
        }
        admits
    }

    /// The record of omitted events, which begins now if there is none.
    fn omitted(&mut self, now: Instant) -> &mut Omitted {
        self.omitted.get_or_insert_with(|| {
            let wait = match self.summarised {
                Some((at, waited)) if now < at + SUMMARY_AFTER_MAX => 2 * waited,
                _ => SUMMARY_AFTER,
            };
            let wait = wait.min(SUMMARY_AFTER_MAX);
            self.summarised = Some((now + wait, wait));
            Omitted { due: now + wait, count: 0, subjects: BTreeSet::new() }
        })
    }
}

impl Queue {
    /// Adds an announcement, or counts it for a summary.
    pub fn push(&mut self, kind: Kind, subject: &str, data: &dyn Fn() -> Value, (now, time): Now) {
        let subject: String = subject.chars().take(SUBJECT_CHARS_MAX).collect();
        let fresh = || Limiter { rested_at: now, waiting: 0, omitted: None, summarised: None };
        let limiter = self.kinds.entry(kind).or_insert_with(fresh);
        if limiter.admits(kind, now) {
            let fits = |data: &Value| data.to_string().len() <= DATA_BYTES_MAX;
            let data = Some(data()).filter(fits).unwrap_or_else(|| json!({ "truncated": true }));
            return self.append(Announcement::new(kind, subject, data, time));
        }
        let omitted = limiter.omitted(now);
        omitted.count += 1;
        self.omitted_total += 1;
        if omitted.subjects.len() < SUMMARY_SUBJECTS_MAX {
            omitted.subjects.insert(subject);
        }
    }

    fn append(&mut self, mut announcement: Announcement) {
        self.last_number += 1;
        announcement.number = self.last_number;
        self.kinds.entry(announcement.kind).and_modify(|limiter| limiter.waiting += 1);
        self.waiting.push_back(announcement);
    }

    /// Adds the summaries that are due, and returns when the next one is. A kind whose queue is full
    /// goes on counting.
    pub fn summarise(&mut self, (now, time): Now) -> Option<Instant> {
        let mut summaries = Vec::new();
        for (kind, limiter) in self.kinds.iter_mut().filter(|(_, l)| l.waiting < WAITING_MAX) {
            let due = limiter.omitted.take_if(|omitted| now >= omitted.due);
            if let Some(Omitted { count, subjects, .. }) = due {
                let data = json!({ "omitted": count, "subjects": subjects });
                summaries.push(Announcement::new(*kind, "summary", data, time));
            }
        }
        summaries.into_iter().for_each(|summary| self.append(summary));
        let with_room = self.kinds.values().filter(|limiter| limiter.waiting < WAITING_MAX);
        with_room.filter_map(|limiter| Some(limiter.omitted.as_ref()?.due)).min()
    }

    /// The oldest announcements. They stay until [`Queue::remove_through`].
    pub fn oldest(&self, most: usize) -> Vec<Announcement> {
        self.waiting.iter().take(most).cloned().collect()
    }

    /// Removes the announcements up to this number.
    pub fn remove_through(&mut self, number: u64) {
        while self.holds_up_to(number)
            && let Some(first) = self.waiting.pop_front()
        {
            self.kinds.entry(first.kind).and_modify(|limiter| limiter.waiting -= 1);
        }
    }

    /// The number of the newest announcement.
    pub fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Whether an announcement up to this number still waits.
    pub fn holds_up_to(&self, number: u64) -> bool {
        self.waiting.front().is_some_and(|first| first.number <= number)
    }

    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub fn omitted_total(&self) -> u64 {
        self.omitted_total
    }
}
