//! The losses of a channel as a whole.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::Subject;
use super::protection::is_stricter_quota;
use super::{Comparison, is_stricter};
use crate::machine::quotas::keeps_history;
use crate::machine::{Channel, Machine, QuotaAccount};
use crate::types::{ChannelId, Direction, ForecastWarning, LossKind, Outcome, QosKey, advice};

const AT_NEW_AGE: &str = "when they reach the new age";

impl Comparison<'_> {
    pub(super) fn removed_channel(&mut self, old: &Channel) {
        let step = self.step_of_channel(old);
        let retained = old.retained().events;
        self.count_dropped(step, retained);
        for (name, id) in old.proxies() {
            self.effects.removed.push((id, old.name().clone(), name.clone(), step));
        }
        let first = old.next_last_of_subject(0);
        let last_events = std::iter::successors(first, |seq| old.next_last_of_subject(seq + 1));
        let only_kept =
            last_events.filter_map(|seq| old.slot(seq)).filter(|slot| slot.waiting == 0);
        let pending = old.pending().events;
        let losses = if old.is_dead_letters() {
            vec![(LossKind::DeadLetters, retained)]
        } else {
            vec![
                (LossKind::Pending, pending),
                (LossKind::LastValues, last_values(self.before, old)),
                (LossKind::History, retained.saturating_sub(pending + only_kept.count() as u64)),
            ]
        };
        for (kind, events) in losses {
            self.add(kind, old, (events, events), true, step);
        }
        let letters = old.name().dead_letter();
        if self
            .after
            .channel_by_name(&letters)
            .is_some_and(|channel| channel.dead_letter_count() > 0)
        {
            let message =
                format!("the dead letters of channel '{}' stay in '{letters}'", old.name());
            let hint = format!("if they are to go too, run {}", advice!(channel_rm, letters));
            self.effects.forecast.warnings.push(ForecastWarning::new(message, &hint, step));
        }
        for bridge in self.after.bridges() {
            let mut legs = bridge.spec().legs.iter();
            if legs.any(|leg| leg.way == Direction::Import && leg.local == *old.name()) {
                let (bridge, channel) = (bridge.name(), old.name());
                let message = format!("bridge '{bridge}' still imports into channel '{channel}'");
                let hint =
                    "remove that import too, or the other cluster goes on keeping events for it";
                self.effects.forecast.warnings.push(ForecastWarning::new(message, hint, step));
            }
        }
    }

    pub(super) fn changed_channel(&mut self, old: &Channel, new: &Channel) {
        let step = self.step_of_channel(old);
        self.history(old, new, step);
        self.last_values(old, new, step);

        let (had, _) = excess_letters(self.before, old);
        let (has, letters) = excess_letters(self.after, new);
        self.add(LossKind::DeadLetters, old, (has.saturating_sub(had), letters), true, step);
        self.count_dropped(step, has.saturating_sub(had));

        let discarded = excess_pending(new).saturating_sub(excess_pending(old));
        self.add(LossKind::Pending, old, (discarded, new.pending().events), false, step);
        if discarded > 0 {
            self.effects
                .at_risk
                .extend(new.proxies().map(|(_, id)| (id, Outcome::Discarded, step)));
        }
    }

    /// Under a quota that pending events exceed, they leave the history as soon as they are settled.
    pub(super) fn exceeded_quotas(&mut self) {
        let (before, after) = (self.before, self.after);
        let is_stricter = |quota: &&QuotaAccount| is_stricter_quota(before, quota);
        let exceeded = || after.quota_accounts().iter().filter(|quota| quota.is_exceeded());
        let limited: BTreeSet<ChannelId> = exceeded().flat_map(QuotaAccount::channels).collect();
        // An event that a change settles, as a new filter does, then leaves the history at once.
        let mut steps: BTreeMap<ChannelId, usize> = (self.effects.at_risk.iter())
            .filter_map(|(proxy, _, step)| Some((after.proxy(*proxy)?.channel(), *step)))
            .filter(|(channel, _)| limited.contains(channel))
            .collect();
        for channel in exceeded().filter(is_stricter).flat_map(QuotaAccount::channels) {
            steps.insert(channel, self.causes.step(&[Subject::Quota]));
        }
        for (id, step) in steps {
            let Some(channel) = after.channel(id).filter(|of| !keeps_history(of)) else { continue };
            let when = "as soon as the quota needs their room";
            let events = history_length(channel).saturating_sub(channel.unclaimed().events);
            self.add_later(LossKind::History, channel, events, when, step);
        }
    }

    /// An event that leaves the history while it is pending counts too: it goes when it is settled.
    fn history(&mut self, old: &Channel, new: &Channel, step: usize) {
        let mut trimmed = history_length(old).saturating_sub(history_length(new));
        let has_stopped_holding = old.holds_unclaimed() && !new.holds_unclaimed();
        // The events with which a first proxy begins were only kept for it.
        let are_claimed = has_stopped_holding && new.pending().events >= old.unclaimed().events;
        if are_claimed {
            trimmed = trimmed.min(old.retained().events.saturating_sub(new.retained().events));
        }
        let (was, is) = (old.admission().history, new.admission().history);
        let is_lowered = is.events < was.events
            || is.bytes < was.bytes
            || is_stricter(was.age_ms, is.age_ms)
            || (old.keeps_passed_over() && !new.keeps_passed_over());
        // How much of a sealed page is due is known only once it is loaded.
        let overdue = new.overdue_page(self.after.stamp);
        let overdue = overdue.filter(|_| is_lowered || (has_stopped_holding && !are_claimed));
        let most = trimmed + overdue.map_or(0, |page| page.events);
        self.add(LossKind::History, old, (most, history_length(old)), overdue.is_none(), step);
        if trimmed > 0 {
            self.count_dropped(
                step,
                old.retained().events.saturating_sub(new.retained().events).min(trimmed),
            );
        }
        // The default limits promise no time, so an age that replaces them takes only what is older already.
        let replaces_defaults = !old.has_chosen_history() && most == 0;
        if is_stricter(was.age_ms, is.age_ms) && !replaces_defaults {
            self.add_later(LossKind::History, old, history_length(new), AT_NEW_AGE, step);
        }
    }

    fn last_values(&mut self, old: &Channel, new: &Channel, step: usize) {
        let had = last_values(self.before, old);
        let has = last_values(self.after, new);
        self.add(LossKind::LastValues, old, (had.saturating_sub(has), had), true, step);
        self.count_dropped(step, had.saturating_sub(has));
        let age =
            |channel: &Channel| QosKey::KEEP_LAST_AGE.resolve(&[channel.qos()]).unsigned_abs();
        if is_stricter(age(old), age(new)) {
            self.add_later(LossKind::LastValues, old, has, AT_NEW_AGE, step);
        }
    }

    /// Adds events that are spared for now.
    fn add_later(
        &mut self,
        kind: LossKind,
        channel: &Channel,
        events: u64,
        when: &str,
        step: usize,
    ) {
        self.add(kind, channel, (events, events), false, step);
        if let Some(loss) = self.effects.forecast.losses.last_mut().filter(|_| events > 0) {
            loss.message = format!("{} {when}", loss.message);
        }
    }
}

