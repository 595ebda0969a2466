//! Counts a proxy's jobs, and decides its condition.

use std::collections::{BTreeMap, BTreeSet};

use super::list::recorded_failures;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::{Dispatcher, StateView};
use crate::types::{ProxyActivity, ProxyCondition, ProxyId, Seq, Timestamp, limits};

/// The time after which a job is stuck, a proxy is abandoned, and a failure is no longer recent.
const RECENT_MS: u64 = 60_000;
/// For this long after it has reported progress, a job is not stuck. It is a queue's default time limit.
const PROGRESS_MS: u64 = 30 * 60_000;
/// For this long after a success, a single failure does not make a proxy failing.
const SUCCESS_MS: u64 = 5_000;
/// A job that has failed so often makes its proxy failing.
const REPEATED_FAILURES: u32 = 3;
/// Beyond so many separate runs of delayed events, their count is reused for [`CACHE_MS`].
const UNCACHED_RUNS_MAX: usize = 1024;
const CACHE_MS: u64 = 10_000;

/// What the proxies did lately. It outlasts their queues, which end when they are idle.
#[derive(Debug, Default)]
pub struct RecentWork {
    /// The start of the tenure. Nothing is known of the time before.
    pub began: Timestamp,
    times: BTreeMap<ProxyId, WorkTimes>,
    due: BTreeMap<ProxyId, DueEvents>,
    /// When jobs that run for long have last reported progress.
    progress: BTreeMap<(ProxyId, Seq), Timestamp>,
    pruned: Timestamp,
}

#[derive(Debug, Clone, Copy, Default)]
struct WorkTimes {
    /// The last delivery or success.
    active: Timestamp,
    /// The last acknowledgement, or removal of a job by an operator.
    succeeded: Timestamp,
}

#[derive(Debug, Clone, Copy, Default)]
struct DueEvents {
    counted: Timestamp,
    unstarted: u64,
    oldest_ms: u64,
}

impl RecentWork {
    /// Notes a delivery or a success.
    pub fn note(&mut self, proxy: ProxyId, is_success: bool, now: Timestamp) {
        self.prune(now);
        let times = self.times.entry(proxy).or_default();
        times.active = now;
        if is_success {
            times.succeeded = now;
        }
    }

    /// The time of a proxy's last success, or 0 if that is long ago.
    pub fn succeeded_at(&self, proxy: ProxyId) -> Timestamp {
        self.times.get(&proxy).map_or(Timestamp(0), |times| times.succeeded)
    }

    /// Whether a job that began at `since` has reported progress in the last `ms`.
    fn has_progress(&self, job: (ProxyId, Seq), since: Timestamp, ms: u64, now: Timestamp) -> bool {
        self.progress.get(&job).is_some_and(|at| *at >= since && now.millis_since(*at) <= ms)
    }

    /// Whether a job that began at `since` has run for too long without progress.
    pub(super) fn is_stuck(
        &self,
        job: (ProxyId, Seq),
        since: Timestamp,
        ack_wait_ms: u64,
        now: Timestamp,
    ) -> bool {
        is_too_long(now.millis_since(since), ack_wait_ms)
            && !self.has_progress(job, since, PROGRESS_MS, now)
    }

    fn prune(&mut self, now: Timestamp) {
        if now.millis_since(self.pruned) > RECENT_MS {
            self.pruned = now;
            self.times.retain(|_, times| now.millis_since(times.active) <= RECENT_MS);
            self.due.retain(|_, due| now.millis_since(due.counted) < CACHE_MS);
            self.progress.retain(|_, at| now.millis_since(*at) <= PROGRESS_MS);
        }
    }
}

fn is_too_long(silent_ms: u64, ack_wait_ms: u64) -> bool {
    silent_ms > RECENT_MS.max(ack_wait_ms)
}

/// What a condition follows from.
#[derive(Debug, Default)]
struct Facts {
    activity: ProxyActivity,
    ack_wait_ms: u64,
    /// The longest time for which a job without recent progress has run.
    longest_silent_ms: u64,
    /// The pending events that wait for no start time.
    due: u64,
    /// Those of them that have failed, and the most failures of one.
    failed: u64,
    most_failures: u32,
    since_failure_ms: Option<u64>,
    /// That failure made a dead letter.
    was_last_attempt: bool,
    since_success_ms: u64,
    since_work_ms: u64,
    /// No consumer asks for events, and no operator has suspended the proxy or paused its bridge.
    lacks_demand: bool,
}

