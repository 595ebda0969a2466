//! Lists the attempts of a job: those that are stored, those that the leader has yet to store, and the gaps.

use std::collections::{BTreeMap, BTreeSet};

use super::Handle;
use crate::core::attempts::Note;
use crate::core::dispatch::Failure;
use crate::core::keys::{Keys, Source};
use crate::types::{Code, ProxyId, Rejection, Seq, limits};
use crate::wire::admin::JobAttempt;

/// The newest notes of one job that are read, for all its proxies and replays.
const NOTES_MAX: usize = 4096;

/// A job as its proxy has it now.
#[derive(Debug, Clone, Copy)]
pub struct JobRun {
    /// The sequence under which it was first published.
    pub first: Seq,
    pub seq: Seq,
    /// The attempts under `seq` that are known to have ended.
    pub ended_attempts: u32,
    pub has_succeeded: bool,
}

impl Handle {
    /// The attempts of a job at a proxy, oldest first. `None` if its channel has no `job_history`.
    ///
    /// # Errors
    /// This node does not lead, or its index cannot answer.
    pub async fn job_history<S: Source>(
        &self,
        (source, keys): (&S, &Keys<S>),
        proxy: ProxyId,
        job: JobRun,
    ) -> Result<Option<Vec<JobAttempt>>, Rejection> {
        let place = || {
            source.read(|machine| {
                let proxy = machine.proxy(proxy)?;
                let attempts = machine.attempts_of(machine.channel(proxy.channel())?.name())?;
                Some((proxy.name().clone(), (attempts.id(), attempts.next_seq())))
            })
        };
        if place().is_none() {
            return Ok(None);
        }
        // In this order, a note that is stored meanwhile is met at least once.
        let unstored = self.with_dispatcher(move |dispatcher, state, _| {
            let notes = dispatcher.unstored_attempts(proxy, job.first);
            Vec::from_iter(notes.iter().filter_map(|note| Note::new(state.replicated(), note)))
        });
        let no_leader =
            || Rejection::new(Code::TenureLost, "this node no longer leads").hint("ask again");
        let unstored = unstored.await.ok_or_else(no_leader)?;
        let Some((name, attempts)) = place() else { return Ok(None) };
        let stored =
            keys.with_id(attempts, &job.first.to_string(), NOTES_MAX, |_, _| false).await?;
        let stored = stored.iter().filter_map(|(_, payload)| Note::read(&payload.event));
        Ok(Some(attempts_of(stored.filter(|note| note.proxy == name).chain(unstored), job)))
    }
}

/// The history of a job, from its notes in the order of their making.
fn attempts_of(notes: impl Iterator<Item = Note>, job: JobRun) -> Vec<JobAttempt> {
    let mut list = List::default();
    let mut seen = BTreeSet::new();
    // A worker may acknowledge a job after its lease has ended. After a verdict, it takes another attempt.
    let silent = [Failure::LeaseExpired, Failure::ConnectionLost].map(|it| it.to_string());
    for note in notes {
        // A proposal whose outcome is unknown is made again.
        if !seen.insert((note.seq, note.attempt, note.started_us, note.ended_us, note.resumed)) {
            continue;
        }
        list.fill(note.seq, note.attempt.saturating_sub(1));
        if note.resumed {
            list.take_back(note.seq, note.attempt);
            continue;
        }
        let mut attempt = list.add(note.seq, note.attempt);
        (attempt.started_us, attempt.ended_us) = (Some(note.started_us), Some(note.ended_us));
        (attempt.worker, attempt.error, attempt.recorded) = (note.worker, note.error, true);
        // An acknowledgement need not name its delivery, so it may be that of an earlier attempt's worker.
        let may_be_late = |earlier: &JobAttempt| {
            let is_silent = earlier.error.as_ref().is_some_and(|error| silent.contains(error));
            earlier.seq == attempt.seq
                && earlier.worker != attempt.worker
                && (is_silent || !earlier.recorded)
        };
        if attempt.error.is_none() && list.attempts.iter().any(may_be_late) {
            attempt.worker = None;
        }
        list.attempts.push(attempt);
    }
    list.fill(job.seq, job.ended_attempts);
    if let Some(last) = list.attempts.last().filter(|last| job.has_succeeded && last.seq == job.seq)
        && last.error.as_ref().is_some_and(|error| !silent.contains(error))
    {
        list.fill(job.seq, last.attempt.saturating_add(1));
    }
    list.attempts
}

#[derive(Default)]
struct List {
    attempts: Vec<JobAttempt>,
    /// The highest number of an attempt under each sequence.
    highest: BTreeMap<Seq, u32>,
}

