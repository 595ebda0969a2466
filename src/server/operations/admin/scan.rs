//! Reads one bounded page of a channel's retained events, and selects those that match. Only the
//! positions are read under the state machine's lock.

use std::time::{Duration, Instant};

use aqueduct_client::unstable::Room;

use super::context::AdminContext;
use crate::core::consensus::PageError;
use crate::core::delivery::Cluster;
use crate::core::filter::{Cause, Exclusion, Filter, Origin, Selector, Subject};
use crate::core::listing::{Candidate, as_delivered};
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::{
    ChannelId, Code, EventType, FilterErrors, Name, OnFilterError, Payload, Rejection, Seq,
    SeqRange, Start, Subscription,
};
use crate::wire::admin::{EventPage, RetainedEvent, UnreadableEvent};

/// The most events that one page considers.
const PAGE_EVENTS_MAX: usize = 4096;
/// A page ends with the event that brings it to this size.
const PAGE_BYTES_TARGET: u64 = 4 << 20;
/// A page ends with the event whose evaluation passes this time.
const PAGE_TIME_TARGET: Duration = Duration::from_millis(250);

/// What a scan looks for.
#[derive(Default)]
pub(super) struct Criteria {
    /// Type patterns; its filter is not used.
    pub types: Subscription,
    pub filter: Option<Filter>,
    /// The subscription of a proxy, and the sequence from which its filter is yet to be evaluated.
    pub subscription: Option<(Selector, Seq)>,
    /// The most events to select.
    pub max: Option<u64>,
    /// Reading ends with the event that brings it to this size, if that is below a page's own.
    pub page_bytes: Option<u64>,
}

impl Criteria {
    /// Criteria with only a filter. Refused if the expression is invalid.
    pub fn of_filter(expression: Option<&str>) -> Result<Criteria, Rejection> {
        let filter = expression.map(|text| text.trim().parse()).transpose()?;
        Ok(Criteria { filter, ..Criteria::default() })
    }

    fn wants_type(&self, of: &EventType) -> bool {
        let interest = self.subscription.as_ref().map(|(selector, _)| selector.interest());
        self.types.wants(of.borrow()) && interest.is_none_or(|interest| interest.wants(of.borrow()))
    }

    /// Whether the event matches the filters. A failure of `self.filter` is added to `errors`.
    pub fn matches(&self, subject: &Subject, seq: Seq, errors: &mut FilterErrors) -> bool {
        if let Some((selector, _)) = self.subscription.as_ref().filter(|(_, from)| seq >= *from) {
            // A filter that does not parse settles nothing, so the event stays pending.
            let exclusion = selector.explain(subject).ok().flatten();
            if exclusion.is_some_and(|found| !is_delivered(&found, selector.on_error())) {
                return false;
            }
        }
        let Some(filter) = &self.filter else { return true };
        let evaluation = filter.evaluate(subject);
        if let Some(error) = &evaluation.error {
            error.count_in(errors, seq);
        }
        evaluation.passes()
    }
}

/// Whether `on_filter_error` delivers an event in spite of this exclusion.
pub(super) fn is_delivered(exclusion: &Exclusion, on_error: OnFilterError) -> bool {
    let failed = matches!(&exclusion.cause, Cause::Filter(mismatch) if mismatch.error.is_some());
    failed && on_error == OnFilterError::Deliver
}

/// The events that one page considers, as the state machine knows them.
pub(super) struct Candidates {
    channel: ChannelId,
    origin: Origin,
    events: Vec<Candidate>,
    /// Where the next page begins if all of them are considered.
    next: Seq,
    /// The rest of the sealed page at which they have ended, if they have, up to the end of the range.
    sealed: Option<SeqRange>,
}

