//! The operation `explain`: what became of an event, or why a proxy is idle or behind.
//!
//! It combines three sources: the state machine (`facts`), the dispatcher's soft state, and an
//! evaluation of the event (`selection`). `pending`, `settled` and `overview` turn them into
//! sentences. What the sources do not decide is reported as unknown.

mod cron;
mod facts;
mod output;
mod overview;
mod pending;
mod replay;
mod selection;
mod settled;
#[cfg(test)]
mod tests;
mod webhook;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use self::facts::{ChannelFacts, ProxyFacts, Standing};
use self::selection::Selection;
use super::context::AdminContext;
use super::qos::find_channel;
use super::rejections::find_proxy;
use super::scan::off_runtime;
use crate::core::access::{Need, Principal};
use crate::core::delivery::{Cluster, MachinePair};
use crate::core::dispatch::{EventState as Pending, Explanation, Wait};
use crate::core::filter::Exclusion;
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::parse;
use crate::types::{
    Code, EventBytes, Name, ProxyId, Rejection, Seq, Start, Timestamp, advice, first_proxy_hint,
};
use crate::wire::admin::{EventState, ExplainReport, ProxyExplanation};

/// The most events that one request reads to see whether they are damaged.
const EVENTS_READ_MAX: usize = 8;

impl AdminContext {
    /// Explains the event `seq`, or else the proxies themselves, for all proxies or only for one.
    pub(crate) async fn explain(
        &self,
        principal: &Principal,
        name: &Name,
        seq: Option<Seq>,
        only: Option<&Name>,
    ) -> Result<ExplainReport, Rejection> {
        let mut report = self.explanation(principal, name, seq, only).await?;
        self.name_full_outputs(principal, &mut report).await;
        report.summary += &self.explain_schedules(principal, name, seq).await?;
        if let Some(seq) = seq {
            self.add_stack_traces(&mut report, seq);
            self.follow_replays(principal, &mut report, seq).await?;
        } else {
            report.summary += &self.explain_fullness(name);
            report.summary += &self.explain_quotas(name);
        }
        Ok(report)
    }

    fn explain_fullness(&self, name: &Name) -> String {
        let full = self.read_state(|machines| {
            let id = machines.replicated().channel_by_name(name)?.id();
            let channel = machines.of(id).channel(id);
            channel.filter(|channel| channel.is_full()).map(Channel::holds_unclaimed)
        });
        let Some(lacks_proxy) = full else { return String::new() };
        if lacks_proxy {
            return format!(" It is full, so publishes are refused: {}.", first_proxy_hint(name));
        }
        format!(
            " It is full, so publishes are refused. Start or repair its consumers, or raise its limit with {}.",
            advice!(qos_set, name, "max_queue_length=N max_queue_bytes=SIZE")
        )
    }

    /// Whoever may ask about one event may also read its failures.
    fn add_stack_traces(&self, report: &mut ExplainReport, seq: Seq) {
        self.replica().read(|machine| {
            let Some(channel) = machine.channel_by_name(&report.channel) else { return };
            for proxy in &mut report.proxies {
                if proxy.details.last_error.is_some() || proxy.state == EventState::DeadLettered {
                    let trace = machine.stack_trace(channel.id(), &proxy.name, seq);
                    proxy.details.stack_trace = trace.map(String::from);
                }
            }
        });
    }

