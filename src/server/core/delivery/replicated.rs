//! Implements [`Cluster`] for the Raft replica.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Range;

use futures::future::BoxFuture;

use super::cluster::{Changes, Cluster, Done};
use crate::core::consensus::{self, PageError, Prepare, ProposeError, RaftRuntime, Replica};
use crate::core::machine::{Command, Machine};
use crate::core::pager::{Budget, TaskEnd};
use crate::types::{
    ChannelId, ClusterId, EventBytes, Payload, PayloadKey, Rejection, Seq, Tenure, Timestamp,
    limits,
};

impl<E: RaftRuntime> Cluster for Replica<E> {
    type Changes = consensus::Changes;

    fn submit(&self, source: u64, command: Command, done: Done) {
        let done = move |outcome: Result<_, ProposeError>| done(outcome.map_err(Rejection::from));
        Replica::enqueue(self, source, command, Box::new(done));
    }

    fn submit_together(&self, submit: impl FnOnce()) {
        self.enqueue_together(submit);
    }

    fn page_budget(&self) -> Budget {
        Budget { records_max: self.records_max(), cached_bytes: self.cached_bytes_max() }
    }

    fn refuse_for_memory(&self, command: &Command) -> Option<Rejection> {
        Replica::refuse_for_memory(self, command)
    }

    fn load_page(&self, channel: ChannelId, seq: Seq) -> BoxFuture<'_, TaskEnd> {
        Box::pin(async move {
            Replica::load_page(self, channel, seq).await.map_or_else(failed, |()| TaskEnd::Done)
        })
    }

    fn read_page(&self, channel: ChannelId, seq: Seq) -> BoxFuture<'_, TaskEnd> {
        let found = |page: Option<_>| {
            page.map_or(TaskEnd::Done, |(id, records)| TaskEnd::Read(id, records))
        };
        Box::pin(
            async move { Replica::read_page(self, channel, seq).await.map_or_else(failed, found) },
        )
    }

    fn first_of_key<'a>(
        &'a self,
        channel: ChannelId,
        key: &'a str,
        range: Range<Seq>,
    ) -> BoxFuture<'a, Result<Option<(Seq, EventBytes)>, Rejection>> {
        Box::pin(async move { self.keys().first(channel, key, range).await })
    }

    fn key_version<'a>(
        &'a self,
        channel: ChannelId,
        key: &'a str,
        end: Seq,
    ) -> BoxFuture<'a, Result<Seq, Rejection>> {
        Box::pin(async move { self.keys().version(channel, key, end).await })
    }

    fn are_lost(&self, keys: Vec<PayloadKey>) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.lost_payloads(keys.clone())
                .await
                .is_some_and(|lost| keys.iter().all(|key| lost.contains(key)))
        })
    }

    fn before_handover(&self, prepare: Prepare) {
        self.preparation().register(prepare);
    }

    fn cluster_id(&self) -> ClusterId {
        Replica::cluster_id(self)
    }

    fn is_congested(&self) -> bool {
        self.waiting_bytes() > limits::POLL_WAITING_BYTES_MAX
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        Replica::read(self, read)
    }

    fn wall(&self) -> Timestamp {
        Replica::wall(self)
    }

    fn client_addresses(&self) -> Vec<String> {
        self.members().into_iter().map(|info| info.member.client_addr).collect()
    }

    fn now(&self) -> Timestamp {
        Replica::now(self)
    }

    fn tenure(&self) -> Option<Tenure> {
        self.leadership().peek().tenure
    }

    fn was_handed_over(&self) -> bool {
        self.leadership().peek().handed_over
    }

    fn leader_patience_ms(&self) -> u64 {
        self.times().patience().as_millis().try_into().unwrap_or(u64::MAX)
    }

    fn tenure_after(&self, seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send {
        let mut leadership = self.leadership();
        async move {
            match leadership.wait_for(|now| now.tenure != seen).await {
                Some(now) => now.tenure,
                None if seen.is_some() => None,
                // The replica has stopped: there will be no tenure.
                None => std::future::pending().await,
            }
        }
    }

    async fn confirm(&self) -> Result<(), Rejection> {
        self.linearize().await.map(|_| ()).map_err(Rejection::from)
    }

    fn not_serving(&self) -> Rejection {
        ProposeError::NotLeader { leader: self.leadership().peek().leader }.into()
    }

    fn changes(&self) -> consensus::Changes {
        Replica::changes(self)
    }

    fn cached_payload(&self, key: PayloadKey) -> Option<Payload> {
        Replica::cached_payload(self, key)
    }

    async fn payloads(&self, keys: Vec<PayloadKey>) -> Vec<Result<Payload, String>> {
        let loaded = Replica::payloads(self, keys).await;
        loaded.into_iter().map(|payload| payload.map_err(|error| error.to_string())).collect()
    }
}

impl Changes for consensus::Changes {
    async fn next(&mut self) -> Option<BTreeSet<ChannelId>> {
        let channels = consensus::Changes::next(self).await;
        (!channels.is_empty()).then_some(channels)
    }
}

fn failed(error: PageError) -> TaskEnd {
    match error {
        PageError::Unreadable(_) => TaskEnd::Unreadable,
        PageError::Unavailable(_) => TaskEnd::Unavailable,
        PageError::Refused(_) => TaskEnd::Refused,
    }
}