impl Candidates {
    /// The first page of the events in `range` that are retained or, with `proxy`, pending for it.
    pub fn new(
        machine: &Machine,
        channel: &Channel,
        origin: Origin,
        proxy: Option<&Proxy>,
        range: std::ops::Range<Seq>,
    ) -> Candidates {
        let after = |from: Seq| match proxy {
            Some(proxy) => machine.next_unsettled(proxy.id(), from.max(proxy.start_seq())),
            None => channel.next_retained(from),
        };
        Candidates::among(machine, channel, origin, &after, range)
    }

    /// The first page of some events in `range`. `after` gives the first of them from a sequence on.
    pub fn among(
        machine: &Machine,
        channel: &Channel,
        origin: Origin,
        after: &dyn Fn(Seq) -> Option<Seq>,
        range: std::ops::Range<Seq>,
    ) -> Candidates {
        let (mut events, mut bytes) = (Vec::new(), 0);
        let mut next = after(range.start).unwrap_or(range.end);
        let mut sealed = None;
        let mut has_passed_erased = false;
        while next < range.end && events.len() < PAGE_EVENTS_MAX && bytes < PAGE_BYTES_TARGET {
            if channel.is_sealed(next) {
                // This is progress. A scan that began here again after each load might never get further.
                if has_passed_erased {
                    break;
                }
                let last = channel.sealed_at(next).map(|sealed| sealed.page.range.last);
                sealed = last.map(|last| SeqRange { first: next, last: last.min(range.end - 1) });
                break;
            }
            let slot = channel.slot(next);
            has_passed_erased |= slot.is_some_and(|slot| slot.is_erased());
            if let Some(slot) = slot.filter(|slot| !slot.is_erased()) {
                events.push(Candidate::new(machine, channel, next, slot));
                bytes += u64::from(slot.size);
            }
            next = after(next + 1).unwrap_or(range.end);
        }
        Candidates { channel: channel.id(), origin, events, next: next.min(range.end), sealed }
    }

    /// The sequences from `first` to where the next page begins.
    pub fn passed_from(&self, first: Seq) -> SeqRange {
        SeqRange { first, last: self.next.saturating_sub(1) }
    }

    /// Their sequences, in order.
    pub fn sequences(&self) -> Vec<Seq> {
        self.events.iter().map(|event| event.seq).collect()
    }

    /// Whether the first of them is sealed. A scan then only loads its records, for the next scan.
    pub fn awaits_records(&self) -> bool {
        self.sealed.is_some() && self.events.is_empty()
    }

    /// Drops the events that need not be read: those of other types, and those beyond `max` or
    /// `page_bytes`.
    fn narrow(&mut self, criteria: &Criteria) {
        let untyped = EventType::default();
        self.events
            .retain(|event| criteria.wants_type(event.event_type.as_deref().unwrap_or(&untyped)));
        let evaluates = criteria.filter.is_some()
            || criteria.subscription.as_ref().is_some_and(|(_, from)| *from < self.next);
        let max = criteria.max.filter(|_| !evaluates).and_then(|max| usize::try_from(max).ok());
        let mut bytes = 0;
        let filling = self.events.iter().position(|event| {
            bytes += u64::from(event.slot.size);
            criteria.page_bytes.is_some_and(|most| bytes >= most)
        });
        let max = max.into_iter().chain(filling.map(|last| last + 1)).min();
        if let Some(max) = max.filter(|max| *max < self.events.len()) {
            self.next = self.events[max].seq;
            self.events.truncate(max);
        }
    }
}

/// The result of one page.
#[derive(Default)]
pub(super) struct Selected {
    pub events: Vec<RetainedEvent>,
    pub unreadable: Vec<UnreadableEvent>,
    pub filter_errors: FilterErrors,
    /// Where the next page begins.
    pub next: Seq,
}

impl Selected {
    /// Puts the result into an empty page.
    pub fn fill(self, mut page: EventPage) -> EventPage {
        page.events = self.events;
        page.unreadable = self.unreadable;
        page.filter_errors = self.filter_errors;
        page.lost.remove_range(SeqRange { first: self.next, last: Seq::MAX });
        page.next = self.next;
        page
    }
}

