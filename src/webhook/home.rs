//! The webhooks' own cluster: the client that they consume with, and the facts that they need.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, oneshot};

use super::Handle;
use super::limits::FETCH_BYTES_MAX;
use super::message::Published;
use crate::client::{Client, Options, Puller, SubscribeOptions};
use crate::delivery::Cluster;
use crate::dispatch::StateView;
use crate::env::TokioRuntime;
use crate::machine::{Command, Reply, Target};
use crate::transport::Network;
use crate::types::{ChannelId, ClusterId, Code, Name, ProxyId, Rejection, Seq, Start, Timestamp};

/// The intake's source id for commands of webhooks, distinct from those of bridges, sessions, proxies
/// and the admin service.
const SOURCE: u64 = u64::MAX - 3;
/// How long verdicts may still travel to the next leader after a tenure.
const LAST_VERDICTS_MAX: Duration = Duration::from_secs(2);

/// The parts of their node that webhooks use.
#[derive(Clone)]
pub struct Home {
    net: Network,
    options: Options,
    version_max: u16,
    pub(super) handle: Handle,
}

impl Home {
    /// Webhooks will connect over `net` with `options`, which must name the cluster and let them
    /// consume from every channel. They offer no protocol version above `version_max`.
    pub fn new(net: Network, options: Options, version_max: u16, handle: Handle) -> Home {
        // A connection inside the process is silent only while the process is stalled.
        let (ping_after, silence_timeout) = (Duration::from_secs(10), Duration::from_secs(30));
        let options = Options { ping_after, silence_timeout, ..options.name("webhook") };
        Home { net, options, version_max, handle }
    }

    pub(super) fn cluster(&self) -> ClusterId {
        self.options.cluster.unwrap_or(ClusterId(0))
    }
}

/// What workers need of the replicated state: [`Cluster`] without its type parameters.
pub(super) trait Facts: Send + Sync {
    fn time(&self) -> Timestamp;
    /// The attempts that the log has recorded for an event.
    fn recorded_attempts(&self, proxy: ProxyId, seq: Seq) -> u32;
    /// How a replayed dead letter was first published. `None` for other events.
    fn first_published(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> BoxFuture<'_, Result<Option<Published>, Rejection>>;
    fn propose(&self, command: Command) -> oneshot::Receiver<Result<Reply, Rejection>>;
}

impl<C: Cluster> Facts for C {
    fn time(&self) -> Timestamp {
        self.now()
    }

    fn recorded_attempts(&self, proxy: ProxyId, seq: Seq) -> u32 {
        self.see(|machines| machines.attempts(proxy, seq))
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
        self.submit(SOURCE, command, Box::new(move |outcome| drop(sender.send(outcome))));
        reply
    }
}

/// What the workers of one tenure share.
pub(super) struct Context {
    pub home: Home,
    pub facts: Box<dyn Facts>,
    /// Connected when the first webhook needs it.
    client: Mutex<Option<Client>>,
}

impl Context {
    pub fn new(home: Home, facts: Box<dyn Facts>) -> Context {
        Context { home, facts, client: Mutex::default() }
    }

    /// Attaches to a proxy that exists.
    pub async fn attach(&self, channel: &Name, proxy: &Name) -> Result<Puller, Rejection> {
        let options = SubscribeOptions {
            // No proxy can be created with this start, so one that was just deleted stays deleted.
            from: Start::Seq(Seq::MAX),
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
        let Home { net, options, version_max, .. } = self.home.clone();
        let client =
            Client::connect_at_most(net, TokioRuntime::new(), options, version_max).await?;
        Ok(shared.insert(client).clone())
    }

    pub async fn suspend(&self, proxy: ProxyId) -> Result<(), Rejection> {
        let command = Command::Suspend { target: Target::Proxy(proxy), suspended: true };
        match self.facts.propose(command).await {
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
