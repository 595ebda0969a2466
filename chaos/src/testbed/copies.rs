//! Processes that run on a copy of a node's directory. They are not in the registry.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tokio::process::{Child, Command};

use super::testbed::Testbed;
use super::{process, readiness};

/// A running copy. Killed when dropped.
pub struct NodeCopy {
    /// The id of its original.
    pub id: u64,
    client_addr: String,
    http_addr: String,
    binary: PathBuf,
    log: PathBuf,
    child: Child,
}

impl Testbed {
    /// Starts a process on `dir`, with the settings of node `id` and other ports on its host.
    pub fn launch_copy(&mut self, id: u64, dir: &Path) -> Result<NodeCopy> {
        let original = self.node(id)?;
        let (ip, _) = original.http_addr.rsplit_once(':').context("an address without a port")?;
        let [client_addr, peer, admin, http_addr] =
            [7410, 7411, 7412, 7413].map(|port| format!("{ip}:{port}"));
        let options = self.options();
        let rejoin = if options.rejoins { "auto" } else { "manual" };
        let settings = format!(
            "data_dir = {dir:?}\nlisten = {client_addr:?}\npeer = {peer:?}\nadmin = {admin:?}\n\
             http = {http_addr:?}\nrejoin = {rejoin:?}\n{}",
            options.node_config
        );
        let config = original.log.with_extension("clone.toml");
        let log = original.log.with_extension("clone.log");
        std::fs::write(&config, settings).context("write the settings of a copy")?;
        std::fs::write(&log, "").context("empty the log of a copy")?;
        let binary = options.binary.clone();
        let mut command = Command::new(&binary);
        command.arg("node").arg("--config").arg(config);
        let child = process::spawn(command, &log)?;
        self.cleanup.add_process(child.id().context("the copy has ended already")?)?;
        Ok(NodeCopy { id, client_addr, http_addr, binary, log, child })
    }
}

impl NodeCopy {
    /// Whether it passes `/readyz` or accepts an event.
    pub async fn serves(&self) -> Result<bool> {
        let mut publish = Command::new(&self.binary);
        publish.args(["pub", "default", "staging", "--timeout", "1", "--servers"]);
        let published = publish.arg(&self.client_addr).kill_on_drop(true).output().await?;
        Ok(published.status.success() || readiness::probe(&self.http_addr).await.is_ok())
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Kills it and waits for its end.
    pub async fn kill(mut self) -> Result<()> {
        self.child.kill().await.context("kill a copy")
    }
}
