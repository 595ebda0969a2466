//! Makes the losses of a forecast exact where a filter decides them, by reading the pending events.

use std::time::{Duration, Instant};

use super::context::AdminContext;
use super::repair::rest_of_purge;
use super::scan::{Candidates, Criteria};
use crate::core::filter::Selector;
use crate::core::machine::NewSelection;
use crate::types::unstable::grouped;
use crate::types::{ExpectedLoss, Forecast, ForecastWarning, LossKind, Name, Rejection};
use crate::wire::admin::PurgeCursor;

/// How long a forecast evaluates filters. It has to end well before its caller gives up.
const COUNT_TIME_MAX: Duration = Duration::from_secs(4);

/// What a scan of a proxy's pending events has found.
#[derive(Default)]
struct Count {
    /// The events that it has judged, or could not read.
    considered: u64,
    selected: u64,
    unreadable: u64,
    filter_errors: u64,
    /// The events that it had no time for.
    left: u64,
}

impl AdminContext {
    /// Replaces the loss of a purge, which is all that is pending so far.
    pub(super) async fn count_purge(
        &self,
        place @ (channel, name): (&Name, &Name),
        filter: Option<&str>,
        cursor: Option<PurgeCursor>,
        forecast: &mut Forecast,
    ) -> Result<(), Rejection> {
        // Without a filter, there is nothing to read.
        let time = filter.map_or(Duration::ZERO, |_| COUNT_TIME_MAX);
        let criteria = || Criteria::of_filter(filter);
        let count = self.count(place, cursor, criteria, Instant::now() + time).await?;
        let pending =
            self.read_proxy(channel, name, |machine, _, proxy| Ok(machine.pending(proxy)))?;
        let (events, exact) = (count.selected + count.left, filter.is_none() || count.left == 0);
        let place = (channel, Some(name));
        let loss = ExpectedLoss::of_events(LossKind::Pending, place, (events, pending), exact, 0);
        forecast.losses = Vec::from_iter((events > 0).then_some(loss));
        if let errors @ 1.. = count.filter_errors + count.unreadable {
            let errors = grouped(errors);
            let message =
                format!("the filter cannot judge {errors} of the pending events, which stay");
            forecast.warnings.push(ForecastWarning::new(message, "", 0));
        }
        Ok(())
    }

    /// Replaces the losses of proxies that get other filters or types. If a count fails, the upper limit stays.
    pub(super) async fn count_filtered(&self, changes: Vec<NewSelection>, forecast: &mut Forecast) {
        let end = Instant::now() + COUNT_TIME_MAX;
        for NewSelection { channel, proxy, interest, on_error, keeps_unknown } in changes {
            let is_of_proxy = |loss: &ExpectedLoss| {
                (loss.kind, loss.channel.as_ref(), loss.name.as_ref())
                    == (LossKind::Pending, Some(&channel), Some(&proxy))
            };
            let Some(index) = forecast.losses.iter().position(is_of_proxy) else { continue };
            let criteria = || {
                let selector = Selector::of_proxy(interest.clone(), on_error, keeps_unknown);
                Ok(Criteria { subscription: Some((selector, 0)), ..Criteria::default() })
            };
            let Ok(count) = self.count((&channel, &proxy), None, criteria, end).await else {
                continue;
            };
            let (all, loss) = (count.considered + count.left, &mut forecast.losses[index]);
            let (events, exact) = (all - count.selected, count.left + count.unreadable == 0);
            if events == 0 {
                forecast.losses.remove(index);
            } else if exact || Some(events) < loss.events {
                let place = (&channel, Some(&proxy));
                *loss = ExpectedLoss::of_events(loss.kind, place, (events, all), exact, loss.step);
            }
        }
    }

    /// Scans the events that are pending now, or those of `cursor`, until the time `end`.
    async fn count(
        &self,
        (channel, name): (&Name, &Name),
        mut cursor: Option<PurgeCursor>,
        criteria: impl Fn() -> Result<Criteria, Rejection>,
        end: Instant,
    ) -> Result<Count, Rejection> {
        let mut count = Count::default();
        loop {
            let page = self.read_proxy(channel, name, |machine, channel, proxy| {
                let rest = rest_of_purge(machine, channel, proxy, cursor)?;
                if rest.from >= rest.end {
                    return Ok(None);
                }
                if Instant::now() >= end {
                    let before = |end| machine.pending_before(proxy.id(), end);
                    count.left = before(rest.end) - before(rest.from);
                    return Ok(None);
                }
                let (origin, range) = (self.origin(channel), rest.from..rest.end);
                Ok(Some((rest, Candidates::new(machine, channel, origin, Some(proxy), range))))
            })?;
            let Some((mut rest, candidates)) = page else { return Ok(count) };
            let sequences = candidates.sequences();
            let selected = self.scan(candidates, criteria()?).await?;
            // One entry can stand for a sealed page, whose events are not among the candidates.
            let spans = selected
                .unreadable
                .iter()
                .map(|event| event.last.map_or(1, |last| last.saturating_sub(event.seq) + 1));
            let unreadable = spans.sum::<u64>();
            let judged = sequences.partition_point(|seq| *seq < selected.next) as u64;
            count.considered += judged.max(unreadable);
            count.selected += selected.events.len() as u64;
            count.unreadable += unreadable;
            count.filter_errors += selected.filter_errors.count;
            rest.from = rest.from.max(selected.next);
            cursor = Some(rest);
        }
    }
}
