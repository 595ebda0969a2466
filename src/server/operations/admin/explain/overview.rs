//! The sentences about a whole proxy, and the summary of a report.

use super::facts::ChannelFacts;
use super::pending::LETTERS_FULL;
use super::{Case, add_error, count, duration, time};
use crate::core::dispatch::{EventState as Pending, Explanation, Wait};
use crate::core::machine::is_of_bridge;
use crate::types::{ProxyCondition, Seq, advice};
use crate::wire::admin::{EventState, ProxyExplanation};

impl Case<'_> {
    /// Says why the proxy is idle or behind.
    pub(super) fn overview(&self) -> ProxyExplanation {
        let Some(live) = self.live else { return self.changed_meanwhile() };
        let spent = live.activity.spent;
        let delivered = live.in_flight + live.delayed;
        let has_more =
            delivered == 0 || delivered + live.unstarted + live.waiting_for_key < live.pending;
        let mut explanation = match (&live.event, live.blocked) {
            (_, Some(Wait::Resume)) => self.waits("The proxy", Wait::Resume),
            (None, _) if spent > 0 => {
                self.say(EventState::Waiting, LETTERS_FULL, "No other event is pending.".into())
            }
            (None, _) => self.idle(live),
            (Some((_, state @ Pending::Waiting(Wait::Unreadable(_)))), _) => {
                self.pending_state("The oldest", state)
            }
            // No worker would help while all pending events wait for their keys.
            (Some((_, state @ Pending::Waiting(Wait::KeyRate(_)))), _)
                if delivered + live.unstarted + live.waiting_for_key >= live.pending =>
            {
                self.pending_state("The oldest", state)
            }
            // An obstacle to new deliveries matters only if there is something to deliver.
            (Some(_), Some(wait)) if has_more => self.waits("The proxy", wait),
            (Some((_, state)), _) => self.pending_state("The oldest", state),
        };
        let oldest = live.event.as_ref().map(|(seq, _)| *seq);
        if let Some(oldest) = oldest {
            explanation.reason = format!("{} {}", self.backlog(live, oldest), explanation.reason);
        }
        if spent > 0 {
            let subject = format!("The jobs that were given up, {spent} by now, are");
            explanation.reason = format!("{} {}", self.lack_of_room(&subject), explanation.reason);
        }
        self.add_condition(&mut explanation, live);
        explanation.reason.push_str(&self.filtered_so_far());
        (explanation.details.pending, explanation.details.oldest_pending) =
            (Some(live.pending + spent), oldest);
        explanation
    }

    /// Puts the proxy's condition first, and its failures last.
    fn add_condition(&self, explanation: &mut ProxyExplanation, live: &Explanation) {
        let activity = live.activity;
        explanation.details.activity = Some(activity);
        let condition = match activity.condition {
            ProxyCondition::Stuck => {
                format!(
                    "A job is stuck: it has run for {}. ",
                    duration(activity.stuck_ms.unwrap_or(activity.longest_running_ms))
                )
            }
            ProxyCondition::Failing if activity.lacks_type => {
                let typos = self.proxy.mistyped.iter();
                let typo = String::from_iter(typos.map(|typo| format!(": {typo}")));
                format!("One of its types may be mistyped{typo}. Correct it. {}", self.way_back())
            }
            ProxyCondition::Failing => match &live.lacking_name {
                Some(name) => format!(
                    "Its filter reads {name}, which none of the events that it has judged has had. \
                     Correct the name, or test it with EXISTS if it is optional. {}",
                    self.way_back()
                ),
                None if activity.filter_discards => {
                    "It discards events for which its filter fails, because this channel has no dead \
                     letters. Correct the filter, or set on_filter_error to deliver or skip. "
                        .into()
                }
                None => "Jobs are failing. ".into(),
            },
            ProxyCondition::Abandoned => "No worker has come for over a minute. ".into(),
            _ => String::new(),
        };
        explanation.reason.insert_str(0, &condition);
        if let Some(at) = live.failed_at {
            let attempts = count(activity.failed_attempts, "attempt");
            let ago = duration(self.channel.now.millis_since(at));
            explanation.reason += &format!(" {attempts} failed, the last {ago} ago.");
        }
        add_error(explanation, "The proxy's latest failure, of any job,", live.last_error.as_ref());
        if activity.running + activity.retrying > 0 {
            let list = advice!(jobs_ls, self.channel.name, self.proxy.name);
            explanation.reason += &format!(" {list} lists the jobs.");
        }
    }

    /// A sentence on how a corrected proxy gets the events that it has filtered out, before a space. A bridge
    /// cannot seek.
    fn way_back(&self) -> String {
        let (channel, proxy) = (&self.channel.name, &self.proxy.name);
        if is_of_bridge(proxy) {
            return String::new();
        }
        let seek = advice!(proxy_seek, channel, proxy, self.proxy.start_seq);
        format!("Then get the retained events again with {seek}. ")
    }

    fn idle(&self, live: &Explanation) -> ProxyExplanation {
        let consumers = match live.consumers.len() {
            0 => "no consumer".into(),
            attached => count(attached as u64, "consumer"),
        };
        let is_failing = live.activity.condition == ProxyCondition::Failing;
        let blames_filter = live.lacking_name.is_some()
            || live.activity.filter_discards
            || live.activity.lacks_type;
        let reason = if is_failing && !blames_filter {
            let (channel, proxy) = (&self.channel.name, &self.proxy.name);
            format!("No event is pending: see {}.", advice!(dead_ls_of, channel, proxy))
        } else {
            format!("The proxy is idle, because no event is pending. It has {consumers}.")
        };
        self.say(EventState::Waiting, "no_events", reason)
    }

    /// A sentence about the pending events.
    fn backlog(&self, live: &Explanation, oldest: Seq) -> String {
        let for_key = if self.proxy.service.key_rate.is_set() {
            "waiting for their key's rate or its other events"
        } else {
            "waiting for other events with the same key"
        };
        let parts = [
            (live.in_flight, "in flight"),
            (live.delayed, "waiting for a retry"),
            (live.waiting_for_key, for_key),
            (live.unstarted, "waiting for their start time"),
            (live.unevaluated.min(live.pending), "not evaluated"),
        ];
        let parts = parts.iter().filter(|(number, _)| *number > 0);
        let parts: Vec<String> = parts.map(|(number, what)| format!("{number} {what}")).collect();
        let parts =
            if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) };
        let age = self.proxy.oldest.filter(|(seq, _)| *seq == oldest).map(|(_, accepted)| {
            format!(", accepted {} ago", duration(self.channel.now.millis_since(accepted)))
        });
        let (pending, age) = (count(live.pending, "pending event"), age.unwrap_or_default());
        format!("The proxy has {pending}{parts}; the oldest is {oldest}{age}.")
    }

    /// A sentence about what the subscription has filtered, after a space; empty if nothing.
    fn filtered_so_far(&self) -> String {
        let ((filtered, offered), errors) = (self.proxy.filtered, self.proxy.filter_errors);
        let mut text = String::new();
        if filtered > 0 {
            text += &format!(
                " Its subscription has filtered {filtered} of {}.",
                count(offered, "event")
            );
        }
        if errors > 0 {
            text += &format!(
                " Its filter failed for {}: see {}.",
                count(errors, "event"),
                advice!(proxy_show, self.channel.name, self.proxy.name)
            );
        }
        text
    }
}

