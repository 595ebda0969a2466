//! Admin operations that list a proxy's jobs, retry or start them, and give them up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aqueduct_client::unstable::shorten;

use super::context::{AdminContext, after_change};
use super::rejections::no_longer_leader;
use crate::core::access::{Need, Principal};
use crate::core::dispatch::Dispatcher;
use crate::core::machine::{Channel, Command, Machine, Proxy, RecordedOutcome, StackTrace};
use crate::types::{
    Code, JobPage, JobQuery, JobReport, JobState, Name, Outcome, ProxyId, Rejection, Seq, SeqRange,
    SeqRanges, Tenure, Timestamp, advice, limits,
};
use crate::wire::admin::JobsChanged;

/// How often a change is checked for being committed.
const COMMIT_CHECK: Duration = Duration::from_millis(5);
/// The most pages of events that a list of finished jobs reads for their ids.
const FINISHED_READS_MAX: usize = 4;
/// The most jobs that one request gives a stack trace.
const TRACED_JOBS_MAX: usize = 10_000;

impl AdminContext {
    /// Lists one page of a proxy's jobs.
    pub(crate) async fn jobs(
        &self,
        principal: &Principal,
        channel: &Name,
        name: &Name,
        query: JobQuery,
    ) -> Result<JobPage, Rejection> {
        let id = self.read_proxy(channel, name, |_, _, proxy| Ok(proxy.id()))?;
        let page = self.delivery().report(move |dispatcher, state, now| {
            Some((dispatcher.jobs(state, id, query, now)?, now))
        });
        let (mut page, listed) = page.await.ok_or_else(no_longer_leader)?.ok_or_else(|| {
            let message = format!("proxy '{name}' was removed or moved during the request");
            Rejection::new(Code::UnknownProxy, message).hint("try again")
        })?;
        let calendar = self.calendar();
        let date = |us| calendar.date(Timestamp(us)).0;
        for job in &mut page.jobs {
            job.lease_ends_us = job.lease_ends_us.map(date);
            job.next_try_us = job.next_try_us.map(date);
        }
        let now = self.replica().now();
        self.read_proxy(channel, name, |machine, found, proxy| {
            page.finished = proxy.counts().get(Outcome::Acked);
            if query.state == Some(JobState::Finished) {
                add_finished(machine, found, proxy, (query, now), &mut page);
            }
            if query.state.map_or(query.with_spent, |state| state == JobState::Spent) {
                add_spent(found, proxy, (query, now), &mut page);
            }
            Ok(())
        })?;
        if query.identify && principal.meets(Need::to_read(channel, Some(name))) {
            let seqs = page.jobs.iter().map(|job| job.seq).collect();
            // Finished jobs descend, so their page cannot end where the reading has.
            let mut identities = if query.state == Some(JobState::Finished) {
                self.read_identity_pages(channel, seqs, FINISHED_READS_MAX).await?
            } else {
                let read = self.read_identities(channel, seqs).await?;
                page.jobs.retain(|job| read.next.is_none_or(|next| job.seq < next));
                page.next = read.next.or(page.next);
                BTreeMap::from_iter(read.events)
            };
            for job in &mut page.jobs {
                job.identity = identities.remove(&job.seq).unwrap_or_default();
            }
            self.add_progress(principal, channel, &mut page.jobs, listed).await;
        }
        Ok(page)
    }

    /// Records the stack trace with which jobs have just failed.
    pub(crate) async fn record_stack_trace(
        &self,
        channel: &Name,
        proxy: Name,
        seqs: Vec<Seq>,
        text: String,
    ) -> Result<(), Rejection> {
        let channel = self.read_proxy(channel, &proxy, |_, found, _| Ok(found.id()))?;
        let text = shorten(&text, limits::STACK_TRACE_BYTES_MAX).into_owned();
        let seqs = BTreeSet::from_iter(seqs).into_iter();
        let sequences = seqs.take(TRACED_JOBS_MAX).collect();
        let trace = StackTrace { channel, proxy, text, sequences };
        self.execute(Command::RecordStackTrace(Box::new(trace))).await.map(drop)
    }

