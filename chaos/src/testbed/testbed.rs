//! [`Testbed`]: starts, stops, pauses and kills nodes, and cleans up after them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::transport;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;

use super::archive::Archive;
use super::certificates::{Authority, Certificates};
use super::cleanup::{self, CleanupFile};
use super::delays::Delays;
use super::disk::{self, Disk, unmount_patiently};
use super::disk_work::DiskWork;
use super::names::{self, Names};
use super::network::{Addresses, Host, Network};
use super::options::TestbedOptions;
use super::process::{self, Process};
use super::registry::{NodeInfo, NodeRegistry, State};
use super::shim::{self, ShimControl};
use super::sign_in::SignIn;
use super::sockets::{self, Socket};

/// Timeout for a started node to report a state. It allows for a busy machine.
pub const READY_WITHIN: Duration = Duration::from_secs(120);
/// Timeout for a node to resume after disk space is freed.
const SPACE_WITHIN: Duration = Duration::from_secs(60);
/// How long a node may take to end when told to.
const ENDED_WITHIN: Duration = Duration::from_secs(30);
/// How long a killed process may take to be gone.
const KILLED_WITHIN: Duration = Duration::from_secs(10);

/// A cluster of real nodes with their disks and network.
pub struct Testbed {
    options: TestbedOptions,
    registry: NodeRegistry,
    slots: BTreeMap<Host, NodeSlot>,
    network: Network,
    certificates: Option<Certificates>,
    sign_in: Option<SignIn>,
    library: Option<PathBuf>,
    names: Option<Names>,
    left_out: Vec<String>,
    disk_work: DiskWork,
    /// Killed when dropped.
    pub(super) archivers: Vec<Child>,
    pub(super) archive: Option<Archive>,
    // Dropped last, so that the file outlives the resources that it lists.
    pub(super) cleanup: CleanupFile,
}

/// The resources of one host, which outlive its processes.
struct NodeSlot {
    disk: Disk,
    addresses: Addresses,
    shim: Option<ShimControl>,
    /// The arguments with which it bootstrapped or joined the cluster.
    entry: [String; 2],
    process: Option<Process>,
}

impl Testbed {
    /// Starts the nodes, one after the other, and waits until all are members. The nodes of an
    /// orchestrated testbed are left to [`Testbed::launch_in`].
    pub async fn start(mut options: TestbedOptions) -> Result<Testbed> {
        anyhow::ensure!(
            cfg!(target_os = "linux"),
            "scenarios on real processes need Linux; here, use `aqueduct-chaos sim` or `aqueduct demo`"
        );
        for line in cleanup::sweep() {
            tracing::warn!("left behind by an earlier run: {line}");
        }
        let dir = &options.dir;
        std::fs::create_dir_all(dir).with_context(|| format!("create {}", dir.display()))?;
        options.dir = dir.canonicalize().context("find the directory of the run")?;
        let (disks, why) = disk::choose(options.disks, &options.dir)?;
        options.disks = disks;
        let certificates = options.tls.then(|| Certificates::new(&options.dir)).transpose()?;
        // Clients trust both CAs throughout.
        let roots = certificates.as_ref().map(|all| all.bundle(&Authority::BOTH));
        let dialer = roots.map(|pem| transport::Network::with_ca_pem(pem.as_bytes()));
        let names = options.orchestrated.then(|| Names::create(options.dir.join("names")));
        let names = names.transpose().context("create the directory of names")?;
        let dialer = dialer.transpose()?.or(names.as_ref().map(Names::network));
        let mut registry = NodeRegistry::new(dialer.unwrap_or_default());
        let sign_in = if options.oidc { Some(SignIn::start(&mut options).await?) } else { None };
        registry.token = sign_in.as_ref().map(|it| it.root_token.clone()).unwrap_or_default();
        let network = Network::start(options.network, &registry, options.seed)?;
        let mut left_out = network.left_out();
        left_out.extend(why);
        if options.orchestrated && !network.has_packets() {
            let what = "old addresses that fall silent, and the wait for calls before a founding";
            left_out.push(format!("{what}: the nodes listen on loopback"));
        }
        let library = options.shim.then(|| shim::compile(&options.dir)).transpose()?;
        let (slots, cleanup) = (BTreeMap::new(), CleanupFile::begin()?);
        let nodes = options.nodes;
        let disk_work = DiskWork::default();
        let mut testbed = Testbed {
            options,
            registry,
            slots,
            network,
            certificates,
            sign_in,
            library,
            names,
            left_out,
            disk_work,
            archivers: Vec::new(),
            archive: None,
            cleanup,
        };
        for _ in 0..nodes {
            match testbed.options.orchestrated {
                true => drop(testbed.add_slot().await?),
                false => drop(testbed.grow().await?),
            }
        }
        Ok(testbed)
    }

