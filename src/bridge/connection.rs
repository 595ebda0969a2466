//! One bridge: contact with the peer, and the legs over it.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::mpsc;
use tracing::debug;

use super::leg::{LegTask, consuming};
use super::source::SourceProxy;
use super::status::{BridgeState, LegBacklog, LegKey, LegState, StatusWriter};
use super::supervisor::{HomeCluster, StandbyPair, propose};
use super::transform::Transform;
use crate::client::{
    AdminClient, AdminError, AdminOptions, Backoff, Client, ConnectionEvent, Options,
    SubscribeOptions,
};
use crate::delivery::Cluster;
use crate::env::Runtime;
use crate::machine::{Bridge, Command};
use crate::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::{
    BridgeId, ClusterId, Code, Direction, Leg, PinnedClusters, Rejection, Start, Subscription,
    Timestamp, TokenDigest, limits,
};

/// Pauses before a bridge or a leg is begun again.
const AGAIN: Backoff = Backoff { initial: Duration::from_millis(50), max: Duration::from_secs(3) };
/// After so long without a server the bridge says why, and goes on trying: twice as long each time, up
/// to eight times. A client gives each of several servers more time by and by, too, for a long way.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const DOUBLINGS_MAX: u32 = 3;

/// How often the peer is told how this cluster is.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How often a bridge that stands by looks at the other's link.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// See [`limits::STANDBY_AFTER_MS`].
const STANDBY_AFTER: Duration = Duration::from_millis(limits::STANDBY_AFTER_MS);

/// A bridge that runs.
pub struct BridgeConnection<N, E, C> {
    pub home: HomeCluster<N, E, C>,
    pub bridge: Bridge,
    pub pair: Option<StandbyPair>,
    pub notes: StatusWriter,
    /// The newest protocol version that its clients offer.
    pub version_max: u16,
}

impl<N: Net, E: Runtime, C: Cluster> BridgeConnection<N, E, C> {
    /// Runs until it is dropped.
    pub async fn run(self) {
        if self.bridge.is_paused() {
            self.notes.link(BridgeState::Paused, None);
            match self.report().await {}
        }
        self.expect_imports();
        let mut attempt = 0;
        loop {
            let patience = CONNECT_WITHIN * (1 << attempt.min(DOUBLINGS_MAX));
            let began = self.home.env.monotonic();
            let ended = match self.bridge.bond() {
                Some(bond) => self.cross(bond, patience).await,
                None => self.meet(patience).await,
            };
            let state = match ended.code {
                Code::WrongCluster => BridgeState::Replaced,
                _ => BridgeState::Connecting,
            };
            let said = match ended.hint.as_str() {
                "" => ended.to_string(),
                hint => format!("{ended}; {hint}"),
            };
            self.notes.link(state, Some(said));
            self.pause(&mut attempt, began + patience).await;
        }
    }

    /// As long as there is no connection, events may wait at the peer that nobody here knows of.
    fn expect_imports(&self) {
        let since = Some(Timestamp(self.home.env.wall().as_micros() as u64));
        let imports = self.bridge.wish().legs.iter().filter(|leg| leg.way == Direction::Import);
        imports.for_each(|leg| {
            self.notes.waiting(&key_of(leg), LegBacklog { since, ..LegBacklog::default() });
        });
    }

    /// Connects to the peer; to whichever cluster is there if there is none to expect.
    async fn peer(
        &self,
        cluster: Option<ClusterId>,
        patience: Duration,
    ) -> Result<Client, Rejection> {
        let wish = self.bridge.wish();
        let mut options = Options::new(wish.servers.clone()).token(wish.token.clone());
        options.name = format!("bridge {} of cluster {}", self.bridge.name(), self.home.cluster);
        (options.cluster, options.connect_timeout) = (cluster, patience);
        self.connect(options).await
    }

    async fn connect(&self, options: Options) -> Result<Client, Rejection> {
        let (net, env) = (self.home.net.clone(), self.home.env.clone());
        Client::connect_at_most(net, env, options, self.version_max).await
    }

