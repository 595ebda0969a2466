//! Faults of multi-cluster scenarios, and their injection.

use std::time::Duration;

use anyhow::Result;
use aqueduct::unstable::env::TokioRuntime;

use super::gaps::longest_gap;
use super::world::World;
use crate::testbed::{Host, Shape};

/// A fault of a multi-cluster scenario.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum GlobalFault {
    /// Kills leaders simultaneously and restarts them.
    Kill(Scope),
    /// Blocks all packets at the gateways.
    Cut { ms: u64 },
    /// Blocks the gateways and meanwhile kills the members' leaders.
    CutAndKill { ms: u64 },
    /// Delays and drops packets at the gateways from now on.
    Spoil { delay_ms: u32, loss: f64 },
    /// Fills the global channel so that it refuses events, and meanwhile kills all leaders.
    Fill { ms: u64 },
    /// All bridges are paused and resumed.
    Reload,
    /// Transfers leadership in every cluster.
    Transfer,
    /// Stops leaders with SIGSTOP until long after they are replaced.
    Hang(Scope),
    /// Kills the members' leaders behind a blocked link, so that the global cluster is not told.
    DeadConnections,
    /// Makes a backlog, and limits the gateways to 256 kbit/s for a time.
    Narrow,
    /// Changes the token, addresses, channels and filter of a member's bridge.
    Change,
}

/// The clusters whose leaders a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Members,
    Global,
    Everywhere,
}

/// How long a killed leader stays away.
const AWAY: Duration = Duration::from_millis(1_500);
/// How long a fault lasts during which events must keep crossing.
const WATCHED: Duration = Duration::from_secs(10);
/// The bytes a second of a narrow link.
const NARROW_RATE: u64 = 32_000;

impl GlobalFault {
    /// Its name in the coverage of a run.
    pub fn key(self) -> &'static str {
        match self {
            GlobalFault::Kill(Scope::Members) => "members_leaders_killed",
            GlobalFault::Kill(Scope::Global) => "global_leader_killed",
            GlobalFault::Kill(Scope::Everywhere) => "all_leaders_killed",
            GlobalFault::Cut { .. } => "links_cut",
            GlobalFault::CutAndKill { .. } => "links_cut_and_leaders_killed",
            GlobalFault::Spoil { .. } => "links_spoilt",
            GlobalFault::Fill { .. } => "global_channel_full",
            GlobalFault::Reload => "bridges_reloaded",
            GlobalFault::Transfer => "leaderships_moved",
            GlobalFault::Hang(Scope::Members) => "members_leaders_hung",
            GlobalFault::Hang(Scope::Global) => "global_leader_hung",
            GlobalFault::Hang(Scope::Everywhere) => "all_leaders_hung",
            GlobalFault::DeadConnections => "connections_dead",
            GlobalFault::Narrow => "links_narrowed",
            GlobalFault::Change => "bridges_changed",
        }
    }

    /// Injects the fault and, if it is temporary, undoes it.
    pub async fn inject(self, world: &mut World) -> Result<()> {
        match self {
            GlobalFault::Kill(place) => kill(world, place).await,
            GlobalFault::Cut { ms } => {
                links(world, |links, from, to| links.block(from, to));
                tokio::time::sleep(Duration::from_millis(ms)).await;
                links(world, |links, from, to| links.unblock(from, to));
                Ok(())
            }
            GlobalFault::CutAndKill { ms } => {
                links(world, |links, from, to| links.block(from, to));
                let killed = kill(world, Scope::Members).await;
                tokio::time::sleep(Duration::from_millis(ms)).await;
                links(world, |links, from, to| links.unblock(from, to));
                killed
            }
            GlobalFault::Spoil { delay_ms, loss } => {
                let shape = Shape { delay_ms, loss, ..Shape::default() };
                links(world, |links, from, to| links.shape(from, to, shape));
                Ok(())
            }
            GlobalFault::Fill { ms } => {
                world.fill_global().await?;
                let killed = kill(world, Scope::Everywhere).await;
                tokio::time::sleep(Duration::from_millis(ms)).await;
                world.unfill_global().await?;
                killed
            }
            GlobalFault::Reload => {
                world.bridges("pause").await?;
                world.bridges("resume").await
            }
            GlobalFault::Transfer => {
                for testbed in world.testbeds_mut() {
                    testbed.transfer(None).await?;
                }
                Ok(())
            }
            GlobalFault::Hang(place) => {
                let leaders = leaders(world, place).await?;
                leaders
                    .iter()
                    .try_for_each(|(cluster, id)| world.testbed_mut(*cluster).pause(&[*id]))?;
                watch(world).await;
                leaders
                    .iter()
                    .try_for_each(|(cluster, id)| world.testbed_mut(*cluster).resume(&[*id]))
            }
            GlobalFault::DeadConnections => leave_dead_connections(world).await,
            GlobalFault::Narrow => {
                world.bridges("pause").await?;
                tokio::time::sleep(WATCHED / 2).await;
                let narrow = Shape { rate: NARROW_RATE, ..Shape::default() };
                links(world, |links, from, to| links.shape(from, to, narrow));
                world.bridges("resume").await?;
                watch(world).await;
                links(world, |links, from, to| links.shape(from, to, Shape::default()));
                Ok(())
            }
            GlobalFault::Change => world.change_bridge().await,
        }
    }
}

/// The leaders at a place, each with the number of its cluster.
async fn leaders(world: &World, place: Scope) -> Result<Vec<(usize, u64)>> {
    let mut leaders = Vec::new();
    for (number, testbed) in world.testbeds().iter().enumerate() {
        let is_global = number == 0;
        if place == Scope::Everywhere || is_global == (place == Scope::Global) {
            leaders.push((number, testbed.leader().await?));
        }
    }
    Ok(leaders)
}

async fn kill(world: &mut World, place: Scope) -> Result<()> {
    let leaders = leaders(world, place).await?;
    for (number, leader) in &leaders {
        world.testbed_mut(*number).kill(&[*leader]).await?;
    }
    tokio::time::sleep(AWAY).await;
    for (number, leader) in leaders {
        world.testbed_mut(number).restart(leader).await?;
    }
    Ok(())
}

async fn leave_dead_connections(world: &mut World) -> Result<()> {
    let leaders = leaders(world, Scope::Members).await?;
    for (number, leader) in &leaders {
        let testbed = world.testbed_mut(*number);
        testbed.network().links().block(testbed.node(*leader)?.host, Host::GATEWAY);
        testbed.kill(&[*leader]).await?;
    }
    watch(world).await;
    for (number, leader) in leaders {
        let testbed = world.testbed_mut(number);
        testbed.network().links().unblock(testbed.node(leader)?.host, Host::GATEWAY);
        testbed.restart(leader).await?;
    }
    Ok(())
}

/// Lets a fault last, and records the longest gap in that time.
async fn watch(world: &mut World) {
    let gap = longest_gap(&TokioRuntime::new(), &world.flows, WATCHED).await;
    world.gaps.push(gap);
}

/// Changes every link between a member's nodes and its gateway.
fn links(world: &World, change: impl Fn(&crate::testbed::Links, Host, Host)) {
    for testbed in world.members() {
        for node in testbed.nodes() {
            let links = testbed.network().links();
            change(links, node.host, Host::GATEWAY);
            change(links, Host::GATEWAY, node.host);
        }
    }
}