    /// The nodes, present and past.
    pub fn nodes(&self) -> Vec<NodeInfo> {
        self.registry.nodes()
    }

    /// A shared view of the nodes, for concurrent observers.
    pub fn registry(&self) -> NodeRegistry {
        self.registry.clone()
    }

    /// The node of this id.
    pub fn node(&self, id: u64) -> Result<NodeInfo> {
        self.registry.node(id)
    }

    /// How nodes and clients are connected.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// The options, with `Auto` values resolved.
    pub fn options(&self) -> &TestbedOptions {
        &self.options
    }

    /// The capabilities that this machine lacks, with reasons.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// A node's disk.
    pub fn disk(&self, id: u64) -> Result<&Disk> {
        Ok(&self.slot(id)?.disk)
    }

    /// A node's shim; an error if the testbed has none.
    pub fn shim(&self, id: u64) -> Result<&ShimControl> {
        self.slot(id)?.shim.as_ref().context("this bed was started without the shim")
    }

    /// Delays the links and disks of all present hosts, whether or not their nodes have started.
    pub fn delay(&self, delays: Delays) -> Result<()> {
        for (from, slot) in &self.slots {
            let shim = slot.shim.as_ref().context("this bed was started without the shim")?;
            // sled's flush writes back before each sync, which would double the delay.
            shim.fail_late(true)?;
            shim.slow_syncs(delays.sync_ms)?;
            for to in self.slots.keys().filter(|to| *to != from) {
                self.network.shape(*from, *to, delays.shape(*from, *to));
            }
        }
        Ok(())
    }

    /// The certificates; an error if the testbed has none.
    pub fn certificates(&mut self) -> Result<&mut Certificates> {
        self.certificates.as_mut().context("this bed was started without TLS")
    }

    /// The issuer; an error if the testbed has none.
    pub fn sign_in(&self) -> Result<&SignIn> {
        self.sign_in.as_ref().context("this bed was started without OIDC")
    }

    /// A file with the CAs of the nodes' certificates, under TLS.
    pub fn ca_file(&self) -> Option<PathBuf> {
        self.certificates.as_ref().map(|all| all.files(Host(1)).ca)
    }

    /// The open connections at a node's client and peer ports.
    pub fn sockets(&self, id: u64) -> Result<Vec<Socket>> {
        sockets::accepted(&self.node(id)?, &self.slot(id)?.addresses.listen[..2])
    }

    /// Adds a node that joins the others (or founds the cluster, if it is the first), and waits
    /// until it is a member. Its id.
    pub async fn grow(&mut self) -> Result<u64> {
        let host = self.add_slot().await?;
        self.launch_at(host)?;
        self.wait_for_startup(host).await?;
        let id = self.member_at(host)?;
        let slot = self.slots.get_mut(&host).context("the node has no slot in the testbed")?;
        // Beyond loopback, a founder admits others only after it has lost that setting. Its data is enough.
        if slot.entry[0] == "--bootstrap" && !slot.addresses.listen[1].starts_with("127.") {
            slot.entry = Default::default();
            self.terminate(&[id]).await?;
            self.restart(id).await?;
        }
        Ok(id)
    }

