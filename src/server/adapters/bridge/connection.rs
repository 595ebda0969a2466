//! One running bridge: connects to both clusters, runs the legs, and reports to the peer.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{Notify, mpsc};

use super::leg::{LegTask, MayRelay, subscribe_options};
use super::source::SourceProxy;
use super::status::{BridgeState, LegBacklog, LegKey, LegState, StatusWriter};
use super::supervisor::{self, StandbyPair, propose};
use super::transform::Transform;
use super::{ask_peer, members};
use crate::client::{
    AdminClient, AdminError, Backoff, Client, ConnectionEvent, Options, SubscribeOptions,
};
use crate::core::delivery::Cluster;
use crate::core::machine::{Bridge, Command, Machine};
use crate::support::env::Runtime;
use crate::support::log::debug;
use crate::support::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::{
    BridgeId, ClusterId, Code, Direction, Leg, Name, PinnedClusters, Rejection, Start,
    Subscription, Timestamp, TokenDigest, advice, limits,
};
use crate::wire::admin::PeerLegs;
use aqueduct_client::unstable::KnownMembers;

/// The pauses before a bridge or a leg is restarted.
const BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(50), max: Duration::from_secs(3) };
/// The first time limit for connecting, after which the bridge reports the error and retries. It
/// doubles up to eightfold, because on a slow link the client needs several rounds to raise its
/// time limit for each server.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const DOUBLINGS_MAX: u32 = 3;

/// How often this cluster's status is reported to the peer.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How often the peer is asked for the ledgers of the imports.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// How often a standby checks the primary's connection, and a held bridge the hold.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// See [`limits::STANDBY_AFTER_MS`].
const STANDBY_AFTER: Duration = Duration::from_millis(limits::STANDBY_AFTER_MS);

/// A running bridge.
pub struct BridgeConnection<N: Net, E, C> {
    pub node: supervisor::Options<N, E, C>,
    pub bridge: Bridge,
    /// The peer's addresses as they are dialled.
    pub servers: Vec<String>,
    /// The members of the peer, which all clients of the bridge share.
    pub members: KnownMembers,
    pub peer_admin: Arc<AdminClient<N>>,
    /// Signalled when an import has attached to its proxy, which may be new.
    pub attached: Arc<Notify>,
    pub pair: Option<StandbyPair>,
    pub status: StatusWriter,
}

