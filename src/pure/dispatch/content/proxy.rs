//! A durable proxy's filter: its watermark, its excluded events, and the reports that commit both.

use std::collections::BTreeMap;

use super::job::FilterReport;
use crate::dispatch::channel::index::EventIndex;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::window::State;
use crate::dispatch::settle::pause::Pause;
use crate::dispatch::{FilterView, StateView};
use crate::leases::DELETED_TEXT;
use crate::planted::{Bug, planted};
use crate::types::{FilterError, Order, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The soft state of one revision of a proxy's filter.
#[derive(Debug, Default)]
pub(crate) struct ProxyFilter {
    pub revision: u64,
    /// Events before this sequence are evaluated.
    pub watermark: Seq,
    /// The event at the watermark cannot be evaluated now.
    pub is_stalled: bool,
    /// The replicated watermark.
    committed: Seq,
    /// Events that did not pass, and are not known to be settled.
    pub excluded: SeqRanges,
    /// Those of them that become dead letters, with the reason.
    dead_letters: BTreeMap<Seq, String>,
    /// Whether there has been such an event.
    pub has_given_up: bool,
    /// Events whose failed evaluation is not counted yet.
    errors: SeqRanges,
    latest_error: Option<FilterError>,
    /// The report in flight. There is only one, because its watermark relies on the one before.
    reported: Option<FilterReport>,
    /// That report was applied.
    is_applied: bool,
    is_due: bool,
    pause: Pause,
    /// In priority or deadline order: the end of the channel when the current demand began.
    barrier: Option<Seq>,
}

impl ProxyFilter {
    /// Deletes the text of an error that is not reported yet.
    pub fn delete_text(&mut self) {
        self.latest_error.iter_mut().for_each(|error| error.message = DELETED_TEXT.into());
    }

    fn new(FilterView { revision, watermark, .. }: FilterView) -> ProxyFilter {
        ProxyFilter { revision, watermark, committed: watermark, ..ProxyFilter::default() }
    }

    /// Has the results reported without delay.
    pub fn request_report(&mut self) {
        self.is_due = true;
    }

    /// Notes the outcome of the report in flight. A report that failed is made again after a pause.
    pub fn reported(&mut self, applied: bool, now: Timestamp) {
        self.is_applied = applied && self.reported.is_some();
        if applied {
            return self.pause.shorten();
        }
        (self.reported, self.is_due) = (None, true);
        self.pause.start(now);
    }

    /// When a failed report is made again.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.pause.until()
    }

    /// A measure of the results that wait to be committed.
    fn backlog(&self) -> usize {
        self.excluded.range_count() + self.errors.range_count() + self.dead_letters.len()
    }

    /// Whether evaluation must wait until results are committed.
    pub fn is_full(&self) -> bool {
        self.backlog() >= limits::FILTER_RESULTS_MAX
    }

    /// Whether delivery in priority or deadline order waits for evaluation.
    pub fn awaits_barrier(&self) -> bool {
        !self.is_stalled && self.barrier.is_some_and(|barrier| self.watermark < barrier)
    }

    /// Forgets the results that the applied report has committed; returns the events it settled.
    fn take_applied(&mut self) -> Option<SeqRanges> {
        let report = self.reported.take_if(|_| std::mem::take(&mut self.is_applied))?;
        let mut settled = report.filtered;
        settled.insert_all(&report.dead_letters.iter().map(|(seq, _)| *seq).collect());
        self.excluded.remove_all(&settled);
        self.dead_letters.retain(|seq, _| !settled.contains(*seq));
        self.errors.remove_all(&report.errors);
        self.committed = report.watermark;
        Some(settled)
    }

    /// A report that settles the excluded events except those in `held`.
    fn report(&self, held: &SeqRanges) -> FilterReport {
        let mut filtered = self.excluded.clone();
        filtered.remove_all(held);
        let all: SeqRanges = self.dead_letters.keys().copied().collect();
        filtered.remove_all(&all);
        let mut letters = self.dead_letters.iter().filter(|(seq, _)| !held.contains(**seq));
        let taken = letters.by_ref().take(limits::DEAD_LETTERS_PER_COMMAND_MAX as usize);
        let dead_letters = taken.map(|(seq, reason)| (*seq, reason.clone())).collect();
        let left = held.first().into_iter().chain(letters.next().map(|(seq, _)| *seq));
        FilterReport {
            revision: self.revision,
            filtered,
            dead_letters,
            errors: self.errors.clone(),
            latest_error: self.latest_error.clone().filter(|_| !self.errors.is_empty()),
            evaluated: self.watermark,
            watermark: left.fold(self.watermark, Seq::min),
        }
    }
}

impl Queue {
    /// The first sequence that the proxy's filter has not evaluated; `Seq::MAX` without a filter.
    pub fn watermark(&self) -> Seq {
        self.filter.as_ref().map_or(Seq::MAX, |filter| filter.watermark)
    }

