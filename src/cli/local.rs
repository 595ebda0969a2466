//! A cluster of node processes on this machine, for `demo`, `bench --spawn` and the cluster tests.

use std::collections::BTreeMap;
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

use super::support::options::Common;
use crate::node::config;
use crate::server::node::LISTENERS;

/// The only setting that the nodes inherit from the environment.
const LOG_FILTER: &str = "AQUEDUCT_LOG";
/// How long a node may take from its start to its ready line.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// How much is read of the log of a node that does not start.
const LOG_END_BYTES: u64 = 64 << 10;

/// The JSON line that a node prints on stdout once it is serving.
#[derive(Debug, Clone, Deserialize)]
pub struct Ready {
    pub node_id: u64,
    pub cluster_id: String,
    pub client_addr: String,
    pub peer_addr: String,
    pub admin_addr: String,
    pub http_addr: String,
    pub pid: u32,
}

/// The addresses of a node's optional listeners that are on, by the keys of their settings.
type Optional = BTreeMap<&'static str, String>;

fn optional_addresses(ready: &serde_json::Value) -> Optional {
    let optional = LISTENERS.iter().filter(|listener| listener.is_optional());
    let address = |key| Some((key, ready[format!("{key}_addr")].as_str()?.to_string()));
    optional.filter_map(|listener| address(listener.key)).collect()
}

/// `arguments`, changed so that a node listens on these addresses again.
fn pinned(addresses: &Optional, arguments: &[String]) -> Vec<String> {
    let mut arguments = arguments.to_vec();
    for (key, address) in addresses.clone() {
        let flag = format!("--{key}");
        match arguments.iter_mut().skip_while(|argument| **argument != flag).nth(1) {
            Some(value) => *value = address,
            None => arguments.extend([flag, address]),
        }
    }
    arguments
}

/// The program that the nodes run.
#[derive(Clone)]
pub(crate) struct Program {
    binary: PathBuf,
    /// `None` leaves the number to the environment and the machine.
    pub worker_threads: Option<usize>,
}

/// One node of a local cluster. Killed when dropped.
pub struct LocalNode {
    program: Program,
    pub data_dir: PathBuf,
    /// The node's latest ready line.
    pub ready: Ready,
    pub adapters: Optional,
    child: Option<Child>,
    /// Extra flags that the node is started with.
    pub extra: Vec<String>,
    /// Keep the node's TCP ports from other programs while it is stopped.
    _reservations: Vec<TcpSocket>,
}

/// Node processes on free loopback ports.
pub struct LocalCluster {
    pub dir: PathBuf,
    pub nodes: Vec<LocalNode>,
    pub(crate) program: Program,
    extra: Vec<String>,
    remove: bool,
}

/// Whether nodes keep running after the process that started them has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlives {
    Yes,
    No,
}

impl LocalCluster {
    /// Starts `count` nodes of `binary` under `dir`: the first bootstraps, the others join.
    /// `extra` flags are given to each node. The directory is removed with the value unless
    /// [`LocalCluster::keep`] is called.
    pub async fn start(
        binary: &Path,
        dir: &Path,
        count: usize,
        extra: &[&str],
    ) -> Result<LocalCluster> {
        let mut cluster = LocalCluster {
            dir: dir.to_path_buf(),
            nodes: Vec::new(),
            program: Program { binary: binary.to_path_buf(), worker_threads: None },
            extra: extra.iter().map(|s| s.to_string()).collect(),
            remove: true,
        };
        for _ in 0..count {
            cluster.grow().await?;
        }
        Ok(cluster)
    }

    /// Starts `count` nodes of the running executable in a new temporary directory.
    pub async fn of_this_binary(count: usize, outlives: Outlives) -> Result<LocalCluster> {
        let binary = std::env::current_exe().context("find this program's own path")?;
        let dir = std::env::temp_dir().join(format!("aqueduct-{:016x}", fastrand::u64(..)));
        let parent = std::process::id().to_string();
        let bound = ["--end-with-parent", parent.as_str()];
        let extra = if outlives == Outlives::Yes { &[][..] } else { &bound[..] };
        LocalCluster::start(&binary, &dir, count, extra).await
    }

