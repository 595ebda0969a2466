//! Admin operations that read retained events without consuming them.

use super::context::AdminContext;
use super::id_search::IdSearch;
use super::qos::find_channel;
use super::rejections::{find_proxy, unreadable_event};
use super::scan::{Candidates, Criteria};
use crate::core::access::Principal;
use crate::core::filter::{Origin, Selector};
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::{Code, Name, Rejection, Seq, Start, advice, limits};
use crate::wire::admin::{EventPage, EventQuery, RetainedEvent};

/// How often one request loads records, which other readers may displace before it has read them.
pub(super) const LOADS_MAX: usize = 4;

impl AdminContext {
    /// Like [`Self::events`], for a caller who has the right on the channel's name.
    pub(super) async fn events_for(
        &self,
        principal: &Principal,
        name: &Name,
        query: &EventQuery,
    ) -> Result<EventPage, Rejection> {
        let origin =
            self.replica().read(|machine| machine.channel_by_name(name)?.attempts_origin());
        principal.decide_attempts(origin)?;
        self.events(name, query).await
    }

    /// Returns one page of the retained events that `query` selects.
    pub(crate) async fn events(
        &self,
        name: &Name,
        query: &EventQuery,
    ) -> Result<EventPage, Rejection> {
        let by_id = self.id_search(name, query).await;
        for _ in 0..LOADS_MAX {
            if let Start::Time(_) = query.from {
                self.load_start(name, query.from).await?;
            }
            if let Some(page) = self.events_in_memory(name, query, by_id.as_ref()).await? {
                return Ok(page);
            }
        }
        Err(too_many_readers(name))
    }

    /// `None` if the records of the first events had to be loaded.
    async fn events_in_memory(
        &self,
        name: &Name,
        query: &EventQuery,
        by_id: Option<&IdSearch>,
    ) -> Result<Option<EventPage>, Rejection> {
        let mut criteria = criteria(query)?;
        let found = self.read_state(|machines| {
            let machine = machines.of(find_channel(machines.replicated(), name)?.id());
            let channel = find_channel(machine, name)?;
            let proxy = query.proxy.as_ref().map(|proxy| find_proxy(machine, channel, proxy));
            let proxy = proxy.transpose()?;
            criteria.subscription = proxy.map(|proxy| subscription(machine, proxy));
            let mut page = self.empty_page(channel);
            page.end = channel.next_seq().min(query.end.unwrap_or(Seq::MAX));
            let start = channel.resolve_last(machine.calendar().log_start(query.from));
            if channel.page_of_start(start).is_some() {
                return Ok(None);
            }
            let range = channel.start_seq(start)..page.end;
            // The range begins after any lost events at the start.
            let first = match start {
                Start::Seq(seq) => seq,
                _ => range.start,
            };
            let origin = self.origin(channel);
            let candidates = match by_id {
                Some(search) => {
                    let after = |from| search.next_candidate(machine, channel, from);
                    Candidates::among(machine, channel, origin, &after, range)
                }
                None => Candidates::new(machine, channel, origin, proxy, range),
            };
            if proxy.is_none() {
                page.lost = channel.lost().within(candidates.passed_from(first));
            }
            Ok::<_, Rejection>(Some((page, candidates)))
        })?;
        let Some((page, candidates)) = found else { return Ok(None) };
        let only_loads = candidates.awaits_records();
        let selected = self.scan(candidates, criteria).await?;
        Ok((!only_loads || !selected.unreadable.is_empty()).then(|| selected.fill(page)))
    }

    /// A last page of a channel, without events.
    pub(super) fn empty_page(&self, channel: &Channel) -> EventPage {
        let mut page = EventPage::new(self.cluster(), channel.name().clone(), channel.id());
        page.predecessors = channel.predecessors().to_vec();
        page.first_retained = channel.first_retained();
        page.history_start = Some(channel.history_start());
        page.end = channel.next_seq();
        page.next = page.end;
        page
    }

    /// Returns one retained event.
    pub(crate) async fn event(&self, name: &Name, seq: Seq) -> Result<RetainedEvent, Rejection> {
        let mut query = EventQuery::default();
        (query.from, query.end) = (Start::Seq(seq), Some(seq.saturating_add(1)));
        let mut page = self.events(name, &query).await?;
        if let Some(unreadable) = page.unreadable.pop() {
            return Err(unreadable_event(name, &unreadable));
        }
        page.events.pop().ok_or_else(|| missing_event(&page, seq))
    }

    /// The defaults of the CloudEvents attributes of a channel's events.
    pub(super) fn origin(&self, channel: &Channel) -> Origin {
        channel.event_origin(self.cluster())
    }
}

pub(super) fn too_many_readers(name: &Name) -> Rejection {
    let message = format!("too many readers need old events of channel '{name}' at once");
    Rejection::new(Code::Overloaded, message).hint("try again")
}

pub(super) fn criteria(query: &EventQuery) -> Result<Criteria, Rejection> {
    if query.types.len() > limits::PATTERNS_MAX {
        let (has, max) = (query.types.len(), limits::PATTERNS_MAX);
        let message = format!("the query has {has} type patterns, and the limit is {max}");
        return Err(Rejection::new(Code::BadRequest, message).hint("combine patterns with `*`"));
    }
    let types = query.types.iter().cloned().collect();
    let (max, page_bytes) = (query.max, query.page_bytes);
    Ok(Criteria { types, max, page_bytes, ..Criteria::of_filter(query.filter.as_deref())? })
}

/// A proxy's subscription, and the sequence from which its filter is yet to be evaluated.
fn subscription(machine: &Machine, proxy: &Proxy) -> (Selector, Seq) {
    let watermark = proxy.content_filter().map_or(Seq::MAX, |filter| filter.watermark);
    let interest = machine.interest(proxy);
    (Selector::of_proxy(interest, proxy.on_filter_error(), proxy.keeps_unknown()), watermark)
}

/// Says why the page of the single event `seq` is empty.
fn missing_event(page: &EventPage, seq: Seq) -> Rejection {
    let name = &page.channel;
    let list = format!("list the retained events with {}", advice!(events_ls, name));
    let (message, hint) = match seq {
        0 => ("there is no event 0: sequences begin at 1".to_string(), list),
        _ if seq >= page.end => {
            let next = page.end;
            (format!("channel '{name}' has no event {seq} yet; its next event is {next}"), list)
        }
        _ => (
            format!("channel '{name}' no longer retains event {seq}"),
            format!("{} says what became of it; {list}", advice!(explain_event, name, seq)),
        ),
    };
    Rejection::new(Code::BadRequest, message).hint(hint)
}
