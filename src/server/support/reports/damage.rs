//! Finds out whether a reader gets nothing because an event cannot be read.

use crate::client::{AdminClient, SubscribeOptions};
use crate::transport::Network;
use crate::types::{Code, Name, Rejection, Seq, Start, advice};
use crate::wire::admin::{EventQuery, UnreadableEvent};

/// How many of a reader's next events are looked at.
const NEXT_EVENTS: u64 = 16;

/// The query for the next events of a proxy.
pub fn next_of_proxy(proxy: Name) -> EventQuery {
    let mut query = EventQuery::default();
    query.proxy = Some(proxy);
    query
}

/// The query for the next events of a plain subscriber. `None` if it is not known where those begin.
pub fn next_of_subscriber(options: &SubscribeOptions, position: Option<Seq>) -> Option<EventQuery> {
    let mut query = EventQuery::default();
    let from = options.from.or_new();
    query.from = match position {
        Some(seen) => Start::Seq(seen.saturating_add(1)),
        None if from == Start::New || from.last_count().is_some() => return None,
        None => from,
    };
    query.types = options.types.iter().cloned().collect();
    query.filter = options.types.filter().map(String::from);
    Some(query)
}

/// The error for the first of these events that cannot be read. `None` also if the cluster does not say.
pub async fn find_damage(
    admin: &AdminClient<Network>,
    channel: &Name,
    mut next: EventQuery,
) -> Option<Rejection> {
    next.max = Some(NEXT_EVENTS);
    let page = admin.events(channel, &next).await.ok()?.value;
    page.unreadable.first().map(|event| unreadable_event(channel, event))
}

/// The error for a retained event that cannot be read.
pub fn unreadable_event(channel: &Name, event: &UnreadableEvent) -> Rejection {
    let UnreadableEvent { seq, reason, .. } = event;
    let message = format!("event {seq} of channel '{channel}' cannot be read: {reason}");
    Rejection::new(Code::StorageFailed, message).hint(format!(
        "bring back any member that is down; if none has it, run {}; see docs/operate/damage.md",
        advice!(give_up_lost, channel)
    ))
}