impl<N: Net, E: Runtime, C: Cluster> BridgeConnection<N, E, C> {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        let node = (&self.node.cluster, &self.node.env);
        tokio::select! { biased;
            () = self.keep_connected() => {}
            never = members::record(node, &self.bridge, &self.members) => match never {},
        }
    }

    async fn keep_connected(&self) {
        self.start_import_lag();
        self.wait_for_release().await;
        if self.bridge.is_paused() {
            self.status.link(BridgeState::Paused, None);
            // The report of a copy would replace the original's at the peer, or bind its token.
            if self.bridge.pinned_clusters().is_some_and(|bond| bond.home != self.node.cluster_id) {
                return std::future::pending().await;
            }
            match self.report().await {}
        }
        let mut attempt = 0;
        loop {
            let patience = CONNECT_WITHIN * (1 << attempt.min(DOUBLINGS_MAX));
            let began = self.node.env.monotonic();
            let ended = match self.bridge.pinned_clusters() {
                Some(bond) => self.forward(bond, patience).await,
                None => self.first_contact(patience).await,
            };
            let state = match ended.code {
                Code::WrongCluster => BridgeState::Replaced,
                _ => BridgeState::Connecting,
            };
            let message = match ended.hint.as_str() {
                "" => ended.to_string(),
                hint => format!("{ended}; {hint}"),
            };
            self.status.link(state, Some(message));
            self.pause(&mut attempt, began + patience).await;
        }
    }

    /// Dials nobody while the cluster is held.
    async fn wait_for_release(&self) {
        let check = || self.node.cluster.read(Machine::check_released);
        let Err(held) = check() else { return };
        match self.bridge.is_paused() {
            true => self.status.link(BridgeState::Paused, None),
            false => self.status.link(BridgeState::Connecting, Some(held.message)),
        }
        while check().is_err() {
            self.node.env.sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts the lag clock of the imports: until there is a connection, events may be waiting at
    /// the peer.
    fn start_import_lag(&self) {
        let since = Some(Timestamp(self.node.env.wall().as_micros() as u64));
        let imports = self.bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Import);
        imports.for_each(|leg| {
            self.status.waiting(&key_of(leg), LegBacklog { since, ..LegBacklog::default() });
        });
    }

    /// Connects to the peer. If `cluster` is `None`, any cluster is accepted.
    async fn peer(
        &self,
        cluster: Option<ClusterId>,
        patience: Duration,
    ) -> Result<Client, Rejection> {
        let spec = self.bridge.spec();
        let mut options = Options::new(self.servers.clone()).token(spec.token.clone());
        options.name = format!("bridge {} of cluster {}", self.bridge.name(), self.node.cluster_id);
        (options.cluster, options.connect_timeout) = (cluster, patience);
        self.connect(&self.node.net, options, self.members.clone()).await
    }

    async fn connect(
        &self,
        net: &N,
        options: Options,
        members: KnownMembers,
    ) -> Result<Client, Rejection> {
        let options = Options { members: Some(members), ..options.of_node(self.node.version_max) };
        Client::connect_with(net.clone(), self.node.env.clone(), options).await
    }

    /// Makes the first contact and pins both cluster ids. That changes the definition, so the
    /// supervisor restarts the bridge.
    async fn first_contact(&self, patience: Duration) -> Rejection {
        let met = async {
            let peer = self.peer(None, patience).await?;
            let found = peer.server().map(|server| server.cluster);
            let lost = || {
                Rejection::new(Code::NoLeader, "the peer disconnected right after the handshake")
            };
            let (home, peer) = (self.node.cluster_id, found.ok_or_else(lost)?);
            if peer == home {
                let message = format!("the peer's addresses lead to this cluster itself, {home}");
                return Err(Rejection::new(Code::NotAllowed, message).hint("check the addresses"));
            }
            let (bridge, bond) = (self.bridge.id(), Some(PinnedClusters { home, peer }));
            propose(&self.node.cluster, Command::BindBridge { bridge, bond }).await
        };
        if let Err(rejection) = met.await {
            return rejection;
        }
        self.node.handle.notify_changed();
        // The restart comes before this sleep ends, unless the bridge was reseeded at once.
        self.node.env.sleep(BACKOFF.max).await;
        Rejection::new(Code::NoLeader, "the bridge must repeat its first contact")
    }

    /// Forwards events between the pinned clusters until one of the two clients ends.
    async fn forward(&self, bond: PinnedClusters, patience: Duration) -> Rejection {
        let PinnedClusters { home, peer } = bond;
        if home != self.node.cluster_id {
            let message = "this cluster is a copy of the one that defined the bridge";
            return Rejection::new(Code::WrongCluster, message).hint(RESEED_HINT);
        }
        let local_client =
            self.connect(&self.node.local_net, self.node.local.clone(), KnownMembers::default());
        // This cluster may be a copy of the member that the token is bound to, and must not consume
        // that member's events. The peer checks the binding when it gets a report.
        let admitted = async {
            if self.is_member()
                && let Err(AdminError::Refused(rejection)) = self.send_report().await
            {
                return Err(rejection);
            }
            self.known_as().await
        };
        let connected =
            tokio::try_join!(biased; local_client, self.peer(Some(peer), patience), admitted);
        let (local_client, peer_client, known_as) = match connected {
            Ok(clients) => clients,
            Err(rejection) if rejection.code == Code::WrongCluster => {
                return rejection.hint(RESEED_HINT);
            }
            Err(rejection) => return rejection,
        };
        let (local, remote) = (local_client.observe(), peer_client.observe());
        for leg in &self.bridge.spec().legs {
            self.status.leg(&key_of(leg), LegState::Beginning);
        }
        self.status.link(BridgeState::Running, None);
        let legs = self.bridge.spec().legs.iter().map(|leg| {
            self.supervise_leg(leg, (bond, known_as.as_ref()), &local_client, &peer_client)
        });
        tokio::select! { biased;
            ended = self.watch(remote, local) => ended,
            never = self.report() => match never {},
            _ = join_all(legs) => Rejection::new(Code::ShuttingDown, "all legs of the bridge have ended"),
        }
    }

    /// Tracks the connection's state until one of the two clients ends. A primary also gives up
    /// after a long disconnection, to release the exports for its standby.
    async fn watch(
        &self,
        mut remote: mpsc::Receiver<ConnectionEvent>,
        mut local: mpsc::Receiver<ConnectionEvent>,
    ) -> Rejection {
        let env = &self.node.env;
        let mut disconnected_at: Option<Duration> = None;
        loop {
            let too_long = async {
                match disconnected_at
                    .filter(|_| self.pair.is_some_and(|pair| pair.primary.is_none()))
                {
                    Some(since) => {
                        env.sleep((since + STANDBY_AFTER).saturating_sub(env.monotonic())).await;
                    }
                    None => std::future::pending().await,
                }
            };
            let event = tokio::select! { biased;
                event = remote.recv() => event,
                () = too_long => {
                    let message = format!("no connection for {STANDBY_AFTER:?}");
                    return Rejection::new(Code::NoLeader, message);
                }
                event = local.recv() => match event {
                    Some(ConnectionEvent::Closed { .. }) | None => event,
                    Some(_) => continue,
                },
            };
            match event {
                Some(ConnectionEvent::Connected { .. }) => {
                    disconnected_at = None;
                    self.status.link(BridgeState::Running, None);
                }
                Some(ConnectionEvent::Reconnecting { reason, .. }) => {
                    disconnected_at = disconnected_at.or(Some(env.monotonic()));
                    self.status.link(BridgeState::Connecting, Some(reason));
                }
                Some(ConnectionEvent::Gap { .. }) => {}
                Some(ConnectionEvent::Closed { reason }) => {
                    return Rejection::new(Code::NoLeader, reason);
                }
                None => return Rejection::new(Code::NoLeader, "the connection has ended"),
            }
        }
    }

    /// Whether the bridge has the token of a member cluster.
    fn is_member(&self) -> bool {
        TokenDigest::of(&self.bridge.spec().token).is_some()
    }

    /// The name by which events address this cluster: the given one, or else that of its token. An import that
    /// ran without it would pass over those events for good.
    async fn known_as(&self) -> Result<Option<Name>, Rejection> {
        let spec = self.bridge.spec();
        let imports = spec.legs.iter().any(|leg| leg.way == Direction::Import);
        if spec.known_as.is_some() || !imports || !self.is_member() {
            return Ok(spec.known_as.clone());
        }
        Ok(standing_at_peer(&self.peer_admin).await?.member)
    }

    /// Reports this cluster's status to the peer at intervals, and asks it about the imports more
    /// often. Failures are only logged.
    async fn report(&self) -> Infallible {
        let env = &self.node.env;
        let mut next_report = Duration::ZERO;
        loop {
            if env.monotonic() >= next_report {
                if let Err(error) = self.send_report().await {
                    debug!(bridge = %self.bridge.name(), %error, "the status report to the peer failed");
                }
                next_report = env.monotonic() + REPORT_EVERY;
            }
            if let Err(error) = self.follow_imports().await {
                debug!(bridge = %self.bridge.name(), %error, "the peer has not reported the imports");
            }
            tokio::select! { biased;
                () = self.attached.notified() => {}
                () = env.sleep(ASK_EVERY) => {}
            }
        }
    }

    async fn send_report(&self) -> Result<(), AdminError> {
        self.peer_admin.report_cluster(&(self.node.describe)().await).await
    }

    /// Records the ledgers of the imports, and sends the changes of their proxies.
    async fn follow_imports(&self) -> Result<(), AdminError> {
        let legs = &self.bridge.spec().legs;
        // In a copy of the cluster that defined the bridge, the proxies belong to the original.
        let is_ours =
            self.bridge.pinned_clusters().is_some_and(|bond| bond.home == self.node.cluster_id);
        if !is_ours || legs.iter().all(|leg| leg.way == Direction::Export) {
            return Ok(());
        }
        let importer = (!self.bridge.is_paused()).then_some(self.node.cluster_id);
        let answer = ask_peer(&self.peer_admin, &self.node.cluster, &self.bridge, importer).await?;
        for (leg, at_peer) in legs.iter().zip(answer.legs) {
            let Some(ledger) = at_peer.ledger else { continue };
            self.status.ledger(&leg.remote, ledger);
            if let Some(other) = at_peer.other_importer {
                let message = format!(
                    "cluster {other} has imported '{}' through the same proxy, and the events \
                     that it took are missing here; one cluster is a copy of the other: run {} \
                     in the copy",
                    leg.remote,
                    advice!(bridge_pause, self.bridge.name())
                );
                self.status.shared_proxy(&key_of(leg), message);
            }
            if let Some(refusal) = at_peer.refusal {
                self.status
                    .fail(format!("the import of '{}' was not changed: {refusal}", leg.remote));
            }
        }
        Ok(())
    }

    /// Asks the peer whether this member may pass on the events of other clusters.
    fn may_relay(&self) -> MayRelay {
        let peer = self.peer_admin.clone();
        Box::new(move || {
            let peer = peer.clone();
            Box::pin(async move { standing_at_peer(&peer).await.map(|answer| answer.may_relay) })
        })
    }

    /// Runs one leg for ever. A standby runs an export only while the primary is disconnected.
    async fn supervise_leg(
        &self,
        leg: &Leg,
        identity: (PinnedClusters, Option<&Name>),
        local_client: &Client,
        peer_client: &Client,
    ) {
        let pair = self.pair.filter(|_| leg.way == Direction::Export);
        let Some(primary) = pair.and_then(|pair| pair.primary) else {
            return self.run_leg(leg, identity, local_client, peer_client).await;
        };
        loop {
            self.status.leg(&key_of(leg), LegState::Standby);
            self.wait_disconnected(primary).await;
            self.status.leg(&key_of(leg), LegState::Beginning);
            tokio::select! { biased;
                () = self.wait_reconnected(primary) => {}
                () = self.run_leg(leg, identity, local_client, peer_client) => {}
            }
        }
    }

    /// Waits until the primary has been disconnected for [`STANDBY_AFTER`].
    async fn wait_disconnected(&self, primary: BridgeId) {
        let env = &self.node.env;
        let mut linked = env.monotonic();
        while env.monotonic() < linked + STANDBY_AFTER {
            env.sleep(POLL_INTERVAL).await;
            if !self.node.handle.board.is_disconnected(primary) {
                linked = env.monotonic();
            }
        }
    }

    /// Waits until the primary is connected again, paused or removed.
    async fn wait_reconnected(&self, primary: BridgeId) {
        while self.node.handle.board.is_disconnected(primary) {
            self.node.env.sleep(POLL_INTERVAL).await;
        }
    }

    /// Forwards the events of one leg, restarting it after every failure.
    async fn run_leg(
        &self,
        leg: &Leg,
        (bond, known_as): (PinnedClusters, Option<&Name>),
        local_client: &Client,
        peer_client: &Client,
    ) {
        let PinnedClusters { home, peer } = bond;
        let (source, destination, from, to) = match leg.way {
            Direction::Export => (local_client, peer_client, home, peer),
            Direction::Import => (peer_client, local_client, peer, home),
        };
        let spec = self.bridge.spec();
        let pair = self.pair.filter(|_| leg.way == Direction::Export);
        let mut task = LegTask {
            key: key_of(leg),
            to: leg.destination().clone(),
            lane: self.bridge.lane_name(leg),
            source: self.source(leg, peer),
            transform: Transform {
                way: leg.way,
                known_as: known_as.cloned(),
                beside: pair.and_then(|pair| pair.other_peer),
                source: from,
                destination: to,
                hops_max: limits::HOPS_MAX,
                origin: None,
                event_bytes_max: 0,
                priorities: spec.priorities.clone(),
            },
            may_relay: (leg.way == Direction::Export && self.is_member()).then(|| self.may_relay()),
            attached: self.attached.clone(),
            suppliers: self.node.suppliers.clone(),
            status: self.status.clone(),
        };
        let mut attempt = 0;
        loop {
            let began = self.node.env.monotonic();
            let ended = task.run(&self.node.env, source, destination).await;
            match ended.code {
                // A channel created later holds only new events, so all of them are wanted.
                Code::UnknownChannel => task.source.options.from = Start::All,
                code if !code.retryable() => task.source.options.from = Start::New,
                _ => {}
            }
            let message = format!("{} from '{}' to '{}': {ended}", leg.way, leg.source(), task.to);
            self.status.leg(&task.key, LegState::Blocked(message));
            self.pause(&mut attempt, began).await;
        }
    }

    fn source(&self, leg: &Leg, peer: ClusterId) -> SourceProxy<C> {
        let mut options = SubscribeOptions {
            name: Some(self.bridge.proxy_name(leg)),
            qos: self.bridge.spec().proxy_qos(),
            types: leg.types.clone(),
            ..subscribe_options(leg.way)
        };
        if planted(Bug::WantsAll) {
            options.types = Subscription::default();
        }
        let (cluster, bridge) = (self.node.cluster.clone(), self.bridge.id());
        SourceProxy { cluster, bridge, peer, leg: leg.clone(), options }
    }

    /// Waits before the next attempt. The backoff is reset if the last attempt ran for a while.
    async fn pause(&self, attempt: &mut u32, began: Duration) {
        let env = &self.node.env;
        if env.monotonic() > began + BACKOFF.max {
            *attempt = 0;
        }
        env.sleep(BACKOFF.pause(*attempt, env.random())).await;
        *attempt += 1;
    }
}

/// Asks the peer what it knows of this cluster.
async fn standing_at_peer<N: Net>(peer: &AdminClient<N>) -> Result<PeerLegs, Rejection> {
    match peer.peer_legs(Vec::new(), None).await {
        Ok(answer) => Ok(answer.value),
        Err(AdminError::Refused(why)) => Err(why),
        Err(error) => Err(Rejection::new(Code::NoLeader, error.to_string())),
    }
}

fn key_of(leg: &Leg) -> LegKey {
    (leg.way, leg.source().clone())
}

const RESEED_HINT: &str = concat!(
    "it is unknown which of the forwarded events that cluster has; run ",
    advice!(bridge_reseed),
    " to start over with it"
);