impl List {
    fn add(&mut self, seq: Seq, number: u32) -> JobAttempt {
        let highest = self.highest.entry(seq).or_default();
        *highest = number.max(*highest);
        let mut attempt = JobAttempt::default();
        (attempt.seq, attempt.attempt) = (seq, number);
        attempt
    }

    /// Adds the attempts up to a number that should have a note, and have none.
    fn fill(&mut self, seq: Seq, upto: u32) {
        let first = self.highest.get(&seq).map_or(1, |highest| highest.saturating_add(1));
        for number in first..=upto.min(limits::JOB_HISTORY_ATTEMPTS_MAX) {
            let attempt = self.add(seq, number);
            self.attempts.push(attempt);
        }
    }

    fn take_back(&mut self, seq: Seq, number: u32) {
        if self.attempts.pop_if(|last| (last.seq, last.attempt) == (seq, number)).is_some() {
            self.highest.insert(seq, number.saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Name;

    #[test]
    fn a_job_that_has_succeeded_after_a_reported_failure_has_had_another_attempt() {
        for (error, count) in [("no answer".into(), 2), (Failure::LeaseExpired.to_string(), 1)] {
            let failed = Note { error: Some(error), ..note(&(1, 1, 5)) };
            let job = JobRun { first: 1, seq: 1, ended_attempts: 0, has_succeeded: true };
            assert_eq!(attempts_of([failed].into_iter(), job).len(), count);
        }
    }

    #[test]
    fn a_success_names_no_worker_if_another_may_have_acknowledged_late() {
        let (expired, lost) =
            (Failure::LeaseExpired.to_string(), Failure::ConnectionLost.to_string());
        for (first, error, expected) in [
            ("a", expired.as_str(), None),
            ("a", lost.as_str(), None),
            ("b", expired.as_str(), Some("b")),
            ("a", "no answer", Some("b")),
        ] {
            let failed =
                Note { worker: Some(first.into()), error: Some(error.into()), ..note(&(1, 1, 5)) };
            let acked = Note { worker: Some("b".into()), ..note(&(1, 2, 6)) };
            let job = JobRun { first: 1, seq: 1, ended_attempts: 0, has_succeeded: true };
            let attempts = attempts_of([failed, acked].into_iter(), job);
            let workers = Vec::from_iter(attempts.iter().map(|it| it.worker.as_deref()));
            assert_eq!(workers, [Some(first), expected], "{first}: {error}");
        }
    }

    /// A note from a sequence, a number, and a time that makes it distinct. The time 0 resumes the attempt.
    fn note(&(seq, attempt, time): &(Seq, u32, u64)) -> Note {
        let (proxy, resumed) = (Name::default_admin(), time == 0);
        let (started_us, ended_us) = (time, time);
        Note { proxy, seq, attempt, started_us, ended_us, worker: None, error: None, resumed }
    }

    fn listed(notes: &[(Seq, u32, u64)], ended_attempts: u32) -> String {
        let seq = notes.last().map_or(1, |note| note.0);
        let attempts = attempts_of(
            notes.iter().map(note),
            JobRun { first: 1, seq, ended_attempts, has_succeeded: false },
        );
        let word =
            |it: &JobAttempt| format!("{}{}", it.attempt, if it.recorded { "" } else { "?" });
        Vec::from_iter(attempts.iter().map(word)).join(" ")
    }

    #[test]
    fn a_history_shows_each_attempt_once_and_marks_those_without_a_note() {
        for (notes, ended, expected) in [
            (&[][..], 0, ""),
            (&[], 2, "1? 2?"),
            (&[(1, 1, 5), (1, 3, 6)], 0, "1 2? 3"),
            (&[(1, 1, 5), (1, 2, 6), (1, 1, 5), (1, 2, 6)], 2, "1 2"),
            (&[(1, 1, 5)], 2, "1 2?"),
            // A seek or a failover repeats a number, and a replay begins again.
            (&[(1, 1, 5), (1, 2, 6), (1, 2, 7)], 0, "1 2 2"),
            (&[(1, 1, 5), (1, 2, 6), (9, 2, 7)], 0, "1 2 1? 2"),
            (&[(1, 1, 5), (1, 1, 0)], 0, ""),
            (&[(1, 1, 5), (1, 1, 0), (1, 1, 6)], 1, "1"),
        ] {
            assert_eq!(listed(notes, ended), expected, "{notes:?}");
        }
        assert!(listed(&[(1, 5000, 5)], 5000).ends_with(" 99? 100? 5000"));
    }
}