    /// The first contact: writes down which cluster is there. The definition has changed then, and the
    /// bridge begins anew.
    async fn meet(&self, patience: Duration) -> Rejection {
        let met = async {
            let peer = self.peer(None, patience).await?;
            let found = peer.server().map(|server| server.cluster);
            let lost = || Rejection::new(Code::NoLeader, "the peer was gone at once");
            let (home, peer) = (self.home.cluster, found.ok_or_else(lost)?);
            if peer == home {
                let message = format!("the peer is this very cluster, {home}");
                return Err(Rejection::new(Code::NotAllowed, message).hint("check the addresses"));
            }
            let (bridge, bond) = (self.bridge.id(), Some(PinnedClusters { home, peer }));
            propose(&self.home.facts, Command::BindBridge { bridge, bond }).await
        };
        if let Err(rejection) = met.await {
            return rejection;
        }
        self.home.look_again();
        // It begins anew before that, unless the definition was changed back at once.
        self.home.env.sleep(AGAIN.max).await;
        Rejection::new(Code::NoLeader, "the bridge is to make its first contact again")
    }

    /// Carries events between the two clusters, until there is no client to one of them any more.
    async fn cross(&self, bond: PinnedClusters, patience: Duration) -> Rejection {
        let PinnedClusters { home, peer } = bond;
        if home != self.home.cluster {
            let message = "this cluster was made of another, which had the bridge";
            return Rejection::new(Code::WrongCluster, message).hint(RESEED);
        }
        let connected = async {
            let here = self.connect(self.home.local.clone());
            Ok::<_, Rejection>((here.await?, self.peer(Some(peer), patience).await?))
        };
        let (here, there) = match connected.await {
            Ok(clients) => clients,
            Err(rejection) if rejection.code == Code::WrongCluster => {
                return rejection.hint(RESEED);
            }
            Err(rejection) => return rejection,
        };
        // A member may be another cluster by now, a copy: what waits at its proxies is not for that one.
        if TokenDigest::of(&self.bridge.wish().token).is_some()
            && let Err(AdminError::Refused(rejection)) = self.describe_to(&self.desk()).await
        {
            return rejection;
        }
        let (local, remote) = (here.observe(), there.observe());
        self.notes.write(|progress| {
            let legs = self.bridge.wish().legs.iter();
            progress.legs = legs.map(|leg| (key_of(leg), LegState::Beginning)).collect();
        });
        self.notes.link(BridgeState::Running, None);
        let legs = self.bridge.wish().legs.iter().map(|leg| self.serve(leg, bond, &here, &there));
        tokio::select! { biased;
            ended = self.watch(remote, local) => ended,
            never = self.report() => match never {},
            _ = join_all(legs) => Rejection::new(Code::ShuttingDown, "its legs have ended"),
        }
    }

    /// Says how the connection to the peer is, until one of the two clients has ended; or until it has been
    /// gone for so long that another bridge is to have the exports, which are held here.
    async fn watch(
        &self,
        mut remote: mpsc::Receiver<ConnectionEvent>,
        mut local: mpsc::Receiver<ConnectionEvent>,
    ) -> Rejection {
        let env = &self.home.env;
        let mut cut: Option<Duration> = None;
        loop {
            let too_long = async {
                match cut.filter(|_| self.pair.is_some_and(|pair| pair.first.is_none())) {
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
                    cut = None;
                    self.notes.link(BridgeState::Running, None);
                }
                Some(ConnectionEvent::Reconnecting { reason, .. }) => {
                    cut = cut.or(Some(env.monotonic()));
                    self.notes.link(BridgeState::Connecting, Some(reason));
                }
                Some(ConnectionEvent::Gap { .. }) => {}
                Some(ConnectionEvent::Closed { reason }) => {
                    return Rejection::new(Code::NoLeader, reason);
                }
                None => return Rejection::new(Code::NoLeader, "the connection has ended"),
            }
        }
    }

    /// Tells the peer how this cluster is, for ever. One that does not want to know is left alone.
    async fn report(&self) -> Infallible {
        let peer = self.desk();
        loop {
            if let Err(error) = self.describe_to(&peer).await {
                debug!(bridge = %self.bridge.name(), %error, "the peer did not hear how this cluster is");
            }
            self.home.env.sleep(REPORT_EVERY).await;
        }
    }

    /// Whom the peer has for administrators.
    fn desk(&self) -> AdminClient<N> {
        let wish = self.bridge.wish();
        let mut options = AdminOptions::new(wish.servers.clone());
        (options.token, options.patience) = (wish.token.clone(), CONNECT_WITHIN);
        options.cluster = self.bridge.bond().map(|bond| bond.peer);
        AdminClient::over(self.home.net.clone(), options).at_most(self.version_max)
    }

    async fn describe_to(&self, peer: &AdminClient<N>) -> Result<(), AdminError> {
        peer.report_cluster(&(self.home.describe)().await).await
    }

