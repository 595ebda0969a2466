//! The cluster's archive, and the archivers that keep it.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;

use super::bucket::{Bucket, Endpoint};
use super::cluster::SOON;
use super::process;
use super::testbed::Testbed;

const URL: &str = "s3://backups/site";
/// Short times, so that faults also meet bases and pruning.
const SCHEDULE: [&str; 4] = ["--base-every", "15s", "--keep", "20s"];
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// An encrypted archive in a bucket.
pub(super) struct Archive {
    faulty: Endpoint,
    /// It never misbehaves, so the archive is judged through it.
    sound: Endpoint,
    key_file: PathBuf,
}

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
    fn archive(&self) -> Result<&Archive> {
        self.archive.as_ref().context("this bed has no archive")
    }

    /// Makes a bucket and a key, starts the first archiver, and waits for its base.
    pub(crate) async fn begin_archive(&mut self) -> Result<()> {
        let (bucket, key_file) = (Bucket::default(), self.options().dir.join("archive.key"));
        self.command(&["archive", "keygen", &key_file.to_string_lossy()]).await?;
        let (faulty, sound) = (Endpoint::start(&bucket).await?, Endpoint::start(&bucket).await?);
        self.archive = Some(Archive { faulty, sound, key_file });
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
            self.store()?.direct(&mut command);
            command.args(["archive", "run", URL]).args(SCHEDULE);
            command.arg("--key-file").arg(&self.archive()?.key_file);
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
        let shown: Shown = self.run_on(&self.archive()?.sound, &["archive", "show", URL]).await?;
        match &shown.periods[..] {
            [period] => Ok(period.until_ms),
            periods => bail!("the archive has {} periods instead of one", periods.len()),
        }
    }

    /// Reads every base, and replays all of the log.
    pub(crate) async fn verify_archive(&self) -> Result<()> {
        let words = ["archive", "verify", URL, "--full"];
        self.run_on::<serde_json::Value>(&self.archive()?.sound, &words).await.map(drop)
    }

    /// Makes a data directory of the archive.
    pub(crate) async fn restore_archive(&self, dir: &Path) -> Result<()> {
        let dir = dir.to_string_lossy();
        let words = ["restore", URL, "--yes", "--data-dir", &*dir];
        self.run_on::<serde_json::Value>(self.store()?, &words).await.map(drop)
    }

    /// The endpoint that archivers and restores use.
    pub(crate) fn store(&self) -> Result<&Endpoint> {
        Ok(&self.archive()?.faulty)
    }

    /// Runs a command on the archive, with its key.
    async fn run_on<T: DeserializeOwned>(&self, endpoint: &Endpoint, words: &[&str]) -> Result<T> {
        let mut command = Command::new(&self.options().binary);
        endpoint.direct(&mut command);
        let mut words = Vec::from_iter(words.iter().map(OsStr::new));
        words.extend([OsStr::new("--key-file"), self.archive()?.key_file.as_os_str()]);
        self.run_as(command, &words).await
    }
}
