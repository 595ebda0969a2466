//! Unprivileged network backend: a loopback TCP proxy in front of each port of each node.
//!
//! A proxy identifies the caller by the owner of its socket, so rules for pairs of nodes need only
//! one advertised address per node. A byte stream cannot lose, duplicate or reorder data, but it
//! can stall, which is how an application sees a partition. A proxy refuses connections while its
//! node is not listening, so a dead process looks as it does on a real network.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::addresses::{self, Addresses};
use super::links::{Host, Links};
use super::owner;
use crate::testbed::registry::NodeRegistry;

/// Bytes taken from a stream at a time.
const PIECE_BYTES: usize = 16 << 10;
/// How often to check whether the node is listening again.
const BACK_EVERY: Duration = Duration::from_millis(10);
/// Pieces on their way through a link; then the sender waits.
const PIECES_MAX: usize = 256;
/// Nodes listen on low host numbers of the subnet, their proxies on high ones.
const PROXY_OFFSET: u8 = 128;

/// The network backend that uses loopback proxies.
pub struct Proxies {
    links: Links,
    registry: NodeRegistry,
    seed: u64,
    subnet: [u8; 3],
    /// By place.
    listeners: BTreeMap<u8, JoinSet<()>>,
}

/// The features of a real network that proxies cannot provide.
pub fn left_out() -> Vec<String> {
    ["loss, duplication and reordering of packets", "unanswered connection attempts"]
        .map(|what| format!("{what}: the network is a proxy per port on loopback"))
        .to_vec()
}

impl Proxies {
    /// A network without hosts.
    pub fn start(links: Links, registry: NodeRegistry, seed: u64) -> Result<Proxies> {
        // Not from the seed: runs side by side may have the same.
        let mut rng = fastrand::Rng::new();
        for _ in 0..1000 {
            let subnet = [127, rng.u8(1..255), rng.u8(..)];
            if is_free(subnet) {
                return Ok(Proxies { links, registry, seed, subnet, listeners: BTreeMap::new() });
            }
        }
        bail!("there is no free subnet below 127.0.0.0/8")
    }

    /// Opens the proxies of a node.
    pub async fn add_host(&mut self, host: Host, place: u8) -> Result<Addresses> {
        if place >= PROXY_OFFSET - 1 {
            bail!("a network has at most {} hosts", PROXY_OFFSET - 2);
        }
        let [a, b, c] = self.subnet;
        let listen = addresses::on(Ipv4Addr::new(a, b, c, place));
        let mut reached = addresses::on(Ipv4Addr::new(a, b, c, place + PROXY_OFFSET));
        // Health checks are for this process alone.
        reached[3] = listen[3].clone();
        let was_used = self.listeners.remove(&place).is_some();
        let listeners = self.listeners.entry(place).or_default();
        for (addr, to) in reached.iter().zip(&listen).take(3) {
            let listener = match was_used {
                true => rebind(addr.parse()?).await,
                false => TcpListener::bind(addr).await.context(format!("listen on {addr}"))?,
            };
            let way =
                Route { links: self.links.clone(), registry: self.registry.clone(), to: host };
            listeners.spawn(serve(listener, to.clone(), way, self.seed));
        }
        Ok(Addresses { listen, reached })
    }
}

/// Whether the addresses of the first node and its proxy are unused. Tests by connecting rather
/// than binding: a process forked meanwhile would keep the listener open until its `exec`, and so
/// keep the address in use.
fn is_free([a, b, c]: [u8; 3]) -> bool {
    let hosts = [1, 1 + PROXY_OFFSET].map(|host| Ipv4Addr::new(a, b, c, host));
    hosts.iter().flat_map(|ip| addresses::on(*ip)).all(|addr| {
        let refused = std::net::TcpStream::connect(addr).map_err(|e| e.kind());
        refused.is_err_and(|kind| kind == ErrorKind::ConnectionRefused)
    })
}

