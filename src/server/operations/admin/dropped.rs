//! Counts the events that a change drops, by comparing the state before and after it.

use serde_json::json;

use super::events::position;
use super::subjects::subject_key;
use crate::core::access::{Change, Object, Record};
use crate::core::delivery::MachinePair;
use crate::core::dispatch::Dispatcher;
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::{ChannelId, Counts, Direction, Name, Outcome, ProxyId, Seq, Side, Start};
use crate::wire::admin::AdminServiceRequest as Request;

/// The events that a change could drop, as they were before it.
#[derive(Default)]
pub(super) struct Baseline {
    backlogs: Vec<Backlog>,
    /// What the channel keeps, if the change is to a channel.
    retained: u64,
    last_values: u64,
    excess_letters: u64,
    seek: Option<Seek>,
    /// The pending events of the subject that is to be cancelled.
    cancellable: u64,
    /// The retained events of the channels whose history a quota may trim.
    under_quota: Vec<(ChannelId, u64)>,
}

/// A proxy with pending events.
struct Backlog {
    proxy: ProxyId,
    pending: u64,
    counts: Counts,
    /// The channel's next sequence.
    end: Seq,
}

#[derive(Clone, Copy)]
struct Seek {
    from: Seq,
    to: Seq,
    /// The pending events before `to`.
    skipped: u64,
}

impl Baseline {
    pub fn new(state: MachinePair<'_>, change: &Change, request: &Request) -> Baseline {
        let mut baseline = Baseline::default();
        for id in affected_proxies(state.replicated(), change).unwrap_or_default() {
            let machine = state.of_proxy(id);
            let Some(proxy) = machine.proxy(id) else { continue };
            let Some(channel) = machine.channel(proxy.channel()) else { continue };
            let pending = machine.pending(proxy);
            if let Request::Seek { start, .. } = request {
                baseline.seek = Some(Seek::new(machine, channel, proxy, *start));
            } else if pending > 0 {
                baseline.backlogs.push(Backlog {
                    proxy: id,
                    pending,
                    counts: *proxy.counts(),
                    end: channel.next_seq(),
                });
            }
        }
        if let Some(channel) = changed_channel(state, change) {
            baseline.retained = channel.retained().events;
            baseline.last_values = last_values(state, channel);
            baseline.excess_letters = excess_letters(state, channel);
        }
        if let Request::SetQuota { spec, .. } = request
            && spec.max_bytes.is_some()
        {
            let covered = state.replicated().channels().filter(|of| spec.covers(of.name()));
            baseline.under_quota = covered.map(|of| (of.id(), of.retained().events)).collect();
        }
        if let Request::CancelPending { channel, subject } = request
            && let Some(channel) = state.replicated().channel_by_name(channel)
            && let Ok(subject) = subject_key(subject)
        {
            let pending = state.replicated().pending_events(channel.id(), subject);
            baseline.cancellable = pending.filter(|seq| !channel.is_cancelled(*seq)).count() as u64;
        }
        baseline
    }

    /// Adds the events that went with the change's commit.
    pub fn add_immediate(&self, state: MachinePair<'_>, record: &mut Record) {
        record.dropped += self.cancellable;
        for (id, before) in &self.under_quota {
            let channel = state.replicated().channel(*id).filter(|_| record.old != record.new);
            record.dropped += channel.map_or(0, |of| before.saturating_sub(of.retained().events));
        }
        let is_removal = record.change.verb == "removed";
        if let Some(Seek { from, to, skipped }) = self.seek {
            record.old = json!({ "position": from });
            record.new = json!({ "position": to });
            record.dropped += skipped;
        } else if is_removal && record.change.object == Object::Channel {
            record.dropped += self.retained;
        } else if is_removal || record.change.object == Object::Bridge {
            let gone =
                self.backlogs.iter().filter(|of| state.replicated().proxy(of.proxy).is_none());
            record.dropped += gone.map(|of| of.pending).sum::<u64>();
        } else if let Some(channel) = changed_channel(state, &record.change) {
            if record.changed_keys().any(|key| key.starts_with("qos.history_")) {
                record.dropped += self.retained.saturating_sub(channel.retained().events);
            }
            if record.changed_keys().any(|key| key.starts_with("qos.max_dead_letter")) {
                record.dropped +=
                    excess_letters(state, channel).saturating_sub(self.excess_letters);
            }
            if record.changed_keys().any(|key| matches!(key, "qos.keep_last" | "qos.keep_last_age"))
            {
                record.dropped += self.last_values.saturating_sub(last_values(state, channel));
            }
        }
    }