    async fn add_slot(&mut self) -> Result<Host> {
        let host = Host(self.slots.len() as u8 + 1);
        let mut addresses = self.network.add_host(host, host.0).await?;
        if self.names.is_some() {
            // HTTP is left out: probes go to the IP address.
            for addr in &mut addresses.reached[..3] {
                *addr = at_host(&names::of(host), addr);
            }
        }
        let root = self.options.dir.join(format!("node{}", host.0));
        self.cleanup.add_mount(&root)?;
        let (kind, bytes) = (self.options.disks, self.options.disk_bytes);
        let disk = self.disk_work.run(move || Disk::create(kind, &root, bytes)).await?;
        let shim = match &self.library {
            Some(_) => Some(ShimControl::create(&self.path(host, "shim"))?),
            None => None,
        };
        let (entry, node) =
            (self.entry(), describe(host, &disk, &addresses, self.path(host, "log")));
        if let Some(certificates) = &mut self.certificates {
            certificates.renew(host, &node.addresses())?;
        }
        self.registry.add(node);
        self.slots.insert(host, NodeSlot { disk, addresses, shim, entry, process: None });
        Ok(host)
    }

    /// Starts a stopped node of an orchestrated testbed at a place where no other runs, and does not
    /// wait. Its name follows after `delay`. Until then that is unknown or, if `stale`, unchanged.
    pub async fn launch_in(
        &mut self,
        host: Host,
        place: u8,
        delay: Duration,
        stale: bool,
    ) -> Result<()> {
        let names = self.names.as_mut().context("this bed was started without names")?;
        let slot = self.slots.get_mut(&host).context("the node has no slot in the testbed")?;
        let Addresses { listen, reached: [client, .., http] } =
            self.network.add_host(host, place).await?;
        names.point(host, client.split(':').take(1).collect(), delay, stale);
        slot.addresses.listen = listen;
        let life = self.nodes().iter().find(|node| node.host == host).map_or(0, |node| node.life);
        self.registry.change(host, life, |node| (node.place, node.http_addr) = (place, http));
        self.launch_at(host)
    }

    /// Nodes that are started from here on run the other build, if there are two.
    pub fn swap_builds(&mut self) {
        if let Some(next) = &mut self.options.next_binary {
            std::mem::swap(&mut self.options.binary, next);
        }
    }

    /// From here on, [`Testbed::swap_builds`] changes nothing.
    pub fn keep_build(&mut self) {
        self.options.next_binary = None;
    }

    /// Adds lines of TOML to the settings with which nodes start from now on.
    pub(crate) fn add_settings(&mut self, lines: &str) {
        self.options.node_config += lines;
    }

    /// Starts a stopped node and does not wait.
    pub fn launch(&mut self, id: u64) -> Result<()> {
        self.launch_at(self.node(id)?.host)
    }

    /// Starts a stopped node and waits until it reports a state or exits.
    pub async fn restart(&mut self, id: u64) -> Result<State> {
        let host = self.node(id)?.host;
        self.launch_at(host)?;
        self.wait_for_startup(host).await
    }

    /// Kills and restarts a host's process without waiting. Returns false if none was running.
    pub async fn start_over_at(&mut self, host: Host) -> Result<bool> {
        let process = self.slots.get(&host).and_then(|slot| slot.process.as_ref());
        let Some(process) = process.filter(|process| !process.has_ended()) else {
            return Ok(false);
        };
        process.signal(Signal::KILL)?;
        let at = |nodes: &[NodeInfo]| nodes.iter().find(|n| n.host == host).cloned();
        let ended = |nodes: &[NodeInfo]| at(nodes).is_some_and(|node| !node.state.is_running());
        self.registry.until("the killed process is gone", KILLED_WITHIN, ended).await?;
        self.launch_at(host)?;
        Ok(true)
    }

