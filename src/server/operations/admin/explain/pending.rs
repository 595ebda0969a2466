//! The sentences about a pending event, and about what an event or a proxy waits for.

use super::output::OUTPUT_FULL;
use super::selection::{self, Selection};
use super::{Case, add_error, count, duration, time};
use crate::core::dispatch::{EventState as Pending, Wait};
use crate::core::filter::Exclusion;
use crate::core::machine::is_of_bridge;
use crate::types::{JobReport, JobState, OnFilterError, ProxyCondition, Timestamp, advice, limits};
use crate::wire::admin::{EventState, ProxyExplanation};

/// The cause of a job that waits for room among the dead letters.
pub(super) const LETTERS_FULL: &str = "dead_letters_full";

impl Case<'_> {
    /// Says what spent jobs wait for. `subject` names them, and has the verb.
    pub(super) fn lack_of_room(&self, subject: &str) -> String {
        let channel = &self.channel.name;
        format!(
            "{subject} not delivered, but pending until the channel's dead letters have room. Fix the cause \
             and run {}, or run {}.",
            advice!(dead_replay_all, channel),
            advice!(dead_drop_all, channel)
        )
    }

    /// Explains the event, which is pending.
    pub(super) fn pending(&self) -> ProxyExplanation {
        if let Some(note) = &self.proxy.spent {
            let reason = format!("The event was given up. {}", self.lack_of_room("It is"));
            let mut explanation = self.say(EventState::Waiting, LETTERS_FULL, reason);
            let why = Some(&note.reason).filter(|reason| !reason.is_empty());
            add_error(&mut explanation, "The reason", why);
            return explanation;
        }
        let Some((_, state)) = self.live.and_then(|live| live.event.as_ref()) else {
            return self.changed_meanwhile();
        };
        match (state, self.selection) {
            (Pending::Excluded | Pending::Waiting(_), Selection::Excluded(found)) => {
                self.about_to_be_excluded(found)
            }
            // No command on the job helps, and a dead letter would be damaged too.
            (Pending::Waiting(Wait::Unreadable(_)), _) => self.pending_state("The event", state),
            _ => self.with_attempts(self.pending_state("The event", state)),
        }
    }

    fn job(&self) -> Option<&JobReport> {
        self.live?.job.as_ref()
    }

    /// Whether the event's last attempt has failed.
    fn is_exhausted(&self) -> bool {
        let max = self.proxy.service.max_deliveries;
        max > 0 && self.job().is_some_and(|job| job.failed_attempts >= max)
    }

    /// Adds the failures of an event that was delivered, and what an operator can do with it.
    fn with_attempts(&self, mut explanation: ProxyExplanation) -> ProxyExplanation {
        let (channel, proxy) = (&self.channel.name, &self.proxy.name);
        if let Some(job) = self.job().filter(|job| job.state == JobState::Delayed) {
            let start = advice!(jobs_start, channel, proxy, job.seq);
            explanation.reason += &format!(" {start} makes it due now.");
        }
        let Some(job) = self.job().filter(|job| job.attempts > 0) else { return explanation };
        explanation.details.deliveries = Some(job.attempts);
        if job.failed_attempts > 0 {
            let worker = job.worker.as_ref().filter(|_| job.state == JobState::Retrying);
            let worker = worker.map(|name| format!(", and was last at {name}")).unwrap_or_default();
            let times = count(job.failed_attempts.into(), "time");
            explanation.reason += &format!(" It has failed {times}{worker}.");
        }
        add_error(&mut explanation, "The last error", job.last_error.as_ref());
        if job.suspect {
            explanation.reason += " Its workers fell silent, so it may be what kills them.";
        }
        if job.state == JobState::Running && !job.waits_for_room {
            let restart = advice!(jobs_restart, channel, proxy, job.seq);
            explanation.reason += &format!(" If its worker hangs, run {restart}.");
        } else if job.next_try_us.is_some() {
            let retry = advice!(jobs_retry, channel, proxy, job.seq);
            explanation.reason += &format!(" {retry} delivers it again now.");
        }
        if !self.channel.keeps_no_dead_letters {
            let give_up = advice!(jobs_give_up, channel, proxy, job.seq);
            explanation.reason += &format!(" If it can never succeed, run {give_up}.");
        }
        explanation
    }

    /// Describes the state of the pending event that `subject` names.
    pub(super) fn pending_state(&self, subject: &str, state: &Pending<String>) -> ProxyExplanation {
        let waiting =
            |cause, rest| self.say(EventState::Waiting, cause, format!("{subject} {rest}"));
        match state {
            Pending::InFlight { consumer, since, lease_ends, delivery } => {
                let worker = self.job().and_then(|job| job.worker.as_deref());
                self.in_flight(
                    subject,
                    worker.or(consumer.as_deref()),
                    (*since, *lease_ends),
                    *delivery,
                )
            }
            Pending::Settling => {
                waiting("settling", "is being settled. Ask again for its outcome.")
            }
            Pending::Excluded => {
                waiting("excluded", "does not match the subscription, and is about to be settled.")
            }
            Pending::Waiting(Wait::Consumer | Wait::Demand) if self.is_exhausted() => waiting(
                "no_demand",
                "has reached max_deliveries (maxReceiveCount), so the next receive or pull makes it \
                 a dead letter.",
            ),
            Pending::Waiting(wait) => self.waits(subject, *wait),
        }
    }

    fn about_to_be_excluded(&self, found: &Exclusion) -> ProxyExplanation {
        let dead_letters =
            selection::is_error(found) && self.proxy.on_error == OnFilterError::DeadLetter;
        let first = match (dead_letters, self.channel.keeps_no_dead_letters) {
            (false, _) => "The event is about to be filtered.",
            (true, false) => "The event is about to become a dead letter.",
            (true, true) => "The event is about to be discarded.",
        };
        self.excluded(EventState::Waiting, first, found)
    }

    fn in_flight(
        &self,
        subject: &str,
        consumer: Option<&str>,
        (since, lease_ends): (Timestamp, Timestamp),
        delivery: u32,
    ) -> ProxyExplanation {
        let now = self.channel.now;
        let (at, ms) = (consumer.unwrap_or("a worker"), now.millis_since(since));
        let reason = format!(
            "{subject} has been in flight at {at} for {}, as delivery {delivery}. Its lease ends in \
             {} unless it is settled or extended.",
            duration(ms),
            duration(lease_ends.millis_since(now))
        );
        let mut explanation = self.say(EventState::InFlight, "in_flight", reason);
        if self.job().is_some_and(|job| job.waits_for_room) {
            explanation.cause = OUTPUT_FULL.into();
            explanation.reason +=
                " It is finished, and waits for room for the events that it publishes.";
        }
        let details = &mut explanation.details;
        (details.consumer, details.in_flight_ms) = (consumer.map(str::to_string), Some(ms));
        details.deliveries = Some(delivery);
        details.until_us = Some(self.channel.calendar.date(lease_ends).0);
        explanation
    }

    /// Says what `subject`, an event or the proxy, waits for.
    pub(super) fn waits(&self, subject: &str, wait: Wait) -> ProxyExplanation {
        let (cause, rest) = self.wait_words(wait);
        let mut explanation =
            self.say(EventState::Waiting, cause, format!("{subject} waits for {rest}"));
        match wait {
            Wait::Start(at) | Wait::Delay(at) | Wait::Pacing(at) | Wait::KeyRate(Some(at)) => {
                explanation.details.until_us = Some(self.channel.calendar.date(at).0);
            }
            Wait::Key(seq) | Wait::Pause(seq) | Wait::Unreadable(seq) => {
                explanation.details.waits_for = Some(seq)
            }
            _ => {}
        }
        explanation
    }

    /// The cause of a wait, and the words that follow "waits for".
    fn wait_words(&self, wait: Wait) -> (&'static str, String) {
        let (channel, proxy) = (&self.channel.name, &self.proxy.name);
        let when = |at: Timestamp| {
            let date = time(self.channel.calendar.date(at));
            format!("{date}, in {}", duration(at.millis_since(self.channel.now)))
        };
        let explain = |seq| advice!(explain_event_at, channel, seq, proxy);
        let activity = self.live.map(|live| live.activity).unwrap_or_default();
        let is_failing = activity.condition == ProxyCondition::Failing;
        let key_rate = self.proxy.service.key_rate;
        match wait {
            Wait::Evaluation => ("evaluation", "the filter, which has not reached it yet.".into()),
            Wait::Unreadable(seq) => (
                "unreadable",
                format!(
                    "a repair, because the leader cannot read event {seq}. Bring back any member \
                     that is down; if none has a good copy, see docs/operate/damage.md."
                ),
            ),
            Wait::Start(at) => ("start_time", format!("its start time, {}.", when(at))),
            Wait::Key(seq) => (
                "key",
                format!("event {seq}, which has the same key and is not settled: see {}.", explain(seq)),
            ),
            Wait::KeyLimit(max) => (
                "key_limit",
                format!("other events of its key: the key has reached max_in_flight_per_key={max}."),
            ),
            Wait::KeyRetries(max) => (
                "key_limit",
                format!("failed events of its key: they fill the key's share of max_in_flight, which is {max}."),
            ),
            Wait::KeyRate(until) => {
                let until = until.map(|at| format!(" The key's next delivery is due at {}.", when(at)));
                ("key_rate", format!("its key's rate, because of rate_limit_per_key={key_rate}.{}", until.unwrap_or_default()))
            }
            Wait::RestingKeys => (
                "key_rate",
                format!(
                    "the interval of some key to pass: {} keys wait for rate_limit_per_key={key_rate}, which is the \
                     most that a proxy remembers. Spread the keys over several channels.",
                    limits::RESTING_KEYS_MAX
                ),
            ),
            Wait::KeySearch => (
                if key_rate.is_set() { "key_rate" } else { "key_limit" },
                "a shorter backlog: so many events wait for their keys that the proxy does not see the later ones, \
                 whatever their keys are. Purge the backlog of the largest keys, or relax the limits on keys."
                    .into(),
            ),
            Wait::Delay(at) => {
                ("delay", format!("the end of a delay before its next delivery, at {}.", when(at)))
            }
            Wait::Pause(seq) => (
                "delay",
                format!("event {seq}, which has failed, and stays in front on an exclusive proxy: see {}.", explain(seq)),
            ),
            Wait::Resume if self.proxy.suspended => (
                "suspended",
                format!(
                    "a resume, because the proxy is suspended. Run {}.", advice!(proxy_resume, channel, proxy)),
            ),
            Wait::Resume => (
                "suspended",
                format!(
                    "admin '{}' to be resumed: it is suspended. Run {}.",
                    self.proxy.admin,
                    advice!(admin_resume, channel, self.proxy.admin)
                ),
            ),
            Wait::LetterRoom => (
                LETTERS_FULL,
                format!(
                    "room among the dead letters: so many jobs wait for it that the proxy delivers nothing. \
                     Run {} or {}.",
                    advice!(dead_replay_all, channel),
                    advice!(dead_drop_all, channel)
                ),
            ),
            Wait::Consumer | Wait::Demand if self.proxy.has_webhook => {
                ("webhook", "the webhook's next request.".into())
            }
            Wait::Consumer if is_of_bridge(proxy) => (
                "no_consumer",
                concat!("its bridge, which is not attached. ", advice!(bridge_ls), " says why, in the cluster that defines the bridge.")
                    .into(),
            ),
            Wait::Consumer => (
                "no_consumer",
                format!(
                    "a consumer, because none is attached. Start the program that does this work. \
                     Its events are kept, and {} shows them without taking any.",
                    advice!(events_pending, channel, proxy)
                ),
            ),
            Wait::Holder => (
                "holder",
                "the holder of the exclusive proxy, which has left or is being replaced. A standby \
                 consumer takes over shortly."
                    .into(),
            ),
            Wait::Demand | Wait::InFlightLimit(_) | Wait::RunningLimit(_) if activity.waiting_for_room > 0 => (
                OUTPUT_FULL,
                format!("room for the output of {}.", count(activity.waiting_for_room, "finished job")),
            ),
            Wait::InFlightLimit(max) if activity.retrying > activity.running => (
                "in_flight_limit",
                format!(
                    "retries, which count towards its max_in_flight of {max}. To limit only the jobs \
                     that run, set max_running instead."
                ),
            ),
            Wait::RunningLimit(max) => (
                "in_flight_limit",
                format!("the end of a running job, because the proxy has reached max_running={max}."),
            ),
            Wait::InFlightLimit(max) => (
                "in_flight_limit",
                format!(
                    "settlements, because the limit of {} in flight is reached. Make the consumers \
                     settle their events, or raise max_in_flight.",
                    count(max.into(), "event")
                ),
            ),
            Wait::Demand if activity.running > 0 => (
                "no_demand",
                format!(
                    "a consumer to ask for more events. The workers are busy with {}.",
                    count(activity.running, "job")
                ),
            ),
            Wait::Demand if is_failing => ("no_demand", "a consumer to ask for more events.".into()),
            Wait::Demand => (
                "no_demand",
                "a consumer to ask for more events. The attached consumers are busy or are not \
                 pulling; if that continues, check them or add one."
                    .into(),
            ),
            Wait::RateLimit(rate, ms) => {
                let period = if ms == 1000 { "a second".into() } else { format!("in {}", duration(ms)) };
                let events = count(rate, "event");
                ("rate_limit", format!("the rate_limit of {events} {period}. Raise it to deliver faster."))
            }
            Wait::Pacing(at) => {
                ("pacing", format!("a full batch or the end of the pacing_interval, at {}.", when(at)))
            }
            Wait::Turn => ("turn", "its turn, after the events before it in the proxy's order.".into()),
        }
    }
}
