//! Lists a proxy's jobs. The work is bounded by its `max_in_flight`, whatever its backlog.

use std::collections::BTreeSet;

use super::records::has_unused_attempt;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::{Dispatcher, StateView};
use crate::types::{JobPage, JobQuery, JobReport, JobState, ProxyId, Seq, Timestamp, limits};

/// The most events in another state that one page passes over, besides those that were delivered.
const SKIPS_MAX: usize = 4096;

impl Dispatcher {
    /// One page of a proxy's jobs. `None` if there is no such proxy.
    pub fn jobs(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        query: JobQuery,
        now: Timestamp,
    ) -> Option<JobPage> {
        let mut page = JobPage::default();
        page.activity = self.activity(view, proxy, now)?;
        let max = query.max.clamp(1, limits::JOBS_PER_REQUEST_MAX) as usize;
        if query.state == Some(JobState::Waiting) {
            self.add_waiting(view, proxy, (query.from, max), now, &mut page);
            return Some(page);
        }
        let wants = |state| query.state.is_none_or(|wanted| wanted == state);
        let delivered = self.window_of(proxy).filter(|entry| wants(state_of(entry)));
        let mut seqs: Vec<Seq> = delivered.map(|entry| entry.seq).collect();
        if wants(JobState::Retrying) {
            seqs.extend(self.inherited_retries(view, proxy));
        }
        if wants(JobState::Delayed) {
            page.next = self.add_unstarted(view, proxy, query.from, max, &mut seqs);
        }
        seqs.retain(|seq| *seq >= query.from && page.next.is_none_or(|next| *seq < next));
        seqs.sort();
        seqs.dedup();
        page.next = seqs.get(max).copied().or(page.next);
        let jobs = seqs.into_iter().take(max).filter_map(|seq| self.job(view, proxy, seq, now));
        page.jobs = jobs.filter(|job| wants(job.state)).collect();
        Some(page)
    }

    /// Adds up to `max` due events from `from` on that have not been delivered.
    fn add_waiting(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        (from, max): (Seq, usize),
        now: Timestamp,
        page: &mut JobPage,
    ) {
        let Some(definition) = view.proxy(proxy) else { return };
        let channel = definition.channel;
        let index = self.indexes.get(&channel).filter(|_| definition.service.start_time_supported);
        let mut delivered = BTreeSet::from_iter(self.inherited_retries(view, proxy));
        delivered.extend(self.window_of(proxy).map(|entry| entry.seq));
        page.next = view.next_unsettled(proxy, from);
        for _ in 0..max + delivered.len() + SKIPS_MAX {
            let Some(seq) = page.next.filter(|_| page.jobs.len() < max) else { return };
            let delayed = index.and_then(|index| index.unstarted().run_at(seq));
            if delayed.is_none() && !delivered.contains(&seq) && !self.is_settling(proxy, seq) {
                // A sealed event is at most as old as its page.
                let accepted = view.slot(channel, seq).map(|slot| slot.accepted);
                let accepted =
                    accepted.or_else(|| Some(view.sealed_at(channel, seq)?.first_accepted));
                let mut job = JobReport::default();
                job.seq = seq;
                job.state = JobState::Waiting;
                job.age_ms = accepted.map_or(0, |accepted| now.millis_since(accepted));
                page.jobs.push(job);
            }
            page.next = view.next_unsettled(proxy, delayed.map_or(seq, |run| run.last) + 1);
        }
    }

    /// Adds up to `max` pending events that wait for their start time. Returns where more may follow.
    fn add_unstarted(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        mut from: Seq,
        max: usize,
        seqs: &mut Vec<Seq>,
    ) -> Option<Seq> {
        let definition =
            view.proxy(proxy).filter(|definition| definition.service.start_time_supported)?;
        let unstarted = self.indexes.get(&definition.channel)?.unstarted();
        let full = seqs.len() + max;
        for _ in 0..max + SKIPS_MAX {
            let seq = unstarted.first_from(from)?;
            from = view.next_unsettled(proxy, seq)?;
            if from == seq {
                if seqs.len() == full {
                    break;
                }
                seqs.push(seq);
                from += 1;
            }
        }
        Some(from)
    }

