//! Tracks a node that clears its damaged data and rejoins under a new id.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::network::Host;
use super::registry::{NodeInfo, State};
use super::testbed::Testbed;

/// Timeout for a rejoin. The evaluation applies the actual limit.
const REJOINED_WITHIN: Duration = Duration::from_secs(120);

impl Testbed {
    /// Kills and restarts the process that has or had the id `node`. Returns false if it was not
    /// running.
    pub async fn start_over(&mut self, node: u64) -> Result<bool> {
        let host = self.registry().successor(node)?.host;
        self.start_over_at(host).await
    }

    /// Waits until the former `node` is a voter under a new id. Returns that id and the time at
    /// which it reported ready, which it does as soon as it votes.
    pub async fn rejoined(&mut self, node: u64) -> Result<(u64, Instant)> {
        let host = self.registry().successor(node)?.host;
        let settled = |at: &NodeInfo| {
            let another = at.state == State::Ready && at.id != node;
            another || !at.state.is_running()
        };
        let new = self.settled(host, settled).await?;
        if new.state != State::Ready {
            bail!("what was node {node} {} instead of joining anew", new.state);
        }
        let votes = |id: u64, role: &str| id == new.id && matches!(role, "leader" | "follower");
        let what = format!("node {}, which was node {node}, votes", new.id);
        self.until(&what, |status| {
            status.nodes.iter().any(|node| votes(node.id.0, node.role.as_str()))
        })
        .await?;
        Ok((new.id, new.ready_at.unwrap_or_else(Instant::now)))
    }

    /// Starts damaged nodes that are not running and waits until all nodes are ready. With `rejoin
    /// = "auto"` nothing else is needed.
    pub async fn all_ready(&mut self) -> Result<()> {
        for node in self.nodes().iter().filter(|node| !node.state.is_running()) {
            self.launch_at(node.host)?;
        }
        for node in self.nodes() {
            self.settled(node.host, |at| at.state == State::Ready).await?;
        }
        Ok(())
    }

    async fn settled(&self, host: Host, settled: impl Fn(&NodeInfo) -> bool) -> Result<NodeInfo> {
        let at = |nodes: &[NodeInfo]| nodes.iter().find(|node| node.host == host).cloned();
        let is_settled = |nodes: &[NodeInfo]| at(nodes).is_some_and(|node| settled(&node));
        let what = format!("the node at host {} is whole again", host.0);
        let nodes = self.registry().until(&what, REJOINED_WITHIN, is_settled).await?;
        match at(&nodes) {
            Some(node) => Ok(node),
            None => bail!("there is no host {}", host.0),
        }
    }
}