    /// Gives this configuration (TOML) to the nodes that are added from now on.
    pub(crate) fn configure(&mut self, settings: &str) -> Result<()> {
        let path = self.write_private("node.toml", settings)?;
        let path = path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))?;
        self.extra.extend(["--config".into(), path.into()]);
        Ok(())
    }

    /// Creates a file in the cluster's directory that only its owner can read. Returns its path.
    pub fn write_private(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create_new(true).mode(0o600);
        std::fs::create_dir_all(&self.dir)
            .and_then(|()| options.open(&path)?.write_all(text.as_bytes()))
            .with_context(|| format!("write {}", path.display()))?;
        Ok(path)
    }

    /// Adds a node: bootstrapped if it is the first, joined to the others otherwise.
    pub async fn grow(&mut self) -> Result<&mut LocalNode> {
        // Skip directories that removed nodes left behind.
        let mut free =
            (self.nodes.len() + 1..).map(|number| self.dir.join(format!("node{number}")));
        let data_dir = free.find(|dir| !dir.exists()).context("find an unused directory name")?;
        let mut arguments = self.extra.clone();
        if self.nodes.is_empty() {
            arguments.push("--bootstrap".into());
        } else {
            let peers: Vec<_> = self.nodes.iter().map(|n| n.ready.peer_addr.clone()).collect();
            arguments.extend(["--join".into(), peers.join(",")]);
        }
        let (addresses, reservations) = reserve_ports().context("reserve ports on 127.0.0.1")?;
        let (child, ready, adapters) =
            launch(&self.program, &data_dir, &addresses, &arguments).await?;
        let node = LocalNode {
            program: self.program.clone(),
            data_dir,
            ready,
            adapters,
            child: Some(child),
            extra: arguments,
            _reservations: reservations,
        };
        self.nodes.push(node);
        self.nodes.last_mut().context("the node just added")
    }

    /// Client addresses of all nodes, running or not.
    pub fn servers(&self) -> Vec<String> {
        self.nodes.iter().map(|n| n.ready.client_addr.clone()).collect()
    }

    /// The `quic://` addresses of all nodes that have one.
    pub fn quic_servers(&self) -> Vec<String> {
        let addresses = self.nodes.iter().filter_map(|n| n.adapters.get("quic"));
        addresses.map(|address| format!("quic://{address}")).collect()
    }

    /// The `rpc://` addresses of all nodes that have one.
    pub fn rpc_servers(&self) -> Vec<String> {
        let addresses = self.nodes.iter().filter_map(|n| n.adapters.get("rpc"));
        addresses.map(|address| format!("rpc://{address}")).collect()
    }

    /// The HTTP addresses of all nodes, as `HOST:PORT`.
    pub fn http_addrs(&self) -> Vec<String> {
        self.nodes.iter().map(|n| n.ready.http_addr.clone()).collect()
    }

    /// The global options for this cluster: its servers, and no token or CA of another cluster.
    pub(super) fn options(&self, common: &Common) -> Common {
        Common {
            servers: self.servers(),
            token_file: None,
            token_command: None,
            ca_file: None,
            ..common.clone()
        }
    }

    /// The node with this id.
    pub fn node(&mut self, id: u64) -> Option<&mut LocalNode> {
        self.nodes.iter_mut().find(|n| n.ready.node_id == id)
    }

    /// Leaves the processes running and the directory in place.
    pub fn keep(mut self) {
        self.remove = false;
        for node in &mut self.nodes {
            // Forgotten, not dropped: dropping would kill the process.
            if let Some(child) = node.child.take() {
                std::mem::forget(child);
            }
        }
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        if self.remove {
            self.nodes.clear();
            // A directory that stays behind is a nuisance, not a failure.
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

impl LocalNode {
    /// Whether the node's process is running.
    pub fn running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|c| matches!(c.try_wait(), Ok(None)))
    }

    /// Process id while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Sends a signal to the node's process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid =
            self.pid().and_then(|p| Pid::from_raw(p as i32)).context("the node is not running")?;
        kill_process(pid, signal).with_context(|| format!("signal process {pid:?}"))
    }

    /// Sends SIGKILL and waits for the process to exit. Returns the time of the signal.
    pub async fn kill(&mut self) -> Result<Instant> {
        let at = Instant::now();
        self.signal(Signal::KILL)?;
        self.wait().await?;
        Ok(at)
    }

    /// Sends SIGTERM and waits for the process to exit. Returns its exit code, if it has one.
    pub async fn terminate(&mut self) -> Result<Option<i32>> {
        self.signal(Signal::TERM)?;
        self.wait().await
    }

    async fn wait(&mut self) -> Result<Option<i32>> {
        let Some(mut child) = self.child.take() else { return Ok(None) };
        let status = child.wait().await.context("wait for the node's process")?;
        Ok(status.code())
    }

    /// Starts the stopped node again on the same directory and addresses.
    pub async fn restart(&mut self) -> Result<()> {
        if self.running() {
            bail!("node {} is still running", self.ready.node_id);
        }
        let ready = &self.ready;
        let addresses = [&ready.client_addr, &ready.peer_addr, &ready.admin_addr, &ready.http_addr]
            .map(String::clone);
        let arguments = pinned(&self.adapters, &self.extra);
        let (child, ready, adapters) =
            launch(&self.program, &self.data_dir, &addresses, &arguments).await?;
        (self.child, self.ready, self.adapters) = (Some(child), ready, adapters);
        Ok(())
    }
}

