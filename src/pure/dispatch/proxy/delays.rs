//! When an event comes again after a failure or a snooze.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::failures::Reasons;
use super::queue::Queue;
use crate::dispatch::{ConsumerKey, Dispatcher};
use crate::types::{ProxyId, RedeliveryDelays, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The longest back-off at a proxy that has no delays, which happens only with the defaults of protocol 18.
const DEFAULT_DELAY_MAX_MS: u64 = 60_000;

/// When a failed event comes again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Redelivery {
    AtOnce,
    /// At a time that its consumer has chosen. Later events pass it meanwhile.
    At(Timestamp),
    /// After the proxy's pause, which doubles up to `max_ms` unless that is 0.
    AfterPause {
        from: Timestamp,
        max_ms: u64,
    },
}

impl Dispatcher {
    /// Like [`Dispatcher::nack_with`], with neither a delay nor the proxy's pause.
    pub fn nack_at_once(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        (ranges, reasons): (&SeqRanges, &Reasons),
    ) {
        self.report(proxy, |queue| {
            ranges.iter().for_each(|range| queue.nack(range, from, Redelivery::AtOnce, reasons));
        });
    }

    /// Like [`Dispatcher::nack_with`] without a delay. If the proxy has no delays, they double from a
    /// second to a minute.
    pub fn back_off(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        (ranges, reasons): (&SeqRanges, &Reasons),
        now: Timestamp,
    ) {
        self.report(proxy, |queue| {
            let has_own = queue.definition.service.backoff != RedeliveryDelays::UNSET
                || queue.definition.service.delay_max_ms > 0;
            let max_ms =
                if has_own { queue.definition.service.delay_max_ms } else { DEFAULT_DELAY_MAX_MS };
            let again = Redelivery::AfterPause { from: now, max_ms };
            for seq in queue.in_flight_at(from, ranges) {
                queue.nack(SeqRange::one(seq), from, again, reasons);
            }
        });
    }

    /// Like [`Dispatcher::nack`], but counts no failed attempt.
    pub fn snooze(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        ranges: &SeqRanges,
        delay_ms: u64,
        now: Timestamp,
    ) {
        let until =
            (delay_ms > 0).then(|| now.plus_millis(delay_ms.min(limits::NACK_DELAY_MS_MAX)));
        self.report(proxy, |queue| {
            for seq in queue.in_flight_at(from, ranges) {
                queue.retry(seq, until);
                // However short the delivery was, the next leader is to know its number and worker.
                queue.record(seq);
            }
        });
        // None of them is in flight now, so this only delays those whose leases had ended.
        self.nack(proxy, from, ranges, delay_ms, now);
    }
}

impl Queue {
    /// Those of these events that are at this consumer, or with `None` at any.
    fn in_flight_at(&self, from: Option<ConsumerKey>, ranges: &SeqRanges) -> Vec<Seq> {
        let entries = ranges.iter().flat_map(|range| self.window.range(range));
        let held = entries.filter(|entry| {
            entry.state.is_in_flight() && from.is_none_or(|from| entry.state.is_at(from))
        });
        held.map(|entry| entry.seq).collect()
    }

    /// The redelivery of an event that fails now, and whose consumer has chosen no time.
    pub fn after_pause(&self, now: Timestamp) -> Redelivery {
        Redelivery::AfterPause { from: now, max_ms: self.definition.service.delay_max_ms }
    }

    /// The same for an event whose lease has ended. A lease of no length asks for it at once, which only a
    /// `redelivery_delay` overrules.
    pub(super) fn after_lease(&self, seq: Seq, now: Timestamp) -> Redelivery {
        let is_given_back = self.window.get(seq).is_some_and(|entry| entry.length_ms == Some(0));
        if is_given_back && self.definition.service.backoff == RedeliveryDelays::UNSET {
            Redelivery::AtOnce
        } else {
            self.after_pause(now)
        }
    }

    /// Whether the proxy delivers nothing while an event is in its pause. With `order_by_key`, only the
    /// event's key waits.
    pub(super) fn waits_for_pauses(&self) -> bool {
        self.definition.service.exclusive && !self.definition.service.by_key
    }

    /// The first event whose pause the whole proxy waits for.
    pub fn awaited_pause(&self) -> Option<Seq> {
        self.paused_in_front.first().copied().filter(|_| self.waits_for_pauses())
    }

    /// The time for which an event waits. Call it before its failure is counted.
    pub(super) fn time_of(&self, seq: Seq, again: Redelivery) -> Option<Timestamp> {
        let (now, max_ms) = match again {
            Redelivery::AtOnce => return None,
            Redelivery::At(until) => return Some(until),
            Redelivery::AfterPause { from, max_ms } => (from, max_ms),
        };
        let failures = self.window.get(seq)?.attempts.failed.saturating_add(1);
        // A hash spreads the events that fail together, and keeps dispatch deterministic.
        let random = xxh3_64_with_seed(&seq.to_le_bytes(), now.0 ^ self.id.0);
        let pause = self.definition.service.backoff.doubling(failures, max_ms, random);
        (pause > 0).then(|| now.plus_millis(pause))
    }
}