    /// The report, which names workers and errors only if `principal` may read the events.
    async fn explanation(
        &self,
        principal: &Principal,
        name: &Name,
        seq: Option<Seq>,
        only: Option<&Name>,
    ) -> Result<ExplainReport, Rejection> {
        if seq == Some(0) {
            return Err(Rejection::new(Code::BadRequest, "there is no event 0")
                .hint("sequences begin at 1; without one, the proxies themselves are explained"));
        }
        if let Some(seq) = seq {
            self.load_start(name, Start::Seq(seq)).await?;
        }
        let ids = self.read_state(|machines| {
            let (_, _, proxies) = find(machines, name, only)?;
            Ok::<_, Rejection>(proxies.into_iter().map(Proxy::id).collect())
        })?;
        // Soft state comes first: an event that is settled in between is then explained as settled.
        let mut live = self.delivery().explain(ids, seq).await;
        if !principal.meets(Need::to_read(name, only)) {
            live.values_mut().for_each(Explanation::hide_users_text);
        }
        let unreadable = self.mark_unreadable(name, seq, &mut live).await;
        let now = self.replica().now();
        let (channel, origin, proxies) = self.read_state(|machines| {
            let (machine, channel, proxies) = find(machines, name, only)?;
            let mut proxies = ProxyFacts::of(machine, channel, &proxies, seq);
            for proxy in &mut proxies {
                proxy.has_webhook = machines.replicated().webhook(proxy.id).is_some();
                if let Some(note) = &mut proxy.spent
                    && !principal.meets(Need::to_read(name, only))
                {
                    note.reason.clear();
                }
            }
            Ok::<_, Rejection>((
                ChannelFacts::new(channel, seq, now, machine.calendar()),
                self.origin(channel),
                proxies,
            ))
        })?;
        let event = self.event_to_evaluate(&channel, &proxies).await;
        let reads_channel = principal.meets(Need::to_read(name, None));
        let mut report = off_runtime(move || {
            let mut selections = selection::evaluate(&proxies, &origin, seq.unwrap_or(0), &event);
            if !reads_channel {
                selections.iter_mut().for_each(Selection::hide_values);
            }
            let explain = |(proxy, selection): (&ProxyFacts, &Selection)| {
                Case { channel: &channel, proxy, selection, live: live.get(&proxy.id) }.explain(seq)
            };
            let mut report = ExplainReport::new(channel.name.clone(), seq);
            report.retained = channel.slot.is_some_and(|slot| !slot.is_erased());
            report.accepted_us = channel.slot.map(|slot| channel.calendar.date(slot.accepted).0);
            report.summary = overview::summary(&channel, seq);
            if seq.is_some_and(|seq| unreadable.contains(&seq)) {
                report.summary += " The leader cannot read it; see docs/operate/damage.md.";
            }
            report.proxies = proxies.iter().zip(&selections).map(explain).collect();
            report
        })
        .await?;
        let mut webhooks = self.webhook_reports(name, only).await?;
        for proxy in &mut report.proxies {
            let Some(found) = webhooks.remove(&proxy.name) else { continue };
            let failure = seq.and_then(|seq| self.last_webhook_failure(name, &proxy.name, seq));
            webhook::add(proxy, found, failure.as_ref());
        }
        Ok(report)
    }

    /// Finds the events that cannot be read, among the one that is asked about and the proxies' oldest. The
    /// dispatcher reads no payloads, so it does not know.
    async fn mark_unreadable(
        &self,
        name: &Name,
        asked: Option<Seq>,
        live: &mut BTreeMap<ProxyId, Explanation>,
    ) -> BTreeSet<Seq> {
        let oldest = live.values().filter_map(|explanation| Some(explanation.event.as_ref()?.0));
        let mut unreadable = BTreeSet::new();
        for seq in BTreeSet::from_iter(oldest.chain(asked)).into_iter().take(EVENTS_READ_MAX) {
            let key = || {
                let slot = |machine: &Machine| find_channel(machine, name).ok()?.slot(seq);
                self.replica().read(slot).filter(|slot| !slot.is_erased()).map(|slot| slot.key())
            };
            let Some(wanted) = key() else { continue };
            let read = self.replica().payloads(vec![wanted]).await;
            // It may have been settled and freed meanwhile.
            if read.iter().any(Result::is_err) && key().is_some() {
                unreadable.insert(seq);
            }
        }
        for (seq, state) in live.values_mut().filter_map(|explanation| explanation.event.as_mut()) {
            if unreadable.contains(seq) && !matches!(state, Pending::Settling | Pending::Excluded) {
                *state = Pending::Waiting(Wait::Unreadable(*seq));
            }
        }
        unreadable
    }

