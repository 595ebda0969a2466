//! The pending events that proxies lose, from their effective settings before and after.

use super::{Comparison, NewSelection, is_stricter};
use crate::machine::{Channel, Machine, Proxy, is_of_bridge};
use crate::types::unstable::grouped;
use crate::types::{
    EventType, ExpectedLoss, ForecastWarning, LossKind, OnFilterError, Outcome, ProxyId, Seq,
    Subscription, Timestamp, advice,
};

/// The most proxies of one channel that a forecast names. The losses of the others are added up.
const NAMED_MAX: usize = 16;

/// A proxy with its machine and its channel.
#[derive(Clone, Copy)]
pub(super) struct Consumer<'a> {
    pub machine: &'a Machine,
    pub channel: &'a Channel,
    pub proxy: &'a Proxy,
}

impl Comparison<'_> {
    pub(super) fn proxies(&mut self, old: &Channel, new: &Channel) {
        let (before, after) = (self.before, self.after);
        let mut losses = Vec::new();
        for proxy in before.proxies(old.id()) {
            let step = self.causes.step_of_proxy(proxy);
            let was = Consumer { machine: before, channel: old, proxy };
            let pending = was.pending();
            let successor = new.proxy(proxy.name()).and_then(|id| after.proxy(id));
            let successor = successor.filter(|successor| successor.first_id() == proxy.first_id());
            let mut add = |events: (u64, u64), exact: bool| {
                let place = (old.name(), Some(proxy.name()));
                if events.0 > 0 {
                    losses.push(ExpectedLoss::of_events(
                        LossKind::Pending,
                        place,
                        events,
                        exact,
                        step,
                    ));
                }
            };
            let Some(successor) = successor else {
                // A private proxy is meant to go with its subscriber.
                if !proxy.name().is_own() {
                    add((pending, pending), true);
                    self.effects.removed.push((
                        proxy.id(),
                        old.name().clone(),
                        proxy.name().clone(),
                        step,
                    ));
                }
                self.count_dropped(step, pending);
                continue;
            };
            let is = Consumer { machine: after, channel: new, proxy: successor };
            if !successor.types().iter().eq(proxy.types().iter()) {
                self.warn_of_typo(is, step);
            }
            let mut risks = is.risks_since(was);
            if successor.id() != proxy.id() {
                let skipped = was.pending_before(successor.floor());
                add((skipped, pending), true);
                self.count_dropped(step, skipped);
                self.warn_of_repeats(is, is.pending().saturating_sub(pending - skipped), step);
                self.warn_of_expiry(is, step);
            }
            risks.retain(|(_, events)| *events > 0);
            let bound = risks.iter().map(|(_, events)| events).sum::<u64>().min(is.pending());
            add((bound, is.pending()), false);
            if successor.id() == proxy.id() && matches!(risks[..], [(Outcome::Filtered, _)]) {
                self.effects.selections.push(NewSelection {
                    channel: new.name().clone(),
                    proxy: successor.name().clone(),
                    interest: after.interest(successor),
                    on_error: successor.on_filter_error(),
                    keeps_unknown: successor.keeps_unknown(),
                });
            }
            self.effects
                .at_risk
                .extend(risks.iter().map(|(outcome, _)| (successor.id(), *outcome, step)));
        }
        self.add_at_most(old, losses);

        for proxy in after.proxies(new.id()).filter(|proxy| old.proxy(proxy.name()).is_none()) {
            let is = Consumer { machine: after, channel: new, proxy };
            let step = self.causes.step_of_proxy(proxy);
            self.warn_of_expiry(is, step);
            self.warn_of_typo(is, step);
            if is.excess() > 0 {
                let why = format!("max_events_per_consumer discards {} of them", is.excess());
                self.warn(is, &why, step);
            }
        }
    }

    fn add_at_most(&mut self, channel: &Channel, mut losses: Vec<ExpectedLoss>) {
        let others = losses.split_off(losses.len().min(NAMED_MAX));
        self.effects.forecast.losses.extend(losses);
        if let Some(first) = others.first() {
            let events = others.iter().filter_map(|loss| loss.events).sum();
            let exact = others.iter().all(|loss| loss.exact);
            self.add(LossKind::Pending, channel, (events, events), exact, first.step);
            if let Some(loss) = self.effects.forecast.losses.last_mut() {
                loss.message.push_str(", for further proxies");
            }
        }
    }

    fn warn_of_repeats(&mut self, is: Consumer, events: u64, step: usize) {
        if events > 0 {
            let events = grouped(events);
            let message = format!(
                "this adds {events} earlier events to those pending for proxy '{}' of channel '{}': jobs \
                 among them that were finished, cancelled or purged run again",
                is.proxy.name(),
                is.channel.name()
            );
            self.effects.forecast.warnings.push(ForecastWarning::new(message, "", step));
        }
    }

    fn warn_of_typo(&mut self, is: Consumer, step: usize) {
        if let Some(typo) = is.machine.mistyped_pattern(is.proxy) {
            let (proxy, channel) = (is.proxy.name(), is.channel.name());
            let message =
                format!("proxy '{proxy}' of channel '{channel}' may have a mistyped type: {typo}");
            let hint = "check its spelling, because the events of other types are filtered out";
            self.effects.forecast.warnings.push(ForecastWarning::new(message, hint, step));
        }
    }

    /// Warns if a proxy that starts in the history gets events that have expired for it.
    fn warn_of_expiry(&mut self, is: Consumer, step: usize) {
        let now = is.machine.stamp;
        let service = is.proxy.service();
        let first = is.machine.next_unsettled(is.proxy.id(), 0);
        let is_old = first.and_then(|seq| is.channel.accepted_since(seq)).is_some_and(|accepted| {
            service.timeout_ms > 0 && accepted.plus_millis(service.timeout_ms) <= now
        });
        if is_old || (service.stop_time_supported && is.has_stop_until(now)) {
            self.warn(is, "those beyond their timeout or stop time expire", step);
        }
    }

    fn warn(&mut self, is: Consumer, why: &str, step: usize) {
        let message = format!(
            "proxy '{}' of channel '{}' starts with {} pending events, but {why} at once",
            is.proxy.name(),
            is.channel.name(),
            is.pending()
        );
        let list = advice!(qos_get, is.channel.name(), is.proxy.name());
        let hint = &format!("{list} shows what the proxy inherits");
        self.effects.forecast.warnings.push(ForecastWarning::new(message, hint, step));
    }
}

