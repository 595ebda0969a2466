//! Lists the consumers of all sessions. The driver answers in pages, so that deliveries go on
//! between them.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::handle::{Handle, QueuedInput};
use super::request::{ConsumerId, SessionId};
use crate::types::{ChannelId, ProxyId};

/// The consumers, or the proxies and their events, that the driver visits for one page.
pub(super) const PAGE_ITEMS: usize = 20_000;

/// What a consumer receives from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConsumerSource {
    Proxy(ProxyId),
    /// It is a plain subscriber of this channel.
    Channel(ChannelId),
}

/// The consumers of one session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SessionConsumers {
    pub count: u64,
    /// The events in flight at all of them.
    pub in_flight: u64,
    /// The first of them by handle, each with its events in flight.
    pub listed: BTreeMap<u32, (ConsumerSource, u64)>,
}

/// A part of a listing, and where the next part begins.
#[derive(Debug)]
pub(super) struct Page<T, Next> {
    pub items: Vec<(ConsumerId, T)>,
    pub next: Option<Next>,
}

impl Handle {
    /// The consumers of each session that has any, with up to `listed_max` of them listed. Empty on
    /// a node that does not serve.
    pub(crate) async fn consumers(
        &self,
        listed_max: usize,
    ) -> BTreeMap<SessionId, SessionConsumers> {
        let mut sessions = BTreeMap::<SessionId, SessionConsumers>::new();
        let first = ConsumerId { session: SessionId(0), handle: 0 };
        self.each_item(first, QueuedInput::Consumers, |consumer, source| {
            let session = sessions.entry(consumer.session).or_default();
            session.count += 1;
            if session.listed.len() < listed_max {
                session.listed.insert(consumer.handle, (source, 0));
            }
        })
        .await;
        self.each_item(ProxyId(0), QueuedInput::InFlight, |consumer, events| {
            let Some(session) = sessions.get_mut(&consumer.session) else { return };
            session.in_flight += events;
            session.listed.entry(consumer.handle).and_modify(|(_, held)| *held = events);
        })
        .await;
        sessions
    }

    /// Passes the items of all pages from `first` on to `visit`.
    async fn each_item<T, Next>(
        &self,
        first: Next,
        input: fn(Next, oneshot::Sender<Page<T, Next>>) -> QueuedInput,
        mut visit: impl FnMut(ConsumerId, T),
    ) {
        let mut next = Some(first);
        while let Some(from) = next {
            let (answer, page) = oneshot::channel();
            self.enqueue(input(from, answer)).await;
            let Ok(page) = page.await else { return };
            page.items.into_iter().for_each(|(consumer, item)| visit(consumer, item));
            next = page.next;
        }
    }
}
