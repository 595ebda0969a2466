//! Starts, monitors, signals and reaps the process of one node.

use std::fs::OpenOptions;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use super::network::Host;
use super::registry::{NodeInfo, NodeRegistry, State};
use super::system::ProcessHandle;

/// A running process, or one that has just ended. Killed when dropped.
pub struct Process {
    pub pid: u32,
    handle: ProcessHandle,
    watcher: JoinHandle<()>,
}

/// The lines on a node's stdout that the testbed reacts to.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Line {
    Ready {
        node_id: u64,
    },
    DiskFull {
        reason: String,
    },
    Quarantined {
        reason: String,
    },
    Cleared {
        node_id: u64,
    },
    Removed {},
    #[serde(other)]
    Other,
}

/// Starts `command`; needs the runtime's context on the calling thread. What it logs is appended
/// to the file `log`.
pub fn spawn(mut command: Command, log: &Path) -> Result<Child> {
    let log = OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("open {}", log.display()))?;
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    command.kill_on_drop(true).process_group(0);
    let program = command.as_std().get_program().to_owned();
    command.spawn().with_context(|| format!("start {}", program.display()))
}

impl Process {
    /// Monitors the node's current process and keeps the registry up to date.
    pub fn watch(
        mut child: Child,
        registry: &NodeRegistry,
        host: Host,
        life: u64,
    ) -> Result<Process> {
        let pid = child.id().context("the process has ended already")?;
        let handle = ProcessHandle::open(pid)?;
        let stdout = child.stdout.take().context("the node's stdout is not piped")?;
        let registry = registry.clone();
        registry.change(host, life, |node| node.pid = Some(pid));
        let watcher = tokio::spawn(async move {
            let mut lines = BufReader::new(stdout).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                let line = serde_json::from_str(&line).unwrap_or(Line::Other);
                registry.change(host, life, |node| note(node, line));
            }
            let status = child.wait().await.ok();
            let code = status.and_then(|status| status.code());
            let signal = status.and_then(|status| status.signal());
            registry.change(host, life, |node| {
                let killed = signal == Some(Signal::KILL.as_raw());
                // A node that cleared its data has no new id yet.
                let id = if node.id == 0 { node.cleared.last().copied() } else { Some(node.id) };
                let wanted = killed || node.told || node.state == State::Removed;
                if let Some(id) = id.filter(|_| !wanted) {
                    node.exits.push((id, format!("code {code:?}, signal {signal:?}")));
                }
                node.state = State::Exited { code, signal };
                (node.pid, node.paused) = (None, false);
            });
        });
        Ok(Process { pid, handle, watcher })
    }

    /// Sends a signal; an error if the process is gone.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.handle
            .signal(signal)
            .with_context(|| format!("send {signal:?} to process {}", self.pid))
    }

    /// Whether the process has exited, even if the registry does not show it yet.
    pub fn has_ended(&self) -> bool {
        self.wait_blocking(Duration::ZERO)
    }

    /// Blocks until the process has ended; whether it did.
    pub fn wait_blocking(&self, within: Duration) -> bool {
        self.handle.wait(within)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended long ago.
        let _ = self.handle.signal(Signal::KILL);
        self.watcher.abort();
    }
}

fn note(node: &mut NodeInfo, line: Line) {
    match line {
        Line::Ready { node_id } => {
            (node.id, node.state, node.member) = (node_id, State::Ready, true);
            node.ready_at = Some(Instant::now());
        }
        Line::DiskFull { reason } => {
            (node.state, node.waits) = (State::Full(reason), node.waits + 1);
        }
        Line::Quarantined { reason } => node.state = State::Quarantined(reason),
        Line::Cleared { node_id } => {
            node.cleared.push(node_id);
            (node.id, node.state, node.member) = (0, State::Cleared, false);
        }
        Line::Removed {} => (node.state, node.member) = (State::Removed, false),
        Line::Other => {}
    }
}
