//! `--via` and `--as-user`: the certificates, tokens and user of a benchmark's cluster.

use std::io::Read;
use std::path::Path;

use anyhow::Context;

use crate::args::{BenchAccess, Common, Via};
use crate::local::{LocalCluster, Outlives};
use crate::server::tls::init_certificates;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{ChannelSet, Name, Right, Rights};

/// The validity of a spawned cluster's certificates: long enough that no node warns of their end.
const CERTIFICATE_DAYS: u32 = 365;

impl Via {
    /// The address of a server with this scheme. Refuses an address that names another.
    fn address(self, server: &str) -> Result<String, Failure> {
        let scheme = match self {
            Via::Tcp => "tcp",
            Via::Tls => "tls",
            Via::Quic => "quic",
            Via::Rpc => "rpc",
            // The servers are for setting up and observing.
            Via::Http => return Ok(server.into()),
        };
        match server.split_once("://") {
            None => Ok(format!("{scheme}://{server}")),
            Some((named, _)) if named.split('+').next() == Some(scheme) => Ok(server.into()),
            Some(_) => {
                Err(Failure::usage(format!("{server} has another scheme than --via {scheme}"))
                    .hint("remove the scheme from --servers, or leave out --via"))
            }
        }
    }
}

impl BenchAccess {
    /// As root, and this way.
    pub(super) fn via(via: Via) -> BenchAccess {
        BenchAccess { via: Some(via), ..BenchAccess::default() }
    }

    pub(super) fn is_http(self) -> bool {
        self.via == Some(Via::Http)
    }

    /// The options for the cluster at `--servers`.
    pub(super) fn reach(self, common: &Common) -> Result<Common, Failure> {
        if self.as_user {
            return Err(Failure::usage("--as-user adds a user, so it needs a cluster of its own")
                .hint("add --spawn 3, or give a user's token with --token-file"));
        }
        self.with_scheme(common.clone())
    }

    /// Starts a cluster that also has these lines of settings. Returns root's options for it too.
    pub(super) async fn spawn(
        self,
        common: &Common,
        nodes: u64,
        settings: &str,
    ) -> Result<(Common, LocalCluster), Failure> {
        let mut cluster = LocalCluster::of_this_binary(0, Outlives::No).await?;
        let (mut root, mut settings) = (cluster.options(common), settings.to_string());
        settings += match self.via {
            Some(Via::Quic) => "quic = \"127.0.0.1:0\"\n",
            Some(Via::Rpc) => "rpc = \"127.0.0.1:0\"\n",
            _ => "",
        };
        if matches!(self.via, Some(Via::Tls | Via::Quic)) {
            let dir = cluster.dir.join("tls");
            init_certificates(&dir, &["127.0.0.1".into()], CERTIFICATE_DAYS)
                .context("make the certificates of the cluster")?;
            settings += &setting("tls_cert_file", &dir.join("node.pem"));
            settings += &setting("tls_key_file", &dir.join("node.key"));
            settings += &setting("tls_ca_file", root.ca_file.insert(dir.join("ca.pem")));
        }
        if self.as_user {
            let file = cluster.write_private("root.token", &random_token()?)?;
            settings += &setting("client_token_file", root.token_file.insert(file));
            let file = cluster.write_private("cluster.token", &random_token()?)?;
            settings += &setting("cluster_token_file", &file);
        }
        if !settings.is_empty() {
            cluster.configure(&settings)?;
        }
        for _ in 0..nodes {
            cluster.grow().await?;
        }
        let servers = match self.via {
            Some(Via::Quic) => cluster.quic_servers(),
            Some(Via::Rpc) => cluster.rpc_servers(),
            _ => cluster.servers(),
        };
        Ok((self.with_scheme(Common { servers, ..root })?, cluster))
    }

    fn with_scheme(self, mut common: Common) -> Result<Common, Failure> {
        if let Some(via) = self.via {
            let servers = connect::servers(&common);
            common.servers = servers.iter().map(|s| via.address(s)).collect::<Result<_, _>>()?;
        }
        Ok(common)
    }
}

/// Adds a user who has `granted` on one channel, and no other right. Returns that user's options.
pub async fn add_user(
    root: &Common,
    cluster: &LocalCluster,
    name: &str,
    channel: &Name,
    granted: &[Right],
) -> Result<Common, Failure> {
    let only: ChannelSet = channel.as_str().parse().context("grant a right on the channel")?;
    let channels = |right| if granted.contains(&right) { only.clone() } else { Default::default() };
    let mut rights = Rights::default();
    (rights.publish, rights.consume) = (channels(Right::Publish), channels(Right::Consume));
    let name = Name::new(name).map_err(anyhow::Error::from)?;
    let issued = connect::admin(root)?.add_user(&name, &rights).await?;
    let file = cluster.write_private(&format!("user-{name}.token"), &issued.token)?;
    Ok(Common { token_file: Some(file), token_command: None, ..root.clone() })
}

/// A line of a node's configuration. A JSON string is a TOML string too.
fn setting(key: &str, file: &Path) -> String {
    format!("{key} = {}\n", serde_json::Value::from(file.display().to_string()))
}

fn random_token() -> Result<String, Failure> {
    let mut random = [0; 16];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(format!("{:032x}", u128::from_ne_bytes(random)))
}