/// Four addresses for a node, and the sockets that reserve them. The system gives a reserved port to
/// nobody who asks for a free one, so a restart finds it unused. Only Linux lets the node listen
/// on a port that another socket has bound; elsewhere nothing is reserved.
fn reserve_ports() -> std::io::Result<([String; 4], Vec<TcpSocket>)> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (mut addresses, mut sockets) = ([any; 4], Vec::new());
    if cfg!(target_os = "linux") {
        for address in &mut addresses {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind(any)?;
            *address = socket.local_addr()?;
            sockets.push(socket);
        }
    }
    Ok((addresses.map(|address| address.to_string()), sockets))
}

/// Whether this line reports a full disk, in which case the ready line comes later.
fn is_disk_full_line(line: &str) -> bool {
    let message: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    message["event"] == "disk_full"
}

/// Starts a node process and waits for its ready line. Its log goes to `DATA_DIR.log`.
async fn launch(
    Program { binary, worker_threads }: &Program,
    data_dir: &Path,
    addresses: &[String; 4],
    arguments: &[String],
) -> Result<(Child, Ready, Optional)> {
    std::fs::create_dir_all(data_dir).with_context(|| format!("create {}", data_dir.display()))?;
    let log_path = data_dir.with_extension("log");
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&log_path)
        .with_context(|| format!("open {}", log_path.display()))?;
    let mut command = Command::new(binary);
    command.envs(worker_threads.map(|count| ("TOKIO_WORKER_THREADS", count.to_string())));
    // The environment may hold settings that are meant for another node.
    for foreign in config::variables().iter().filter(|name| *name != LOG_FILTER) {
        command.env_remove(foreign);
    }
    command.arg("node").arg("--data-dir").arg(data_dir);
    for (flag, address) in ["--listen", "--peer", "--admin", "--http"].iter().zip(addresses) {
        command.args([flag, address.as_str()]);
    }
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log)
        .kill_on_drop(true)
        .process_group(0);
    let mut child = command.spawn().with_context(|| format!("start {}", binary.display()))?;
    let stdout = child.stdout.take().context("the node's stdout is not piped")?;
    let mut lines = BufReader::new(stdout).lines();
    let ready_line = async {
        loop {
            match lines.next_line().await {
                Ok(Some(line)) if is_disk_full_line(&line) => {}
                other => return other,
            }
        }
    };
    match tokio::time::timeout(READY_WITHIN, ready_line).await {
        Ok(Ok(Some(line))) => {
            let what = || format!("parse the node's ready line {line:?}");
            let ready = serde_json::from_str(&line).with_context(what)?;
            Ok((child, ready, optional_addresses(&serde_json::from_str(&line).with_context(what)?)))
        }
        outcome => {
            let log = end_of_log(&log_path).unwrap_or_default();
            let tail: Vec<_> = log.lines().rev().take(12).collect();
            let tail: String = tail.into_iter().rev().map(|l| format!("\n  {l}")).collect();
            let what = if outcome.is_err() {
                "was not ready in time"
            } else {
                "ended before it was ready"
            };
            bail!("node in {} {what}; the end of {}:{tail}", data_dir.display(), log_path.display())
        }
    }
}

fn end_of_log(path: &Path) -> std::io::Result<String> {
    let (mut file, mut bytes) = (std::fs::File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(LOG_END_BYTES);
    file.seek(SeekFrom::Start(start))?;
    file.take(LOG_END_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
