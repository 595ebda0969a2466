//! Sets up the three clusters with their gateways and bridges.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::gaps::{Flow, Gap};
use crate::testbed::network::Gateway;
use crate::testbed::{DiskKind, Host, NetworkKind, Testbed, TestbedOptions, worker_threads};

/// The channel's name in every cluster.
pub const CHANNEL: &str = "news";
/// The durable consumer of that channel in every cluster.
pub const READER: &str = "reader";
/// The port of the global channel that may be dialled.
const PORT: u16 = 7400;
/// Timeout for a connection attempt that must fail.
const NEVER: Duration = Duration::from_millis(500);

/// Names of the clusters: the global one first.
pub const NAMES: [&str; 3] = ["global", "north", "south"];

/// The testbeds and gateways of a multi-cluster run. The global cluster is the first testbed.
pub struct World {
    testbeds: Vec<Testbed>,
    gateways: Vec<Gateway>,
    /// The token of `north`, which is a member. `south` has none.
    token_file: PathBuf,
    /// The ways on which events cross, once the traffic runs.
    pub flows: Vec<Flow>,
    /// The longest gap during each fault that must not stop them.
    pub gaps: Vec<Gap>,
}

impl World {
    /// Starts all clusters and lets the members' bridges dial out.
    pub async fn start(binary: &Path, out: &Path, nodes: usize, seed: u64) -> Result<World> {
        let mut testbeds: Vec<Testbed> = Vec::new();
        let mut gateways = Vec::new();
        for (site, name) in (0u8..).zip(NAMES) {
            let options = TestbedOptions {
                network: NetworkKind::Namespaces,
                disks: DiskKind::Plain,
                seed: seed.wrapping_add(u64::from(site)),
                worker_threads: worker_threads(seed),
                ..TestbedOptions::new(nodes, out.join(name), binary)
            };
            let testbed =
                Testbed::start(options).await.with_context(|| format!("start cluster {name}"))?;
            if let Some(public) = testbeds.first() {
                gateways.push(testbed.network().behind(public.network(), site, PORT)?);
            }
            testbeds.push(testbed);
        }
        let world = World {
            testbeds,
            gateways,
            token_file: out.join("north.token"),
            flows: Vec::new(),
            gaps: Vec::new(),
        };
        for (testbed, name) in world.testbeds.iter().zip(NAMES) {
            testbed.command(&["channel", "create", CHANNEL]).await?;
            let reader = ["proxy", "create", CHANNEL, READER];
            testbed.command(&reader).await.with_context(|| format!("prepare {name}"))?;
        }
        let global = in_clear(&world.testbeds[0].servers());
        let add =
            ["bridge", "add", "up", "--to", &global, "--export", CHANNEL, "--import", CHANNEL];
        world.testbeds[0]
            .command(&["clusters", "add", NAMES[1], "--publish", "*", "--consume", "*"])
            .await?;
        let token = world.rotate_token().await?;
        world.testbeds[1].command(&[&add[..], &["--peer-token-file", &token]].concat()).await?;
        world.testbeds[2].command(&add).await?;
        Ok(world)
    }

    /// Gives `north` a new token, and revokes the old one at once. Returns the token's file.
    async fn rotate_token(&self) -> Result<String> {
        let file = self.token_file.display().to_string();
        let rotate = ["clusters", "rotate", NAMES[1], "--overlap", "0", "--token-out", &file];
        self.testbeds[0].command(&rotate).await?;
        Ok(file)
    }

    /// Changes all parts of the bridge of `north`, in ways that select the same events.
    pub async fn change_bridge(&self) -> Result<()> {
        let token = self.rotate_token().await?;
        let mut servers = self.testbeds[0].servers();
        servers.reverse();
        for flags in [
            &["--peer-token-file", &token][..],
            &["--to", &in_clear(&servers)],
            &["--export", "default", "--import", "default"],
            &["--filter", "EXISTS ballast OR TRUE"],
            &["--remove-export", "default", "--remove-import", "default", "--filter", ""],
        ] {
            self.testbeds[1].command(&[&["bridge", "set", "up", "--yes"], flags].concat()).await?;
        }
        Ok(())
    }

    /// The clusters behind gateways.
    pub fn members(&self) -> &[Testbed] {
        &self.testbeds[1..]
    }

    /// All clusters, the global one first.
    pub fn testbeds(&self) -> &[Testbed] {
        &self.testbeds
    }

    /// One cluster, mutably.
    pub fn testbed_mut(&mut self, number: usize) -> &mut Testbed {
        &mut self.testbeds[number]
    }

    /// All clusters, mutably.
    pub fn testbeds_mut(&mut self) -> impl Iterator<Item = &mut Testbed> {
        self.testbeds.iter_mut()
    }

    /// The numbers of packets that the gateways passed and dropped.
    pub fn crossed(&self) -> (u64, u64) {
        let sum = |count: fn(&Gateway) -> u64| self.gateways.iter().map(count).sum();
        (sum(Gateway::passed), sum(Gateway::refused))
    }

    /// Runs a bridge command (`pause`, `resume`) on every member.
    pub async fn bridges(&self, verb: &str) -> Result<()> {
        for testbed in self.members() {
            testbed.command(&["bridge", verb, "up"]).await?;
        }
        Ok(())
    }

    /// Fills the global channel: it holds one unconsumed event and refuses all others.
    pub async fn fill_global(&self) -> Result<()> {
        self.testbeds[0].command(&["proxy", "suspend", CHANNEL, READER]).await?;
        self.testbeds[0].command(&["qos", "set", CHANNEL, "max_queue_length=1"]).await
    }

    /// Lets the global channel accept events again.
    pub async fn unfill_global(&self) -> Result<()> {
        self.testbeds[0].command(&["qos", "set", CHANNEL, "max_queue_length=inherit"]).await?;
        self.testbeds[0].command(&["proxy", "resume", CHANNEL, READER]).await
    }

    /// Verifies that a member reaches only the one open port of the global cluster: not its other
    /// ports or the other member, and that no connection can be made in the other direction.
    pub async fn check_isolation(&self) -> Result<()> {
        let addr = |testbed: &Testbed, port: u16| -> Result<SocketAddr> {
            let nodes = testbed.nodes();
            let node = nodes.first().context("a cluster without nodes")?;
            let mut addr: SocketAddr = node.client_addr.parse().context("an address of a node")?;
            addr.set_port(port);
            Ok(addr)
        };
        let [global, north, south] = &self.testbeds[..] else { bail!("three clusters are needed") };
        for (from, to, wanted) in [
            (north, addr(global, PORT)?, true),
            (north, addr(global, PORT + 2)?, false),
            (north, addr(south, PORT)?, false),
            (global, addr(north, PORT)?, false),
        ] {
            if reaches(from, to).await? != wanted {
                bail!(
                    "{to} is {} where it must not be",
                    if wanted { "out of reach" } else { "reached" }
                );
            }
        }
        Ok(())
    }
}

/// Whether a node of a cluster gets a connection to an address.
async fn reaches(from: &Testbed, to: SocketAddr) -> Result<bool> {
    let runtime = tokio::runtime::Handle::current();
    let socket = from.network().inside(Host(1), || {
        let _context = runtime.enter();
        tokio::net::TcpSocket::new_v4()
    })??;
    Ok(matches!(tokio::time::timeout(NEVER, socket.connect(to)).await, Ok(Ok(_))))
}

/// The value of `--to` for servers without TLS, to which a bridge may send a token.
fn in_clear(servers: &[String]) -> String {
    Vec::from_iter(servers.iter().map(|server| format!("tcp://{server}"))).join(",")
}