    /// Ends the leases of jobs, or their waits for a retry. Answers when the next leader would agree.
    pub(crate) async fn retry_jobs(
        &self,
        channel: &Name,
        name: &Name,
        seqs: Vec<Seq>,
        only_waiting: bool,
    ) -> Result<JobsChanged, Rejection> {
        let seqs = distinct(seqs)?;
        self.linearize().await?;
        let (id, sequences) = self.read_proxy(channel, name, |_, channel, proxy| {
            let is_replicated = !channel.admission().best_effort;
            let delayed = seqs.iter().filter(|seq| is_replicated && proxy.delay(**seq).is_some());
            Ok((proxy.id(), delayed.copied().collect::<SeqRanges>()))
        })?;
        if !sequences.is_empty() {
            self.execute(Command::EndDelays { proxy: id, sequences }).await?;
        }
        let retried = self.delivery().with_dispatcher(move |dispatcher, state, now| {
            let mut changed = JobsChanged::default();
            for seq in seqs {
                let job = dispatcher.job(state, id, seq, now);
                let waits = job.is_some_and(|job| job.state == JobState::Retrying)
                    && !dispatcher.is_settling(id, seq);
                if waits || !only_waiting {
                    changed.add(seq, dispatcher.retry_job(state, id, seq, now));
                }
            }
            (changed, dispatcher.tenure(), dispatcher.latest_batch(id))
        });
        let (changed, tenure, batch) = retried.await.ok_or_else(leader_changed)?;
        if let Some(batch) = batch {
            // A queue that became idle meanwhile numbers its batches anew.
            let is_committed = move |dispatcher: &Dispatcher| {
                dispatcher.is_committed(id, batch) || dispatcher.latest_batch(id).is_none()
            };
            self.await_commit(tenure, is_committed).await?;
        }
        Ok(changed)
    }

    /// Makes delayed jobs due now, and answers when that is committed.
    pub(crate) async fn start_jobs(
        &self,
        channel: &Name,
        name: &Name,
        seqs: Vec<Seq>,
    ) -> Result<JobsChanged, Rejection> {
        let seqs = distinct(seqs)?;
        self.linearize().await?;
        let (channel, id) =
            self.read_proxy(channel, name, |_, found, proxy| Ok((found.id(), proxy.id())))?;
        let checked = self.delivery().with_dispatcher(move |dispatcher, state, now| {
            let mut changed = JobsChanged::default();
            for seq in seqs {
                changed.add(seq, dispatcher.check_delayed(state, id, seq, now));
            }
            changed
        });
        let changed = checked.await.ok_or_else(no_longer_leader)?;
        // Only so many pages can be loaded at once, so each has a command of its own.
        let groups = self.replica().read(|machine| {
            let page_of = |seq: &Seq| Some(machine.channel(channel)?.sealed_at(*seq)?.page.id);
            Vec::from_iter(
                changed.done.chunk_by(|a, b| page_of(a) == page_of(b)).map(<[Seq]>::to_vec),
            )
        });
        for sequences in groups {
            self.submit(Command::StartEvents { channel, sequences }).await?;
        }
        Ok(changed)
    }

    /// Makes pending events dead letters, and answers when that is committed.
    pub(crate) async fn give_up_jobs(
        &self,
        principal: &Principal,
        channel: &Name,
        name: &Name,
        seqs: Vec<Seq>,
        reason: Option<String>,
    ) -> Result<JobsChanged, Rejection> {
        let seqs = distinct(seqs)?;
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let reason = format!("given up by {}{reason}", principal.name());
        let reason = shorten(&reason, limits::DEAD_LETTER_REASON_BYTES_MAX).into_owned();
        self.linearize().await?;
        let id = self.read_proxy(channel, name, |_, found, proxy| {
            if found.is_ordinary() {
                return Ok(proxy.id());
            }
            let message = format!("channel '{channel}' keeps no dead letters");
            let hint = format!("use {}", advice!(proxy_purge_some, channel, name));
            Err(Rejection::new(Code::NotAllowed, message).hint(hint))
        })?;
        let begun = self.delivery().with_dispatcher(move |dispatcher, state, now| {
            let mut changed = JobsChanged::default();
            for seq in seqs {
                changed.add(seq, dispatcher.give_up_job(state, id, seq, &reason, now));
            }
            (changed, dispatcher.tenure())
        });
        let (mut changed, tenure) = begun.await.ok_or_else(no_longer_leader)?;
        self.await_settlements(tenure, id, changed.done.clone()).await?;
        let checked = self.read_proxy(channel, name, |machine, found, proxy| {
            for seq in std::mem::take(&mut changed.done) {
                changed.add(seq, check_given_up(machine, found, proxy, seq));
            }
            Ok(changed)
        });
        checked.map_err(after_change)
    }

    /// Waits until none of these events has a settlement under way.
    pub(super) async fn await_settlements(
        &self,
        tenure: Tenure,
        proxy: ProxyId,
        seqs: Vec<Seq>,
    ) -> Result<(), Rejection> {
        let is_committed = move |dispatcher: &Dispatcher| {
            !seqs.iter().any(|seq| dispatcher.is_settling(proxy, *seq))
        };
        self.await_commit(tenure, is_committed).await
    }