impl Facts {
    fn count_failures(&mut self, failures: u32) {
        self.failed += u64::from(failures > 0);
        self.most_failures = self.most_failures.max(failures);
    }

    fn condition(&self) -> ProxyCondition {
        let ProxyActivity { running, oldest_due_ms, spent, .. } = self.activity;
        // A failure does not count once its job was cancelled, purged or has expired.
        let failed_last = (self.failed > 0 || self.was_last_attempt)
            && self
                .since_failure_ms
                .is_some_and(|ms| ms < RECENT_MS && ms.max(SUCCESS_MS) < self.since_success_ms);
        // A second attempt that is running may well succeed.
        let all_failed = running == 0 && self.failed >= self.due.max(1);
        let unattended_ms = oldest_due_ms.min(self.since_work_ms);
        if is_too_long(self.longest_silent_ms, self.ack_wait_ms) {
            ProxyCondition::Stuck
        } else if failed_last
            || all_failed
            || self.most_failures >= REPEATED_FAILURES
            || self.activity.filter_lacks_name
            || self.activity.lacks_type
            || self.activity.filter_discards
            || spent > 0
        {
            ProxyCondition::Failing
        } else if self.lacks_demand && running == 0 && unattended_ms > RECENT_MS {
            ProxyCondition::Abandoned
        } else {
            ProxyCondition::Ok
        }
    }
}

impl Dispatcher {
    /// The condition of a proxy and the totals of its jobs. `None` if there is no such proxy.
    pub fn activity(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        now: Timestamp,
    ) -> Option<ProxyActivity> {
        let definition = view.proxy(proxy)?;
        let pending = view.pending(proxy);
        let due =
            if pending > 0 { self.due_events(view, proxy, now)? } else { DueEvents::default() };
        let times = self.recent_work.times.get(&proxy).copied().unwrap_or_default();
        let failures = self.failed_attempts(proxy);
        let receivers = self.queues.get(&proxy).into_iter().flat_map(|queue| queue.receivers());
        let asking = receivers.filter_map(|key| self.consumers.demand(key));
        let mut workers = BTreeSet::from_iter(asking.map(|((_, worker), _)| worker));
        let mut facts = Facts {
            ack_wait_ms: definition.service.ack_wait_ms,
            due: pending.saturating_sub(due.unstarted),
            since_failure_ms: failures.map(|failures| now.millis_since(failures.latest_at)),
            was_last_attempt: failures.is_some_and(|failures| failures.was_last),
            since_success_ms: now.millis_since(times.succeeded),
            since_work_ms: now.millis_since(times.active.max(self.recent_work.began)),
            lacks_demand: !definition.is_suspended
                && !view.is_of_paused_bridge(proxy)
                && workers.is_empty(),
            ..Facts::default()
        };
        facts.activity.waiting_for_room = self.full_outputs(proxy, now).len() as u64;
        facts.activity.spent = view.spent(proxy);
        facts.activity.delayed = due.unstarted.min(pending);
        facts.activity.oldest_due_ms = due.oldest_ms;
        facts.activity.failed_attempts = failures.map_or(0, |failures| failures.count);
        let mut earliest = now;
        for entry in self.window_of(proxy) {
            facts.count_failures(entry.attempts.failed);
            if let State::InFlight { since, .. } = entry.state {
                facts.activity.running += 1;
                earliest = earliest.min(since);
                workers.insert(entry.worker);
                if !self.recent_work.has_progress((proxy, entry.seq), since, PROGRESS_MS, now) {
                    facts.longest_silent_ms = facts.longest_silent_ms.max(now.millis_since(since));
                }
            } else {
                facts.activity.retrying += 1;
            }
        }
        for seq in self.inherited_retries(view, proxy) {
            facts.count_failures(recorded_failures(view, proxy, seq, now));
            facts.activity.retrying += 1;
        }
        let ProxyActivity { running, retrying, .. } = facts.activity;
        facts.activity.waiting = facts.due.saturating_sub(running + retrying);
        facts.activity.workers = workers.len() as u64;
        facts.activity.longest_running_ms = now.millis_since(earliest);
        facts.activity.stuck_ms =
            Some(facts.longest_silent_ms).filter(|ms| is_too_long(*ms, facts.ack_wait_ms));
        facts.activity.filter_lacks_name = self.lacking_name(view, proxy).is_some();
        facts.activity.filter_discards = self.filter_discards(view, proxy);
        facts.activity.lacks_type = view.lacks_type(proxy);
        facts.activity.condition = facts.condition();
        Some(facts.activity)
    }

