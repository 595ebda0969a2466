//! Cluster queries and membership changes through the admin service.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use aqueduct::client::AdminError;
use aqueduct::types::NodeId;
use aqueduct::wire::admin::ClusterStatus;
use tokio::process::Command;

use super::registry::{Admin, NodeInfo, State};
use super::testbed::Testbed;
use crate::history::What;

/// The name of the testbed's admin clients.
const NAME: &str = "bed";
/// How long an admin request is retried.
const PATIENCE: Duration = Duration::from_secs(5);
/// Timeout for the cluster to have a leader, or all of its members.
pub const SOON: Duration = Duration::from_secs(60);
/// Polling interval.
const PAUSE: Duration = Duration::from_millis(50);

impl Testbed {
    /// Client addresses of all nodes, running or not.
    pub fn servers(&self) -> Vec<String> {
        let scheme = if self.options().tls { "tls://" } else { "" };
        self.nodes().iter().map(|node| format!("{scheme}{}", node.client_addr)).collect()
    }

    /// An admin client that uses any ready node.
    pub fn admin(&self) -> Admin {
        self.admin_within(PATIENCE)
    }

    fn admin_within(&self, patience: Duration) -> Admin {
        let ready = |node: &&NodeInfo| node.state == State::Ready && !node.paused;
        self.registry().admin(NAME, self.nodes().iter().filter(ready), patience)
    }

    /// An admin client that uses only this node.
    pub fn admin_at(&self, id: u64) -> Result<Admin> {
        Ok(self.registry().admin(NAME, [&self.node(id)?], PATIENCE))
    }

    /// Runs a command of `aqueduct` against this cluster.
    pub async fn command(&self, words: &[&str]) -> Result<()> {
        let mut command = Command::new(&self.options().binary);
        command.args(words).arg("--servers").arg(self.servers().join(",")).kill_on_drop(true);
        if let Some(file) = self.ca_file() {
            command.arg("--ca-file").arg(file);
        }
        if let Ok(sign_in) = self.sign_in() {
            command.arg("--token-file").arg(&sign_in.root_token_file);
        }
        let done = command.output().await.context("run a command")?;
        if !done.status.success() {
            let said = String::from_utf8_lossy(&done.stderr);
            bail!("aqueduct {}: {}", words.join(" "), said.trim());
        }
        Ok(())
    }

    /// The node that leads, as a linearizable status says; waits for one.
    pub async fn leader(&self) -> Result<u64> {
        let status = self.until("there is a leader", |status| status.leader.is_some()).await?;
        status.leader.map(|leader| leader.0).context("a status without a leader")
    }

    /// Waits until `count` nodes vote and answer.
    pub async fn voters(&self, count: usize) -> Result<ClusterStatus> {
        let votes = |status: &ClusterStatus| {
            let roles = status.nodes.iter().map(|node| node.role.as_str());
            roles.filter(|role| matches!(*role, "leader" | "follower")).count() == count
        };
        self.until(&format!("{count} nodes vote"), votes).await
    }

    /// Waits until the status satisfies `wanted`.
    pub async fn until(
        &self,
        what: &str,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus> {
        let deadline = Instant::now() + SOON;
        let mut last = String::from("nobody was asked");
        while Instant::now() < deadline {
            match self.admin().status(false).await {
                Ok(answer) if wanted(&answer.value) => return Ok(answer.value),
                Ok(answer) => last = format!("the status is {:?}", answer.value.nodes),
                Err(error) => last = error.to_string(),
            }
            tokio::time::sleep(PAUSE).await;
        }
        bail!("not within {SOON:?}: {what}; {last}")
    }

    /// Audits the cluster, and returns a record for each node that has answered.
    pub async fn state_hashes(&self) -> Result<Vec<What>> {
        // The leader waits longer than `PATIENCE` for a member that is behind.
        let audit = self.admin_within(SOON).audit().await.context("audit the nodes")?.value;
        let mut hashes = Vec::new();
        for node in audit.nodes {
            let Some(hash) = node.hash else { continue };
            let hash = u64::from_str_radix(&hash, 16).context("read a state hash")?;
            let ledger_ok = node.ledger_ok;
            hashes.push(What::StateHash { node: node.id.0, index: audit.index, hash, ledger_ok });
        }
        Ok(hashes)
    }

    /// Transfers leadership to a node, or to the best candidate. Returns the new leader.
    pub async fn transfer(&self, to: Option<u64>) -> Result<u64> {
        let answer = self.admin().transfer(to.map(NodeId)).await?;
        Ok(answer.value.leader.0)
    }

    /// Takes a node out of the cluster; its process, if there is one, ends by itself.
    pub async fn remove(&self, id: u64) -> Result<()> {
        self.until_out(id, || async { self.admin().remove(NodeId(id)).await.map(drop) }).await
    }

    /// Asks a node to leave; its process ends by itself.
    pub async fn leave(&self, id: u64) -> Result<()> {
        let admin = self.admin_at(id)?;
        self.until_out(id, || async { admin.leave().await.map(drop) }).await
    }

    /// Repeats a request until the node is no longer a member. A reply may be lost, or say that an
    /// earlier attempt succeeded.
    async fn until_out<Asked>(&self, id: u64, ask: impl Fn() -> Asked) -> Result<()>
    where
        Asked: Future<Output = Result<(), AdminError>>,
    {
        let deadline = Instant::now() + SOON;
        loop {
            let Err(error) = ask().await else { return self.mark_removed(id) };
            let members = self.admin().cluster().await.map(|answer| answer.value.members);
            if members.is_ok_and(|members| members.iter().all(|member| member.id.0 != id)) {
                return self.mark_removed(id);
            }
            if Instant::now() > deadline {
                return Err(error).with_context(|| format!("take node {id} out"));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