    /// Waits until the dispatcher of `tenure` says that a change is committed. The request's deadline
    /// bounds the wait.
    async fn await_commit(
        &self,
        tenure: Tenure,
        is_committed: impl Fn(&Dispatcher) -> bool + Clone + Send + 'static,
    ) -> Result<(), Rejection> {
        loop {
            tokio::time::sleep(COMMIT_CHECK).await;
            let is_committed = is_committed.clone();
            let asked = self.delivery().with_dispatcher(move |dispatcher, _, _| {
                (dispatcher.tenure() == tenure).then(|| is_committed(dispatcher))
            });
            if asked.await.flatten().ok_or_else(leader_changed)? {
                return Ok(());
            }
        }
    }
}

fn add_finished(
    machine: &Machine,
    channel: &Channel,
    proxy: &Proxy,
    (query, now): (JobQuery, Timestamp),
    page: &mut JobPage,
) {
    let upto = if query.from == 0 { Seq::MAX } else { query.from };
    let max = query.max.clamp(1, limits::JOBS_PER_REQUEST_MAX) as usize;
    let (seqs, next) = machine.acked_upto(proxy, upto, max);
    page.next = next;
    for seq in seqs {
        let accepted = channel.accepted_since(seq).filter(|_| channel.retains(seq));
        let mut job = JobReport::default();
        job.seq = seq;
        job.state = JobState::Finished;
        job.age_ms = accepted.map_or(0, |accepted| now.millis_since(accepted));
        page.jobs.push(job);
    }
}

/// Merges spent jobs into a page of the dispatcher, which takes them for settled.
fn add_spent(
    channel: &Channel,
    proxy: &Proxy,
    (query, now): (JobQuery, Timestamp),
    page: &mut JobPage,
) {
    let spent = proxy.spent();
    let max = query.max.clamp(1, limits::JOBS_PER_REQUEST_MAX) as usize;
    let last = page.next.unwrap_or(channel.next_seq()).saturating_sub(1);
    if query.from > last {
        return;
    }
    // A job may have been given up since the dispatcher listed it.
    page.jobs.retain(|job| !spent.contains(job.seq));
    for seq in spent.within(SeqRange { first: query.from, last }).take(max + 1) {
        let note = spent.note(seq).unwrap_or_default();
        let mut job = JobReport::default();
        job.seq = seq;
        job.state = JobState::Spent;
        job.age_ms = channel.accepted_since(seq).map_or(0, |accepted| now.millis_since(accepted));
        (job.attempts, job.failed_attempts) = (note.attempts, note.attempts);
        job.last_error = Some(note.reason).filter(|reason| !reason.is_empty());
        page.jobs.push(job);
    }
    page.jobs.sort_by_key(|job| job.seq);
    page.next = page.jobs.get(max).map(|job| job.seq).or(page.next);
    page.jobs.truncate(max);
}

pub(super) fn distinct(mut seqs: Vec<Seq>) -> Result<Vec<Seq>, Rejection> {
    let max = limits::JOBS_PER_REQUEST_MAX;
    if !(1..=max).contains(&(seqs.len() as u64)) {
        let message = format!("the request names {} jobs", seqs.len());
        return Err(
            Rejection::new(Code::BadRequest, message).hint(format!("name 1 to {max} at once"))
        );
    }
    seqs.sort_unstable();
    seqs.dedup();
    Ok(seqs)
}

/// An acknowledgement may have come first, and a new holder of an exclusive proxy voids a settlement.
fn check_given_up(
    machine: &Machine,
    channel: &Channel,
    proxy: &Proxy,
    seq: Seq,
) -> Result<(), Rejection> {
    if proxy.spent().contains(seq) {
        return Ok(());
    }
    if machine.is_pending(proxy.id(), seq) {
        // The settlement has tried to load the event's page.
        if channel.is_sealed(seq) {
            let message = format!("event {seq} is still pending, because it cannot be read");
            return Err(Rejection::new(Code::StorageFailed, message)
                .hint("bring back any member that is down, or see docs/operate/damage.md"));
        }
        let message = format!("event {seq} is still pending: the proxy changed meanwhile");
        return Err(Rejection::new(Code::NotAllowed, message).hint("try again"));
    }
    match machine.recorded_outcome(proxy, seq) {
        RecordedOutcome::Known(Outcome::DeadLettered) | RecordedOutcome::Unknown => Ok(()),
        _ => {
            let message = format!("event {seq} was settled before it could be given up");
            Err(Rejection::new(Code::AlreadySettled, message).hint("`explain` says how"))
        }
    }
}

fn leader_changed() -> Rejection {
    Rejection::new(Code::TenureLost, "the leader changed during the request")
        .hint("list the jobs to see whether it took effect")
}