impl Consumer<'_> {
    fn pending(self) -> u64 {
        self.machine.pending(self.proxy)
    }

    fn pending_before(self, end: Seq) -> u64 {
        self.machine.pending_before(self.proxy.id(), end)
    }

    /// The pending events beyond `max_events_per_consumer`.
    fn excess(self) -> u64 {
        match self.proxy.service().max_events {
            0 => 0,
            max => self.pending().saturating_sub(max),
        }
    }

    /// Whether an event from the proxy's position on has a stop time that is not after `time`.
    fn has_stop_until(self, time: Timestamp) -> bool {
        let mut marked = self.channel.marked_from(self.proxy.floor());
        let mut pages = self.channel.sealed_from(self.proxy.floor());
        marked.any(|(_, slot)| slot.mark.stop > Timestamp(0) && slot.mark.stop <= time)
            || pages.any(|sealed| sealed.page.first_stop.is_some_and(|stop| stop <= time))
    }

    /// The time without a client after which the proxy is deleted, or 0.
    fn idle_limit_ms(self) -> u64 {
        if self.machine.may_expire(self.proxy) { self.proxy.service().inactivity_ms } else { 0 }
    }

    /// The most pending events that get each outcome only because the settings differ from those of `was`.
    fn risks_since(self, was: Consumer) -> Vec<(Outcome, u64)> {
        if self.pending() == 0 {
            return Vec::new();
        }
        let all_if = |holds: bool| if holds { self.pending() } else { 0 };
        let (old, new) = (was.proxy.service(), self.proxy.service());
        let honours_stops = new.stop_time_supported && !old.stop_time_supported;
        let expires_earlier = is_stricter(old.timeout_ms, new.timeout_ms)
            || is_stricter(was.idle_limit_ms(), self.idle_limit_ms())
            || (honours_stops && self.has_stop_until(Timestamp(u64::MAX)));
        let supersedes = self.channel.has_subjects()
            && self.channel.replaces_subjects()
            && (!was.channel.replaces_subjects()
                || self.channel.keeps_latest() != was.channel.keeps_latest());
        vec![
            (Outcome::Discarded, self.excess().saturating_sub(was.excess())),
            (Outcome::Expired, all_if(expires_earlier)),
            (Outcome::Filtered, all_if(self.filters_more(was)).max(self.of_unwanted_types(was))),
            (Outcome::Skipped, all_if(supersedes)),
        ]
    }

    /// A setting that lets it lose events which `was` would get, in words.
    pub fn stricter_limit(self, was: Consumer) -> Option<&'static str> {
        let (old, new) = (was.proxy.service(), self.proxy.service());
        let (had, has) = (&was.proxy.selection.interest, &self.proxy.selection.interest);
        let changes = [
            ("a stricter timeout", is_stricter(old.timeout_ms, new.timeout_ms)),
            ("a stricter max_events_per_consumer", is_stricter(old.max_events, new.max_events)),
            ("stop_time_supported", new.stop_time_supported && !old.stop_time_supported),
            // The proxy of an import gets its filter on addresses only after it is created.
            (
                "another filter or on_filter_error",
                self.filters_more(was) && !is_of_bridge(self.proxy.name()),
            ),
            (
                "fewer types",
                has_fewer_types(&had.own, &has.own) || has_fewer_types(&had.admin, &has.admin),
            ),
        ];
        changes.into_iter().find(|(_, is_stricter)| *is_stricter).map(|(words, _)| words)
    }

    fn filters_more(self, was: Consumer) -> bool {
        let (old, new) = (&was.proxy.selection, &self.proxy.selection);
        let filters = [new.interest.own.filter(), new.interest.admin.filter()];
        let known = [old.interest.own.filter(), old.interest.admin.filter()];
        let strictness = |on_error: OnFilterError| match on_error {
            OnFilterError::Deliver => 0,
            OnFilterError::DeadLetter => 1,
            _ => 2,
        };
        let keeps_less = strictness(new.on_error) > strictness(old.on_error)
            || (old.keeps_unknown && !new.keeps_unknown);
        filters.iter().any(|filter| filter.is_some() && !known.contains(filter))
            || (new.interest.has_filter() && keeps_less)
    }

    /// The retained events whose type it no longer wants.
    fn of_unwanted_types(self, was: Consumer) -> u64 {
        let (old, new) = (&was.proxy.selection.interest, &self.proxy.selection.interest);
        if old == new {
            return 0;
        }
        let is_unwanted = |kind: &EventType| old.wants(kind.borrow()) && !new.wants(kind.borrow());
        let mut untyped = self.channel.retained().events;
        let mut unwanted = 0;
        for (_, kind, events) in self.channel.offered_types() {
            untyped = untyped.saturating_sub(events);
            unwanted += if is_unwanted(kind) { events } else { 0 };
        }
        unwanted + if is_unwanted(&EventType::default()) { untyped } else { 0 }
    }
}

/// Whether `new` covers fewer types than `old`. Without patterns, every type matches.
pub(super) fn has_fewer_types(old: &Subscription, new: &Subscription) -> bool {
    let is_kept = |pattern| new.iter().any(|kept| kept.covers(pattern));
    new.has_patterns() && !(old.has_patterns() && old.iter().all(is_kept))
}

impl Machine {
    /// The number of a proxy's pending events below the sequence `end`.
    pub fn pending_before(&self, proxy: ProxyId, end: Seq) -> u64 {
        let run_from = |seq: Seq| self.unsettled_from(proxy, seq).filter(|run| run.first < end);
        let runs = std::iter::successors(run_from(0), |run| run_from(run.last + 1));
        runs.map(|run| end.min(run.last + 1) - run.first).sum()
    }
}
