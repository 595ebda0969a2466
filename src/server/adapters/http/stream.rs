//! A channel's events as a live stream of server-sent events. Each stream is a plain subscriber.

mod id;
mod text;

use std::convert::Infallible;
use std::time::Duration;

use aqueduct_client::unstable::Room;
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use self::id::MessageId;
use self::text::Text;
use super::accounts::ConsumerPlace;
use super::browse::may_lack_start;
use super::browse::selection::Selection;
use super::error::ErrorBody;
use super::event::{CloudEvent, ListedEvent};
use super::extract::EVENT_STREAM;
use super::long_answer::counted_piece;
use super::prefer::preference;
use super::pull::waiting::Waiting;
use super::warning::Warnings;
use super::{ApiError, Caller, limits};
use crate::client::{Delivery, SubscribeOptions, Subscriber};
use crate::core::filter::Origin;
use crate::support::reports::{Until, start_warnings};
use crate::types::{ChannelId, ClusterId, Code, Name, Rejection, Seq, SeqRange, Start};
use crate::wire::admin::EventQuery;
use crate::wire::features;

/// A stream without events gets a comment at this interval, which keeps load balancers from closing it.
/// A reader may ask for a shorter one, to notice sooner that its node hangs.
pub const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(30);
/// The header without which nginx would collect the pieces of an answer.
pub const UNBUFFERED: (&str, &str) = ("x-accel-buffering", "no");
/// A stream ends when its reader takes nothing for this long. The reader can resume it.
pub const STALL_MAX: Duration = Duration::from_secs(30);
/// The events that the leader sends ahead of a stream's reader, and their bytes.
const AHEAD_EVENTS: u32 = 512;
const AHEAD_BYTES: u64 = 128 << 10;
/// The time that a reader gets to take the reason for the end of its stream.
const FAREWELL_MAX: Duration = Duration::from_millis(250);

/// Attaches a subscriber, so that a refusal still gets its status code, and then answers with the stream.
pub async fn open(
    caller: Caller,
    channel: Name,
    selection: Selection,
    mut warnings: Warnings,
    headers: &HeaderMap,
) -> Result<Response, ApiError> {
    let last_id = last_event_id(headers)?;
    let seen = last_id.map(|id| id.seq).or(match selection.from {
        Some(start @ Start::Seq(seq)) if start.last_count().is_none() => seq.checked_sub(1),
        _ => None,
    });
    let waiting = Waiting::admit(&caller)?;
    // A reader that resumes is told of its gap instead.
    if let Some(start) = selection.from.filter(|_| seen.is_none()) {
        warnings
            .add_forecast(Box::pin(start_warnings(&caller.admin(), &channel, start, None)).await);
    }
    let left = selection.max.unwrap_or(u64::MAX);
    let begin = async {
        let checked = check_id(&caller, &channel, last_id).await?;
        let seen = checked.and_then(|checked| checked.gap).map(|gap| gap.first - 1).or(seen);
        let end = selection.until;
        let options = options(selection, seen);
        let (subscriber, place) = attach(&caller, &channel, options.clone(), seen).await?;
        let until = match end {
            Some(end) => Some(Until::resolve(caller.admin(), &channel, end, &options, None).await?),
            None => None,
        };
        // After the attach, so that no event can go unreported in between.
        let has_start_gap =
            seen.is_none() && may_lack_start(&caller, &channel, options.from).await?;
        Ok::<_, ApiError>((subscriber, place, until.map(Box::new), has_start_gap, checked, seen))
    };
    let (subscriber, place, until, has_start_gap, checked, seen) = tokio::select! { biased;
        reason = caller.ended() => return Err(reason.into()),
        begun = Box::pin(begin) => begun?,
    };
    let end = until.as_ref().map(|until| [("aqueduct-until", until.position())]);
    // If the channel was made again since the check, the stream ends as it does at any later removal.
    let id = checked.map(|checked| checked.channel).or(subscriber.channel_id()).unwrap_or_default();
    let node = caller.api().options();
    let origin = Origin::new(node.cluster, &channel, id);
    let names_place = features::STREAM_IDS.is_in((node.version_of_all)());
    let id_place = names_place.then_some((node.cluster, id));
    let keep_alive_every = keep_alive_interval(headers);
    let mut feed = Feed {
        subscriber,
        channel_id: id,
        id_place,
        origin,
        seen,
        stale: checked.and_then(|checked| checked.gap),
        has_start_gap,
        left,
        until,
        filter_errors: 0,
        keep_alive_every,
    };
    // A task of its own, so that the stream ends on time even if its reader takes nothing.
    let (sender, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let reason = tokio::select! { biased;
            reason = caller.ended() => Some(reason),
            () = sender.closed() => None,
            sent = feed.send_all(&sender, caller.room(), warnings) => sent.err(),
        };
        drop((feed, place, waiting));
        if let Some(reason) = reason {
            let mut text = Text::default();
            // A reader resumes after the last id, and so would skip the first events of a new channel.
            let id = (reason.code == Code::UnknownChannel).then_some(MessageId::bare(0));
            text.message(Some("end"), id, &ErrorBody { error: reason.into() });
            let _ = sender.send_timeout(text.into_bytes(), FAREWELL_MAX).await;
        }
    });
    let chunks = futures::stream::poll_fn(move |cx| {
        receiver.poll_recv(cx).map(|chunk| chunk.map(Ok::<_, Infallible>))
    });
    let headers = [(CONTENT_TYPE, EVENT_STREAM), (CACHE_CONTROL, "no-store")];
    let applied = [("preference-applied", format!("keep-alive={}", keep_alive_every.as_secs()))];
    Ok((headers, [UNBUFFERED], applied, end, Body::from_stream(chunks)).into_response())
}