    /// Carries the events of one leg, for ever; those of another bridge only while that has no link.
    async fn serve(&self, leg: &Leg, bond: PinnedClusters, here: &Client, there: &Client) {
        let pair = self.pair.filter(|_| leg.way == Direction::Export);
        let Some(first) = pair.and_then(|pair| pair.first) else {
            return self.carry(leg, bond, here, there).await;
        };
        loop {
            self.notes.leg(&key_of(leg), LegState::Standby);
            self.until_gone(first).await;
            self.notes.leg(&key_of(leg), LegState::Beginning);
            tokio::select! { biased;
                () = self.until_back(first) => {}
                () = self.carry(leg, bond, here, there) => {}
            }
        }
    }

    /// Waits until a bridge has had no link for some time.
    async fn until_gone(&self, first: BridgeId) {
        let env = &self.home.env;
        let mut linked = env.monotonic();
        while env.monotonic() < linked + STANDBY_AFTER {
            env.sleep(LOOK_EVERY).await;
            if !self.home.handle.board.is_cut(first) {
                linked = env.monotonic();
            }
        }
    }

    /// Waits until it has one again, or is not to carry anything.
    async fn until_back(&self, first: BridgeId) {
        while self.home.handle.board.is_cut(first) {
            self.home.env.sleep(LOOK_EVERY).await;
        }
    }

    /// Carries the events of one leg, for ever.
    async fn carry(&self, leg: &Leg, bond: PinnedClusters, here: &Client, there: &Client) {
        let PinnedClusters { home, peer } = bond;
        let (source, destination, from, to) = match leg.way {
            Direction::Export => (here, there, home, peer),
            Direction::Import => (there, here, peer, home),
        };
        let wish = self.bridge.wish();
        let pair = self.pair.filter(|_| leg.way == Direction::Export);
        let mut carrier = LegTask {
            key: key_of(leg),
            to: leg.destination().clone(),
            lane: self.bridge.lane_name(leg),
            source: self.source(leg, peer),
            passage: Transform {
                way: leg.way,
                known_as: wish.known_as.clone(),
                beside: pair.and_then(|pair| pair.beside),
                source: from,
                destination: to,
                // With a member's token a cluster speaks for itself alone.
                hops_max: match leg.way {
                    Direction::Export if TokenDigest::of(&wish.token).is_some() => 1,
                    _ => limits::HOPS_MAX,
                },
                dated: false,
                priorities: wish.priorities.clone(),
            },
            suppliers: self.home.suppliers.clone(),
            notes: self.notes.clone(),
        };
        let mut attempt = 0;
        loop {
            let began = self.home.env.monotonic();
            let ended = carrier.run(&self.home.env, source, destination).await;
            match ended.code {
                // One that is made from now on has nothing that was here before.
                Code::UnknownChannel => carrier.source.options.from = Start::All,
                code if !code.retryable() => carrier.source.options.from = Start::New,
                _ => {}
            }
            let said = format!("{} from '{}' to '{}': {ended}", leg.way, leg.source(), carrier.to);
            self.notes.write(|progress| progress.last_error = Some(said.clone()));
            self.notes.leg(&carrier.key, LegState::Blocked(said));
            self.pause(&mut attempt, began).await;
        }
    }

    fn source(&self, leg: &Leg, peer: ClusterId) -> SourceProxy<C> {
        let mut options = SubscribeOptions {
            name: Some(self.bridge.proxy_name(leg)),
            qos: self.bridge.wish().proxy_qos(),
            types: leg.types.clone(),
            ..consuming(leg.way)
        };
        if planted(Bug::WantsAll) {
            options.types = Subscription::default();
        }
        let (facts, bridge) = (self.home.facts.clone(), self.bridge.id());
        SourceProxy { facts, bridge, peer, leg: leg.clone(), options }
    }

    /// Waits before the next attempt: longer, unless the last one went well for a while.
    async fn pause(&self, attempt: &mut u32, began: Duration) {
        let env = &self.home.env;
        if env.monotonic() > began + AGAIN.max {
            *attempt = 0;
        }
        env.sleep(AGAIN.pause(*attempt, env.random())).await;
        *attempt += 1;
    }
}

fn key_of(leg: &Leg) -> LegKey {
    (leg.way, leg.source().clone())
}

const RESEED: &str = "what it has of the events that were carried over is not known: \
    `aqueduct bridge reseed` begins anew";
