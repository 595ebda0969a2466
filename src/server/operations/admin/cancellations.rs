//! Admin operations that cancel jobs, by their sequences or by an id.
//!
//! The dispatcher settles them, as it does a job that is given up. A `Purge` would be refused in a channel
//! with `deletion_protection`, whose applications still cancel their own jobs.

use super::context::{AdminContext, after_change};
use super::jobs::distinct;
use super::rejections::no_longer_leader;
use super::scan::{Candidates, Criteria, Selected};
use crate::core::delivery::committed_cancellation;
use crate::core::machine::{Channel, Proxy};
use crate::support::reports::id_filter;
use crate::transport::Net;
use crate::types::{Code, Name, ProxyId, Rejection, Seq, advice};
use crate::wire::admin::JobsCancelled;

impl<N: Net> AdminContext<N> {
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
        let begun = self.delivery().begin_cancellations(id, seqs.clone());
        let (stages, tenure) = begun.await.ok_or_else(no_longer_leader)?;
        self.await_settlements(tenure, id, seqs.clone()).await?;
        let checked = self.read_proxy(channel, name, |machine, _, proxy| {
            let mut cancelled = JobsCancelled::default();
            for (seq, was) in seqs.iter().zip(stages) {
                cancelled.jobs.push(committed_cancellation(machine, proxy, *seq, was)?);
            }
            Ok(cancelled)
        });
        checked.map_err(after_change)
    }

    /// Cancels the job with this id if it runs, or lies in the page of the backlog that begins at `from`.
    pub(crate) async fn cancel_job_by_id(
        &self,
        channel: &Name,
        name: &Name,
        id: &str,
        from: Option<Seq>,
    ) -> Result<JobsCancelled, Rejection> {
        let filter = id_filter(id);
        self.linearize().await?;
        let proxy =
            self.read_proxy(channel, name, |_, found, proxy| check_has_jobs(found, proxy))?;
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
        if found.is_empty() { Ok(unfinished) } else { self.cancel_jobs(channel, name, found).await }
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
