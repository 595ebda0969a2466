//! The operation `job_status`: the one answer for the state of a job, which all clients show.
//!
//! `find` gathers the jobs that have an id, with the help of `index`, and `choice` says which of them is meant.
//! `unknown` says why there is no answer.

mod choice;
mod find;
mod index;
mod unknown;

use std::time::{Duration, Instant};

use aqueduct_client::unstable::results;

use self::choice::{Candidate, Fate};
pub(super) use self::find::Place;
use self::find::{Found, Stored};
pub(super) use self::index::{ENTRIES_MAX, HISTORY_MAX, IdIndexes, MATCHES_MAX, Part};
use super::context::AdminContext;
use super::rejections::no_longer_leader;
use crate::core::access::{Need, Principal};
use crate::core::delivery::JobRun;
use crate::core::waits::Awaited;
use crate::types::{Code, JobState, Name, Rejection, Seq, Start, Timestamp, limits};
use crate::wire::admin::{JobPhase, JobRef, JobStatus};

/// Any new event may be an awaited job that is unknown. So that a busy channel causes few searches, there is
/// a pause after each but the first. It begins at this length, and doubles.
const UNKNOWN_PAUSE: Duration = Duration::from_millis(100);

impl AdminContext {
    /// Says what state a job is in, after waiting for up to `wait_ms` until it has ended.
    pub(crate) async fn job_status(
        &self,
        principal: &Principal,
        (channel, proxy): (&Name, &Name),
        job: &JobRef,
        given_results: Option<Name>,
        wait_ms: u64,
    ) -> Result<JobStatus, Rejection> {
        if let Some(results) = &given_results {
            principal.decide(Need::Read(results))?;
            self.replica().read(|machine| machine.channel_with_last_events(results).map(drop))?;
        }
        let results = given_results.or_else(|| results::channel_of(channel));
        let place = Place { channel, proxy, results: results.as_ref() };
        let began = Instant::now();
        let wait = Duration::from_millis(wait_ms.min(limits::SUBJECT_WAIT_MS_MAX));
        let left = || wait.saturating_sub(began.elapsed());
        let mut pause = Duration::ZERO;
        let mut next_event = self.waits().next_event(channel, proxy);
        let mut found = self.find_job(place, job).await?;
        loop {
            let id = found.id.clone();
            let pending =
                found.job.as_ref().filter(|job| job.fate == Fate::Pending).map(|job| job.seq);
            if let Some(seq) = pending
                && began.elapsed() < wait
            {
                while began.elapsed() < wait && self.is_pending(place, seq)? {
                    let end = Awaited::JobEnd { proxy: proxy.clone(), seq };
                    self.waits().until(channel, end, left()).await?;
                }
            } else if let job = found.job.clone()
                && let Some(mut status) = self.describe_job(principal, place, found).await?
            {
                if status.phase.has_ended() || began.elapsed() >= wait {
                    if let Some(job) = job.filter(|_| may_read_job(principal, place)) {
                        self.add_history(place, &job, &mut status).await?;
                    }
                    return Ok(status);
                }
                tokio::time::sleep(pause.min(left())).await;
                pause = (pause * 2).max(UNKNOWN_PAUSE);
                if let Some(event) = next_event {
                    self.waits().until(channel, event, left()).await?;
                }
                self.leadership().tenure.ok_or_else(no_longer_leader)?;
            }
            next_event = self.waits().next_event(channel, proxy);
            // Once its event is gone, the request could mean another job.
            found = match pending {
                Some(seq) => self.find_checked(place, &id, Some(seq)).await?,
                None => self.find_job(place, job).await?,
            };
        }
    }

