//! Stable names for hosts whose addresses change.
//!
//! A name is a symbolic link to an IP address. Nodes read it through the shim, and the clients of this
//! process through [`Resolver`], so no name server is ever asked.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use aqueduct::transport::{Dialer, Dialing, Net, Network};
use tokio::task::JoinSet;

use super::network::Host;

const DOMAIN: &str = ".test";

/// The name of a host.
pub(super) fn of(host: Host) -> String {
    format!("node-{}{DOMAIN}", host.0)
}

/// The names of a testbed.
pub(super) struct Names {
    pub dir: PathBuf,
    /// For each host, the latest change, which may not be due yet.
    changes: BTreeMap<Host, JoinSet<()>>,
}

impl Names {
    /// No name resolves at first.
    pub fn create(dir: PathBuf) -> io::Result<Names> {
        std::fs::create_dir_all(&dir)?;
        Ok(Names { dir, changes: BTreeMap::new() })
    }

    /// A plain network that knows these names.
    pub fn network(&self) -> Network {
        Network::with_dialer(std::sync::Arc::new(Resolver(self.dir.clone(), Network::default())))
    }

    /// Points a host's name at `ip` after `delay`. Until then it does not resolve, or if it is `stale`,
    /// resolves as before.
    pub fn point(&mut self, host: Host, ip: String, delay: Duration, stale: bool) {
        let link = self.dir.join(of(host));
        let change = self.changes.entry(host).or_default();
        change.abort_all();
        if !stale {
            // It may never have resolved.
            let _ = std::fs::remove_file(&link);
        }
        change.spawn(async move {
            tokio::time::sleep(delay).await;
            let _ = std::fs::remove_file(&link);
            if let Err(error) = std::os::unix::fs::symlink(ip, &link) {
                tracing::error!("{} was not created: {error}", link.display());
            }
        });
    }
}

/// Replaces a name in this directory by its address, and dials that.
#[derive(Debug)]
struct Resolver(PathBuf, Network);

impl Dialer for Resolver {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(async move {
            let (_, plain) = aqueduct::unstable::client::destination(addr)?;
            let name = plain.split(':').next().filter(|name| name.ends_with(DOMAIN));
            let Some(name) = name else { return self.1.dial(addr).await };
            let ip = std::fs::read_link(self.0.join(name));
            let ip = ip.map_err(|_| io::Error::other(format!("{addr} does not resolve")))?;
            self.1.dial(&addr.replace(name, &ip.to_string_lossy())).await
        })
    }
}
