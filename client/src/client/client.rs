//! [`Client`], and the guards that tie the lifetime of the connection and its consumers to handles.

use std::fmt;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::conversation::{Conversation, Key, Mode, Settlements, Verdict};
use super::driver::Driver;
use super::settle_tokens::Queued;
use super::shared::{Shared, State};
use super::switch;
use super::{
    ConnectionEvent, DeliveryToken, KnownMembers, Options, PublishOptions, Publisher, PullSupplier,
    Puller, SubscribeOptions, Subscriber,
};
use crate::runtime::{Runtime, TokioRuntime};
use crate::transport::{Net, Network};
use crate::types::{ClusterId, Code, Name, Rejection, Seq};
use crate::wire::Welcome;

/// A connection to a cluster that reconnects automatically.
///
/// Cheap to clone. The connection closes when the last clone and the last publisher, subscriber,
/// puller and settler are dropped, so flush them first or call [`Client::idle`].
#[derive(Clone)]
pub struct Client {
    pub(super) client_guard: Arc<ClientGuard>,
}

/// Ends the client when the last handle is dropped.
pub(super) struct ClientGuard {
    pub shared: Arc<Shared>,
    check_servers: switch::Check,
    /// For queues. It connects at its first request.
    #[cfg(feature = "admin")]
    admin: parking_lot::Mutex<super::queue::Admin>,
}

impl Drop for ClientGuard {
    fn drop(&mut self) {
        self.shared.end();
    }
}

