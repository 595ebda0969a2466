//! A proxy with `rate_limit_per_key` keeps the rate of each key, and holds no key back for longer.
//!
//! A delivery happens between the sending of its pull and the arrival of the answer. So for any two deliveries of
//! a key, one answer arrives at least an interval after the other pull was sent. The interval is that of the
//! cluster's clock, which runs up to a tenth fast while it follows a wall clock that is ahead.
//!
//! Until the first fault, a key with a backlog is served while a pull waits in vain for two intervals. That is not
//! judged for an ordered key, which also waits for its earlier jobs.

use std::collections::BTreeMap;

use super::Invariant;
use crate::history::{Record, What};

#[derive(Default)]
pub(super) struct KeyRateKept {
    /// The jobs of each key, with the time by which they were accepted.
    published: BTreeMap<String, Vec<(u64, u64)>>,
    proxies: BTreeMap<String, Proxy>,
    has_had_fault: bool,
    /// The deliveries that came within two intervals of the one before.
    paced: u64,
}

#[derive(Default)]
struct Proxy {
    /// The pulls that got a job of each key, with its sequence, in the order of their answers.
    served: BTreeMap<String, Vec<(Pull, u64)>>,
    in_vain: Vec<Pull>,
}

#[derive(Debug, Clone, Copy)]
struct Pull {
    sent: u64,
    answered: u64,
}

impl Proxy {
    /// A job that was there for the whole of this pull, if its key got nothing meanwhile.
    fn neglected(&self, pull: Pull, key: &str, jobs: &[(u64, u64)]) -> Option<u64> {
        let served = self.served.get(key).map_or(&[][..], Vec::as_slice);
        let begun = || served.iter().filter(|(other, _)| other.sent <= pull.answered);
        if begun().any(|(other, _)| other.answered >= pull.sent) {
            return None;
        }
        let accepted = jobs.iter().filter(|(_, at)| *at <= pull.sent);
        accepted.map(|(seq, _)| *seq).find(|seq| begun().all(|(_, other)| other != seq))
    }
}

impl Invariant for KeyRateKept {
    fn name(&self) -> &'static str {
        "key-rate-kept"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::RatedPull { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let Record { at, by, what } = record;
        match what {
            What::Fault { .. } => self.has_had_fault = true,
            What::KeyJobPublished { key, seq } => {
                self.published.entry(key.clone()).or_default().push((*seq, *at));
            }
            What::RatedPull { consumer, jobs, took_us, interval_us, is_ordered } => {
                let proxy = self.proxies.entry(consumer.clone()).or_default();
                let pull = Pull { sent: at.saturating_sub(*took_us), answered: *at };
                let is_long = *took_us >= 2 * interval_us;
                if jobs.is_empty() && is_long && !is_ordered && !self.has_had_fault {
                    proxy.in_vain.push(pull);
                }
                let least = interval_us * 9 / 10;
                for (key, seq) in jobs {
                    let served = proxy.served.entry(key.clone()).or_default();
                    let since = |other: &Pull| at - other.answered;
                    let mut recent =
                        served.iter().rev().take_while(|(other, _)| since(other) < least);
                    let apart = |other: &Pull| {
                        (at - other.sent).max(other.answered.saturating_sub(pull.sent))
                    };
                    if let Some((other, earlier)) = recent.find(|(other, _)| apart(other) < least) {
                        let us = apart(other);
                        return Err(format!(
                            "{by}: seq {earlier} and {seq} of key {key} are at most {us} µs apart"
                        ));
                    }
                    let is_paced = served.last().is_some_and(|(other, _)| since(other) < 2 * least);
                    self.paced += u64::from(is_paced);
                    served.push((pull, *seq));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, _: bool) -> Vec<String> {
        let mut found = Vec::new();
        for (name, proxy) in &self.proxies {
            for (key, jobs) in &self.published {
                let neglected = |pull: &Pull| Some((proxy.neglected(*pull, key, jobs)?, *pull));
                if let Some((seq, pull)) = proxy.in_vain.iter().find_map(neglected) {
                    found.push(format!(
                        "{name}: seq {seq} of key {key} is held back during {pull:?}"
                    ));
                }
            }
        }
        found
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        if self.proxies.is_empty() {
            return Vec::new();
        }
        vec![("key_jobs_paced", self.paced)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::{catches, holds, story};

    fn pull(seqs: &[u64], took_ms: u64) -> What {
        What::RatedPull {
            consumer: "w".into(),
            jobs: seqs.iter().map(|seq| ("k".into(), *seq)).collect(),
            took_us: 1000 * took_ms,
            interval_us: 200_000,
            is_ordered: false,
        }
    }

    #[test]
    fn two_deliveries_of_a_key_are_an_interval_apart() {
        let one = KeyRateKept::default;
        let first = || story().wait(1000).then(pull(&[1], 10));
        catches(one(), story().then(pull(&[1, 2], 10)), "apart");
        catches(one(), first().wait(150).then(pull(&[2], 10)), "apart");
        holds(one(), first().wait(190).then(pull(&[2], 10)));
        // The answer that arrives later may be that of the earlier delivery.
        holds(one(), first().wait(10).then(pull(&[2], 300)));
    }

    #[test]
    fn a_backlog_is_served_while_a_worker_waits() {
        let one = KeyRateKept::default;
        let job = || story().then(What::KeyJobPublished { key: "k".into(), seq: 1 }).wait(1000);
        catches(one(), job().then(pull(&[], 500)), "held back");
        holds(one(), job().then(pull(&[], 300)));
        holds(one(), job().then(pull(&[], 500)).then(pull(&[1], 100)));
    }
}
