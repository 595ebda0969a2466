//! Judges the drained channel of unique jobs.
//!
//! - `superseded-by-newer`: a job that a proxy selects is acknowledged or dead-lettered there, unless it
//!   is skipped for a reason. Under `keep_latest`, that proxy selects a newer event of its subject. Under
//!   `replace`, it was delayed and has a newer one. Under `keep_first`, another proxy was done with it, and
//!   this one selects a newer one. Or its subject was cancelled.
//! - `last-agrees`: both ends of a bridge have the same last event of a subject.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::types::{Outcome, Seq};
use aqueduct::unstable::machine::{Machine, RecordedOutcome};

use super::{SubjectMode, UniqueJobs, selects};
use crate::sim::env::now;
use crate::sim::executor;

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// A stored event.
#[derive(Debug, Clone, Default)]
pub struct Job {
    seq: Seq,
    /// Its sequence where it was published.
    number: Seq,
    kind: String,
    subject: String,
    is_delayed: bool,
    is_last: bool,
    /// Whether some proxy has acknowledged it, or made it a dead letter.
    is_done_somewhere: bool,
}

impl UniqueJobs {
    /// Waits until nothing is pending, judges every outcome, and returns the jobs.
    pub async fn judge(&self, within: Duration) -> Result<Vec<Job>> {
        let deadline = now() + within;
        loop {
            let drained = tokio::select! { biased;
                drained = self.read_drained() => drained,
                () = executor::sleep(within) => bail!("the unique jobs cannot be read"),
            };
            match drained {
                Ok((machine, jobs)) => {
                    self.judge_outcomes(&machine, &jobs);
                    return Ok(jobs);
                }
                Err(error) if now() >= deadline => return Err(error),
                Err(_) => {}
            }
            executor::sleep(LOOK_EVERY).await;
        }
    }

    async fn read_drained(&self) -> Result<(Machine, Vec<Job>)> {
        let leader = self.cluster.leader().and_then(|slot| self.cluster.replica(slot));
        let leader = leader.context("nobody leads")?;
        leader.linearize().await.ok().context("the leader has no majority")?;
        let machine = leader.read(Machine::clone);
        if let Some(proxy) = machine.proxies(self.channel).find(|proxy| machine.pending(proxy) > 0)
        {
            bail!("unique job {} stays pending for '{}'", proxy.floor(), proxy.name());
        }
        let channel = machine.channel(self.channel).context("the channel is gone")?;
        // `slots_from` leaves sealed events out.
        if channel.sealed_pages() > 0 {
            bail!("the unique jobs have a sealed page, although their channel tracks subjects");
        }
        let (seqs, keys): (Vec<_>, Vec<_>) =
            channel.slots_from(1).map(|(seq, slot)| (seq, slot.key())).unzip();
        let payloads = leader.payloads(keys).await;
        let mut jobs = Vec::new();
        for (seq, payload) in seqs.into_iter().zip(payloads) {
            let event = payload?.event.decode()?;
            jobs.push(Job {
                seq,
                number: event.route.map_or(seq, |route| route.seq),
                kind: event.header.kind,
                subject: event.header.name,
                is_delayed: event.start_ms > 0,
                is_last: channel.is_last_of_subject(seq),
                is_done_somewhere: machine.proxies(self.channel).any(|proxy| {
                    let outcome = machine.recorded_outcome(proxy, seq);
                    matches!(
                        outcome,
                        RecordedOutcome::Known(Outcome::Acked | Outcome::DeadLettered)
                    )
                }),
            });
        }
        Ok((machine, jobs))
    }

    fn judge_outcomes(&self, machine: &Machine, jobs: &[Job]) {
        let cancelled = self.cancelled.lock();
        for proxy in machine.proxies(self.channel) {
            let name = proxy.name().as_str();
            for job in jobs.iter().filter(|job| selects(name, &job.kind)) {
                let outcome = machine.recorded_outcome(proxy, job.seq);
                let path = match outcome {
                    RecordedOutcome::Known(Outcome::Acked) => Some("unique_done"),
                    RecordedOutcome::Known(Outcome::DeadLettered) => Some("unique_dead_letters"),
                    RecordedOutcome::Known(Outcome::Skipped) => {
                        reason_to_skip(self.mode, name, job, jobs, &cancelled)
                    }
                    _ => None,
                };
                match path {
                    Some(path) => self.cluster.note(path, ""),
                    None => self.violate(
                        "superseded-by-newer",
                        format!("'{name}' selects {job:?}, and nothing explains {outcome:?}"),
                    ),
                }
            }
        }
        if machine
            .schedule(self.channel, &self.name)
            .is_some_and(|schedule| schedule.overlapped > 0)
        {
            self.cluster.note("unique_overlaps", "");
        }
    }

    /// Compares the jobs of this cluster with those that a bridge has brought to another, read later.
    pub fn judge_last(&self, here: &[Job], there: &[Job]) {
        // The destination drops duplicates by what is pending there.
        if self.mode == SubjectMode::KeepFirst {
            return;
        }
        let cancelled = self.cancelled.lock();
        for last in here.iter().filter(|job| job.is_last) {
            let other = there.iter().find(|job| job.is_last && job.subject == last.subject);
            if other.is_some_and(|other| other.number >= last.number) {
                self.cluster.note("unique_lasts_crossed", "");
            } else if !cancelled.iter().any(|(subject, _)| *subject == last.subject) {
                self.violate(
                    "last-agrees",
                    format!("the source has {last:?}, and the destination {other:?}"),
                );
            }
        }
    }
}

/// Why a proxy may skip a job that it selects, as a path of the coverage.
fn reason_to_skip(
    mode: SubjectMode,
    proxy: &str,
    job: &Job,
    jobs: &[Job],
    cancelled: &BTreeSet<(String, bool)>,
) -> Option<&'static str> {
    let newer = || jobs.iter().filter(|new| new.subject == job.subject && new.number > job.number);
    let is_cancelled = |pending| cancelled.contains(&(job.subject.clone(), pending));
    match mode {
        SubjectMode::KeepLatest if newer().any(|new| selects(proxy, &new.kind)) => {
            Some("unique_superseded")
        }
        SubjectMode::KeepFirst
            if job.is_done_somewhere && newer().any(|new| selects(proxy, &new.kind)) =>
        {
            Some("unique_superseded")
        }
        SubjectMode::Replace if job.is_delayed && newer().next().is_some() => {
            Some("unique_replaced")
        }
        _ if job.is_delayed && is_cancelled(false) => Some("unique_cancelled"),
        _ => is_cancelled(true).then_some("unique_cancelled_pending"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::unique::{ALL, MAIL, TYPED};

    #[test]
    fn only_a_newer_job_that_the_proxy_selects_excuses_a_skip() {
        let jobs =
            [(1, MAIL, "a"), (2, "index", "a"), (3, MAIL, "b")].map(|(number, kind, subject)| {
                Job { number, kind: kind.into(), subject: subject.into(), ..Job::default() }
            });
        let reason =
            |mode, proxy, i: usize| reason_to_skip(mode, proxy, &jobs[i], &jobs, &BTreeSet::new());
        assert_eq!(reason(SubjectMode::KeepLatest, ALL, 0), Some("unique_superseded"));
        assert_eq!(reason(SubjectMode::KeepLatest, TYPED, 0), None);
        assert_eq!(reason(SubjectMode::KeepLatest, ALL, 1), None);
        assert_eq!(reason(SubjectMode::Replace, ALL, 0), None);
        assert_eq!(reason(SubjectMode::KeepFirst, ALL, 0), None, "no proxy is done with it");
    }
}