    /// Adds the job's attempts, if the channel keeps them.
    async fn add_history(
        &self,
        place: Place<'_>,
        job: &Candidate,
        status: &mut JobStatus,
    ) -> Result<(), Rejection> {
        let proxy = self.read_proxy(place.channel, place.proxy, |_, _, proxy| Ok(proxy.id()))?;
        let running = u32::from(status.phase == JobPhase::Running);
        let ended_attempts = status.attempts.unwrap_or(0).saturating_sub(running);
        let has_succeeded = job.fate == Fate::Acked;
        let job = JobRun { first: job.noted_as, seq: job.seq, ended_attempts, has_succeeded };
        let index = (self.replica(), &self.replica().keys());
        match self.delivery().job_history(index, proxy, job).await {
            Ok(history) => status.history = history,
            // Programs wait for the job's result, so an index that is behind must not withhold its state.
            Err(why) if matches!(why.code, Code::Overloaded | Code::StorageFailed) => {
                status.history_error = Some(why.message);
            }
            Err(why) => return Err(why),
        }
        Ok(())
    }

    fn is_pending(&self, place: Place<'_>, seq: Seq) -> Result<bool, Rejection> {
        self.leadership().tenure.ok_or_else(no_longer_leader)?;
        self.read_proxy(place.channel, place.proxy, |machine, _, proxy| {
            Ok(machine.is_live(proxy.id(), seq))
        })
    }

    /// The status as `principal` may see it. `None` if the job was pending, and has ended meanwhile.
    async fn describe_job(
        &self,
        principal: &Principal,
        place: Place<'_>,
        Found { id, job, outcome, obstacle, .. }: Found,
    ) -> Result<Option<JobStatus>, Rejection> {
        let reads_job = may_read_job(principal, place);
        let results = place.results.filter(|results| principal.meets(Need::Read(results)));
        let mut status = JobStatus::default();
        status.seq = job.as_ref().map(|job| job.seq);
        let (_, progress) = self.read_stored(results, &results::progress_subject(&id)).await?;
        let is_progress = |Stored { event, .. }: &Stored| {
            event.event_type() == Some(results::PROGRESS)
                && !results::is_of_earlier_job(event, place.channel, status.seq)
        };
        status.progress = progress.filter(is_progress).map(|stored| stored.retained);
        status.id = id;
        match job {
            Some(job) if job.fate == Fate::Pending => {
                if !self.describe_pending(place, job.seq, &mut status).await? {
                    return Ok(None);
                }
                status.reason.take_if(|_| !reads_job);
            }
            job => {
                let fate = job.map_or(Fate::Unknown, |job| job.fate);
                let may_read = MayRead { job: reads_job, results: results.is_some() };
                describe_ended(fate, outcome, place.channel, may_read, &mut status);
                if status.phase == JobPhase::Unknown {
                    let why = |machine: &_, channel: &_, proxy: &_| {
                        Ok(unknown::reason((machine, channel, proxy), status.seq, obstacle))
                    };
                    status.reason = Some(self.read_proxy(place.channel, place.proxy, why)?);
                }
            }
        }
        Ok(Some(status))
    }

    /// Adds what the dispatcher knows, and returns whether the job is still pending.
    async fn describe_pending(
        &self,
        place: Place<'_>,
        seq: Seq,
        status: &mut JobStatus,
    ) -> Result<bool, Rejection> {
        self.load_start(place.channel, Start::Seq(seq)).await?;
        let proxy = self.read_proxy(place.channel, place.proxy, |_, _, proxy| Ok(proxy.id()))?;
        let asked = self.delivery().with_dispatcher(move |dispatcher, state, now| {
            let settles_in = dispatcher.is_settling(proxy, seq).then(|| dispatcher.tenure());
            (dispatcher.job(state, proxy, seq, now), settles_in, now)
        });
        let (report, settles_in, listed) = asked.await.ok_or_else(no_longer_leader)?;
        if let Some(tenure) = settles_in {
            self.await_settlements(tenure, proxy, vec![seq]).await?;
        }
        status.phase = JobPhase::Waiting;
        status.attempts = Some(0);
        if let Some(report) = report {
            status.phase = match report.state {
                JobState::Running => JobPhase::Running,
                JobState::Delayed => JobPhase::Delayed,
                _ => JobPhase::Retrying,
            };
            let is_running = report.state == JobState::Running;
            status.attempts = Some(report.failed_attempts.saturating_add(is_running.into()));
            if let Some((results, progress)) = place.results.zip(status.progress.as_ref())
                && !self.is_of_running_attempt((results, progress.seq), &report, listed)
            {
                status.progress = None;
            }
            status.reason = report.last_error;
            status.next_try_us = report.next_try_us.map(|us| self.calendar().date(Timestamp(us)).0);
        }
        self.is_pending(place, seq)
    }
}

