//! A plain subscriber's filter: its watermark, the events to skip, and its errors.

use super::channel::ChannelFilters;
use crate::dispatch::ConsumerKey;
use crate::dispatch::owner::Owner;
use crate::filter::Selector;
use crate::types::{
    FilterErrors, Interest, OnFilterError, Seq, SeqRange, SeqRanges, Subscription, limits,
};

/// The soft state of a plain subscriber's filter.
#[derive(Debug)]
pub(crate) struct SubscriberFilter {
    subscription: Subscription,
    on_error: OnFilterError,
    /// Events before this sequence are evaluated; `None` until evaluation begins.
    watermark: Option<Seq>,
    /// Evaluated events that did not pass, and that the cursor has not skipped yet.
    excluded: SeqRanges,
    /// The excluded events before this sequence were all judged, even if they are no longer retained.
    judged: Seq,
    errors: FilterErrors,
    /// The number of errors that the subscriber was told.
    told: u64,
    /// The subscriber may be told again.
    is_due: bool,
}

impl SubscriberFilter {
    pub fn new(subscription: Subscription, on_error: OnFilterError) -> SubscriberFilter {
        // A plain subscriber has no ledger, and so no dead letters.
        let on_error = match on_error {
            OnFilterError::DeadLetter => OnFilterError::Skip,
            other => other,
        };
        let (excluded, errors) = (SeqRanges::new(), FilterErrors::default());
        let watermark = None;
        SubscriberFilter {
            subscription,
            on_error,
            watermark,
            excluded,
            judged: 0,
            errors,
            told: 0,
            is_due: true,
        }
    }

    /// Whether the event is evaluated.
    pub fn has_evaluated(&self, seq: Seq) -> bool {
        self.watermark.is_some_and(|watermark| seq < watermark)
    }

    pub fn excluded(&self) -> &SeqRanges {
        &self.excluded
    }

    /// The sequence after the run of events from `seq` on that were judged and did not pass, if `seq` is one.
    pub fn after_rejected(&self, seq: Seq) -> Option<Seq> {
        let run = self.excluded.around(seq).filter(|_| seq < self.judged)?;
        Some(self.judged.min(run.last + 1))
    }

    /// Has evaluation begin again, at the cursor's next position.
    pub fn restart(&mut self) {
        (self.watermark, self.excluded, self.judged) = (None, SeqRanges::new(), 0);
    }

    /// Takes in the results of evaluation. `from` is the first event that the cursor may still
    /// deliver, and `next` its position. Returns true if a job may be possible now.
    pub fn take_results(
        &mut self,
        consumer: ConsumerKey,
        filters: &mut ChannelFilters,
        (from, next): (Seq, Seq),
    ) -> bool {
        let owner = Owner::Volatile(consumer);
        let Some((before, (watermark, matches))) = self.watermark.zip(filters.take(owner)) else {
            let interest = Interest { own: self.subscription.clone(), ..Interest::default() };
            filters.insert(owner, Selector::new(interest, self.on_error), from);
            self.watermark = Some(from);
            return true;
        };
        self.judged = filters.end_idle(owner);
        self.excluded.remove_range(SeqRange { first: 0, last: next.saturating_sub(1) });
        if watermark > before {
            let mut failed =
                SeqRanges::from_iter([SeqRange { first: before, last: watermark - 1 }]);
            failed.remove_all(&matches.passed);
            self.excluded.insert_all(&failed);
            self.watermark = Some(watermark);
        }
        for errors in [&mut self.errors, &mut filters.subscriber_errors] {
            errors.count += matches.errors.count();
            errors.latest = matches.latest_error.clone().or(errors.latest.take());
        }
        filters.set_blocked(owner, self.excluded.range_count() >= limits::FILTER_RESULTS_MAX)
    }

    /// Allows telling the subscriber about new errors.
    pub fn request_report(&mut self) {
        self.is_due = true;
    }

    /// The errors to tell the subscriber now, if any.
    pub fn report(&mut self) -> Option<FilterErrors> {
        (self.is_due && self.errors.count > self.told).then(|| {
            (self.told, self.is_due) = (self.errors.count, false);
            self.errors.clone()
        })
    }
}
