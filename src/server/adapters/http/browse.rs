//! Reading a channel's retained events without consuming them.

mod keys;
pub(super) mod selection;
mod subjects;

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::selection::Selection;
use super::event::{
    ANSWER_BYTES, CloudEvent, EVENTS_DEFAULT, EVENTS_MAX, ListedEvent, body_base64,
};
use super::extract::{Json, Path, wants_stream};
use super::pull::in_range;
use super::warning::{Warning, Warnings};
use super::{Api, ApiError, Caller, EventsCaller, stream};
use crate::client::SubscribeOptions;
use crate::core::access::Need;
use crate::core::filter::Origin;
use crate::support::reports::Until;
use crate::types::{Code, FilterErrors, Name, Rejection, Right, Seq, Start};
use crate::wire::admin::{EventPage, EventQuery, RetainedEvent};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new()
        .routes(routes!(events))
        .routes(routes!(event))
        .merge(subjects::routes())
        .merge(keys::routes())
}

/// One page of a channel's events.
#[derive(Debug, Serialize, ToSchema)]
struct EventListing {
    /// The matching events, ascending. There may be none although later ones match.
    events: Vec<ListedEvent>,
    /// The `from` of the next page.
    next: u64,
    /// The sequence of the channel's next event, or the one after `until` if that is lower. The last page
    /// has it as `next`.
    end: u64,
    /// The sequence of the oldest retained event.
    first_retained: u64,
    /// The sequences of events that may match, but are damaged and await their repair.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    unreadable: Vec<u64>,
    /// The events that this page has passed, and that were given up as lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    lost: Vec<LostEvents>,
    /// The events for which the filter failed. They are not listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    filter_errors: Option<FilterErrors>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    warnings: Warnings,
}

/// A range of sequences whose events no member could read.
#[derive(Debug, Serialize, ToSchema)]
struct LostEvents {
    first: u64,
    last: u64,
}

/// List events, or follow them live
///
/// A page ends with the event that brings it to 1 MiB. With `Accept: text/event-stream` the answer is a
/// stream of server-sent events instead: each message has its position as `id` and an element of `events`
/// as `data`. The event `position` has the id to resume from, `gap` names sequences that are no longer
/// retained, or with `stale_id` those that a restored cluster or a new channel uses again, `start_gap` says that events from the time in `from` on may no longer be retained,
/// `filter_errors` counts failures of the filter, `warning` is an element of `warnings`, and `end` has the
/// error that ends the stream, or `{}` at `until`. A stream's token may also be the parameter `access_token`.
#[utoipa::path(
    get,
    path = "/v1/channels/{channel}/events",
    tag = "events",
    operation_id = "list_events",
    params(
        ("channel" = Name, Path, description = "The channel's name"),
        ("from" = Option<String>, Query, example = "all", description =
            "`all`, `new`, a sequence, `last:100`, or a time such as `-2h` or `2027-01-31T12:00:00Z`. \
             Default: `all`, and `new` for a stream"),
        ("until" = Option<String>, Query, example = "now", description =
            "Ends the events: after a sequence, before the first event later than a time, or with `now` after \
             those that the channel has. To resume a stream, pass the answer's header `Aqueduct-Until`"),
        ("max" = Option<u64>, Query, minimum = 1, description =
            "Events per page: at most 1,000, and 100 by default. A stream ends after so many"),
        ("type" = Option<Vec<String>>, Query, description = "Patterns of event types, such as `order.*`"),
        ("filter" = Option<String>, Query, example = "region = 'eu'", description =
            "An expression in CloudEvents SQL"),
        ("Last-Event-ID" = Option<String>, Header, description = "Resumes a stream after the message with this `id`, or after a sequence"),
        ("Prefer" = Option<String>, Header, nullable = false, example = "keep-alive=2", description =
            "`keep-alive=SECONDS`: an idle stream gets a comment at this interval, from 1 to 30 (the default)"),
    ),
    responses((status = 200, description = "A page, or a stream", content(
        (EventListing = "application/json"),
        (String = "text/event-stream"),
    ))),
)]
async fn events(
    EventsCaller(caller): EventsCaller,
    Path(channel): Path<Name>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    caller.require(Need::Data(Right::Read, &channel)).await?;
    let mut warnings = Warnings::default();
    let selection = Selection::parse(&uri, true, &mut warnings)?;
    if wants_stream(&headers) {
        return stream::open(caller, channel, selection, warnings, &headers).await;
    }
    let until = selection.until;
    let mut query = page_query(selection)?;
    if let Some(end) = until {
        let options = SubscribeOptions::default();
        let until = Box::pin(Until::resolve(caller.admin(), &channel, end, &options, None)).await?;
        query.end = until.last_seq().checked_add(1);
    }
    let page = caller.admin().events(&channel, &query).await?.value;
    if Box::pin(may_lack_start(&caller, &channel, query.from)).await? {
        warnings.add(Warning::new(
            format!("earlier events of channel '{channel}' are no longer retained"),
            "some of them may have come after the given time",
        ));
    }
    Ok(page_answer(&caller, page, warnings).await)
}

