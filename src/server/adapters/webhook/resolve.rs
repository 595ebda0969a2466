//! Looks up host names, so that a slow lookup delays only the webhooks of that host.
//!
//! The system's resolver blocks and cannot be cancelled. Each name therefore has at most one lookup
//! at a time, on a thread of its own and not in the runtime's pool, which storage needs.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Shared;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::allow::fixed_addresses;
use super::limits::LOOKUPS_MAX;

/// How long a result also serves later connections, as to an endpoint without keep-alive.
const REUSE_FOR: Duration = Duration::from_secs(1);

type Lookup = Shared<oneshot::Receiver<Result<Vec<IpAddr>, String>>>;
type Source = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// Cheap to clone. The default asks the system.
#[derive(Clone)]
pub(super) struct Resolver {
    source: Arc<Source>,
    lookups: Arc<Mutex<HashMap<String, Lookup>>>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::asking(|host| Ok((host, 0).to_socket_addrs()?.map(|addr| addr.ip()).collect()))
    }
}

impl Resolver {
    pub fn asking(
        source: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver { source: Arc::new(source), lookups: Arc::default() }
    }

    /// The addresses of a host. The caller applies a time limit.
    pub async fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        if let Some(ips) = fixed_addresses(host) {
            return Ok(ips);
        }
        let found = async { self.lookup(host)?.await.map_err(|error| error.to_string())? };
        found.await.map_err(|why| format!("cannot resolve {host}: {why}"))
    }

    fn lookup(&self, host: &str) -> Result<Lookup, String> {
        let mut lookups = self.lookups.lock();
        if let Some(lookup) = lookups.get(host) {
            return Ok(lookup.clone());
        }
        if lookups.len() >= LOOKUPS_MAX {
            return Err(format!("{LOOKUPS_MAX} other names are being looked up"));
        }
        let (sender, result) = oneshot::channel();
        let (resolver, name) = (self.clone(), host.to_string());
        let look_up = move || {
            drop(sender.send((resolver.source)(&name).map_err(|error| error.to_string())));
            std::thread::sleep(REUSE_FOR);
            resolver.lookups.lock().remove(&name);
        };
        let thread = std::thread::Builder::new().name("webhook-dns".into());
        thread.spawn(look_up).map_err(|error| error.to_string())?;
        Ok(lookups.entry(host.into()).or_insert(result.shared()).clone())
    }
}
