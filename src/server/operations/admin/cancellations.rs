//! Admin operations that cancel jobs, by their sequences or by an id.
//!
//! The dispatcher settles them, as it does a job that is given up. A `Purge` would be refused in a channel
//! with `deletion_protection`, whose applications still cancel their own jobs.

use std::collections::{BTreeMap, BTreeSet};

use aqueduct_client::unstable::results;

use super::context::{AdminContext, after_change};
use super::job_status::{ENTRIES_MAX, Place};
use super::jobs::distinct;
use super::rejections::no_longer_leader;
use super::scan::{Candidates, Criteria, Selected};
use crate::core::access::{Need, Principal};
use crate::core::delivery::committed_cancellation;
use crate::core::machine::{CancelledJobs, Channel, Command, Proxy, Settle, SettlePart};
use crate::support::reports::id_filter;
use crate::types::{
    Code, Name, Outcome, ProxyId, QosKey, Rejection, Right, Seq, SeqRanges, advice, limits,
};
use crate::wire::admin::{JobRef, JobStage, JobsCancelled};

/// How long the id of a cancelled job is known in a channel without results.
const NOTES_KEPT_MS: u64 = 24 * 3600 * 1000;

impl AdminContext {
    /// Settles pending events as `skipped`, and answers when that is committed.
    pub(crate) async fn cancel_jobs(
        &self,
        channel: &Name,
        name: &Name,
        seqs: Vec<Seq>,
    ) -> Result<JobsCancelled, Rejection> {
        let seqs = distinct(seqs)?;
        self.linearize().await?;
        let id = self.read_proxy(channel, name, |_, found, proxy| {
            if let Some(seq) = seqs.iter().find(|seq| !(1..found.next_seq()).contains(seq)) {
                let message = format!("channel '{channel}' has no event {seq}");
                return Err(Rejection::new(Code::BadRequest, message)
                    .hint("give the sequence that the publish has returned, or the job's id"));
            }
            check_has_jobs(found, proxy)
        })?;
        // The events may be gone once they are settled.
        let ids = self.id_hashes(channel, &seqs).await?;
        let begun = self.delivery().begin_cancellations(id, seqs.clone());
        let (stages, tenure) = begun.await.ok_or_else(no_longer_leader)?;
        let spent = self.skip_spent(channel, name, &seqs).await?;
        self.await_settlements(tenure, id, seqs.clone()).await?;
        let checked = self.read_proxy(channel, name, |machine, _, proxy| {
            let mut cancelled = JobsCancelled::default();
            for (seq, was) in seqs.iter().zip(stages) {
                let was = if spent.contains(*seq) { JobStage::Waiting } else { was };
                cancelled.jobs.push(committed_cancellation(machine, proxy, *seq, was)?);
            }
            Ok(cancelled)
        });
        let cancelled = checked.map_err(after_change)?;
        let now_skipped = cancelled.jobs.iter().filter(|job| job.was != JobStage::Ended);
        let jobs = now_skipped.filter_map(|job| Some((job.seq, *ids.get(&job.seq)?)));
        self.note_cancelled(channel, id, jobs.collect()).await.map_err(after_change)?;
        Ok(cancelled)
    }

    /// Skips the spent ones among these jobs, which the dispatcher takes for settled. Returns them.
    async fn skip_spent(
        &self,
        channel: &Name,
        name: &Name,
        seqs: &[Seq],
    ) -> Result<SeqRanges, Rejection> {
        let (spent, settle) = self.read_proxy(channel, name, |_, _, proxy| {
            let spent: SeqRanges =
                seqs.iter().copied().filter(|seq| proxy.spent().contains(*seq)).collect();
            let part = SettlePart {
                outcome: Outcome::Skipped,
                sequences: spent.clone(),
                reason: String::new(),
            };
            let (revision, fencing) = (proxy.revision(), proxy.fencing());
            Ok((spent, Settle { proxy: proxy.id(), revision, fencing, parts: vec![part] }))
        })?;
        if !spent.is_empty() {
            self.execute_unchecked(Command::Settle(settle)).await?;
        }
        Ok(spent)
    }

    /// The hashes of the ids of those of these events that can be read.
    async fn id_hashes(
        &self,
        channel: &Name,
        seqs: &[Seq],
    ) -> Result<BTreeMap<Seq, u64>, Rejection> {
        let mut hashes = BTreeMap::new();
        let mut left = BTreeSet::from_iter(seqs.iter().copied());
        for _ in seqs {
            let read = self.read_some(channel, left.clone()).await?;
            hashes.extend(
                read.events
                    .iter()
                    .map(|event| (event.seq, CancelledJobs::hash_of(&event.job_id()))),
            );
            left = left.split_off(&read.next);
            if left.is_empty() {
                break;
            }
        }
        Ok(hashes)
    }

    /// Has the ids remembered for as long as results are.
    async fn note_cancelled(
        &self,
        channel: &Name,
        proxy: ProxyId,
        jobs: Vec<(Seq, u64)>,
    ) -> Result<(), Rejection> {
        if jobs.is_empty() {
            return Ok(());
        }
        let keep_ms = self.replica().read(|machine| {
            let results =
                results::channel_of(channel).and_then(|name| machine.channel_by_name(&name));
            match results.map(|results| QosKey::KEEP_LAST_AGE.resolve(&[results.qos()])) {
                None => NOTES_KEPT_MS,
                Some(0) => u64::MAX,
                Some(age_ms) => age_ms.unsigned_abs(),
            }
        });
        let noted = CancelledJobs { proxy, keep_ms, jobs };
        match self.execute(Command::NoteCancelled(Box::new(noted))).await {
            Err(why) if matches!(why.code, Code::NoLeader | Code::TenureLost) => Err(why),
            _ => Ok(()),
        }
    }