fn keep_alive_interval(headers: &HeaderMap) -> Duration {
    let seconds = preference(headers, "keep-alive").and_then(|text| text.parse::<u64>().ok());
    let wanted = seconds.map_or(KEEP_ALIVE_EVERY, |seconds| Duration::from_secs(seconds.max(1)));
    wanted.min(KEEP_ALIVE_EVERY)
}

fn last_event_id(headers: &HeaderMap) -> Result<Option<MessageId>, ApiError> {
    let text = headers.get("last-event-id").map(|value| String::from_utf8_lossy(value.as_bytes()));
    let Some(text) = text.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    MessageId::parse(text.trim()).map(Some).ok_or_else(|| {
        ApiError::malformed(format!("the Last-Event-ID '{text}' is neither an id nor a sequence"))
            .hint("send the `id` of the last message, or leave the header out")
    })
}

/// What an id means in the channel that has its name now.
#[derive(Clone, Copy)]
struct CheckedId {
    channel: ChannelId,
    /// If the id is stale: the sequences that the reader has passed, but which stand for other events here.
    gap: Option<SeqRange>,
}

/// `None` unless the id names its cluster and channel.
async fn check_id(
    caller: &Caller,
    channel: &Name,
    id: Option<MessageId>,
) -> Result<Option<CheckedId>, ApiError> {
    let Some(id) = id.filter(|id| id.place.is_some()) else { return Ok(None) };
    let mut query = EventQuery::default();
    (query.from, query.max) = (Start::New, Some(0));
    let page = caller.admin().events(channel, &query).await?.value;
    let shared =
        id.stale_after((caller.api().options().cluster, page.channel_id), &page.predecessors);
    let gap = shared.map(|last| SeqRange { first: last + 1, last: id.seq.max(last + 1) });
    Ok(Some(CheckedId { channel: page.channel_id, gap }))
}

/// The options of every consumer that a stream attaches.
fn plain() -> SubscribeOptions {
    SubscribeOptions {
        credit_events: AHEAD_EVENTS,
        credit_bytes: AHEAD_BYTES,
        deadline: limits::WAIT_MAX,
        ..SubscribeOptions::default()
    }
}

fn options(
    Selection { from, types, filter, .. }: Selection,
    seen: Option<Seq>,
) -> SubscribeOptions {
    // The last events are others by the time that a reader resumes.
    let from = from.filter(|from| seen.is_none() || from.last_count().is_none());
    let mut options = plain().from(from.unwrap_or(Start::New)).types(types);
    options.types = options.types.with_filter(filter.as_deref());
    options
}

async fn attach(
    caller: &Caller,
    channel: &Name,
    options: SubscribeOptions,
    seen: Option<Seq>,
) -> Result<(Subscriber, ConsumerPlace), Rejection> {
    let place = caller.account().consumer_place().await?;
    let Some(seen) = seen else {
        return Ok((place.subscribe(channel.clone(), options).await?, place));
    };
    // Only a subscriber that resumes is told of a gap at its start, but the leader checks neither its
    // position nor `max_consumers`. A new consumer that pulls nothing gets those checks.
    place.puller(channel.clone(), plain().from(Start::Seq(seen.saturating_add(1)))).await?;
    Ok((place.resume(channel.clone(), options, seen).await?, place))
}

/// Turns what a subscriber receives into messages.
struct Feed {
    subscriber: Subscriber,
    channel_id: ChannelId,
    /// What its ids name besides the sequence. `None` while a node may be too old to read that.
    id_place: Option<(ClusterId, ChannelId)>,
    /// The default `source` of the events.
    origin: Origin,
    /// The position that the reader resumes after.
    seen: Option<Seq>,
    /// The gap of a reader whose id was stale.
    stale: Option<SeqRange>,
    /// Whether events from the start's time on may be gone.
    has_start_gap: bool,
    /// The events that are still wanted.
    left: u64,
    /// Boxed, since most streams have no end.
    until: Option<Box<Until>>,
    /// The failures of the filter that were reported.
    filter_errors: u64,
    keep_alive_every: Duration,
}

