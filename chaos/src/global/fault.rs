//! Faults of multi-cluster scenarios, and their injection.

use std::time::Duration;

use anyhow::Result;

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
        }
    }
}

async fn kill(world: &mut World, place: Scope) -> Result<()> {
    let mut killed = Vec::new();
    for (number, testbed) in world.testbeds_mut().enumerate() {
        let is_global = number == 0;
        if place == Scope::Everywhere || is_global == (place == Scope::Global) {
            killed.push((number, testbed.leader().await?));
        }
    }
    for (number, testbed) in world.testbeds_mut().enumerate() {
        for (_, leader) in killed.iter().filter(|(of, _)| *of == number) {
            testbed.kill(&[*leader]).await?;
        }
    }
    tokio::time::sleep(AWAY).await;
    for (number, testbed) in world.testbeds_mut().enumerate() {
        for (_, leader) in killed.iter().filter(|(of, _)| *of == number) {
            testbed.restart(*leader).await?;
        }
    }
    Ok(())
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
