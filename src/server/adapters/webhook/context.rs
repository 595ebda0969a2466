//! What the workers of one tenure share: a client, and access to the replicated state.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, oneshot};

use super::Handle;
use super::limits::FETCH_BYTES_MAX;
use super::message::Published;
use crate::adapters::interface::LocalDialer;
use crate::client::{Client, Puller, SubscribeOptions};
use crate::core::delivery::Cluster;
use crate::core::dispatch::StateView;
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Reply, Target};
use crate::types::{ChannelId, ClusterId, Code, Name, ProxyId, Rejection, Seq, Start, Timestamp};

/// How long verdicts may still travel to the next leader after a tenure.
const LAST_VERDICTS_MAX: Duration = Duration::from_secs(2);

/// What workers need of the replicated state: [`Cluster`] without its type parameters.
pub(super) trait ClusterState: Send + Sync {
    fn time(&self) -> Timestamp;
    /// The attempts that the log has recorded for an event.
    fn recorded_attempts(&self, proxy: ProxyId, seq: Seq) -> u32;
    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool;
    /// The earlier cluster that accepted an event, if this one was restored since.
    fn predecessor(&self, channel: ChannelId, seq: Seq) -> Option<ClusterId>;
    /// An event with the log's time, if its deliveries have another. Its id must outlast `set-time`.
    fn published(&self, channel: ChannelId, seq: Seq) -> Option<Published>;
    /// How a replayed dead letter was first published. `None` for other events.
    fn first_published(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> BoxFuture<'_, Result<Option<Published>, Rejection>>;
    fn propose(&self, command: Command) -> oneshot::Receiver<Result<Reply, Rejection>>;
}

impl<C: Cluster> ClusterState for C {
    fn time(&self) -> Timestamp {
        self.now()
    }

    fn recorded_attempts(&self, proxy: ProxyId, seq: Seq) -> u32 {
        self.read_pair(|machines| machines.attempts(proxy, seq))
    }

    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.read_pair(|machines| machines.is_pending(proxy, seq))
    }

    fn predecessor(&self, channel: ChannelId, seq: Seq) -> Option<ClusterId> {
        self.read(|machine| machine.channel(channel)?.predecessor(seq))
    }

    fn published(&self, channel: ChannelId, seq: Seq) -> Option<Published> {
        self.read_pair(|machines| {
            let machine = Some(machines.of(channel)).filter(|machine| machine.was_time_set())?;
            Some(Published { seq, accepted: machine.channel(channel)?.slot(seq)?.accepted })
        })
    }

    fn first_published(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> BoxFuture<'_, Result<Option<Published>, Rejection>> {
        let replay = self.read(|machine| {
            let channel = machine.channel(channel)?;
            Some((channel.first_seq_of_replay(seq)?, channel.slot(seq)?.key()))
        });
        Box::pin(async move {
            let Some((seq, key)) = replay else { return Ok(None) };
            // A replay shares the payload of the first event, with its time.
            let payload = self.payloads(vec![key]).await.pop().transpose();
            let payload = payload.map_err(|why| Rejection::new(Code::StorageFailed, why))?;
            Ok(payload.map(|payload| Published { seq, accepted: payload.accepted }))
        })
    }

    fn propose(&self, command: Command) -> oneshot::Receiver<Result<Reply, Rejection>> {
        let (sender, reply) = oneshot::channel();
        self.submit(
            SourceId::Webhooks.into(),
            command,
            Box::new(move |outcome| drop(sender.send(outcome))),
        );
        reply
    }
}

/// What the workers of one tenure share.
pub(super) struct Context {
    pub handle: Handle,
    pub state: Box<dyn ClusterState>,
    dialer: LocalDialer,
    /// Connected when the first webhook needs it.
    client: Mutex<Option<Client>>,
}

impl Context {
    pub fn new(mut dialer: LocalDialer, handle: Handle, state: Box<dyn ClusterState>) -> Context {
        // A connection inside the process is silent only while the process is stalled.
        dialer.options.ping_after = Duration::from_secs(10);
        dialer.options.silence_timeout = Duration::from_secs(30);
        Context { handle, state, dialer, client: Mutex::default() }
    }

    pub fn cluster(&self) -> ClusterId {
        self.dialer.options.cluster.unwrap_or(ClusterId(0))
    }

    /// Attaches to a proxy that exists.
    pub async fn attach(&self, channel: &Name, proxy: &Name) -> Result<Puller, Rejection> {
        let options = SubscribeOptions {
            from: Start::EXISTING_ONLY,
            takes_as_is: true,
            credit_bytes: FETCH_BYTES_MAX,
            ..SubscribeOptions::durable(proxy.clone())
        };
        self.client().await?.puller(channel.clone(), options).await
    }

    async fn client(&self) -> Result<Client, Rejection> {
        let mut shared = self.client.lock().await;
        if let Some(client) = shared.as_ref().filter(|client| client.server().is_some()) {
            return Ok(client.clone());
        }
        Ok(shared.insert(self.dialer.connect("").await?).clone())
    }

    pub async fn suspend(&self, proxy: ProxyId) -> Result<(), Rejection> {
        let command = Command::Suspend { target: Target::Proxy(proxy), suspended: true };
        match self.state.propose(command).await {
            Ok(Ok(Reply::Rejected(rejection)) | Err(rejection)) => Err(rejection),
            Ok(Ok(_)) => Ok(()),
            Err(_) => Err(Rejection::new(Code::ShuttingDown, "this node is stopping")),
        }
    }

    /// Closes the client once its verdicts are confirmed, which spares the endpoints some repeats.
    pub async fn close(&self) {
        let Some(client) = self.client.lock().await.take() else { return };
        let _ = tokio::time::timeout(LAST_VERDICTS_MAX, client.idle()).await;
        client.close();
    }
}