    /// The outcomes with which delivery may drop pending events after the change.
    pub fn later_outcomes(&self, record: &Record) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::Discarded, Outcome::Expired, Outcome::Filtered];
        outcomes.retain(|outcome| {
            !self.backlogs.is_empty()
                && record.changed_keys().any(|key| outcome_of(key) == Some(*outcome))
        });
        outcomes
    }

    /// Whether delivery has yet to apply the new definition to some of the events.
    pub fn is_dropping(&self, dispatcher: &Dispatcher, state: MachinePair<'_>) -> bool {
        self.backlogs.iter().any(|of| {
            let machine = state.of_proxy(of.proxy);
            let filter = machine.proxy(of.proxy).and_then(Proxy::content_filter);
            let unevaluated =
                filter.and_then(|filter| machine.next_unsettled(of.proxy, filter.watermark));
            unevaluated.is_some_and(|seq| seq < of.end) || dispatcher.is_dropping(of.proxy, of.end)
        })
    }

    /// The events that have had one of these outcomes since.
    pub fn count(&self, state: MachinePair<'_>, outcomes: &[Outcome]) -> u64 {
        let sum =
            |counts: &Counts| outcomes.iter().map(|outcome| counts.get(*outcome)).sum::<u64>();
        let dropped = self.backlogs.iter().filter_map(|of| {
            let proxy = state.of_proxy(of.proxy).proxy(of.proxy)?;
            Some(sum(proxy.counts()).saturating_sub(sum(&of.counts)).min(of.pending))
        });
        dropped.sum()
    }
}

impl Seek {
    fn new(machine: &Machine, channel: &Channel, proxy: &Proxy, start: Start) -> Seek {
        let from = proxy.floor();
        let to = position(channel, machine.calendar().log_start(start));
        let run_from =
            |seq: Seq| machine.unsettled_from(proxy.id(), seq).filter(|run| run.first < to);
        let runs = std::iter::successors(run_from(from), |run| run_from(run.last + 1));
        Seek { from, to, skipped: runs.map(|run| to.min(run.last + 1) - run.first).sum() }
    }
}

/// The outcome of the pending events that a change of this value can drop.
fn outcome_of(key: &str) -> Option<Outcome> {
    match key {
        "qos.max_events_per_consumer"
        | "qos.max_queue_length"
        | "qos.max_queue_bytes"
        | "qos.reject_new_events" => Some(Outcome::Discarded),
        "qos.timeout" | "qos.stop_time_supported" => Some(Outcome::Expired),
        "types" | "filter" | "qos.on_filter_error" => Some(Outcome::Filtered),
        _ => key.starts_with("export.").then_some(Outcome::Filtered),
    }
}

/// The proxies whose definitions depend on the object of the change.
fn affected_proxies(machine: &Machine, change: &Change) -> Option<Vec<ProxyId>> {
    let name: Name = change.name.parse().ok()?;
    let channel = change.channel.as_ref().and_then(|name| machine.channel_by_name(name));
    Some(match change.object {
        Object::Channel => channel?.proxies().map(|(_, id)| id).collect(),
        Object::Admin(Side::Consumer) => machine
            .proxies(channel?.id())
            .filter(|proxy| *proxy.admin() == name)
            .map(Proxy::id)
            .collect(),
        Object::Proxy => vec![channel?.proxy(&name)?],
        Object::Bridge => {
            let bridge = machine.bridge(&name)?;
            let exports = bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Export);
            exports
                .filter_map(|leg| {
                    machine.channel_by_name(&leg.local)?.proxy(&bridge.proxy_name(leg))
                })
                .collect()
        }
        _ => return None,
    })
}

/// The channel with its events, if it is the object of the change.
fn changed_channel<'a>(state: MachinePair<'a>, change: &Change) -> Option<&'a Channel> {
    let name = change.channel.as_ref().filter(|_| change.object == Object::Channel)?;
    let id = state.replicated().channel_by_name(name)?.id();
    state.of(id).channel(id)
}

/// The last values that have not expired.
fn last_values(state: MachinePair<'_>, channel: &Channel) -> u64 {
    let machine = state.replicated();
    let Ok(channel) = machine.channel_with_last_events(channel.name()) else { return 0 };
    channel.subject_usage().events.saturating_sub(channel.expired_last_count(machine.stamp()))
}

/// The dead letters beyond the channel's limits, which the next dead letter evicts.
fn excess_letters(state: MachinePair<'_>, channel: &Channel) -> u64 {
    let letters = state.replicated().channel_by_name(&channel.name().dead_letter());
    letters.map_or(0, |of| of.excess_dead_letters(channel.dead_letter_limit()).count())
}