impl Feed {
    /// Runs until enough events are sent, the end is reached, the reader stalls, the subscriber fails, or there is
    /// no room for a piece.
    async fn send_all(
        &mut self,
        sender: &mpsc::Sender<Bytes>,
        room: &Room,
        warnings: Warnings,
    ) -> Result<(), Rejection> {
        let mut text = Text::default();
        warnings.iter().for_each(|warning| text.message(Some("warning"), None, warning));
        // Before the position, because a reader that resumes is not told again.
        if self.has_start_gap {
            text.message(Some("start_gap"), None, &json!({}));
        }
        if let Some(SeqRange { first, last }) = self.stale {
            let gap = json!({ "first": first, "last": last, "stale_id": true });
            text.message(Some("gap"), self.id(), &gap);
            // The end was a position among the events that are gone, and may never be reached.
            if self.until.is_some() {
                text.message(Some("end"), None, &json!({}));
                self.left = 0;
            }
        }
        if self.stale.is_none() {
            self.keep_alive(&mut text);
        }
        loop {
            let piece = counted_piece(text.into_bytes(), room.enter())?;
            if sender.send_timeout(piece, STALL_MAX).await.is_err() || self.left == 0 {
                return Ok(());
            }
            text = Text::default();
            let is_at_end = self.receive(&mut text).await?;
            let errors = self.subscriber.filter_errors();
            if std::mem::replace(&mut self.filter_errors, errors.count) < errors.count {
                text.message(Some("filter_errors"), None, &errors);
            }
            if is_at_end {
                text.message(Some("end"), None, &json!({}));
                self.left = 0;
            }
        }
    }

    /// The id of the reader's position.
    fn id(&self) -> Option<MessageId> {
        self.seen.map(|seq| MessageId { place: self.id_place, seq })
    }

    /// Waits for something to send, and adds it. Returns whether the stream has reached its end.
    async fn receive(&mut self, text: &mut Text) -> Result<bool, Rejection> {
        let keep_alive_at = Instant::now() + self.keep_alive_every;
        loop {
            let check_at = self.until.as_ref().map(|until| Instant::now() + until.pause());
            let wake_at = check_at.map_or(keep_alive_at, |at| at.min(keep_alive_at));
            let received = timeout_at(wake_at, self.subscriber.next_with_gaps()).await;
            // After a failover the subscriber attaches by name.
            if self.subscriber.channel_id().is_some_and(|id| id != self.channel_id) {
                let message = "the channel was removed, and another has its name";
                return Err(Rejection::new(Code::UnknownChannel, message)
                    .hint("read the channel with from=all"));
            }
            if let Ok(received) = received {
                self.add(text, received?);
                return Ok(self.until.as_ref().is_some_and(|until| until.has_met_end()));
            }
            if let Some(until) = &mut self.until
                && Box::pin(until.is_reached(self.subscriber.position())).await?
            {
                return Ok(true);
            }
            if Instant::now() >= keep_alive_at {
                self.keep_alive(text);
                return Ok(false);
            }
        }
    }

    /// Tells the position if it has changed, so that a reader which has had no event yet can resume.
    fn keep_alive(&mut self, text: &mut Text) {
        let moved = self.subscriber.position().filter(|position| Some(*position) != self.seen);
        self.seen = moved.or(self.seen);
        match moved {
            // Libraries drop an id that comes without data, or hand it on as an empty message.
            Some(seq) => text.message(Some("position"), self.id(), &json!({ "after": seq })),
            None => text.keep_alive(),
        }
    }

    /// Adds events and gaps in the order of their sequences.
    fn add(&mut self, text: &mut Text, (events, gaps): (Vec<Delivery>, Vec<SeqRange>)) {
        self.origin.set_predecessors(&self.subscriber.predecessors());
        let mut gaps = gaps.into_iter().peekable();
        for delivery in events {
            while let Some(gap) = gaps.next_if(|gap| gap.last < delivery.seq) {
                self.add_gap(text, gap);
            }
            if self.until.as_mut().is_some_and(|until| !until.admits(&delivery)) {
                continue;
            }
            self.add_event(text, delivery);
            self.left -= 1;
            if self.left == 0 {
                return;
            }
        }
        gaps.for_each(|gap| self.add_gap(text, gap));
    }

    fn add_event(&mut self, text: &mut Text, delivery: Delivery) {
        let Delivery { seq, event, dead_letter, accepted, .. } = delivery;
        // An event with a start time can come after later ones, and must not move the position back.
        self.seen = Some(seq).max(self.seen.filter(|_| event.qos().start_ms > 0));
        let (event, dead_letter) =
            (CloudEvent::new(&event, seq, self.origin.source(seq)), dead_letter.map(|l| *l));
        text.message(
            None,
            self.id(),
            &ListedEvent { seq, dead_letter, replay_of: None, event, accepted_us: accepted.0 },
        );
    }

    fn add_gap(&mut self, text: &mut Text, SeqRange { first, last }: SeqRange) {
        let last = self.until.as_ref().map_or(last, |until| last.min(until.last_seq()));
        if last < first {
            return;
        }
        self.seen = self.seen.max(Some(last));
        text.message(Some("gap"), self.id(), &json!({ "first": first, "last": last }));
    }
}
