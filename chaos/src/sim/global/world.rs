//! Sets up the simulated clusters and the bridges between them.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, Options};
use aqueduct::transport::Net;
use aqueduct::types::{
    BridgeSpec, BridgeUpdate, Code, Direction, Leg, Name, QosKey, Rejection, Subscription,
    TypePattern,
};
use aqueduct::unstable::bridge::BridgeStatus;
use aqueduct::unstable::machine::{Bridge, Command, Machine, Target};

use super::plan::{EventSelection, Member, Plan};
use crate::global::traffic::RARE;
use crate::sim::cluster::{Cluster, until};
use crate::sim::env::{SharedRng, SimEnv};
use crate::sim::net::Fabric;
use crate::sim::recorder::SimRecorder;
use crate::sim::site::Site;
use crate::sim::unique::{self, SubjectMode, UniqueJobs};

/// The name of every member's bridge.
const BRIDGE: &str = "up";
/// How long preparations may take.
const SETUP_MAX: Duration = Duration::from_secs(20);

/// The simulated clusters and their bridges. The global cluster is the first.
#[derive(Clone)]
pub struct World {
    pub clusters: Vec<Cluster>,
    /// As they were defined, by member.
    bridges: Vec<Bridge>,
    /// The unique jobs of the first member, and their copies in the global cluster.
    pub unique: Option<[Arc<UniqueJobs>; 2]>,
}

/// What a cluster is called.
pub fn name(number: usize) -> String {
    if number == 0 { "global".into() } else { format!("m{number}") }
}

impl World {
    /// Bootstraps all clusters and waits until their bridges forward events.
    ///
    /// # Errors
    /// Describes the step that failed.
    pub async fn found(plan: &Plan, scribe: &SimRecorder) -> Result<World, String> {
        let chance = SharedRng::new(plan.seed);
        let fabric = Fabric::new(chance.clone(), plan.weather);
        fabric.publish(&name(0));
        let mut clusters = Vec::new();
        for (number, member) in plan.clusters.iter().enumerate() {
            let (name, fabric) = (name(number), fabric.clone());
            let (site, scribe) = (Site::of(number, &name), scribe.of(&name));
            let cluster = Cluster::new(site, &member.cluster, fabric, chance.clone(), scribe);
            if !cluster.found().await {
                return Err(format!("cluster {name} was not founded: {}", cluster.describe()));
            }
            clusters.push(cluster);
        }
        let mut world = World { clusters, bridges: Vec::new(), unique: None };
        world.check_isolation().await?;
        if let Some(mode) = plan.unique {
            world.begin_unique(mode, scribe).await.map_err(|error| error.to_string())?;
        }
        for (cluster, member) in world.clusters.iter().zip(&plan.clusters) {
            let channel = cluster.slots().into_iter().find_map(|slot| {
                cluster
                    .replica(slot)?
                    .read(|machine| Some(machine.channel_by_name(&Name::default_channel())?.id()))
            });
            let settings = vec![(QosKey::MAX_QUEUE_LENGTH, Some(member.queue))];
            if let Some(channel) = channel.filter(|_| member.queue > 0) {
                let command = Command::ChangeQos { target: Target::Channel(channel), settings };
                cluster
                    .propose_until_answered(command, SETUP_MAX)
                    .await
                    .map_err(|error| error.to_string())?;
            }
        }
        for (number, member) in plan.clusters.iter().enumerate().skip(1) {
            let bridge = world.define_bridge(number, member).await?;
            world.bridges.push(bridge);
        }
        let joined = || (1..world.clusters.len()).all(|number| world.imports_wait(number));
        if !until(SETUP_MAX, joined).await {
            return Err("the bridges do not reach the global cluster".into());
        }
        if let Some([source, _]) = &world.unique {
            source.supply().await.map_err(|error| error.to_string())?;
        }
        Ok(world)
    }

    async fn begin_unique(
        &mut self,
        mode: SubjectMode,
        scribe: &SimRecorder,
    ) -> anyhow::Result<()> {
        let net = |cluster: &Cluster| cluster.fabric().host(cluster.site().host("c-unique"));
        let source = UniqueJobs::begin(&self.clusters[1], scribe, mode, net).await?;
        let destination = UniqueJobs::begin(&self.clusters[0], scribe, mode, net).await?;
        self.unique = Some([source, destination]);
        Ok(())
    }

    /// Verifies that members can reach the global cluster, and that no other cross-cluster
    /// connection is possible.
    async fn check_isolation(&self) -> Result<(), String> {
        let [global, one, other, ..] = &self.clusters[..] else { return Ok(()) };
        for (from, to, wanted) in [(one, global, true), (one, other, false), (global, one, false)] {
            let net = from.fabric().host(from.site().node(1));
            let addr = to.site().addr(1);
            if net.dial(&addr).await.is_ok() != wanted {
                return Err(format!("{addr} is {}", if wanted { "out of reach" } else { "open" }));
            }
        }
        Ok(())
    }

