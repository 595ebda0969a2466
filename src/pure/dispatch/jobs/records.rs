//! Passes the starts, workers and failures of jobs on to the next leader.
//!
//! A job's records travel in the command that records its lease, so a job that is acknowledged quickly
//! has none. Only what the replicated state lacks is sent, so a renewal adds nothing.

use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::workers::Workers;
use crate::dispatch::{Dispatcher, StateView, WorkerKey};
use crate::leases::{Attempt, FailedAttempts, JobRecords, LeaseTable};
use crate::types::{Lease, ProxyId, Seq, SeqRange, Timestamp};

/// Runs of job records in one command. With the longest texts they take about 500 KB.
const COMMAND_RUNS_MAX: usize = 1024;

impl Queue {
    /// The job records that go with these proposed leases, which it shortens if there are too many.
    pub(in crate::dispatch) fn job_records(
        &mut self,
        view: &impl StateView,
        leases: &mut LeaseTable,
        workers: &Workers,
        totals: Option<&FailedAttempts>,
    ) -> JobRecords {
        let mut jobs = JobRecords::default();
        let Some(known) = view.job_records(self.id).filter(|_| self.records.is_on) else {
            return jobs;
        };
        jobs.totals = totals.filter(|_| totals != known.totals.as_ref()).cloned();
        // A large prefetch has long runs of equal jobs, each of which is converted once.
        let facts = |seq| {
            let entry = self.window.get(seq).or_else(|| self.ends.set_aside.get(&seq));
            let attempt = entry.and_then(attempt_of);
            (attempt, self.failures.get(seq), known.attempts.get(seq), known.failures.get(seq))
        };
        let ranges: Vec<SeqRange> = leases.iter().map(|(range, _)| range).collect();
        let mut seqs = ranges.iter().flat_map(|range| range.first..=range.last).peekable();
        while let Some(first) = seqs.next_if(|_| jobs.run_count() < COMMAND_RUNS_MAX) {
            let same @ (attempt, failure, known_attempt, known_failure) = facts(first);
            let mut run = SeqRange::one(first);
            while let Some(seq) = seqs.next_if(|seq| *seq == run.last + 1 && facts(*seq) == same) {
                run.last = seq;
            }
            if let Some((lease, since, worker)) = attempt {
                let attempt = Attempt { lease, since, worker: workers.name(worker) };
                if known_attempt != Some(&attempt) {
                    jobs.attempts.set(run, attempt);
                }
            }
            if let Some(failure) = failure.filter(|_| failure != known_failure) {
                jobs.failures.set(run, failure.clone());
            }
        }
        if let Some(first) = seqs.next() {
            self.records.shorten(leases, first);
        }
        jobs
    }
}

/// The lease, start and worker of an event's latest attempt. `None` if only its lease is known.
fn attempt_of(entry: &WindowEntry) -> Option<(Lease, Option<Timestamp>, WorkerKey)> {
    match entry.state {
        State::InFlight { since, .. } => Some((entry.lease(), Some(since), entry.worker)),
        _ => (entry.worker != WorkerKey::UNKNOWN).then_some((entry.lease(), None, entry.worker)),
    }
}

/// Whether the records show an unused attempt: the recorded delivery has ended, and the log counts more attempts
/// than failures. `Logged::has_unused` in `proxy/attempts.rs` has an example.
pub fn has_unused_attempt(view: &impl StateView, proxy: ProxyId, seq: Seq) -> bool {
    let Some(record) = view.leases(proxy).and_then(|records| records.get(seq)) else {
        return false;
    };
    let attempt = view.job_records(proxy).and_then(|jobs| jobs.attempts.get(seq));
    attempt.is_some_and(|attempt| attempt.lease == record.lease && attempt.since.is_none())
        && view.attempts(proxy, seq) > record.failed
}

impl Dispatcher {
    /// Takes over a proxy's totals, and gives its inherited leases their starts and workers. The
    /// failures of an event are taken over when it enters the window.
    pub(in crate::dispatch) fn inherit_jobs(&mut self, view: &impl StateView, proxy: ProxyId) {
        let Some(known) = view.job_records(proxy) else { return };
        if let Some(totals) = &known.totals {
            self.failure_counts.inherit(proxy, totals.clone());
            self.recent_work.note(proxy, true, totals.succeeded_at);
        }
        for (range, attempt) in known.attempts.iter() {
            let Some(began) = attempt.since else { continue };
            let worker = match &*attempt.worker {
                "" => WorkerKey::UNKNOWN,
                name => self.worker_key(name),
            };
            let Some(queue) = self.queues.get_mut(&proxy) else { return };
            for seq in range.first..=range.last {
                if let Some(entry) = queue.window.get_mut(seq)
                    && entry.lease() == attempt.lease
                    && let State::InFlight { since, .. } = &mut entry.state
                {
                    *since = began;
                    entry.worker = worker;
                }
            }
        }
    }
}
