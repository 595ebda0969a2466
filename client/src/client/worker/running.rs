//! The jobs that a worker runs, and the suspects that it has given back.

use std::collections::{BTreeMap, HashMap};

use tokio::task::{Id, JoinSet};
use tokio::time::Instant;

use super::ended::Ended;
use super::rules::{self, Suspect, Turn};
use crate::types::Seq;

/// How many suspects are remembered as given back.
const GIVEN_BACK_MAX: usize = 1024;

#[derive(Default)]
pub struct Running {
    tasks: JoinSet<Option<Ended>>,
    started: HashMap<Id, (Instant, Seq)>,
    /// The suspects among them.
    suspects: HashMap<Id, (Instant, Seq)>,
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
        let id = self.start(seq, job, now);
        self.suspects.insert(id, (now, seq));
    }

    /// Waits for the end of a job, and returns its verdict if it needs one. `None` if no job runs.
    pub async fn join_next(&mut self) -> Option<Option<Ended>> {
        let ended = self.tasks.join_next_with_id().await?;
        let (id, verdict) = ended.unwrap_or_else(|error| (error.id(), None));
        self.started.remove(&id);
        self.suspects.remove(&id);
        Some(verdict)
    }

    /// What to do next, with the `suspect` that has been fetched.
    pub fn turn(&self, suspect: Option<Seq>, now: Instant) -> Turn {
        let age = |job: &(Instant, Seq)| now - job.0;
        let given_back = |seq: Seq| self.given_back.get(&seq).map(|first| now - *first);
        let suspect = suspect.map(|seq| Suspect { given_back: given_back(seq) });
        rules::turn(self.started.values().map(age), self.suspects.values().map(age), suspect)
    }

    /// The job that a suspect waits for: the latest suspect, or else the oldest job. `None` once the
    /// suspect has been given back, so that it is logged once.
    pub fn newly_awaited_by(&self, suspect: Seq) -> Option<Seq> {
        let latest = self.suspects.values().max();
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
    use std::time::Duration;

    use super::rules::Step;
    use super::*;

    #[tokio::test]
    async fn a_suspect_is_given_back_beside_a_hung_job_until_it_is_overdue() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut running = Running::default();
        assert_eq!(running.turn(Some(7), start).step, Some(Step::Start));
        running.start(1, pending(), start);
        assert_eq!(running.newly_awaited_by(7), Some(1));
        assert_eq!(running.turn(Some(7), at(4)).step, Some(Step::Wait));
        for second in [5, 10, 64] {
            assert_eq!(running.turn(Some(7), at(second)).step, Some(Step::GiveBack));
            running.note_given_back(7, at(second));
        }
        running.start(2, async { None }, at(64));
        assert_eq!(running.turn(Some(7), at(70)).step, Some(Step::Wait));
        running.join_next().await;
        assert_eq!(running.turn(Some(7), at(70)).step, Some(Step::Start));
        assert_eq!(running.turn(Some(8), at(70)).step, Some(Step::GiveBack));
    }

    #[tokio::test]
    async fn a_hung_suspect_lets_other_jobs_start_long_before_other_suspects() {
        let start = Instant::now();
        let mut running = Running::default();
        running.start_suspect(1, pending(), start);
        let later = start + Duration::from_secs(10);
        assert!(!running.turn(None, start).may_pull && running.turn(None, later).may_pull);
        assert_eq!(running.newly_awaited_by(2), Some(1));
        running.note_given_back(2, later);
        assert_eq!(running.newly_awaited_by(2), None);
        assert_eq!(
            running.turn(Some(2), start + Duration::from_secs(299)).step,
            Some(Step::GiveBack)
        );
        assert_eq!(running.turn(Some(2), start + Duration::from_secs(300)).step, Some(Step::Start));
    }
}
