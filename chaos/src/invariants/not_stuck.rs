//! After all faults have ended, a consumer with pending events and an attached client makes
//! progress at least every `stuck_after`. If the rules say so, that holds between faults too.
//!
//! Progress is a delivery, a confirmed settlement, or an event that a filter settles. One `ack_wait`
//! is added if all pending events are in flight or the in-flight limit is reached, because nothing
//! can be delivered until a lease expires (pulled events stay leased when their client leaves). The
//! same applies to an exclusive consumer, whose holder is replaced only after it has gone silent.
//!
//! A new leader restarts the wait for a lease. Under it, a short lease lasts 3 s longer, and 5 s at
//! most, so that its holder can renew it. All elections together add no more than a single one at
//! the end of the wait would, so they cannot hide a consumer that is stuck.
//!
//! An expiry is progress only for a proxy whose `timeout` is shorter than a commit and the
//! channel's start delay take. A discard is progress only within that start delay, when the event
//! cannot have been delivered.
//!
//! No progress is required from a suspend request until the resume is confirmed, or while every
//! waiting event may be scheduled for later, that is, neither the recorder's clock nor an observed
//! timestamp has reached its start time.
//!
//! The time without a client does not count, but clients that come and go do not restart the wait.
//! An exclusive consumer delivers only to its earliest client, once a commit has made that the holder.
//! If that client leaves, the time that it has waited for the commit does not count either.

use std::collections::BTreeMap;

use super::dates::Dates;
use super::definitions::Definitions;
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{
    ClusterView, Definition, DropReason, Outcome, Phase, ProxyView, Record, Stage, What,
    is_exclusive,
};
use crate::table::entry;

/// What a new leader adds to a lease, and the length up to which it does, in microseconds.
const GRACE: u64 = 3_000_000;
const GRACE_UNTIL: u64 = 5_000_000;

pub(super) struct NotStuck {
    stuck_after: u64,
    commit_delay: u64,
    /// The least time from an event's acceptance to its delivery.
    delivery_delay: u64,
    start_delay: u64,
    /// Under a start delay, when it ends for each sequence, counted from the publish's answer.
    delayed_until: BTreeMap<u64, u64>,
    heals_between_faults: bool,
    /// The number of active faults.
    faults: u64,
    healed: bool,
    /// The newest tenure, and when it was first seen.
    tenure: (u64, u64),
    dates: Dates,
    definitions: Definitions,
    consumers: BTreeMap<String, Consumer>,
    /// Unanswered suspend and resume requests.
    asks: BTreeMap<u64, (String, bool)>,
    /// The number of published events for each future start time.
    starts: BTreeMap<u64, u64>,
    longest: u64,
}

#[derive(Default)]
struct Consumer {
    ack_wait: u64,
    exclusive: bool,
    /// 0: not known.
    in_flight_max: u64,
    /// In order of arrival.
    clients: Vec<String>,
    /// Since when the first of `clients` has been the first.
    first_since: u64,
    /// When its last client left.
    left_at: u64,
    suspended: bool,
    /// The most events that a status counted as settled without a delivery, as is due.
    excluded: u64,
    /// The last time that it made progress or was not required to.
    fine: u64,
    /// The last time that a status showed it waiting for a lease.
    leased_at: u64,
}

impl NotStuck {
    pub fn new(rules: &Rules) -> NotStuck {
        NotStuck {
            stuck_after: micros(rules.stuck_after),
            commit_delay: micros(rules.commit_delay),
            delivery_delay: micros(rules.commit_delay + rules.start_delay),
            start_delay: micros(rules.start_delay),
            delayed_until: BTreeMap::new(),
            heals_between_faults: rules.heals_between_faults,
            faults: 0,
            healed: false,
            tenure: (0, 0),
            dates: Dates::new(rules),
            definitions: Definitions::default(),
            consumers: BTreeMap::new(),
            asks: BTreeMap::new(),
            starts: BTreeMap::new(),
            longest: 0,
        }
    }