/// Whether events from a time on may be gone. The time of a deleted event is not kept, so only a retained
/// event just before the start shows that none is.
pub(super) async fn may_lack_start(
    caller: &Caller,
    channel: &Name,
    start: Start,
) -> Result<bool, ApiError> {
    if !matches!(start, Start::Time(_)) {
        return Ok(false);
    }
    let admin = caller.admin();
    let mut query = EventQuery::default();
    (query.from, query.max) = (start, Some(0));
    let before = admin.events(channel, &query).await?.value.next.saturating_sub(1);
    if before == 0 {
        return Ok(false);
    }
    query.from = Start::Seq(before);
    Ok(admin.events(channel, &query).await?.value.next > before)
}

fn page_query(selection: Selection) -> Result<EventQuery, ApiError> {
    let max = selection.max.unwrap_or(EVENTS_DEFAULT.into());
    let mut query = EventQuery::default();
    query.max = Some(in_range("max", max, 1, EVENTS_MAX.into())?);
    query.page_bytes = Some(ANSWER_BYTES);
    query.from = selection.from.unwrap_or(Start::All);
    (query.types, query.filter) = (selection.types, selection.filter);
    Ok(query)
}

/// One event, with the exact bytes of its body.
#[derive(Debug, Serialize, ToSchema)]
struct EventView {
    #[serde(flatten)]
    listed: ListedEvent,
    body_base64: String,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    warnings: Warnings,
}

/// Read one event
///
/// Answers 404 if the channel does not retain it.
#[utoipa::path(
    get,
    path = "/v1/channels/{channel}/events/{seq}",
    tag = "events",
    operation_id = "get_event",
    responses((status = 200, description = "The event", body = EventView)),
)]
async fn event(
    caller: Caller,
    Path((channel, seq)): Path<(Name, Seq)>,
) -> Result<Response, ApiError> {
    caller.require(Need::Data(Right::Read, &channel)).await?;
    let mut query = EventQuery::default();
    (query.from, query.end) = (Start::Seq(seq), Some(seq.saturating_add(1)));
    let mut page = caller.admin().events(&channel, &query).await?.value;
    if let Some(damaged) = page.unreadable.pop() {
        let message =
            format!("event {seq} of channel '{channel}' cannot be read: {}", damaged.reason);
        let hint = "try again: damaged events are fetched from another member";
        return Err(Rejection::new(Code::StorageFailed, message).hint(hint).into());
    }
    let message = match seq {
        0 => "there is no event 0: sequences begin at 1".into(),
        _ if seq >= page.end => format!("channel '{channel}' has no event {seq} yet"),
        _ => format!("channel '{channel}' no longer retains event {seq}"),
    };
    event_answer(&caller, page, Warnings::default()).await.ok_or_else(|| {
        ApiError::new(StatusCode::NOT_FOUND, "not_found", message)
            .hint(format!("GET /v1/channels/{channel}/events lists the retained events"))
    })
}

/// The answer with the event of a page that has at most one.
async fn event_answer(caller: &Caller, page: EventPage, warnings: Warnings) -> Option<Response> {
    let event = page.events.last()?.event.clone();
    let bytes = event.len();
    let encode = move || {
        let listed = listing(page).events.pop();
        Json(listed.map(|listed| EventView { listed, body_base64: body_base64(&event), warnings }))
    };
    Some(caller.events_answer(bytes, encode).await)
}

async fn page_answer(caller: &Caller, page: EventPage, warnings: Warnings) -> Response {
    let bytes = page.events.iter().map(|retained| retained.event.len()).sum();
    let encode = move || Json(EventListing { warnings, ..listing(page) });
    caller.events_answer(bytes, encode).await
}

/// The part of `page` that fits into an answer. A page of a key, or from an older leader, may be larger.
fn listing(page: EventPage) -> EventListing {
    let origin =
        Origin::restored(page.cluster_id, &page.channel, page.channel_id, &page.predecessors);
    let (mut events, mut bytes, mut next) = (Vec::new(), 0, page.next);
    for RetainedEvent { seq, dead_letter, replay_of, event, accepted_us, .. } in page.events {
        if bytes >= ANSWER_BYTES {
            next = seq;
            break;
        }
        bytes += event.len() as u64;
        let event = CloudEvent::new(&event, seq, origin.source(seq));
        events.push(ListedEvent { seq, dead_letter, replay_of, event, accepted_us });
    }
    let lost = page.lost.iter().filter(|range| range.first < next);
    EventListing {
        events,
        next,
        end: page.end,
        first_retained: page.first_retained,
        unreadable: page
            .unreadable
            .iter()
            .flat_map(|event| event.seq..=event.last.unwrap_or(event.seq))
            .filter(|seq| *seq < next)
            .collect(),
        lost: Vec::from_iter(lost.map(|range| LostEvents { first: range.first, last: range.last })),
        filter_errors: Some(page.filter_errors).filter(|errors| errors.count > 0),
        warnings: Warnings::default(),
    }
}
