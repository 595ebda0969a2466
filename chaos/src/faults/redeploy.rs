//! Restarts nodes as an orchestrator does: in any order, at any free address, behind names that follow
//! late, and sometimes on an empty volume. It never changes the membership itself.

use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::target::Target;
use super::{FaultContext, FaultState, Inject, NEMESIS};
use crate::history::What;
use crate::testbed::{Host, State, Testbed};

/// The longest pause before the start of a node, and the longest delay of its name after that.
const LATE_MS: u64 = 1_500;
/// Addresses beyond one for each node. They are few, so that addresses pass from node to node.
const SPARE_ADDRESSES: usize = 2;
/// How long nodes that pass `/readyz` may take to print their ready lines, and to name the members.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Stops nodes and starts them again. All nodes are ready before and after it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Redeploy {
    pub how: How,
    pub whom: Target,
}

/// What becomes of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum How {
    /// They are killed, and keep their volumes.
    Move,
    /// They are killed, and lose their volumes. Half of them are killed again while they join.
    Wipe,
    /// Each is stopped in order as soon as the one before passes `/readyz`.
    Roll,
}

impl Inject for Redeploy {
    fn name(&self) -> String {
        format!("redeploy({:?} {})", self.how, self.whom).to_lowercase()
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (!testbed.options().orchestrated).then(|| "an orchestrated testbed".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        take_stock(scene).await?;
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        if self.how != How::Roll {
            scene.testbed.kill(&targets).await?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let mut stopped = Vec::new();
        for id in begun.targets.iter().copied() {
            let host = scene.testbed.node(id)?.host;
            if self.how == How::Roll {
                scene.testbed.terminate(&[id]).await?;
                start(scene, vec![host]).await?;
                until_ready(scene, &[host]).await?;
                continue;
            }
            if self.how == How::Wipe {
                scene.testbed.erase(id).await?;
                scene.record(What::Wiped { node: id });
            }
            stopped.push(host);
        }
        start(scene, stopped.clone()).await?;
        for host in stopped {
            if self.how == How::Wipe && scene.rng.bool() {
                sleep(Duration::from_millis(scene.rng.u64(..2 * LATE_MS))).await;
                scene.testbed.start_over_at(host).await?;
            }
        }
        take_stock(scene).await.map(|()| String::new())
    }
}

/// Starts the nodes of an orchestrated testbed for the first time, and waits until all are ready.
pub async fn deploy(scene: &mut FaultContext<'_>) -> Result<()> {
    start(scene, hosts(scene)).await?;
    take_stock(scene).await
}

/// Waits until all nodes are ready, and records their clusters and the members.
pub async fn take_stock(scene: &FaultContext<'_>) -> Result<()> {
    let waited = until_ready(scene, &hosts(scene)).await;
    // From the disks, because a second cluster may never become ready.
    for node in scene.testbed.nodes() {
        if let Some(found) = aqueduct::unstable::storage::peek(&node.data_dir)? {
            let (node, cluster) = (found.node.0, found.cluster.to_string());
            scene.record(What::Identity { node, cluster });
        }
    }
    waited?;
    let registry = scene.testbed.registry();
    let said = registry.until("all nodes say that they are ready", ANSWER_WITHIN, |nodes| {
        nodes.iter().all(|node| node.state == State::Ready)
    });
    let nodes = said.await?;
    let members = registry.admin(NEMESIS, &nodes, ANSWER_WITHIN).cluster().await?.into();
    let nodes = nodes.iter().map(|node| node.id).collect();
    scene.record(What::AllReady { nodes, members });
    Ok(())
}

fn hosts(scene: &FaultContext<'_>) -> Vec<Host> {
    scene.testbed.nodes().iter().map(|node| node.host).collect()
}

/// A node that does not become ready fails the run, and does not just leave it unknown.
async fn until_ready(scene: &FaultContext<'_>, hosts: &[Host]) -> Result<()> {
    scene.testbed.until_ready(hosts).await.inspect_err(|error| {
        scene.record(What::Violated { invariant: "recovers".into(), detail: format!("{error:#}") });
    })
}

/// Gives stopped nodes their addresses, and starts them without waiting.
async fn start(scene: &mut FaultContext<'_>, mut hosts: Vec<Host>) -> Result<()> {
    let nodes = scene.testbed.nodes();
    let mut free: Vec<u8> = (1..).take(nodes.len() + SPARE_ADDRESSES).collect();
    free.retain(|place| nodes.iter().all(|n| n.place != *place || hosts.contains(&n.host)));
    scene.rng.shuffle(&mut free);
    scene.rng.shuffle(&mut hosts);
    for (host, place) in hosts.into_iter().zip(free) {
        let [pause, delay] = [(); 2].map(|()| Duration::from_millis(scene.rng.u64(..LATE_MS)));
        let stale = scene.rng.bool();
        sleep(pause).await;
        scene.testbed.launch_in(host, place, delay, stale).await?;
        let moved = nodes.iter().any(|n| n.host == host && n.life > 0 && n.place != place);
        let name = if stale { "is stale" } else { "is unknown" };
        let text = format!("host {} starts at .{place}; its name {name} for {delay:?}", host.0);
        scene.record(What::Note { key: "new_addresses".into(), count: moved.into(), text });
    }
    Ok(())
}