    /// Cancels the job that a sequence chooses among those with an id, or else all pending ones.
    pub(crate) async fn cancel_job(
        &self,
        caller: &Principal,
        channel: &Name,
        proxy: &Name,
        job: &JobRef,
    ) -> Result<JobsCancelled, Rejection> {
        self.linearize().await?;
        self.read_proxy(channel, proxy, |_, found, proxy| check_has_jobs(found, proxy))?;
        let found = self.find_job(Place { channel, proxy, results: None }, job).await?;
        if job.seq.is_none() && found.pending.is_empty() {
            found.unreadable.map_or(Ok(()), Err)?;
        }
        let chosen = Vec::from_iter(found.job.map(|job| job.seq));
        let seqs =
            if job.seq.is_some() || found.pending.is_empty() { chosen } else { found.pending };
        self.cancel_found((caller, &job.id), channel, proxy, seqs).await
    }

    /// Cancels the jobs that were found under `id`. An event without an id has its sequence as one, which anybody
    /// can guess, so that needs what a bare sequence needs.
    async fn cancel_found(
        &self,
        (caller, id): (&Principal, &str),
        channel: &Name,
        proxy: &Name,
        mut seqs: Vec<Seq>,
    ) -> Result<JobsCancelled, Rejection> {
        seqs.truncate(limits::JOBS_PER_REQUEST_MAX as usize);
        if let Some(seq) = id.parse::<Seq>().ok().filter(|seq| seqs.contains(seq))
            && let Err(refusal) = caller.decide(Need::AnyOf(&[Right::Manage], channel))
        {
            let read = self.read_some(channel, BTreeSet::from([seq])).await?;
            let mut events = read.events.iter().filter_map(|retained| retained.event.decode().ok());
            if !events.any(|event| event.id().is_some_and(|own| own == id)) {
                return Err(
                    refusal.hint("the job has no id of its own, and a sequence needs `manage`")
                );
            }
        }
        if seqs.is_empty() {
            Ok(JobsCancelled::default())
        } else {
            self.cancel_jobs(channel, proxy, seqs).await
        }
    }

    /// Cancels the pending jobs with this id. In a backlog that no index holds, it looks at the running jobs, and at
    /// the page that begins at `from`.
    pub(crate) async fn cancel_job_by_id(
        &self,
        caller: &Principal,
        channel: &Name,
        name: &Name,
        id: &str,
        from: Option<Seq>,
    ) -> Result<JobsCancelled, Rejection> {
        let filter = id_filter(id);
        self.linearize().await?;
        let (proxy, has_index) = self.read_proxy(channel, name, |_, found, proxy| {
            let is_small = found.pending().events <= ENTRIES_MAX as u64 / 2;
            Ok((check_has_jobs(found, proxy)?, is_small || found.has_job_history()))
        })?;
        if from.is_none() && !id.is_empty() && has_index {
            let found =
                self.find_job(Place { channel, proxy: name, results: None }, &id.into()).await?;
            found.unreadable.filter(|_| found.pending.is_empty()).map_or(Ok(()), Err)?;
            return self.cancel_found((caller, id), channel, name, found.pending).await;
        }
        let mut found = Vec::new();
        if from.is_none() {
            let running = self
                .delivery()
                .with_dispatcher(move |dispatcher, _, _| dispatcher.running_jobs(proxy));
            let running = running.await.ok_or_else(no_longer_leader)?;
            let after = |from| running.get(running.partition_point(|seq| *seq < from)).copied();
            let mut next = after(0);
            while let Some(first) = next.filter(|_| found.is_empty()) {
                let page = self.read_proxy(channel, name, |machine, channel, _| {
                    let origin = self.origin(channel);
                    Ok(Candidates::among(machine, channel, origin, &after, first..Seq::MAX))
                })?;
                let selected = self.scan(page, Criteria::of_filter(Some(&filter))?).await?;
                next = after(selected.next);
                found = matches(selected)?;
            }
        }
        let mut unfinished = JobsCancelled::default();
        if found.is_empty() {
            let (page, end) = self.read_proxy(channel, name, |machine, channel, proxy| {
                let range = from.unwrap_or(0)..channel.next_seq();
                let origin = self.origin(channel);
                let page = Candidates::new(machine, channel, origin, Some(proxy), range);
                Ok((page, channel.next_seq()))
            })?;
            let selected = self.scan(page, Criteria::of_filter(Some(&filter))?).await?;
            unfinished.next = Some(selected.next).filter(|next| *next < end);
            found = matches(selected)?;
        }
        if found.is_empty() {
            Ok(unfinished)
        } else {
            self.cancel_found((caller, id), channel, name, found).await
        }
    }
}

/// Refuses the channels that only the cluster writes to.
fn check_has_jobs(channel: &Channel, proxy: &Proxy) -> Result<ProxyId, Rejection> {
    if !channel.is_system() && !channel.is_dead_letters() {
        return Ok(proxy.id());
    }
    let message = format!("the events of channel '{}' cannot be cancelled", channel.name());
    Err(Rejection::new(Code::NotAllowed, message).hint(concat!(
        "use ",
        advice!(dead_drop),
        " or ",
        advice!(proxy_purge)
    )))
}

/// The sequences that a scan has selected. Without any, an event that cannot be read may be the job.
fn matches(selected: Selected) -> Result<Vec<Seq>, Rejection> {
    if let Some(event) = selected.unreadable.first().filter(|_| selected.events.is_empty()) {
        let message = format!("the search has ended at event {}, which cannot be read", event.seq);
        return Err(Rejection::new(Code::StorageFailed, message)
            .hint("cancel the job by its sequence, or see docs/operate/damage.md"));
    }
    Ok(selected.events.iter().map(|event| event.seq).collect())
}