    /// Whether the event did not pass the proxy's filter.
    pub fn is_excluded(&self, seq: Seq) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.excluded.contains(seq))
    }

    /// At least as many as the pending events that are excluded or not evaluated yet.
    pub fn unwanted_at_most(&self, view: &impl StateView) -> u64 {
        let Some(filter) = &self.filter else { return 0 };
        let end = view.next_seq(self.definition.channel).unwrap_or_default();
        filter.excluded.count() + end.saturating_sub(filter.watermark)
    }

    /// Starts over after the filter was set, changed or cleared: every unsettled event is considered
    /// again.
    pub fn replace_filter(&mut self, view: &impl StateView, filter: Option<FilterView>) {
        let before = self.watermark();
        self.filter = filter.map(|filter| Box::new(ProxyFilter::new(filter)));
        if planted(Bug::FilterEditKeepsWatermark)
            && let Some(filter) = self.filter.as_mut().filter(|_| before < Seq::MAX)
        {
            filter.watermark = before;
        }
        self.timed_out = self.definition.start_seq;
        self.reorder(view);
    }

    /// Takes in the outcome of the last report and the results of evaluation. Call it with a current
    /// index: the machine ignores a report of an earlier filter revision.
    pub fn take_filter_results(&mut self, view: &impl StateView, index: &mut EventIndex) {
        let owner = Owner::Proxy(self.id);
        if let Some(settled) = self.filter.as_mut().and_then(|filter| filter.take_applied()) {
            self.settled(&settled);
        }
        let Some(filter) = &mut self.filter else { return };
        let Some((mut watermark, matches)) = index.filters.take(owner) else { return };
        if planted(Bug::FilterWatermarkIgnored) && watermark > filter.watermark {
            watermark = view.next_seq(self.definition.channel).unwrap_or(watermark);
        }
        filter.is_stalled = index.filters.is_stalled(owner);
        if watermark <= filter.watermark {
            return;
        }
        let evaluated = SeqRange { first: filter.watermark, last: watermark - 1 };
        filter.watermark = watermark;
        let mut failed = SeqRanges::from_iter([evaluated]);
        failed.remove_all(&matches.passed);
        let failed = view.unsettled_among(self.id, &failed);
        filter.excluded.insert_all(&failed);
        let letters = matches.dead_letters.into_iter().filter(|(seq, _)| failed.contains(*seq));
        filter.dead_letters.extend(letters);
        filter.has_given_up |= !filter.dead_letters.is_empty();
        let errors = view.unsettled_among(self.id, &matches.errors);
        filter.errors.insert_all(&errors);
        if let Some(error) = matches.latest_error.filter(|_| !errors.is_empty()) {
            filter.latest_error = Some(error);
        }
        // Stop times that came before the events were evaluated.
        self.stopped(view, &index.ended().within(evaluated));
    }

    /// Whether delivery must wait for evaluation. In priority or deadline order any event can be the
    /// next, so all that were accepted before the demand must be evaluated first. The same holds where any
    /// event can supersede the next. The default order does not wait for all of a long backlog.
    pub fn awaits_evaluation(&mut self, view: &impl StateView, has_demand: bool) -> bool {
        let Some(filter) = &mut self.filter else { return false };
        let is_ranked = self.definition.service.order != Order::Fifo;
        let barrier = filter.barrier.or_else(|| {
            let end = view.next_seq(self.definition.channel)?;
            let near = filter.watermark.saturating_add(limits::FILTER_LOOK_AHEAD);
            let awaits_all = end <= near || self.subjects.may_skip || view.chooses_order(self.id);
            Some(if awaits_all { end } else { near })
        });
        filter.barrier = barrier.filter(|_| (is_ranked || self.subjects.may_skip) && has_demand);
        filter.awaits_barrier()
    }

    /// Notes that the demand is met as far as possible, so the next one gets a new barrier.
    pub fn end_demand(&mut self) {
        if let Some(filter) = &mut self.filter {
            filter.barrier = None;
        }
    }

    /// The next report, if one is due. It also goes with other settlements, so that the ledger is
    /// complete when a consumer has acked its last event.
    pub fn report_filter(&mut self, view: &impl StateView, now: Timestamp) -> Option<FilterReport> {
        let filter = self.filter.as_mut()?;
        let backlog = filter.backlog();
        filter.is_due |= backlog >= limits::FILTER_RANGES_MAX;
        filter.is_due |= backlog > 0 && !self.unproposed.is_empty();
        if filter.pause.lasts(now) || filter.reported.is_some() || !filter.is_due {
            return None;
        }
        let excluded = view.unsettled_among(self.id, &filter.excluded);
        filter.dead_letters.retain(|seq, _| excluded.contains(*seq));
        // A consumer's own settlement wins, so its events wait.
        let (mut held, mut idle) = (SeqRanges::new(), SeqRanges::new());
        for range in excluded.iter() {
            self.settling.overlap(range).for_each(|part| held.insert_range(part));
            for slot in self.window.range(range) {
                match slot.state {
                    State::InFlight { .. } => held.insert(slot.seq),
                    _ => idle.insert(slot.seq),
                }
            }
        }
        filter.excluded = excluded;
        let report = filter.report(&held);
        // Events that were left out go into a report as soon as they can.
        filter.is_due = report.watermark < report.evaluated;
        let next = view.next_unsettled(self.id, filter.committed);
        let has_news = !report.errors.is_empty()
            || !report.filtered.is_empty()
            || !report.dead_letters.is_empty()
            || next.is_some_and(|seq| seq < report.watermark);
        filter.reported = has_news.then(|| report.clone());
        idle.iter().for_each(|range| self.withdraw(range));
        has_news.then_some(report)
    }
}