    /// Reads the event if a subscription is to be evaluated. The error is a clause that says why
    /// there is none.
    async fn event_to_evaluate(
        &self,
        channel: &ChannelFacts,
        proxies: &[ProxyFacts],
    ) -> Result<EventBytes, String> {
        let slot = channel.slot.ok_or("the channel no longer retains the event")?;
        if slot.is_erased() {
            return Err("the event was erased".into());
        }
        if !proxies.iter().any(|proxy| proxy.needs_evaluation() && !proxy.interest.is_whole()) {
            return Err("the event was not read".into());
        }
        let read = self.events_cluster().payloads(vec![slot.key()]).await.pop();
        let read = read.unwrap_or_else(|| Err("storage returned no result".into()));
        read.map(|payload| payload.event).map_err(|why| format!("the event cannot be read: {why}"))
    }
}

/// A channel with the machine that has its events, and all its proxies or only one.
fn find<'a>(
    machines: MachinePair<'a>,
    name: &Name,
    only: Option<&Name>,
) -> Result<(&'a Machine, &'a Channel, Vec<&'a Proxy>), Rejection> {
    let machine = machines.of(find_channel(machines.replicated(), name)?.id());
    let channel = find_channel(machine, name)?;
    let proxies = match only {
        Some(proxy) => vec![find_proxy(machine, channel, proxy)?],
        None => machine.proxies(channel.id()).collect(),
    };
    Ok((machine, channel, proxies))
}

/// All that is known about one proxy and the event.
struct Case<'a> {
    channel: &'a ChannelFacts,
    proxy: &'a ProxyFacts,
    selection: &'a Selection,
    /// `None` if the proxy was created, or the leader changed, during the request.
    live: Option<&'a Explanation>,
}

impl Case<'_> {
    fn explain(&self, seq: Option<Seq>) -> ProxyExplanation {
        match (seq, self.proxy.standing) {
            (None, _) => self.overview(),
            (Some(seq), Standing::NotOffered) => self.not_offered(seq),
            (Some(_), Standing::Pending) => self.pending(),
            (Some(seq), Standing::Settled(recorded)) => self.settled(seq, recorded),
        }
    }

    fn say(&self, state: EventState, cause: &str, reason: String) -> ProxyExplanation {
        ProxyExplanation::new(self.proxy.name.clone(), state, cause, reason)
    }

    /// The sentence `first`, followed by the part of the subscription that excludes the event.
    fn excluded(&self, state: EventState, first: &str, found: &Exclusion) -> ProxyExplanation {
        let (sentence, mismatch) = selection::describe(self.proxy, found);
        let mut explanation =
            self.say(state, selection::cause(found), format!("{first} {sentence}"));
        explanation.details.mismatch = Some(mismatch);
        explanation
    }

    /// The explanation when the soft state is missing.
    fn changed_meanwhile(&self) -> ProxyExplanation {
        let reason = "The proxy or the leader changed during the request. Ask again.";
        self.say(EventState::Unknown, "changed", reason.into())
    }
}

/// Adds the reason of the last failure, if it is known and may be shown.
fn add_error(explanation: &mut ProxyExplanation, subject: &str, error: Option<&String>) {
    if let Some(error) = error {
        explanation.reason += &format!(" {subject} was \"{error}\".");
        explanation.details.last_error = Some(error.clone());
    }
}

/// A time in RFC 3339, to the second.
fn time(at: Timestamp) -> String {
    // RFC 3339 cannot express years after 9999.
    let at = UNIX_EPOCH + Duration::from_micros(at.0.min(253_402_300_799_000_000));
    humantime::format_rfc3339_seconds(at).to_string()
}

/// A duration, without milliseconds from ten seconds on.
fn duration(ms: u64) -> String {
    let ms = if ms < 10_000 { ms } else { ms - ms % 1000 };
    parse::format_duration(Duration::from_millis(ms))
}

/// A number with its noun: `1 event`, `2 events`.
fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
