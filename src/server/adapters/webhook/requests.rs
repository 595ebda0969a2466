//! The open requests of one webhook, and its idle connections.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::connection::Connection;
use super::endpoint::Endpoint;
use super::limits::IDLE_TIME_MAX;
use super::message::Message;
use super::outcome::Outcome;
use crate::client::LeaseGuard;
use crate::types::Seq;

/// A request that has ended.
pub(super) struct Finished {
    pub message: Message,
    pub outcome: Outcome,
    pub took: Duration,
}

/// Dropping it ends the requests and closes the connections.
#[derive(Default)]
pub(super) struct Requests {
    open: FuturesUnordered<BoxFuture<'static, (Finished, Option<Connection>)>>,
    seqs: BTreeSet<Seq>,
    bytes: usize,
    /// With the time of their last use, oldest first.
    idle: VecDeque<(Instant, Connection)>,
}

impl Requests {
    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The bytes of the open requests.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The events that are being posted.
    pub fn seqs(&self) -> &BTreeSet<Seq> {
        &self.seqs
    }

    /// Starts a request, which holds `lease` until it ends.
    pub fn start(
        &mut self,
        endpoint: Arc<Endpoint>,
        message: Message,
        time_limit: Duration,
        lease: Arc<LeaseGuard>,
    ) {
        self.seqs.insert(message.seq);
        self.bytes += message.size();
        self.idle.retain(|(_, connection)| !connection.is_closed());
        let idle = self.idle.pop_back().map(|(_, connection)| connection);
        self.open.push(Box::pin(async move {
            let started = Instant::now();
            let (outcome, connection) = endpoint.post(&message, idle, time_limit).await;
            drop(lease);
            (Finished { message, outcome, took: started.elapsed() }, connection)
        }));
    }

    /// Drives the requests until one ends. `None` if none is open. Cancel-safe.
    pub async fn next(&mut self) -> Option<Finished> {
        let (finished, connection) = self.open.next().await?;
        self.seqs.remove(&finished.message.seq);
        self.bytes -= finished.message.size();
        self.idle.extend(connection.map(|connection| (Instant::now(), connection)));
        Some(finished)
    }

    /// Closes the idle connections that are too old, or beyond `connections_max` together with the
    /// open ones. Returns when the next will be too old.
    pub fn trim(&mut self, connections_max: usize, now: Instant) -> Option<Instant> {
        loop {
            let expires = self.idle.front()?.0 + IDLE_TIME_MAX;
            if expires > now && self.idle.len() + self.open.len() <= connections_max {
                return Some(expires);
            }
            self.idle.pop_front();
        }
    }
}