    async fn define_bridge(&self, number: usize, member: &Member) -> Result<Bridge, String> {
        let leg = |way, selections| {
            let patterns: Vec<TypePattern> = match selections {
                EventSelection::Nothing => return None,
                EventSelection::Rare => RARE.parse().into_iter().collect(),
                EventSelection::Everything => Vec::new(),
            };
            let (local, remote) = (Name::default_channel(), Name::default_channel());
            Some(Leg { way, local, remote, types: Subscription::from_iter(patterns) })
        };
        let legs = [leg(Direction::Export, member.exports), leg(Direction::Import, member.imports)];
        let jobs = Name::new(unique::CHANNEL).ok().filter(|_| number == 1 && self.unique.is_some());
        let jobs = jobs.map(|name| Leg {
            way: Direction::Export,
            local: name.clone(),
            remote: name,
            types: Subscription::default(),
        });
        let wish = BridgeSpec {
            tag: number as u64,
            servers: self.clusters[0].servers(),
            legs: legs.into_iter().flatten().chain(jobs).collect(),
            ..BridgeSpec::default()
        };
        let name = Name::new(BRIDGE).map_err(|error| error.to_string())?;
        let command = Command::DefineBridge { name: name.clone(), wish: Box::new(wish) };
        let cluster = &self.clusters[number];
        match cluster.propose_until_answered(command, SETUP_MAX).await {
            Err(rejection) if rejection.code != Code::BridgeExists => {
                return Err(rejection.to_string());
            }
            _ => {}
        }
        let leader = cluster.leader().and_then(|slot| cluster.replica(slot));
        let bridge =
            leader.and_then(|leader| leader.read(|machine| machine.bridge(&name).cloned()));
        bridge.ok_or_else(|| "a bridge vanished".into())
    }

    /// The bridge of a member, as it was defined.
    pub fn bridge(&self, number: usize) -> &Bridge {
        &self.bridges[number - 1]
    }

    /// The status of a member's bridge, if known.
    pub fn progress(&self, number: usize) -> Option<BridgeStatus> {
        self.clusters[number].bridge_progress(self.bridge(number).id())
    }

    /// Whether the global cluster now retains new events for this importing member.
    fn imports_wait(&self, number: usize) -> bool {
        let bridge = self.bridge(number);
        let global = &self.clusters[0];
        let Some(leader) = global.leader().and_then(|slot| global.replica(slot)) else {
            return false;
        };
        bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Import).all(|leg| {
            let proxy = bridge.proxy_name(leg);
            leader.read(|machine| {
                machine.channel_by_name(leg.source()).is_some_and(|at| at.proxy(&proxy).is_some())
            })
        })
    }

    /// Pauses or resumes the bridge of a member, however long that takes.
    pub async fn pause(&self, number: usize, paused: bool) {
        let bridge = self.bridge(number).id();
        let command = Command::PauseBridge { bridge, paused };
        let _ = self.clusters[number].propose_until_answered(command, SETUP_MAX).await;
    }

    /// Gives a member's bridge a token and an order of addresses that depend on `choice`. Returns
    /// whether that succeeded.
    pub async fn change_bridge(&self, number: usize, choice: u64) -> bool {
        let mut servers = self.clusters[0].servers();
        let first = choice as usize % servers.len();
        servers.rotate_left(first);
        let mut update = Box::<BridgeUpdate>::default();
        update.servers = Some(servers);
        update.token = Some(format!("token-{choice}"));
        let command = Command::UpdateBridge { bridge: self.bridge(number).id(), update };
        self.clusters[number].propose_until_answered(command, SETUP_MAX).await.is_ok()
    }

    /// Removes a member's import proxy. Returns whether that succeeded.
    pub async fn remove_import_proxy(&self, number: usize) -> bool {
        let member = &self.clusters[number];
        let is_bound = |facts: &Machine| {
            let bridge = facts.bridges().next()?;
            bridge.spec().legs.iter().find_map(|leg| bridge.import_binding(leg)?.proxy)
        };
        let known =
            member.slots().into_iter().filter_map(|slot| member.replica(slot)?.read(is_bound));
        let Some(proxy) = known.max() else { return false };
        self.clusters[0]
            .propose_until_answered(Command::DeleteProxy { proxy }, SETUP_MAX)
            .await
            .is_ok()
    }

    /// A client of a cluster.
    pub async fn client(&self, number: usize, by: &str) -> Result<Client, Rejection> {
        let cluster = &self.clusters[number];
        let net = cluster.fabric().host(cluster.site().host(&format!("c-{by}")));
        let options = Options::new(cluster.servers()).name(by);
        Client::connect_with(net, self.env(), options).await
    }

    /// The runtime of tasks that belong to no cluster.
    pub fn env(&self) -> SimEnv {
        SimEnv::new(self.clusters[0].chance().clone(), 0, 0)
    }
}
