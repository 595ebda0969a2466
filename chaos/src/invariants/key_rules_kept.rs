//! No key has more running jobs than its limit. The jobs of an ordered key are at one worker at a time, and
//! each starts after the earlier ones are done, or behind them in one batch.
//!
//! A job runs until its worker ends it, another worker finishes the same event, or its lease may have
//! ended. After a jump of a clock any lease may have ended, so only the order is judged.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::history::{Record, What};

#[derive(Default)]
pub(super) struct KeyRulesKept {
    proxies: BTreeMap<String, Proxy>,
    has_clock_jumped: bool,
    /// The jobs that started while another of their key was running: under a limit, and in a batch.
    side_by_side: u64,
    batched: u64,
}

#[derive(Default)]
struct Proxy {
    /// The events that have started, by key.
    started: BTreeMap<String, BTreeSet<u64>>,
    done: BTreeSet<u64>,
    running: Vec<Job>,
}

struct Job {
    key: String,
    seq: u64,
    by: String,
    until: u64,
}

impl Proxy {
    /// Notes the start of a job that has `before` ahead of it in its batch.
    fn check_order(&mut self, key: &str, seq: u64, before: &[(String, u64)]) -> Result<(), String> {
        let started = self.started.entry(key.into()).or_default();
        if started.insert(seq)
            && let Some(later) = started.range(seq + 1..).next()
        {
            return Err(format!("seq {seq} of key {key} first starts after {later}"));
        }
        let is_open = |earlier: &&u64| {
            !self.done.contains(*earlier) && before.iter().all(|(_, other)| other != *earlier)
        };
        match started.range(..seq).find(is_open) {
            Some(earlier) => Err(format!("seq {seq} of key {key} starts before {earlier} is done")),
            None => Ok(()),
        }
    }
}

impl Invariant for KeyRulesKept {
    fn name(&self) -> &'static str {
        "key-rules-kept"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::KeysTaken { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let Record { at, by, what } = record;
        match what {
            What::Fault { fault, .. } => self.has_clock_jumped |= fault.starts_with("clock"),
            What::KeyJobEnded { consumer, seq, is_done } => {
                let proxy = self.proxies.entry(consumer.clone()).or_default();
                proxy.done.extend(is_done.then_some(*seq));
                proxy.running.retain(|job| job.seq != *seq || (!is_done && job.by != *by));
            }
            What::KeysTaken { consumer, jobs, limit, is_ordered, leased_ms } => {
                let proxy = self.proxies.entry(consumer.clone()).or_default();
                proxy.running.retain(|job| job.until > *at);
                for (position, (key, seq)) in jobs.iter().enumerate() {
                    if *is_ordered {
                        proxy
                            .check_order(key, *seq, &jobs[..position])
                            .map_err(|why| format!("{by}: {why}"))?;
                    }
                    if self.has_clock_jumped || *leased_ms == 0 || proxy.done.contains(seq) {
                        continue;
                    }
                    let others = proxy.running.iter().filter(|job| job.key == *key);
                    let others: Vec<_> = others.map(|job| (job.seq, &job.by)).collect();
                    let is_shared = others.iter().any(|(_, worker)| *worker != by);
                    if others.len() >= *limit as usize || (*is_ordered && is_shared) {
                        return Err(format!(
                            "{by}: seq {seq} of key {key} starts beside {others:?}"
                        ));
                    }
                    let figure =
                        if *is_ordered { &mut self.batched } else { &mut self.side_by_side };
                    *figure += u64::from(!others.is_empty());
                    let until = at + leased_ms * 1000;
                    proxy.running.push(Job { key: key.clone(), seq: *seq, by: by.clone(), until });
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        if self.proxies.is_empty() {
            return Vec::new();
        }
        vec![("key_jobs_side_by_side", self.side_by_side), ("key_jobs_batched", self.batched)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::{catches, holds, story};

    fn taken(seqs: &[u64], is_ordered: bool) -> What {
        let jobs = seqs.iter().map(|seq| ("k".into(), *seq)).collect();
        What::KeysTaken { consumer: "w".into(), jobs, limit: 2, is_ordered, leased_ms: 1000 }
    }

    fn ended(seq: u64, is_done: bool) -> What {
        What::KeyJobEnded { consumer: "w".into(), seq, is_done }
    }

    #[test]
    fn only_running_jobs_count_towards_the_limit() {
        let one = KeyRulesKept::default;
        let full = || story().then(taken(&[1, 2], false));
        catches(one(), full().then(taken(&[3], false)), "starts beside");
        holds(one(), full().then(ended(1, false)).then(taken(&[3], false)));
        holds(one(), full().wait(1001).then(taken(&[3], false)));
    }

    #[test]
    fn an_ordered_key_stays_in_order_and_at_one_worker() {
        let one = KeyRulesKept::default;
        let batch = || story().by("a").then(taken(&[1, 2], true));
        catches(one(), story().then(taken(&[2, 1], true)), "first starts after 2");
        catches(one(), batch().wait(1001).then(taken(&[2], true)), "before 1 is done");
        catches(one(), batch().then(ended(1, false)).by("b").then(taken(&[1], true)), "beside");
        holds(one(), batch().then(ended(1, true)).wait(1001).by("b").then(taken(&[2, 3], true)));
    }
}
