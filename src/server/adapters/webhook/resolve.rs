//! The addresses of a webhook's host. No handshake would notice a stranger at an old address, so only a
//! fresh answer counts.

use std::net::{IpAddr, SocketAddr};

pub(super) use aqueduct_client::unstable::Resolver;

use super::allow::fixed_addresses;

/// The caller applies a time limit.
pub(super) async fn resolve(resolver: &Resolver, host: &str) -> Result<Vec<IpAddr>, String> {
    if let Some(ips) = fixed_addresses(host) {
        return Ok(ips);
    }
    let found =
        resolver.fresh(host).await.map_err(|why| format!("cannot resolve {host}: {why}"))?;
    Ok(found.iter().map(SocketAddr::ip).collect())
}
