//! The sentences about an event that a proxy has settled, or was never offered.

use super::selection::{self, Selection};
use super::{Case, duration, time};
use crate::core::filter::{Exclusion, is_error_reason};
use crate::core::machine::{RecordedOutcome, is_of_bridge};
use crate::types::{OnFilterError, Outcome, Seq, Timestamp, advice};
use crate::wire::admin::{DeadLetterPlace, EventState, ProxyExplanation};

impl Case<'_> {
    /// Explains an event outside the proxy's ledger.
    pub(super) fn not_offered(&self, seq: Seq) -> ProxyExplanation {
        let unknown = |cause, reason: &str| self.say(EventState::Unknown, cause, reason.into());
        if seq >= self.channel.next_seq {
            return unknown("not_published", "The event has not been published yet.");
        }
        if self.channel.best_effort && seq < self.channel.first_seq {
            return unknown("earlier_leader", "The event is from before the current leader.");
        }
        let start = self.proxy.start_seq;
        let reason = format!(
            "The event is not in the proxy's ledger, which begins at event {start}: the proxy was \
             created or moved later.{}",
            self.how_to_seek(seq)
        );
        let mut explanation = unknown("before_start", &reason);
        explanation.details.start_seq = Some(start);
        explanation
    }

    /// Explains a settled event.
    pub(super) fn settled(&self, seq: Seq, recorded: RecordedOutcome) -> ProxyExplanation {
        match recorded {
            RecordedOutcome::Known(Outcome::Acked) => self.acked(),
            RecordedOutcome::Known(Outcome::Filtered) => self.filtered(seq),
            RecordedOutcome::Known(Outcome::Expired) => self.expired(),
            RecordedOutcome::Known(Outcome::Discarded) => self.discarded(),
            RecordedOutcome::Known(Outcome::DeadLettered) => self.dead_lettered(),
            RecordedOutcome::Known(Outcome::Skipped) => self.skipped(),
            RecordedOutcome::AckedOrFiltered { selection_unchanged: true } => self.evaluated(),
            RecordedOutcome::AckedOrFiltered { selection_unchanged: false } => {
                self.acked_or_filtered("the subscription has changed since it was accepted")
            }
            RecordedOutcome::Unknown => self.not_recorded(),
        }
    }

    fn acked(&self) -> ProxyExplanation {
        self.say(EventState::Acked, "acked", "A consumer acknowledged the event.".into())
    }

    /// Decides between `acked` and `filtered` by the subscription that the event was settled under.
    fn evaluated(&self) -> ProxyExplanation {
        let dead_letters = self.proxy.on_error == OnFilterError::DeadLetter;
        match self.selection {
            Selection::Wanted => self.acked(),
            // Such an event is neither acked nor filtered.
            Selection::Excluded(found) if dead_letters && selection::is_error(found) => {
                self.not_recorded()
            }
            Selection::Excluded(found) => self.filtered_by(found),
            Selection::Unknown(why) => self.acked_or_filtered(why),
        }
    }

    fn acked_or_filtered(&self, why: &str) -> ProxyExplanation {
        let reason = format!(
            "The event was either acknowledged or filtered. The proxy no longer records which, \
             and {why}."
        );
        self.say(EventState::Unknown, "acked_or_filtered", reason)
    }

    fn filtered(&self, seq: Seq) -> ProxyExplanation {
        let (cause, why) = match self.selection {
            Selection::Excluded(found) => return self.filtered_by(found),
            Selection::Wanted => (
                "earlier_subscription",
                format!(
                    "by an earlier subscription; the current one would deliver it.{}",
                    self.how_to_seek(seq)
                ),
            ),
            Selection::Unknown(why) => (
                "subscription",
                format!("by a type pattern or a filter. It is unknown which: {why}."),
            ),
        };
        self.say(EventState::Filtered, cause, format!("The event was filtered {why}"))
    }

    fn filtered_by(&self, exclusion: &Exclusion) -> ProxyExplanation {
        let advice = match selection::is_error(exclusion) {
            true if self.proxy.on_error == OnFilterError::Skip => {
                " To keep such events, set on_filter_error to deliver or dead_letter."
            }
            _ => "",
        };
        let mut explanation =
            self.excluded(EventState::Filtered, "The event was filtered.", exclusion);
        explanation.reason.push_str(advice);
        explanation
    }

    fn expired(&self) -> ProxyExplanation {
        let expired = "The event expired before a consumer acknowledged it.";
        let Some(slot) = self.channel.slot else {
            let reason = format!("{expired} Its stop time or a timeout had passed.");
            return self.say(EventState::Expired, "expired", reason);
        };
        let service = &self.proxy.service;
        let stop = (service.stop_time_supported && slot.mark.stop > Timestamp(0))
            .then_some((slot.mark.stop, "stop_time"));
        let timeout =
            service.timeout_end(slot.accepted, slot.mark.start).map(|end| (end, "timeout"));
        let end = stop.into_iter().chain(timeout).min().filter(|(at, _)| *at <= self.channel.now);
        let end = end.map(|(at, cause)| (self.channel.calendar.date(at), cause));
        let (cause, why) = match end {
            Some((at, cause @ "stop_time")) => {
                (cause, format!("Its own stop time or timeout ended at {}.", time(at)))
            }
            Some((at, cause)) => {
                let (timeout, at) = (duration(service.timeout_ms), time(at));
                (cause, format!("The proxy's current timeout of {timeout} ended for it at {at}."))
            }
            None => ("expired", "The proxy's timeout settings have changed since.".into()),
        };
        let mut explanation = self.say(EventState::Expired, cause, format!("{expired} {why}"));
        explanation.details.until_us = end.map(|(at, _)| at.0);
        explanation
    }

    fn discarded(&self) -> ProxyExplanation {
        if self.channel.is_lost {
            let reason = "The event was discarded, because no member could read it.";
            return self.say(EventState::Discarded, "discarded", reason.into());
        }
        let other = if self.channel.keeps_no_dead_letters {
            "it failed on a channel that keeps no dead letters"
        } else {
            "it was lost with a majority of the nodes, or given up as damaged"
        };
        let reason = format!(
            "The event was discarded, usually because a limit on pending events was reached: check \
             max_events_per_consumer, max_queue_length and discard_policy. An event is also \
             discarded if {other}."
        );
        self.say(EventState::Discarded, "discarded", reason)
    }

    fn dead_lettered(&self) -> ProxyExplanation {
        let reason = match &self.proxy.dead_letter {
            Some(DeadLetterPlace { channel, seq, reason, .. }) => {
                let first = match is_error_reason(reason) {
                    true => {
                        "A replay fails again under the same filter. First change the filter \
                         (`filter set`), or set on_filter_error to deliver (`qos set`); then"
                    }
                    false => "Once the cause is fixed,",
                };
                format!(
                    "The event became dead letter {seq} in '{channel}', with the reason \
                     \"{reason}\". {first} run {}.", advice!(dead_replay, self.channel.name, seq))
            }
            None => match &self.proxy.dead_letter_channel {
                Some(channel) => format!(
                    "The event became a dead letter. The proxy's dead_letter_channel is \
                     '{channel}', where its dead letters are new events: {} lists those that are \
                     retained.", advice!(events_ls, channel)),
                None => {
                    "The event became a dead letter, which has since been replayed, dropped, erased or pushed out. A replayed event has a new sequence."
                        .into()
                }
            },
        };
        let mut explanation = self.say(EventState::DeadLettered, "dead_lettered", reason);
        explanation.details.dead_letter = self.proxy.dead_letter.clone();
        explanation
    }

    fn skipped(&self) -> ProxyExplanation {
        if self.channel.is_cancelled {
            let reason = "The event was cancelled, or a later event of its subject replaced it.";
            return self.say(EventState::Skipped, "cancelled", reason.into());
        }
        let by = match self.channel.slot {
            Some(slot) if slot.is_erased() => {
                "It was erased, which skips it at every proxy that has not settled it."
            }
            _ if self.channel.is_superseded => {
                "A newer event of its subject superseded it, it was cancelled, or a purge or a seek \
                 passed over it."
            }
            Some(slot) if slot.mark.again => {
                "It is a dead letter that was replayed for another proxy or before this one began, it was \
                 cancelled, or a purge or a seek passed over it."
            }
            _ if is_of_bridge(&self.proxy.name) => {
                "It was purged, or the bridge would have sent it back to where it came from."
            }
            Some(_) => {
                "It was cancelled, a purge or a seek passed over it, or a move task took it."
            }
            None => {
                "A purge or a seek passed over it, it was cancelled, replaced, moved or erased, it was a replay for \
                 another proxy, or it was gone before the proxy could get it."
            }
        };
        // Somebody wanted this, so there is no advice to seek, which would also repeat later jobs.
        self.say(EventState::Skipped, "skipped", format!("The event was skipped. {by}"))
    }

    fn not_recorded(&self) -> ProxyExplanation {
        let mut reason = format!(
            "The event is settled, but its outcome is no longer recorded. {} has the totals.",
            advice!(proxy_show, self.channel.name, self.proxy.name)
        );
        // It may be from before a seek, so it does not decide the outcome.
        if let Some(DeadLetterPlace { channel, seq, .. }) = &self.proxy.dead_letter {
            reason += &format!(" The proxy once made it dead letter {seq} in '{channel}'.");
        }
        let mut explanation = self.say(EventState::Unknown, "not_recorded", reason);
        explanation.details.dead_letter = self.proxy.dead_letter.clone();
        explanation
    }

    /// A sentence on how to get the event after all, if a seek can do that.
    fn how_to_seek(&self, seq: Seq) -> String {
        let (channel, proxy) = (&self.channel.name, &self.proxy.name);
        let is_gone = self.channel.slot.is_none_or(|slot| slot.is_erased())
            || self.channel.is_cancelled
            || self.channel.is_superseded;
        if is_gone || self.channel.best_effort || is_of_bridge(proxy) {
            return String::new();
        }
        format!(
            " To deliver it and all later events, run {}.",
            advice!(proxy_seek, channel, proxy, seq)
        )
    }
}