/// The destination of a proxied connection.
#[derive(Clone)]
struct Route {
    links: Links,
    registry: NodeRegistry,
    to: Host,
}

async fn serve(mut listener: TcpListener, to: String, way: Route, seed: u64) {
    let Ok(addr) = listener.local_addr() else { return };
    let mut connections = JoinSet::new();
    let mut rng = fastrand::Rng::with_seed(seed);
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, caller)) => {
                    connections.spawn(carry(stream, caller, to.clone(), way.clone(), rng.fork()));
                }
                // Out of descriptors, for example: the next one may go away meanwhile.
                Err(_) => tokio::task::yield_now().await,
            },
            Some(ended) = connections.join_next() => {
                // The refusal may be stale, so check again.
                if ended.is_ok_and(|refused| refused) && is_refused(&to).await {
                    drop(listener);
                    listener = until_back(addr, &to).await;
                }
            }
        }
    }
}

async fn is_refused(to: &str) -> bool {
    let refused = TcpStream::connect(to).await.map_err(|error| error.kind());
    refused.is_err_and(|kind| kind == ErrorKind::ConnectionRefused)
}

/// Waits until the node listens again, then rebinds its proxy.
async fn until_back(addr: SocketAddr, to: &str) -> TcpListener {
    while is_refused(to).await {
        tokio::time::sleep(BACK_EVERY).await;
    }
    rebind(addr).await
}

async fn rebind(addr: SocketAddr) -> TcpListener {
    loop {
        // A process that is forked meanwhile may keep the old listener for a moment.
        match TcpListener::bind(addr).await {
            Ok(listener) => return listener,
            Err(_) => tokio::time::sleep(BACK_EVERY).await,
        }
    }
}

/// Forwards one connection until either end closes it. Returns whether the node was not listening.
async fn carry(
    stream: TcpStream,
    caller: SocketAddr,
    to: String,
    way: Route,
    mut rng: fastrand::Rng,
) -> bool {
    let Ok(here) = stream.local_addr() else { return false };
    let registry = way.registry.clone();
    let asked = tokio::task::spawn_blocking(move || owner::of(&registry, caller, here));
    let from = asked.await.unwrap_or(Host::CLIENTS);
    way.links.open(from, way.to).await;
    let onward = match TcpStream::connect(&to).await {
        Ok(onward) => onward,
        Err(error) => return error.kind() == ErrorKind::ConnectionRefused,
    };
    for stream in [&stream, &onward] {
        // A proxy must not be slower than what it stands for.
        let _ = stream.set_nodelay(true);
    }
    let (in_read, in_write) = stream.into_split();
    let (out_read, out_write) = onward.into_split();
    let there = pass(in_read, out_write, (from, way.to), way.links.clone(), rng.fork());
    let back = pass(out_read, in_write, (way.to, from), way.links.clone(), rng);
    tokio::select! {
        _ = async { tokio::join!(there, back) } => {}
        () = way.links.next_reset(from) => {}
    }
    false
}

/// Forwards one direction, then closes it.
async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: (Host, Host),
    links: Links,
    mut rng: fastrand::Rng,
) {
    let (sender, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let arriving = links.clone();
    let take = async move {
        let mut buffer = vec![0; PIECE_BYTES];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            let at = links.arrival(link, len, std::time::Instant::now(), &mut rng);
            if sender.send((at.into(), buffer[..len].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let put = async move {
        while let Some((at, piece)) = pieces.recv().await {
            // A timer rounds up to the next millisecond, also for what is due.
            if at > Instant::now() {
                tokio::time::sleep_until(at).await;
            }
            arriving.open(link.0, link.1).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
        // The end of a stream must not cross a partition either.
        arriving.open(link.0, link.1).await;
        let _ = to.shutdown().await;
    };
    // When the receiver is gone, nothing more is taken.
    tokio::select! {
        () = put => {}
        () = async { take.await; std::future::pending().await } => {}
    }
}