/// Logs the start and the end of each outage, and not the attempts in between.
async fn log_outages(mut events: mpsc::Receiver<ConnectionEvent>) {
    let mut is_connected = true;
    while let Some(event) = events.recv().await {
        match event {
            ConnectionEvent::Reconnecting { reason, .. } if is_connected => {
                is_connected = false;
                tracing::warn!(?reason, "the connection to the cluster is lost; reconnecting");
            }
            ConnectionEvent::Connected { server, .. } if !is_connected => {
                is_connected = true;
                tracing::info!(?server, "connected to the cluster again");
            }
            _ => {}
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("cluster", &self.cluster()).finish_non_exhaustive()
    }
}

/// Connection events buffered per observer.
const OBSERVED_MAX: usize = 256;

impl Client {
    /// Connects as the scheme of each address says, and over TCP without one. Certificates must come
    /// from the system's CAs. For another CA, pass a [`Network`] to [`Client::connect_with`]. Must be
    /// called inside a tokio runtime.
    ///
    /// # Errors
    /// See [`Client::connect_with`].
    pub async fn connect(options: Options) -> Result<Client, Rejection> {
        Client::connect_with(Network::default(), TokioRuntime::new(), options).await
    }

    /// Connects over the given network and runtime. Returns once a server has accepted the
    /// handshake.
    ///
    /// # Errors
    /// - `unauthorized`, `wrong_cluster` or `version_mismatch` if the cluster refuses the client.
    /// - `unauthorized` if TLS fails at a server, as for an unknown CA, and no other one answers.
    /// - `unauthorized` if the token's file or function fails.
    /// - `no_leader` if no server accepts it within [`Options::connect_timeout`].
    /// - `bad_request` if [`Options::servers`] is empty, or has no address that can be dialled.
    pub async fn connect_with<N: Net, E: Runtime>(
        net: N,
        env: E,
        options: Options,
    ) -> Result<Client, Rejection> {
        if options.servers.is_empty() {
            return Err(Rejection::new(Code::BadRequest, "there is no server to connect to")
                .hint("name one with --servers or AQUEDUCT_SERVERS"));
        }
        let began = env.monotonic();
        if let Some(source) = &options.token_source {
            source.fetch(&env, options.connect_timeout).await?;
        }
        let members =
            options.members.clone().unwrap_or_else(|| KnownMembers::new(&options.servers));
        let logs_outages = options.logs_outages;
        let clock = env.clone();
        let conversation = Conversation::new(options.clone(), env.random(), began);
        let shared = Arc::new(Shared::new(conversation, Box::new(move || clock.monotonic())));
        let check_servers = switch::checker(net.clone(), env.clone(), options.clone());
        #[cfg(feature = "admin")]
        let admin = super::queue::admin_for(net.clone(), &options).knowing(members.clone()).into();
        let driver = Driver { net, env: env.clone(), options, members, shared: shared.clone() };
        env.spawn(driver.run());
        let guard = ClientGuard {
            shared,
            check_servers,
            #[cfg(feature = "admin")]
            admin,
        };
        let client = Client { client_guard: Arc::new(guard) };
        client.connected().await?;
        if logs_outages {
            env.spawn(log_outages(client.observe()));
        }
        Ok(client)
    }

    #[cfg(feature = "admin")]
    pub(super) fn admin(&self) -> super::queue::Admin {
        self.client_guard.admin.lock().clone()
    }

    /// Waits for the first successful handshake.
    async fn connected(&self) -> Result<(), Rejection> {
        let shared = &self.client_guard.shared;
        let outcome = shared.wait(&shared.changed, |state| match state.conversation.ended() {
            Some(rejection) => Some(Err(rejection.clone())),
            None => state.ever_connected.then_some(Ok(())),
        });
        outcome.await
    }

    /// Moves the client to other addresses of its cluster, which may name another adapter, such as
    /// `quic://node1`. They are dialled with the client's network and token.
    ///
    /// Every address is tried first, while the present connection goes on working. If one accepts
    /// the client and none refuses it for good, the client closes that connection, forgets the old
    /// addresses and those it has learned, and reconnects. As after any reconnect, lanes and consumers
    /// resume, no event is accepted twice, and unsettled deliveries are repeated. Whatever is sent
    /// after the call has returned goes to the new addresses, or to members learned through them.
    ///
    /// # Errors
    /// After an error the client still has its connection and its old addresses.
    /// - `bad_request` if there is no address, or one cannot be dialled by this program.
    /// - `wrong_cluster`, `unauthorized`, `not_allowed` or `version_mismatch` if one of the servers
    ///   refuses the client, or its certificate is not accepted.
    /// - `no_leader` if none accepts the client within [`Options::connect_timeout`].
    pub async fn switch_to<S: Into<String>>(
        &self,
        servers: impl IntoIterator<Item = S>,
    ) -> Result<(), Rejection> {
        let servers: Vec<String> = servers.into_iter().map(Into::into).collect();
        let ClientGuard { shared, check_servers, .. } = &*self.client_guard;
        let ended = shared.lock().conversation.ended().cloned();
        ended.map_or(Ok(()), Err)?;
        check_servers(servers.clone(), self.cluster()).await?;
        #[cfg(feature = "admin")]
        {
            let mut admin = self.client_guard.admin.lock();
            *admin = admin.moved_to(servers.clone());
        }
        shared.lock().next_servers = Some(servers);
        shared.wake.notify_one();
        let moved = shared.wait(&shared.changed, |state| match state.conversation.ended() {
            Some(rejection) => Some(Err(rejection.clone())),
            None => state.next_servers.is_none().then_some(Ok(())),
        });
        moved.await
    }

    /// Opens a lane on `channel` and returns its publisher. `options` can be just a
    /// [`LaneChoice`](super::LaneChoice).
    ///
    /// # Errors
    /// The cluster's rejection, such as `unknown_channel`, `unknown_lane` or `too_many_lanes`, or
    /// `no_leader` if there is no answer within [`PublishOptions::deadline`].
    pub async fn publisher(
        &self,
        channel: Name,
        options: impl Into<PublishOptions>,
    ) -> Result<Publisher, Rejection> {
        Publisher::open(self.client_guard.clone(), channel, options.into()).await
    }

    /// Opens a lane on `channel` that the cluster polls for events.
    ///
    /// # Errors
    /// As [`Client::publisher`].
    pub async fn pull_supplier(
        &self,
        channel: Name,
        options: impl Into<PublishOptions>,
    ) -> Result<PullSupplier, Rejection> {
        let options = PublishOptions { polled: true, ..options.into() };
        self.publisher(channel, options).await.map(PullSupplier::new)
    }

    /// Attaches a consumer that receives the events of `channel` as they arrive.
    ///
    /// # Errors
    /// The cluster's rejection, such as `unknown_channel`, `too_many_proxies`, or `proxy_exists` if
    /// the durable consumer exists with other settings. `no_leader` if there is no answer within
    /// [`SubscribeOptions::deadline`].
    pub async fn subscribe(
        &self,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Subscriber, Rejection> {
        Subscriber::open(self.client_guard.clone(), channel, options).await
    }

    /// Attaches a consumer that receives the events of `channel` only when it fetches them.
    ///
    /// # Errors
    /// As [`Client::subscribe`].
    pub async fn puller(
        &self,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Puller, Rejection> {
        Puller::open(self.client_guard.clone(), channel, options).await
    }

    /// Settles a delivery by its token, whichever client received it, and waits for the commit.
    ///
    /// An ack counts however late it is, because the work was done. Any other verdict applies only
    /// to the delivery that the token names, so it cannot affect a consumer that has received the
    /// event since.
    ///
    /// # Errors
    /// The cluster's rejection, such as `unknown_proxy`, which is also the answer to a token from
    /// before a restore or recovery. `lease_ended` or `already_settled` if the verdict changed
    /// nothing, as after a seek.
    pub async fn settle_token(
        &self,
        token: DeliveryToken,
        verdict: Verdict,
    ) -> Result<Settlements, Rejection> {
        verdict.check()?;
        let queue = |conversation: &mut Conversation| conversation.settle_elsewhere(token, verdict);
        Ok(Queued::new(&self.client_guard.shared, queue).confirmed().await?.0)
    }

    /// The handshake answer of the connected server, or `None` while disconnected.
    pub fn server(&self) -> Option<Welcome> {
        self.client_guard.shared.lock().conversation.welcome().copied()
    }

    /// The id of the cluster that the client is, or was last, connected to.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.client_guard.shared.lock().conversation.cluster()
    }

    /// Returns a stream of future connection events. A receiver that falls behind misses some.
    pub fn observe(&self) -> mpsc::Receiver<ConnectionEvent> {
        self.client_guard.shared.lock().observe(OBSERVED_MAX)
    }

    /// Waits until every published event has an outcome and every verdict is confirmed, or the
    /// client is closed. Events wait at most until their deadline; verdicts wait for a leader
    /// without limit.
    pub async fn idle(&self) {
        let shared = &self.client_guard.shared;
        let ready = |state: &mut State| {
            let over = state.conversation.is_idle() || state.conversation.ended().is_some();
            over.then_some(())
        };
        shared.wait(&shared.changed, ready).await;
    }

    /// Whether the client was closed, or the cluster has refused it for good.
    pub fn is_closed(&self) -> bool {
        self.client_guard.shared.lock().conversation.ended().is_some()
    }

    /// Closes the client and all its handles at once. Unanswered events that were already sent end
    /// as [unknown](super::PublishError::Unknown).
    pub fn close(&self) {
        self.client_guard.shared.end();
    }
}

/// Keeps a consumer registered in the conversation, and releases it on drop.
pub(super) struct Attachment {
    pub client_guard: Arc<ClientGuard>,
    pub key: Key,
    pub notify: Arc<tokio::sync::Notify>,
}

impl Attachment {
    /// Attaches a consumer, which may continue after the event `seen`, and waits for the server's
    /// confirmation.
    pub async fn open(
        client_guard: Arc<ClientGuard>,
        channel: Name,
        options: SubscribeOptions,
        mode: Mode,
        seen: Option<Seq>,
    ) -> Result<Attachment, Rejection> {
        let (key, notify) = {
            let shared = &client_guard.shared;
            let mut state = shared.lock();
            let key = state.conversation.subscribe(channel, options, mode, shared.now());
            if let (Some(seen), Some(consumer)) = (seen, state.conversation.consumer(key)) {
                consumer.resume_after(seen);
            }
            (key, state.register(key))
        };
        let attachment = Attachment { client_guard, key, notify };
        attachment.client_guard.shared.wake.notify_one();
        attachment
            .wait(|consumer| match consumer.failed() {
                Some(rejection) => Some(Err(rejection.clone())),
                None => consumer.ever_attached().then_some(Ok(())),
            })
            .await?;
        Ok(attachment)
    }

    /// Stops deliveries. Verdicts can still be given, and guarded leases are still renewed.
    pub fn leave(&self) {
        let shared = &self.client_guard.shared;
        shared.lock().conversation.leave_consumer(self.key);
        shared.wake.notify_one();
    }

    /// Detaches, and waits until the server confirms it or the connection is lost.
    pub async fn detach_and_wait(&self) {
        self.leave();
        let has_left = |state: &mut State| state.conversation.has_left(self.key).then_some(());
        self.client_guard.shared.wait(&self.notify, has_left).await;
    }

    /// Waits until the verdicts are confirmed, or given up at the consumer's deadline.
    ///
    /// # Errors
    /// The reason why some were lost during the wait.
    pub async fn finish_settling(&self) -> Result<(), Rejection> {
        let shared = &self.client_guard.shared;
        let refused = shared.lock().conversation.consumer(self.key).map(|consumer| {
            consumer.limit_settling(shared.now());
            consumer.settling.totals().refused
        });
        shared.wake.notify_one();
        let finished = self.wait(|consumer| {
            if !consumer.settling.is_idle() {
                return consumer.failed().cloned().map(Err);
            }
            let totals = consumer.settling.totals();
            let lost = totals.last_refusal.clone().filter(|_| Some(totals.refused) > refused);
            Some(lost.map_or(Ok(()), Err))
        });
        finished.await
    }

    /// Waits until `ready` returns a value for the consumer.
    pub async fn wait<T>(
        &self,
        mut ready: impl FnMut(&mut super::conversation::Consumer) -> Option<T>,
    ) -> T {
        let key = self.key;
        let shared = &self.client_guard.shared;
        let answer = shared.wait(&self.notify, |state| ready(state.conversation.consumer(key)?));
        answer.await
    }
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attachment").field("consumer", &self.key.0).finish_non_exhaustive()
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        let shared = &self.client_guard.shared;
        let mut state = shared.lock();
        state.conversation.release_consumer(self.key);
        state.forget(self.key);
        drop(state);
        shared.wake.notify_one();
    }
}
