//! The jobs that a worker runs, and when a suspect may join them.
//!
//! A suspect may kill the process, so it should run alone. But a job that hangs must stop neither the
//! worker nor the suspect. Suspects are kept apart the longest: a job that a crash has left with one
//! attempt is a suspect itself, so the next crash does not make it a dead letter.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::task::{Id, JoinSet};
use tokio::time::Instant;

use super::ended::Ended;
use crate::types::Seq;

/// A suspect is given back once a running job is this old, and comes again after the same time.
pub const WAIT: Duration = Duration::from_secs(5);
/// No job starts while a running suspect is younger than this.
const ALONE: Duration = Duration::from_secs(10);
/// A suspect that was first given back this long ago is kept, and starts beside jobs that are this old.
const OVERDUE: Duration = Duration::from_secs(60);
/// No suspect starts while a running one is younger than this.
const APART: Duration = Duration::from_secs(300);
/// How many suspects are remembered as given back.
const GIVEN_BACK_MAX: usize = 1024;

/// What to do with a suspect that has been fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Start,
    Wait,
    GiveBack,
}

#[derive(Default)]
pub struct Running {
    tasks: JoinSet<Option<Ended>>,
    started: HashMap<Id, (Instant, Seq)>,
    latest_suspect: Option<Id>,
    /// When each suspect was first given back.
    given_back: BTreeMap<Seq, Instant>,
}

impl Running {
    pub fn count(&self) -> u32 {
        self.tasks.len() as u32
    }

    pub fn start(
        &mut self,
        seq: Seq,
        job: impl Future<Output = Option<Ended>> + Send + 'static,
        now: Instant,
    ) -> Id {
        let id = self.tasks.spawn(job).id();
        self.started.insert(id, (now, seq));
        id
    }

    pub fn start_suspect(
        &mut self,
        seq: Seq,
        job: impl Future<Output = Option<Ended>> + Send + 'static,
        now: Instant,
    ) {
        self.given_back.remove(&seq);
        self.latest_suspect = Some(self.start(seq, job, now));
    }

    /// Waits for the end of a job, and returns its verdict if it needs one. `None` if no job runs.
    pub async fn join_next(&mut self) -> Option<Option<Ended>> {
        let ended = self.tasks.join_next_with_id().await?;
        let (id, verdict) = ended.unwrap_or_else(|error| (error.id(), None));
        self.started.remove(&id);
        self.latest_suspect.take_if(|suspect| *suspect == id);
        Some(verdict)
    }

    /// Whether a running suspect still keeps other jobs from starting.
    pub fn is_reserved(&self, now: Instant) -> bool {
        self.suspect_age(now).is_some_and(|age| age < ALONE)
    }

    fn suspect_age(&self, now: Instant) -> Option<Duration> {
        Some(now - self.started.get(&self.latest_suspect?)?.0)
    }

    pub fn step_for(&self, suspect: Seq, now: Instant) -> Step {
        let mut ages = self.started.values().map(|(started, _)| now - *started);
        let is_overdue = self.given_back.get(&suspect).is_some_and(|first| now - *first >= OVERDUE)
            && self.suspect_age(now).is_none_or(|age| age >= APART);
        if is_overdue || self.started.is_empty() {
            if ages.all(|age| age >= OVERDUE) { Step::Start } else { Step::Wait }
        } else if ages.any(|age| age >= WAIT) {
            Step::GiveBack
        } else {
            Step::Wait
        }
    }

    /// The job that a suspect waits for: the latest suspect, or else the oldest job. `None` once the
    /// suspect has been given back, so that it is logged once.
    pub fn newly_awaited_by(&self, suspect: Seq) -> Option<Seq> {
        let latest = self.latest_suspect.and_then(|id| self.started.get(&id));
        let (_, seq) = latest.or_else(|| self.started.values().min())?;
        (!self.given_back.contains_key(&suspect)).then_some(*seq)
    }

    pub fn note_given_back(&mut self, suspect: Seq, now: Instant) {
        self.given_back.entry(suspect).or_insert(now);
        if self.given_back.len() > GIVEN_BACK_MAX {
            self.given_back.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn a_suspect_is_given_back_beside_a_hung_job_until_it_is_overdue() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut running = Running::default();
        assert_eq!(running.step_for(7, start), Step::Start);
        running.start(1, pending(), start);
        assert_eq!(running.newly_awaited_by(7), Some(1));
        assert_eq!(running.step_for(7, at(4)), Step::Wait);
        for second in [5, 10, 64] {
            assert_eq!(running.step_for(7, at(second)), Step::GiveBack);
            running.note_given_back(7, at(second));
        }
        running.start(2, async { None }, at(64));
        assert_eq!(running.step_for(7, at(70)), Step::Wait);
        running.join_next().await;
        assert_eq!(running.step_for(7, at(70)), Step::Start);
        assert_eq!(running.step_for(8, at(70)), Step::GiveBack);
    }

    #[tokio::test]
    async fn a_hung_suspect_lets_other_jobs_start_long_before_other_suspects() {
        let start = Instant::now();
        let mut running = Running::default();
        running.start_suspect(1, pending(), start);
        assert!(running.is_reserved(start) && !running.is_reserved(start + ALONE));
        assert_eq!(running.newly_awaited_by(2), Some(1));
        running.note_given_back(2, start + ALONE);
        assert_eq!(running.newly_awaited_by(2), None);
        assert_eq!(running.step_for(2, start + Duration::from_secs(299)), Step::GiveBack);
        assert_eq!(running.step_for(2, start + Duration::from_secs(300)), Step::Start);
    }
}