    /// The running jobs that may soon be called stuck, unless they have reported progress. Without
    /// `includes_old`, only those that have run for less than two minutes.
    pub fn silent_jobs(&self, proxy: ProxyId, includes_old: bool, now: Timestamp) -> Vec<Seq> {
        let ages = RECENT_MS / 2..if includes_old { u64::MAX } else { 2 * RECENT_MS };
        let is_silent = |entry: &&WindowEntry| {
            let State::InFlight { since, .. } = entry.state else { return false };
            ages.contains(&now.millis_since(since))
                && !self.recent_work.has_progress((proxy, entry.seq), since, PROGRESS_MS / 2, now)
        };
        let seqs = self.window_of(proxy).filter(is_silent).map(|entry| entry.seq);
        seqs.take(limits::JOBS_PER_REQUEST_MAX as usize).collect()
    }

    /// Notes when a job has last reported progress. The dispatcher reads no events, so it must be told.
    pub fn note_progress(&mut self, proxy: ProxyId, seq: Seq, at: Timestamp, now: Timestamp) {
        self.recent_work.prune(now);
        self.recent_work.progress.insert((proxy, seq), at);
    }

    fn due_events(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        now: Timestamp,
    ) -> Option<DueEvents> {
        let channel = view.proxy(proxy)?.channel;
        self.refresh_for_report(view, channel, now);
        self.recent_work.prune(now);
        let cached = self.recent_work.due.get(&proxy);
        if let Some(cached) = cached.filter(|due| now.millis_since(due.counted) < CACHE_MS) {
            return Some(*cached);
        }
        let (count, oldest) = self.due(view, proxy, now)?;
        let due = DueEvents {
            counted: now,
            unstarted: view.pending(proxy).saturating_sub(count),
            oldest_ms: oldest.map_or(0, |oldest| now.millis_since(oldest)),
        };
        if self.indexes.get(&channel)?.unstarted().runs().nth(UNCACHED_RUNS_MAX).is_some() {
            self.recent_work.due.insert(proxy, due);
        }
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Edit = fn(&mut Facts);

    /// The condition of a proxy with ten events, at which nothing has happened for 100 s.
    fn condition(edits: &[Edit]) -> &'static str {
        let mut facts = Facts {
            due: 10,
            since_success_ms: 100_000,
            since_work_ms: 100_000,
            ..Facts::default()
        };
        facts.activity.oldest_due_ms = 100_000;
        edits.iter().for_each(|edit| edit(&mut facts));
        facts.condition().as_str()
    }

    #[test]
    fn a_job_is_stuck_after_a_minute_and_its_ack_wait() {
        let long: Edit = |f| f.longest_silent_ms = 61_000;
        assert_eq!(condition(&[long]), "stuck");
        assert_eq!(condition(&[long, |f| f.ack_wait_ms = 90_000]), "ok");
        assert_eq!(condition(&[|f| f.longest_silent_ms = 59_000]), "ok");
    }

    #[test]
    fn occasional_failures_do_not_make_a_proxy_failing() {
        let recent: Edit = |f| f.since_failure_ms = Some(10);
        let dead: Edit = |f| f.was_last_attempt = true;
        assert_eq!(condition(&[recent, dead, |f| f.due = 0]), "failing");
        assert_eq!(condition(&[recent, |f| f.count_failures(1)]), "failing");
        assert_eq!(condition(&[|f| f.failed = 10]), "failing");
        assert_eq!(condition(&[|f| f.count_failures(3)]), "failing");
        assert_eq!(
            condition(&[recent, |f| f.since_success_ms = 20, |f| f.count_failures(2)]),
            "ok"
        );
        assert_eq!(condition(&[|f| f.since_failure_ms = Some(61_000), dead]), "ok");
    }

    #[test]
    fn a_proxy_with_a_busy_or_recent_worker_is_not_abandoned() {
        let no_demand: Edit = |f| f.lacks_demand = true;
        assert_eq!(condition(&[no_demand]), "abandoned");
        assert_eq!(condition(&[no_demand, |f| f.activity.running = 1]), "ok");
        assert_eq!(condition(&[no_demand, |f| f.since_work_ms = 10]), "ok");
        assert_eq!(condition(&[no_demand, |f| f.activity.oldest_due_ms = 10]), "ok");
    }
}
