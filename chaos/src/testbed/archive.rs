//! The cluster's archive, and the archivers that keep it.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tokio::process::Command;

use super::cluster::SOON;
use super::process;
use super::testbed::Testbed;

/// Short times, so that faults also meet bases and pruning.
const SCHEDULE: [&str; 4] = ["--base-every", "15s", "--keep", "20s"];
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The fields of the output of `aqueduct archive show` that are used here.
#[derive(Deserialize)]
struct Shown {
    periods: Vec<Period>,
}

#[derive(Deserialize)]
struct Period {
    until_ms: u64,
}

impl Testbed {
    /// The archive's directory, which is on no node's disk.
    pub(crate) fn archive(&self) -> PathBuf {
        self.options().dir.join("archive")
    }

    /// Starts the first archiver, and waits for its base.
    pub(crate) async fn begin_archive(&mut self) -> Result<()> {
        self.start_archivers(1)?;
        let deadline = Instant::now() + SOON;
        while let Err(error) = self.restorable_ms().await {
            if Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Starts archivers until there are `count`.
    pub(crate) fn start_archivers(&mut self, count: usize) -> Result<()> {
        while self.archivers.len() < count {
            let mut command = Command::new(&self.options().binary);
            command.args(["archive", "run"]).arg(self.archive()).args(SCHEDULE);
            command.arg("--servers").arg(self.servers().join(","));
            let child = process::spawn(command, &self.options().dir.join("archiver.log"))?;
            self.cleanup.add_process(child.id().context("the archiver has ended already")?)?;
            self.archivers.push(child);
        }
        Ok(())
    }

    /// Signals all archivers. Fails if one has ended by itself.
    pub(crate) fn signal_archivers(&mut self, signal: Signal) -> Result<()> {
        for archiver in &mut self.archivers {
            if let Some(status) = archiver.try_wait()? {
                bail!("an archiver has ended with {status}; see archiver.log");
            }
            let pid = archiver.id().and_then(|id| Pid::from_raw(id as i32));
            kill_process(pid.context("an archiver has no process")?, signal)?;
        }
        Ok(())
    }

    /// Kills all archivers and these nodes at once, and waits until they are gone.
    pub(crate) async fn kill_with_archivers(&mut self, nodes: &[u64]) -> Result<()> {
        let signalled = self.signal_archivers(Signal::KILL);
        self.kill(nodes).await?;
        for mut archiver in std::mem::take(&mut self.archivers) {
            if archiver.try_wait()?.is_none() {
                archiver.kill().await?;
            }
        }
        signalled
    }

    /// The newest date that the archive calls restorable. Fails if it has none, or a gap.
    pub(crate) async fn restorable_ms(&self) -> Result<u64> {
        let archive = self.archive();
        let words: [&OsStr; 3] = ["archive".as_ref(), "show".as_ref(), archive.as_os_str()];
        match &self.run::<Shown>(&words).await?.periods[..] {
            [period] => Ok(period.until_ms),
            periods => bail!("the archive has {} periods instead of one", periods.len()),
        }
    }

    /// Reads every base, and replays all of the log.
    pub(crate) async fn verify_archive(&self) -> Result<()> {
        let archive = self.archive();
        let words = ["archive".as_ref(), "verify".as_ref(), archive.as_os_str(), "--full".as_ref()];
        self.run::<serde_json::Value>(&words).await.map(drop)
    }
}