/// The sentences about the event `seq`, or about the channel.
pub(super) fn summary(channel: &ChannelFacts, seq: Option<Seq>) -> String {
    let (name, next) = (&channel.name, channel.next_seq);
    let mut text = match (seq, channel.slot) {
        (None, _) if next == channel.first_seq => format!("Channel '{name}' has no events yet."),
        (None, _) => format!("The newest event of channel '{name}' is {}.", next - 1),
        (Some(seq), _) if channel.is_lost => format!(
            "Event {seq} of channel '{name}' was given up as lost, because no member could read it."
        ),
        (Some(seq), Some(slot)) => {
            let note = if slot.is_erased() {
                " It was erased."
            } else if channel.is_cancelled {
                " It was cancelled or replaced."
            } else if channel.is_last {
                " It is kept as the last of its subject."
            } else {
                ""
            };
            format!(
                "Event {seq} of channel '{name}' was accepted at {}.{note}",
                time(channel.calendar.date(slot.accepted))
            )
        }
        (Some(seq), None) if seq >= next => {
            format!("Channel '{name}' has no event {seq} yet; its next event is {next}.")
        }
        (Some(seq), None) if channel.best_effort && seq < channel.first_seq => format!(
            "Channel '{name}' is best effort, and has no events from before the current leader, \
             whose first is {}.",
            channel.first_seq
        ),
        (Some(seq), None) => format!("Channel '{name}' no longer retains event {seq}."),
    };
    if let Some(first) = channel.held_from {
        text += &format!(
            " The channel has no durable proxy, so its events from {first} on wait seven days for the \
             first. Create one with {}.",
            advice!(proxy_create, name)
        );
    } else if channel.proxies == 0 && !channel.keeps_last {
        text += &format!(
            " The channel has no durable proxy, so it keeps events only as history, and does not \
             record who received them. Create one with {}.",
            advice!(proxy_create, name)
        );
    }
    text
}