    fn set_healed(&mut self, at: u64, healed: bool) {
        if healed && !self.healed {
            self.consumers.values_mut().for_each(|consumer| consumer.fine = at);
        }
        self.healed = healed;
    }

    /// The cluster's time has reached this date.
    fn reach(&mut self, date: u64) {
        self.starts = self.starts.split_off(&(date + 1));
    }

    /// A consumer made progress.
    fn progress(&mut self, at: u64, consumer: &str) {
        entry(&mut self.consumers, consumer).fine = at;
    }

    fn check(&mut self, at: u64, view: &ClusterView) -> Result<(), String> {
        let mut stuck = Vec::new();
        if let Some(date) = self.dates.of(at) {
            self.reach(date.saturating_sub(self.dates.tolerance));
        }
        let unstarted: u64 = self.starts.values().sum();
        for proxy in view.channels.iter().flat_map(|channel| &channel.proxies) {
            let Some(consumer) = self.consumers.get_mut(&proxy.name) else { continue };
            let waiting = proxy.pending.saturating_sub(proxy.in_flight) <= unstarted;
            let excused = consumer.suspended || (unstarted > 0 && waiting);
            let has_errors = self.definitions.may_dead_letter_errors(&proxy.name);
            let timeout_ms = self.definitions.least(&proxy.name, "timeout");
            let must_expire = timeout_ms.is_some_and(|ms| ms * 1000 < self.delivery_delay);
            let errors = if has_errors { proxy.dead_lettered } else { 0 };
            let excluded = proxy.filtered + errors + if must_expire { proxy.expired } else { 0 };
            let filters = excluded > consumer.excluded;
            consumer.excluded = excluded.max(consumer.excluded);
            if proxy.pending == 0 || excused || filters {
                consumer.fine = at;
                continue;
            }
            if consumer.clients.is_empty() {
                continue;
            }
            let full = consumer.in_flight_max > 0 && proxy.in_flight >= consumer.in_flight_max;
            let leased = full || consumer.exclusive || proxy.pending <= proxy.in_flight;
            let allowed = self.stuck_after + if leased { consumer.ack_wait } else { 0 };
            let grace = GRACE.min(GRACE_UNTIL.saturating_sub(consumer.ack_wait));
            let elected = self.tenure.1.min(consumer.fine + allowed);
            // A status can show the room that an ack has made before the ack is confirmed. The wait
            // for that ack was not the cluster's.
            let waited_until = if leased { elected + grace } else { consumer.leased_at };
            let since = consumer.fine.max(waited_until);
            let gap = at.saturating_sub(since);
            if leased {
                consumer.leased_at = at;
            } else {
                self.longest = self.longest.max(gap);
            }
            if gap > allowed {
                consumer.fine = at;
                stuck.push(describe(proxy, gap, consumer.clients.len()));
            }
        }
        if stuck.is_empty() { Ok(()) } else { Err(stuck.join("; ")) }
    }
}

fn describe(proxy: &ProxyView, gap: u64, clients: usize) -> String {
    let ProxyView { name, pending, in_flight, .. } = proxy;
    format!(
        "{name} got nothing for {} ms, with {pending} pending, {in_flight} of them in flight, and \
         {clients} clients",
        gap / 1000
    )
}

