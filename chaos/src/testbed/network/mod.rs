//! The network between nodes and clients, with fault injection.
//!
//! Every rule applies to one *directed link*, so a one-way partition, a bridge topology or a
//! majority ring is a set of blocked links. Two backends apply the same rules: `namespaces`
//! (packets, needs root) and `proxies` (byte streams, unprivileged).

mod addresses;
mod gateway;
mod links;
mod namespaces;
mod owner;
mod proxies;
mod switch;
mod tun;

use anyhow::{Result, bail};

pub use addresses::Addresses;
pub use gateway::Gateway;
pub use links::{Count, Host, Links, Shape};
pub(super) use owner::{holds, in_table};

use super::options::NetworkKind;
use super::registry::NodeRegistry;
use namespaces::Namespaces;
use proxies::Proxies;

/// The network of a testbed.
pub struct Network {
    links: Links,
    backend: Backend,
    left_out: Vec<String>,
}

enum Backend {
    Namespaces(Namespaces),
    Proxies(Proxies),
}

impl Network {
    /// Creates a network without hosts. `Auto` falls back to proxies, with the reason in
    /// [`Network::left_out`].
    pub fn start(kind: NetworkKind, registry: &NodeRegistry, seed: u64) -> Result<Network> {
        let links = Links::default();
        let proxies = |why: Option<anyhow::Error>| -> Result<Network> {
            let mut left_out = proxies::left_out();
            left_out.extend(why.map(|why| format!("network namespaces: {why:#}")));
            let backend = Backend::Proxies(Proxies::start(links.clone(), registry.clone(), seed)?);
            Ok(Network { links: links.clone(), backend, left_out })
        };
        if kind == NetworkKind::Proxies {
            return proxies(None);
        }
        match Namespaces::start(links.clone(), seed) {
            Ok(backend) => {
                let backend = Backend::Namespaces(backend);
                Ok(Network { links, backend, left_out: Vec::new() })
            }
            Err(why) if kind == NetworkKind::Auto => proxies(Some(why)),
            Err(why) => Err(why),
        }
    }

    /// Adds or moves a host, and tells its addresses. They follow from `place`, which a host that had
    /// it before loses.
    pub async fn add_host(&mut self, host: Host, place: u8) -> Result<Addresses> {
        match &mut self.backend {
            Backend::Namespaces(namespaces) => namespaces.add_host(host, place),
            Backend::Proxies(proxies) => proxies.add_host(host, place).await,
        }
    }

    /// Runs `work` in the network of `host`. Processes that it starts inherit that network.
    pub fn inside<T: Send>(&self, host: Host, work: impl FnOnce() -> T + Send) -> Result<T> {
        match &self.backend {
            Backend::Namespaces(namespaces) => namespaces.inside(host, work),
            Backend::Proxies(_) => Ok(work()),
        }
    }

    /// Lets this network's hosts dial one port of a public network's hosts through a gateway. Both
    /// networks must use namespaces, and `site` must be unique per network.
    pub fn behind(&self, public: &Network, site: u8, port: u16) -> Result<Gateway> {
        match (&self.backend, &public.backend) {
            (Backend::Namespaces(here), Backend::Namespaces(there)) => {
                here.behind(there, site, port)
            }
            _ => bail!("only network namespaces have gateways"),
        }
    }

    /// The rules. Clones are handles to the same.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Blocks the link from `from` to `to`.
    pub fn block(&self, from: Host, to: Host) {
        self.links.block(from, to);
    }

    /// Removes all blocks and traffic shaping.
    pub fn heal_all(&self) {
        self.links.heal_all();
    }

    /// Applies traffic shaping to the link from `from` to `to`.
    pub fn shape(&self, from: Host, to: Host, shape: Shape) {
        self.links.shape(from, to, shape);
    }

    /// Whether single packets are lost, duplicated and reordered here.
    pub fn has_packets(&self) -> bool {
        matches!(self.backend, Backend::Namespaces(_))
    }

    /// The capabilities that this network lacks.
    pub fn left_out(&self) -> Vec<String> {
        self.left_out.clone()
    }
}