    /// Starts several stopped nodes at once, and waits until each reports a state or exits.
    pub async fn restart_all(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            self.launch(*id)?;
        }
        for id in ids {
            self.wait_for_startup(self.node(*id)?.host).await?;
        }
        Ok(())
    }

    /// Waits until the nodes that are waiting for disk space have resumed, and returns their ids.
    pub async fn wait_for_space(&mut self, ids: &[u64]) -> Result<Vec<u64>> {
        let waits =
            |node: &&NodeInfo| ids.contains(&node.id) && matches!(node.state, State::Full(_));
        let waiting: Vec<u64> = self.nodes().iter().filter(waits).map(|node| node.id).collect();
        let returned = |nodes: &[NodeInfo]| !nodes.iter().any(|node| waits(&node));
        self.registry.until("nodes take part again that have room", SPACE_WITHIN, returned).await?;
        Ok(waiting)
    }

    /// SIGKILL to all of them at once; waits until they are gone. Nodes without a process are
    /// passed over.
    pub async fn kill(&mut self, ids: &[u64]) -> Result<()> {
        self.signal_running(ids, Signal::KILL)?;
        self.ended(ids, KILLED_WITHIN).await
    }

    /// SIGTERM to all of them at once; waits for their ends.
    pub async fn terminate(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            let NodeInfo { host, life, .. } = self.node(*id)?;
            self.registry.change(host, life, |node| node.told = true);
        }
        self.signal_running(ids, Signal::TERM)?;
        self.ended(ids, ENDED_WITHIN).await
    }

    /// SIGHUP.
    pub fn hang_up(&self, id: u64) -> Result<()> {
        self.signal_running(&[id], Signal::HUP)
    }

    /// SIGSTOP.
    pub fn pause(&mut self, ids: &[u64]) -> Result<()> {
        self.signal_running(ids, Signal::STOP)?;
        self.mark_paused(ids, true)
    }

    /// SIGCONT.
    pub fn resume(&mut self, ids: &[u64]) -> Result<()> {
        self.signal_running(ids, Signal::CONT)?;
        self.mark_paused(ids, false)
    }

    /// Cuts the power of these nodes at one moment: first all disks, then the processes. Data that
    /// was not synced is gone. The nodes stay down until they are started.
    pub async fn power_cut(&mut self, ids: &[u64]) -> Result<()> {
        let mut switches = Vec::new();
        for id in ids {
            switches.push(self.disk(*id)?.hold()?);
        }
        for switch in switches {
            switch.cut()?;
        }
        self.kill(ids).await?;
        for id in ids {
            let disk = self.disk(*id)?.clone();
            self.disk_work.run(move || disk.power_on()).await?;
        }
        Ok(())
    }

    /// Wipes the disk of a stopped node, which then has no id and will join at its next start.
    pub async fn erase(&mut self, id: u64) -> Result<Host> {
        let info = self.node(id)?;
        if info.state.is_running() {
            bail!("node {id} is still running");
        }
        let disk = self.disk(id)?.clone();
        self.disk_work.run(move || disk.wipe()).await?;
        let entry = self.entry();
        self.registry.change(info.host, info.life, |node| (node.id, node.member) = (0, false));
        self.slots.get_mut(&info.host).context("the node has no slot in the testbed")?.entry =
            entry;
        Ok(info.host)
    }

    /// Wipes the disk of a stopped node and lets it join as a new member; its new id.
    pub async fn replace(&mut self, id: u64) -> Result<u64> {
        let host = self.erase(id).await?;
        self.launch_at(host)?;
        self.wait_for_startup(host).await?;
        self.member_at(host)
    }

    /// Marks the node as no longer a member.
    pub(super) fn mark_removed(&self, id: u64) -> Result<()> {
        let NodeInfo { host, life, .. } = self.node(id)?;
        self.registry.change(host, life, |node| node.member = false);
        Ok(())
    }

    fn slot(&self, id: u64) -> Result<&NodeSlot> {
        self.slots.get(&self.node(id)?.host).context("the node has no slot in the testbed")
    }

    fn path(&self, host: Host, extension: &str) -> PathBuf {
        self.options.dir.join(format!("node{}.{extension}", host.0))
    }

    /// The arguments with which a new node joins through the current members.
    fn entry(&self) -> [String; 2] {
        if self.names.is_some() {
            let all = (1..).take(self.options.nodes).map(|host| names::of(Host(host)));
            return ["--initial-cluster".into(), all.collect::<Vec<_>>().join(",")];
        }
        let nodes = self.registry.nodes();
        let members = nodes.iter().filter(|node| node.id != 0).map(|n| n.peer_addr.clone());
        match members.collect::<Vec<_>>() {
            none if none.is_empty() => ["--bootstrap".into(), String::new()],
            peers => ["--join".into(), peers.join(",")],
        }
    }

    pub(super) fn launch_at(&mut self, host: Host) -> Result<()> {
        let config = self.write_config(host)?;
        let slot = self.slots.get_mut(&host).context("the node has no slot in the testbed")?;
        let nodes = self.registry.nodes();
        let node = nodes.iter().find(|node| node.host == host).context("the slot has no node")?;
        if node.state.is_running() {
            bail!("node {} is still running", node.id);
        }
        let mut command = Command::new(&self.options.binary);
        command.arg("node").arg("--config").arg(config);
        command.args(slot.entry.iter().filter(|word| !word.is_empty()));
        command.args(&self.options.node_flags);
        command.env("TOKIO_WORKER_THREADS", self.options.worker_threads.to_string());
        command.envs(self.options.node_env.iter().map(|(name, value)| (name, value)));
        if let (Some(shim), Some(library)) = (&slot.shim, &self.library) {
            command.envs(shim.environment(library, &slot.disk.data_dir()));
        }
        command.envs(self.names.as_ref().map(|names| ("AQUEDUCT_SHIM_NAMES", &names.dir)));
        let (life, runtime) = (node.life + 1, Handle::current());
        let child = self.network.inside(host, || {
            let _context = runtime.enter();
            process::spawn(command, &node.log)
        })??;
        self.registry.change(host, node.life, |node| {
            (node.life, node.state, node.told) = (life, State::Starting, false);
        });
        let process = Process::watch(child, &self.registry, host, life)?;
        let pid = process.pid;
        slot.process = Some(process);
        self.cleanup.add_process(pid)
    }

    fn write_config(&self, host: Host) -> Result<PathBuf> {
        let slot = self.slots.get(&host).context("the node has no slot in the testbed")?;
        let Addresses { listen, reached } = &slot.addresses;
        let mut text = format!("data_dir = {:?}\ninsecure_bind = true\n", slot.disk.data_dir());
        let keys = ["listen", "peer", "admin", "http"];
        let is_container = self.names.is_some() && self.network.has_packets();
        for (key, addr) in keys.iter().zip(listen) {
            let addr = if is_container { &at_host("0.0.0.0", addr) } else { addr };
            text += &format!("{key} = {addr:?}\n");
        }
        if self.names.is_some() {
            text += &format!("advertise_host = {:?}\n", names::of(host));
        } else {
            for (key, addr) in keys.iter().zip(reached).take(3) {
                text += &format!("advertise_{key} = {addr:?}\n");
            }
        }
        if self.options.rejoins {
            text += "rejoin = \"auto\"\n";
        }
        text.extend(self.certificates.as_ref().map(|all| all.settings(host)));
        text += &self.options.node_config;
        let path = self.path(host, "toml");
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
        Ok(path)
    }

    /// Waits until the node's current process has left the starting state.
    async fn wait_for_startup(&self, host: Host) -> Result<State> {
        let of =
            |nodes: &[NodeInfo]| nodes.iter().find(|n| n.host == host).map(|n| n.state.clone());
        let spoken = |nodes: &[NodeInfo]| of(nodes) != Some(State::Starting);
        let what = format!("a word from the node at host {}", host.0);
        let nodes = self.registry.until(&what, READY_WITHIN, spoken).await;
        let nodes = nodes.with_context(|| self.end_of_log(host))?;
        of(&nodes).context("the node is gone")
    }

    /// The id of a node that must have become a member.
    fn member_at(&self, host: Host) -> Result<u64> {
        let node = self.registry.nodes().into_iter().find(|node| node.host == host);
        match node {
            Some(node) if node.state == State::Ready => Ok(node.id),
            other => {
                let state = other.map(|node| node.state);
                let state = state.map_or("gone".into(), |state| state.to_string());
                bail!("a new node {state} instead of becoming ready; {}", self.end_of_log(host))
            }
        }
    }

    fn end_of_log(&self, host: Host) -> String {
        let path = self.path(host, "log");
        let log = std::fs::read_to_string(&path).unwrap_or_default();
        let tail: Vec<_> = log.lines().rev().take(12).collect();
        let tail: String = tail.into_iter().rev().map(|line| format!("\n  {line}")).collect();
        format!("the end of {}:{tail}", path.display())
    }

    fn signal_running(&self, ids: &[u64], signal: Signal) -> Result<()> {
        for id in ids {
            let running = self.node(*id)?.state.is_running();
            if let Some(process) = self.slot(*id)?.process.as_ref().filter(|_| running) {
                match process.signal(signal) {
                    Err(error) if self.node(*id)?.state.is_running() && !process.has_ended() => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn mark_paused(&self, ids: &[u64], paused: bool) -> Result<()> {
        for id in ids {
            let NodeInfo { host, life, .. } = self.node(*id)?;
            self.registry
                .change(host, life, |node| node.paused = paused && node.state.is_running());
        }
        Ok(())
    }

    async fn ended(&self, ids: &[u64], within: Duration) -> Result<()> {
        let ended = |nodes: &[NodeInfo]| {
            nodes.iter().filter(|n| ids.contains(&n.id)).all(|n| !n.state.is_running())
        };
        self.registry.until(&format!("nodes {ids:?} have ended"), within, ended).await.map(drop)
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let processes: Vec<_> = self.slots.values_mut().filter_map(|s| s.process.take()).collect();
        for process in &processes {
            // It may have ended long ago.
            let _ = process.signal(Signal::KILL);
        }
        for process in &processes {
            process.wait_blocking(KILLED_WITHIN);
        }
        // If the testbed was given up halfway, a disk may just be about to be mounted.
        self.disk_work.finish();
        for root in self.cleanup.mounts() {
            if let Err(error) = unmount_patiently(root) {
                tracing::error!("a disk stays behind: {error:#}");
            }
        }
    }
}

/// The port of `addr` at another host.
fn at_host(host: &str, addr: &str) -> String {
    format!("{host}:{}", addr.rsplit(':').next().unwrap_or_default())
}

fn describe(host: Host, disk: &Disk, addresses: &Addresses, log: PathBuf) -> NodeInfo {
    let [client_addr, peer_addr, admin_addr, http_addr] = addresses.reached.clone();
    NodeInfo {
        host,
        place: host.0,
        id: 0,
        cleared: Vec::new(),
        data_dir: disk.data_dir(),
        log,
        client_addr,
        peer_addr,
        admin_addr,
        http_addr,
        pid: None,
        life: 0,
        waits: 0,
        state: State::Exited { code: None, signal: None },
        ready_at: None,
        member: false,
        paused: false,
        told: false,
        exits: Vec::new(),
    }
}