    /// One job. `None` if the event is settled, or only waits for its first delivery.
    pub fn job(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        now: Timestamp,
    ) -> Option<JobReport> {
        let definition = view.proxy(proxy).filter(|_| view.is_pending(proxy, seq))?;
        let slot = view.slot(definition.channel, seq)?;
        let mut job = JobReport::default();
        job.seq = seq;
        job.waits_for_room = self.full_output(proxy, seq, now).is_some();
        job.age_ms = now.millis_since(slot.accepted);
        job.worker = self.worker_of(proxy, seq).map(String::from);
        if let Some(entry) = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq)) {
            job.state = state_of(entry);
            job.attempts = entry.delivery;
            job.failed_attempts = entry.attempts.failed;
            match entry.state {
                State::InFlight { since, due, .. } => {
                    job.running_ms = Some(now.millis_since(since));
                    let ack_wait_ms = definition.service.ack_wait_ms;
                    job.stuck = self.recent_work.is_stuck((proxy, seq), since, ack_wait_ms, now);
                    job.lease_ends_us = Some(due.0);
                }
                State::Delayed { until } => job.next_try_us = Some(until.0),
                State::Ready | State::Vacant => {}
            }
        } else if definition.service.start_time_supported && slot.start > now {
            job.state = JobState::Delayed;
            job.next_try_us = Some(slot.start.0);
        } else {
            let record = view.leases(proxy).and_then(|records| records.get(seq));
            job.state = JobState::Retrying;
            job.failed_attempts = recorded_failures(view, proxy, seq, now);
            // A delay follows a delivery, even if its lease has no record.
            let delay = view.delay(proxy, seq);
            let deliveries =
                record.map_or(u32::from(delay.is_some()), |record| record.lease.delivery);
            job.attempts = job.failed_attempts.max(deliveries);
            job.next_try_us = delay.map(|delay| delay.until.0);
        }
        let recorded = view.job_records(proxy);
        let failures = self.queues.get(&proxy).and_then(|queue| queue.failures.get(seq));
        if let Some(failures) = failures.or_else(|| recorded?.failures.get(seq)) {
            job.last_error = Some(failures.last.to_string());
            job.suspect =
                failures.is_suspect(job.failed_attempts, definition.service.max_deliveries);
        }
        if job.worker.is_none() && job.state == JobState::Retrying {
            let attempt = recorded.and_then(|recorded| recorded.attempts.get(seq));
            job.worker =
                attempt.map(|attempt| attempt.worker.to_string()).filter(|name| !name.is_empty());
        }
        job.next_try_us = job.next_try_us.filter(|time| *time > now.0);
        (job.attempts > 0 || job.state == JobState::Delayed).then_some(job)
    }

    pub(crate) fn window_of(&self, proxy: ProxyId) -> impl Iterator<Item = &WindowEntry> {
        self.queues.get(&proxy).into_iter().flat_map(|queue| queue.window.iter())
    }

    /// The events that an earlier leader has delivered, and that this one has not come to yet.
    pub(crate) fn inherited_retries(&self, view: &impl StateView, proxy: ProxyId) -> Vec<Seq> {
        let mut seqs = view.attempted(proxy);
        if let Some(queue) = self.queues.get(&proxy) {
            seqs.retain(|seq| !queue.window.holds(*seq) && !queue.settling.contains(*seq));
        }
        seqs
    }
}

fn state_of(entry: &WindowEntry) -> JobState {
    if entry.state.is_in_flight() { JobState::Running } else { JobState::Retrying }
}

/// The failed attempts of an event, as far as the replicated state knows them.
pub(super) fn recorded_failures(
    view: &impl StateView,
    proxy: ProxyId,
    seq: Seq,
    now: Timestamp,
) -> u32 {
    let record = view.leases(proxy).and_then(|records| records.get(seq));
    let delay = view.delay(proxy, seq).unwrap_or_default();
    // Nothing was delivered since a running delay began, so a further attempt was counted ahead.
    let may_be_ahead = delay.until > now || has_unused_attempt(view, proxy, seq);
    view.attempts(proxy, seq)
        .saturating_sub(may_be_ahead.into())
        .max(delay.failed)
        .max(record.map_or(0, |record| record.failed))
}