impl AdminContext {
    /// Loads the sealed page that a start lies in, if there is one.
    pub(super) async fn load_start(&self, name: &Name, start: Start) -> Result<(), Rejection> {
        let page = self.replica().read(|machine| {
            let channel = machine.channel_by_name(name)?;
            let seq = match start {
                Start::Seq(seq) => Some(seq).filter(|seq| channel.is_sealed(*seq)),
                _ => channel.page_of_start(machine.calendar().log_start(start)),
            };
            Some((channel.id(), seq?))
        });
        let Some((channel, seq)) = page else { return Ok(()) };
        Ok(self.replica().load_page(channel, seq).await?)
    }

    /// Reads the candidates, and selects those that match.
    pub(super) async fn scan(
        &self,
        mut candidates: Candidates,
        criteria: Criteria,
    ) -> Result<Selected, Rejection> {
        if let Some(sealed) = candidates.sealed.filter(|_| candidates.awaits_records()) {
            let Candidates { channel, next, .. } = candidates;
            return match self.replica().load_page(channel, next).await {
                Ok(()) => Ok(Selected { next, ..Selected::default() }),
                Err(PageError::Unreadable(why) | PageError::Unavailable(why)) => {
                    // One entry stands for the whole page.
                    let mut reason = why.message;
                    if sealed.last > next {
                        reason +=
                            &format!("; all events from {next} to {} are left out", sealed.last);
                    }
                    let mut event = UnreadableEvent::new(next, reason);
                    event.last = Some(sealed.last);
                    let unreadable = vec![event];
                    Ok(Selected { unreadable, next: sealed.last + 1, ..Selected::default() })
                }
                Err(PageError::Refused(why)) => Err(why),
            };
        }
        let (candidates, criteria) = off_runtime(move || {
            candidates.narrow(&criteria);
            (candidates, criteria)
        })
        .await?;
        Room::reserve(candidates.events.iter().map(|event| event.slot.size as usize).sum())?;
        let (channel, keys) = (candidates.channel, candidates.events.iter().map(|e| e.slot.key()));
        let payloads = self.events_cluster().payloads(keys.collect()).await;
        let mut selected = off_runtime(move || select(candidates, payloads, &criteria)).await?;
        // An event that was dropped while the page was read is not damaged.
        self.read_state(|machines| {
            let channel = machines.of(channel).channel(channel);
            selected
                .unreadable
                .retain(|event| channel.is_some_and(|channel| channel.has_payload(event.seq)));
        });
        Ok(selected)
    }
}

fn select(
    candidates: Candidates,
    payloads: Vec<Result<Payload, String>>,
    criteria: &Criteria,
) -> Selected {
    let began = Instant::now();
    let mut selected = Selected { next: candidates.next, ..Selected::default() };
    for (nth, (candidate, payload)) in candidates.events.into_iter().zip(payloads).enumerate() {
        let seq = candidate.seq;
        let is_full = criteria.max.is_some_and(|max| selected.events.len() as u64 >= max);
        if is_full || (nth > 0 && began.elapsed() > PAGE_TIME_TARGET) {
            selected.next = seq;
            break;
        }
        match payload {
            Ok(payload) => {
                let subject = Subject::new(&payload.event, &candidates.origin, seq);
                if criteria.matches(&subject, seq, &mut selected.filter_errors) {
                    selected.events.push(as_delivered(
                        candidate,
                        payload.clone(),
                        &candidates.origin,
                    ));
                }
            }
            Err(reason) => selected.unreadable.push(UnreadableEvent::new(seq, reason)),
        }
    }
    selected
}

/// Runs `work` on a blocking thread: filters may take too long for one that sends heartbeats.
pub(super) async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Rejection> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        Rejection::new(Code::ShuttingDown, format!("the events were not evaluated: {error}"))
    })
}