fn may_read_job(principal: &Principal, place: Place<'_>) -> bool {
    principal.meets(Need::to_read(place.channel, Some(place.proxy)))
}

/// What the caller may read.
#[derive(Clone, Copy)]
struct MayRead {
    job: bool,
    results: bool,
}

/// The proxy's own record decides. What a worker has stored counts where that record says too little.
fn describe_ended(
    fate: Fate,
    stored: Option<Stored>,
    channel: &Name,
    may_read: MayRead,
    status: &mut JobStatus,
) {
    const DEAD: &str = "the job has become a dead letter";
    // A later job with the same id may have failed.
    let is_own = |event| results::job_of(event, channel).is_none_or(|seq| Some(seq) == status.seq);
    let has_own =
        stored.as_ref().is_some_and(|stored| results::job_of(&stored.event, channel) == status.seq);
    let failure = stored.as_ref().filter(|stored| {
        stored.event.event_type() == Some(results::FAILURE) && is_own(&stored.event)
    });
    let failed_us = failure.map(|stored| stored.retained.accepted_us);
    let stored_reason = failure.filter(|_| may_read.results).map(reason_in);
    let result = stored.filter(|stored| stored.event.event_type() == Some(results::RESULT));
    let failed = |reason: &str| (JobPhase::Failed, Some(reason.to_string()));
    let cancelled = |reason: &str| (JobPhase::Cancelled, Some(reason.to_string()));
    (status.phase, status.reason) = match fate {
        Fate::Cancelled => cancelled("the job was cancelled"),
        // A seek also skips the jobs that had ended.
        Fate::Skipped if !has_own => {
            cancelled("the job was skipped: it was cancelled, replaced, purged or moved")
        }
        Fate::Expired => failed("the job expired before a worker had finished it"),
        Fate::Discarded => failed("the job was discarded, usually at a limit on pending events"),
        Fate::DeadLetter { reason, attempts, accepted_us } => {
            status.attempts = Some(attempts);
            status.ended_us = accepted_us;
            failed(
                Some(&reason)
                    .filter(|_| may_read.job)
                    .or(stored_reason.as_ref())
                    .map_or(DEAD, |text| text),
            )
        }
        Fate::LetterGone => {
            status.ended_us = failed_us;
            failed(stored_reason.as_deref().unwrap_or(DEAD))
        }
        _ if failed_us.is_some() => {
            status.ended_us = failed_us;
            failed(stored_reason.as_deref().unwrap_or("the job's worker has stored a failure"))
        }
        Fate::Unknown if result.is_none() => (JobPhase::Unknown, None),
        _ => {
            status.ended_us = result.as_ref().map(|stored| stored.retained.accepted_us);
            status.result = result.filter(|_| may_read.results).map(|stored| stored.retained);
            (JobPhase::Succeeded, None)
        }
    };
}

fn reason_in(failure: &Stored) -> String {
    #[derive(serde::Deserialize)]
    struct Data {
        reason: String,
    }
    let data = failure.event.json::<Data>().ok().filter(|_| !failure.event.body.starts_with(b"["));
    data.map_or_else(|| String::from_utf8_lossy(&failure.event.body).into(), |data| data.reason)
}
