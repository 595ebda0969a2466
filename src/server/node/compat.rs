//! Functions and shapes that a release has offered and that the product no longer uses.

use serde::Serialize;

use super::config::{Config, Settings};
use super::error::NodeError;
use super::ready::Announcement;
use super::server::Server;
use crate::support::env::Watch;

/// The addresses of the listeners that are off unless they are configured. The ready line ends with
/// them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AdapterAddresses {
    /// For `quic://` clients.
    pub quic_addr: Option<String>,
    /// For `rpc://` clients.
    pub rpc_addr: Option<String>,
    /// For datagrams.
    pub udp_addr: Option<String>,
}

impl Server {
    /// Returns a function that tells where the node listens for QUIC, RPC and datagrams. Its answer
    /// has the actual ports once the node has announced that it is ready.
    pub fn adapter_addresses(&self) -> impl Fn() -> AdapterAddresses + Send + Sync + use<> {
        let addresses = self.addresses();
        move || {
            let of = |key| addresses.peek().remove(key);
            AdapterAddresses { quic_addr: of("quic"), rpc_addr: of("rpc"), udp_addr: of("udp") }
        }
    }
}

impl Announcement {
    /// Like [`Announcement::print`], but a ready line also has these addresses.
    pub fn print_with(&self, adapters: &AdapterAddresses) {
        let AdapterAddresses { quic_addr, rpc_addr, udp_addr } = adapters.clone();
        let all = [("quic", quic_addr), ("rpc", rpc_addr), ("udp", udp_addr)].into_iter();
        self.print_line(Some(&all.filter_map(|(key, address)| Some((key, address?))).collect()));
    }
}

/// [`Server::run`] with only the basic settings. SIGHUP reads the token files again.
pub async fn run(config: Config) -> Result<(), NodeError> {
    let signals = Server::catch_signals();
    let settings = Settings::from(config);
    Server::new(settings.clone())?.run_with(signals, Box::new(move || Ok(settings.clone()))).await
}

/// [`Server::run_until`] with only the basic settings.
pub async fn run_until(
    config: Config,
    stopping: Watch<bool>,
    announce: impl Fn(Announcement),
) -> Result<(), NodeError> {
    Server::new(config.into())?.run_until(stopping, announce).await
}