impl Invariant for NotStuck {
    fn name(&self) -> &'static str {
        "not-stuck"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Status { outcome: Outcome::Ok(_), .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let at = record.at;
        self.dates.observe(record);
        self.definitions.observe(at, &record.what);
        match &record.what {
            What::Phase { phase } => self.set_healed(at, *phase >= Phase::Heal),
            What::Fault { stage, .. } if self.heals_between_faults => {
                self.faults = match stage {
                    Stage::Begin => self.faults + 1,
                    Stage::End => self.faults.saturating_sub(1),
                };
                self.set_healed(at, self.faults == 0);
            }
            What::Node { view, .. } if view.tenure > Some(self.tenure.0) => {
                self.tenure = (view.tenure.unwrap_or_default(), at);
            }
            What::Subscribed { consumer, ack_wait_ms, max_in_flight, qos, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.ack_wait = ack_wait_ms * 1000;
                consumer.exclusive = is_exclusive(qos);
                consumer.in_flight_max = u64::from(*max_in_flight);
            }
            What::Attached { consumer } => {
                let consumer = entry(&mut self.consumers, consumer);
                if consumer.clients.is_empty() {
                    let waited = |since| at - consumer.left_at.saturating_sub(since);
                    consumer.fine = waited(consumer.fine);
                    consumer.leased_at = waited(consumer.leased_at);
                    consumer.first_since = at;
                }
                if !consumer.clients.contains(&record.by) {
                    consumer.clients.push(record.by.clone());
                }
            }
            What::Detached { consumer, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                if consumer.exclusive && consumer.clients.first() == Some(&record.by) {
                    let committed_at = at.min(consumer.first_since + self.commit_delay);
                    let waited_from = consumer.fine.max(consumer.first_since);
                    consumer.fine += committed_at.saturating_sub(waited_from);
                    consumer.first_since = at;
                }
                if consumer.clients.contains(&record.by) {
                    consumer.clients.retain(|client| *client != record.by);
                    consumer.left_at = at;
                }
            }
            What::Publish { asks, .. } if asks.start_ms > 0 => {
                *self.starts.entry(asks.start_us()).or_default() += 1;
            }
            What::Published { outcome: Outcome::Ok(place), .. } if self.start_delay > 0 => {
                self.delayed_until.entry(place.seq).or_insert(at + self.start_delay);
            }
            What::Judged { consumer, judgement: DropReason::Discarded, seqs, .. }
                if seqs.iter().all(|seq| self.delayed_until.get(seq) > Some(&at)) =>
            {
                self.progress(at, consumer);
            }
            What::Redefine { ask, consumer, to: Definition::Suspended(suspended) } => {
                self.asks.insert(*ask, (consumer.clone(), *suspended));
                entry(&mut self.consumers, consumer).suspended |= *suspended;
            }
            What::Redefined { ask, outcome } => {
                if let Some((consumer, false)) = self.asks.remove(ask)
                    && let Outcome::Ok(_) = outcome
                {
                    let consumer = entry(&mut self.consumers, &consumer);
                    (consumer.suspended, consumer.fine) = (false, at);
                }
            }
            What::Delivered { consumer, accepted_us, .. } => {
                self.reach(*accepted_us);
                self.progress(at, consumer);
            }
            What::Settled { consumer, outcome: Outcome::Ok(()), .. } => {
                self.progress(at, consumer);
            }
            What::Status { outcome: Outcome::Ok(view), .. } if self.healed => {
                return self.check(at, view);
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("longest_wait_after_heal_ms", self.longest / 1000)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::EventQos;
    use crate::invariants::testing::*;

    fn one() -> NotStuck {
        NotStuck::new(&Rules::default())
    }

    fn healed() -> HistoryBuilder {
        story().subscribed(0).attached().event(1, 1).wait(10_000).phase(Phase::Heal).wait(2000)
    }

    fn waits(story: HistoryBuilder) -> HistoryBuilder {
        story.status(view(1, &[proxy(0, 1)]))
    }

    #[test]
    fn holds_while_there_is_progress() {
        let story = waits(waits(healed()).wait(900).delivered(1, 1).wait(2000));
        holds(one(), waits(story.acks(&[1]).wait(2999)));
    }

    #[test]
    fn holds_without_a_reason_to_progress() {
        let done = |story: HistoryBuilder| story.status(view(1, &[proxy(1, 0)]));
        holds(one(), waits(done(done(healed().wait(9000)).wait(9000)).wait(2000)));
        holds(one(), waits(healed().detached().wait(9000)));
        let faults = story().attached().wait(10_000);
        holds(one(), waits(faults));
        let leased = ProxyView { in_flight: 1, ..proxy(0, 1) };
        holds(one(), healed().wait(30_000).status(view(1, &[leased])));
        let full = ProxyView { in_flight: 4_096, ..proxy(0, 9_000) };
        holds(one(), healed().wait(30_000).status(view(1, &[full])));
    }

    #[test]
    fn catches_one_that_waits_too_long() {
        catches(one(), waits(healed().wait(1001)), "w got nothing for 3001 ms, with 1 pending");
        catches(one(), waits(waits(healed().wait(1001)).wait(500)), "w got nothing");
        let leased = ProxyView { in_flight: 1, ..proxy(0, 1) };
        catches(one(), healed().wait(31_001).status(view(1, &[leased])), "1 of them in flight");
        let room = ProxyView { in_flight: 4_095, ..proxy(0, 9_000) };
        catches(one(), healed().wait(1_001).status(view(1, &[room])), "4095 of them in flight");
    }

    #[test]
    fn a_new_leader_gives_a_short_lease_more_time() {
        let mut story = healed().leads(2, 2);
        if let What::Subscribed { ack_wait_ms, .. } = &mut story.records[0].what {
            *ack_wait_ms = 1_000;
        }
        let leased = view(1, &[ProxyView { in_flight: 1, ..proxy(0, 1) }]);
        holds(one(), story.clone().wait(6_900).status(leased.clone()));
        catches(one(), story.clone().wait(7_100).status(leased), "1 of them in flight");
        catches(one(), waits(story.wait(1_001)), "0 of them in flight");
    }

    #[test]
    fn repeated_elections_at_most_double_the_wait_for_a_lease() {
        let elect = |story: HistoryBuilder, term| {
            let leased = ProxyView { in_flight: 1, ..proxy(0, 1) };
            story.leads(1, term).wait(1_000).status(view(1, &[leased]))
        };
        holds(one(), (1..=63).fold(healed(), elect));
        catches(one(), (1..=65).fold(healed(), elect), "1 of them in flight");
    }

    #[test]
    fn the_wait_for_a_delivery_begins_when_a_full_window_has_room() {
        let status = |in_flight| view(1, &[ProxyView { in_flight, ..proxy(0, 9_000) }]);
        let full = healed().wait(3_000).status(status(4_096));
        holds(one(), full.clone().wait(500).status(status(512)));
        catches(one(), full.wait(3_001).status(status(512)), "got nothing for 3001 ms");
    }

    #[test]
    fn catches_a_wait_between_faults_where_the_rules_ask() {
        let strict = || NotStuck::new(&Rules { heals_between_faults: true, ..Rules::default() });
        let faulty = || story().subscribed(0).attached().phase(Phase::Faults).fault(Stage::Begin);
        let after = |ms| waits(faulty().wait(9000).fault(Stage::End).wait(ms));
        catches(strict(), after(3001), "w got nothing for 3001 ms");
        holds(strict(), after(2999));
        holds(one(), after(3001));
        holds(strict(), waits(faulty().fault(Stage::Begin).fault(Stage::End).wait(9000)));
    }

    #[test]
    fn who_is_suspended_or_waits_for_a_start_is_not_stuck() {
        let suspended = healed().redefine(1, Definition::Suspended(true)).redefined(1, 9, 7);
        holds(one(), waits(suspended.clone().wait(9000)));
        let resumed = suspended.wait(9000).redefine(2, Definition::Suspended(false));
        holds(one(), waits(resumed.clone().wait(9000)));
        catches(one(), waits(resumed.redefined(2, 10, 7).wait(3001)), "got nothing for 3001 ms");
        let starts = healed().asking(2, EventQos { start_ms: 700, ..EventQos::default() });
        holds(one(), waits(starts.clone().delivered_in(7, 1, 1, 699).wait(9000)));
        let started = starts.delivered_in(7, 1, 1, 700).wait(3001);
        catches(one(), waits(started), "got nothing for 3001 ms");
    }

    #[test]
    fn a_filter_that_settles_events_is_progress() {
        let filters = |story: HistoryBuilder, filtered| {
            story.wait(2000).status(view(9, &[ProxyView { filtered, ..proxy(0, 1) }]))
        };
        let story = filters(filters(filters(healed(), 1), 2), 2);
        holds(one(), story.clone());
        catches(one(), filters(story, 2), "got nothing for 4000 ms");
    }

    #[test]
    fn an_expiry_is_progress_only_if_the_timeout_is_shorter_than_a_commit() {
        let story = story().subscribed_as(0, &[("timeout", "300")]).attached().phase(Phase::Heal);
        let story = story.wait(3001).status(view(9, &[ProxyView { expired: 5, ..proxy(0, 1) }]));
        let commit_delay = std::time::Duration::from_millis(400);
        holds(NotStuck::new(&Rules { commit_delay, ..Rules::default() }), story.clone());
        catches(one(), story, "got nothing for 3001 ms");
    }

    #[test]
    fn a_discard_is_progress_only_within_the_start_delay() {
        let discarded_after = |ms| {
            let discard = What::Judged {
                index: 9,
                tenure: 7,
                stamp_us: 0,
                consumer: "w".into(),
                judgement: DropReason::Discarded,
                seqs: vec![2],
            };
            waits(healed().event(2, 2).wait(ms).then(discard).wait(1000))
        };
        let start_delay = std::time::Duration::from_millis(400);
        let delayed = || NotStuck::new(&Rules { start_delay, ..Rules::default() });
        holds(delayed(), discarded_after(399));
        catches(delayed(), discarded_after(401), "w got nothing");
        catches(one(), discarded_after(399), "w got nothing");
    }

    #[test]
    fn clients_that_come_and_go_do_not_restart_the_wait() {
        let back_after = |ms| healed().detached().wait(ms).attached();
        catches(one(), waits(back_after(0).wait(1001)), "got nothing for 3001 ms");
        holds(one(), waits(back_after(9000).wait(999)));
        catches(one(), waits(back_after(9000).wait(1001)), "got nothing for 3001 ms");
        catches(one(), waits(healed().by("w/2").attached().detached().wait(1001)), "got nothing");
    }

    #[test]
    fn only_the_commit_for_a_chosen_holder_that_leaves_is_excused() {
        let commit_delay = std::time::Duration::from_secs(2);
        let slow = || NotStuck::new(&Rules { commit_delay, ..Rules::default() });
        let story_of = |leaver, leaves_ms, ends_ms: u64| {
            let story = story().subscribed_as(0, &[("exclusive_consumer", "true")]);
            let both = story.event(1, 1).phase(Phase::Heal).attached().by("w/2").attached();
            waits(both.wait(leaves_ms).by(leaver).detached().wait(ends_ms - leaves_ms))
        };
        holds(slow(), story_of("w/1", 1_000, 33_900));
        catches(slow(), story_of("w/1", 1_000, 34_100), "got nothing");
        holds(slow(), story_of("w/1", 9_000, 34_900));
        catches(slow(), story_of("w/1", 9_000, 35_100), "got nothing");
        catches(slow(), story_of("w/2", 1_000, 33_100), "got nothing");
        catches(one(), story_of("w/1", 1_000, 33_100), "got nothing");
    }

    #[test]
    fn a_start_time_that_the_recorders_clock_has_passed_excuses_nothing() {
        let delayed = EventQos { start_ms: 105_000, ..EventQos::default() };
        let early = waits(healed().date(100_000).asking(2, delayed).wait(5_000));
        holds(one(), early.clone());
        catches(one(), waits(early.clone().wait(3001)), "got nothing for 3001 ms");
        holds(one(), waits(early.clock_jumps().wait(3001)));
    }

    #[test]
    fn one_client_of_several_is_enough() {
        let story = healed().by("w/2").attached().wait(1).by("w/1").detached().wait(3001);
        catches(one(), waits(story), "and 1 clients");
    }
}