fn history_length(channel: &Channel) -> u64 {
    channel.next_seq() - channel.history_start() - channel.lost().count()
}

/// The last values that have not expired.
fn last_values(machine: &Machine, channel: &Channel) -> u64 {
    if !channel.keeps_last() {
        return 0;
    }
    channel.subject_usage().events.saturating_sub(channel.expired_last_count(machine.stamp))
}

/// The dead letters beyond the channel's limits, which the next one or its spent jobs push out, and all its dead
/// letters.
fn excess_letters(machine: &Machine, channel: &Channel) -> (u64, u64) {
    machine.channel_by_name(&channel.name().dead_letter()).map_or((0, 0), |letters| {
        let (mut limit, kept) = (channel.pushing_letter_limit(), letters.retained());
        let spent = machine.spent_jobs(channel.id());
        limit.events = limit.events.saturating_sub(spent);
        limit.bytes =
            limit.bytes.saturating_sub(spent.saturating_mul(kept.bytes / kept.events.max(1)));
        (letters.excess_dead_letters(limit).count(), letters.dead_letter_count())
    })
}

/// The most pending events that the channel's own limits discard.
fn excess_pending(channel: &Channel) -> u64 {
    let limits = channel.admission();
    let pending = channel.pending();
    if channel.is_system() && pending.bytes > limits.max_queue_bytes {
        pending.events
    } else if channel.discard_limit() == 0 {
        0
    } else {
        pending.events.saturating_sub(limits.max_queue_length)
    }
}
