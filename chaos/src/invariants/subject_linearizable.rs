//! Writes and reads of a subject's last event are linearizable.
//!
//! Sequences give the order of the writes, so no search is needed. A read returns a value whose
//! write has begun, with at least the sequence of every answer from before the read. A write gets a
//! greater sequence than those. A value has one sequence, and a sequence one value.

use std::collections::BTreeMap;

use super::Invariant;
use crate::history::{Once, Record, What};
use crate::table::entry;

#[derive(Default)]
pub(super) struct SubjectLinearizable {
    began: bool,
    subjects: BTreeMap<String, Subject>,
    /// The latest request of each actor.
    requests: BTreeMap<String, Request>,
    values_read: u64,
}

#[derive(Default)]
struct Subject {
    /// The values whose writes have begun, and their sequences once an answer has shown them.
    written: BTreeMap<String, Option<u64>>,
    /// The values in answers, by sequence.
    answered: BTreeMap<u64, String>,
}

struct Request {
    subject: String,
    /// Empty for a read.
    value: String,
    /// The greatest sequence in an answer before the request; 0 if there was none.
    floor: u64,
}

impl SubjectLinearizable {
    fn begin(&mut self, by: &str, subject: &str, value: &str) {
        let answered = &entry(&mut self.subjects, subject).answered;
        let floor = answered.last_key_value().map_or(0, |(seq, _)| *seq);
        let request = Request { subject: subject.into(), value: value.into(), floor };
        self.requests.insert(by.into(), request);
    }

    fn check_value(&mut self, name: &str, seq: u64, value: &str) -> Result<(), String> {
        let subject = entry(&mut self.subjects, name);
        let Some(known_seq) = subject.written.get_mut(value) else {
            return Err(format!("{value:?} was never written to {name}"));
        };
        let known_value = subject.answered.entry(seq).or_insert_with(|| value.into());
        if *known_seq.get_or_insert(seq) != seq || known_value != value {
            return Err(format!("{value:?} as event {seq} of {name} contradicts another answer"));
        }
        Ok(())
    }

    fn answer(&mut self, by: &str, answer: &Once) -> Result<(), String> {
        let Some(Request { subject, value, floor }) = self.requests.remove(by) else {
            return Err(format!("{by} has an answer without a request"));
        };
        match answer {
            Once::Written { seq } if *seq > floor => self.check_value(&subject, *seq, &value),
            Once::Found { last: Some((seq, value)) } if *seq >= floor => {
                self.values_read += 1;
                self.check_value(&subject, *seq, value)
            }
            Once::Found { last: None } if floor == 0 => Ok(()),
            _ => Err(format!("{by} got {answer:?}, but {subject} had event {floor} before")),
        }
    }
}

impl Invariant for SubjectLinearizable {
    fn name(&self) -> &'static str {
        "subject-linearizable"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Once(Once::Found { .. }))
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::Once(once) = &record.what else { return Ok(()) };
        match once {
            Once::Began => self.began = true,
            Once::Write { subject, value } => {
                entry(&mut self.subjects, subject).written.insert(value.clone(), None);
                self.begin(&record.by, subject, value);
            }
            Once::Read { subject, .. } => self.begin(&record.by, subject, ""),
            Once::Written { .. } | Once::Found { .. } => return self.answer(&record.by, once),
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        let is_idle = drained && self.began && self.values_read == 0;
        Vec::from_iter(is_idle.then(|| "no read of a subject returned an event".to_string()))
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        Vec::from_iter(self.began.then_some(("subjects_read", self.values_read)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{catches, holds, story};
    use super::*;

    #[test]
    fn a_read_returns_a_written_value_that_is_not_outdated() {
        let one = SubjectLinearizable::default;
        let write = |value: &str| Once::Write { subject: "s".into(), value: value.into() };
        let read = || Once::Read { subject: "s".into(), via: 1 };
        let found = |seq, value: &str| Once::Found { last: Some((seq, value.into())) };
        // The write of "b" is under way.
        let writes = [Once::Began, write("a"), Once::Written { seq: 1 }, write("b")];
        let open = || story().by("writer").once(writes.clone()).by("reader").once([read()]);
        let written = |seq| open().by("writer").once([Once::Written { seq }]).by("reader");

        holds(one(), open().once([found(1, "a"), read(), found(2, "b")]));
        holds(one(), written(2).once([found(1, "a")]));
        catches(one(), written(2).once([found(1, "a"), read(), found(1, "a")]), "had event 2");
        catches(one(), open().once([found(2, "b"), read(), found(1, "a")]), "had event 2");
        let lost = [found(1, "a"), read(), Once::Found { last: None }];
        catches(one(), open().once(lost), "had event 1");
        catches(one(), written(1).once([found(1, "a")]), "got Written");
        catches(one(), open().once([found(2, "c")]), "never written");
        catches(one(), open().once([found(2, "a")]), "contradicts");
        catches(one(), open().once([found(1, "b")]), "contradicts");
        catches(one(), open(), "no read");
    }
}
