//! A server on loopback that answers every request with 204.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::Result;
use tokio::task::JoinSet;

use super::{Connection, Endpoint};
use crate::args::BenchAccess;
use crate::bench::harness::BenchCluster;
use crate::bench::ratios::Plan;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::transport::{Listener, Net, Network};
use crate::types::{Name, Start, Subscription, WebhookSecret};
use crate::wire::admin::{ProxySpec, WebhookSpec};

/// Serves until it is dropped.
pub struct Receiver {
    pub endpoint: Endpoint,
    requests: Arc<AtomicU64>,
    _accepting: JoinSet<()>,
}

impl Receiver {
    pub async fn start() -> Result<Receiver> {
        let mut listener = Network::default().listen("127.0.0.1:0").await?;
        let endpoint = Endpoint::new(Network::default(), listener.local_addr());
        let (requests, mut accepting) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        let counted = requests.clone();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(answer(Connection::new(stream), counted.clone()));
            }
        });
        Ok(Receiver { endpoint, requests, _accepting: accepting })
    }

    /// Starts a cluster whose webhooks may call a receiver.
    pub async fn cluster(plan: &Plan<'_>) -> Result<BenchCluster, Failure> {
        let settings = "webhook_allow = [\"127.0.0.1\"]\n";
        let (common, cluster) =
            BenchAccess::default().spawn(plan.common, plan.nodes, settings).await?;
        Ok(BenchCluster { load: common.clone(), common, cluster: Some(cluster) })
    }

    /// Creates a webhook that posts all events of `channel` to this receiver, and returns its name.
    pub async fn add_webhook(&self, admin: &Admin, channel: &Name, number: u64) -> Result<Name> {
        let (name, qos) = (Name::new(format!("webhook-{number}"))?, Default::default());
        let types = Subscription::default();
        let proxy = ProxySpec { name: name.clone(), start: Start::All, admin: None, qos, types };
        let url = format!("http://{}/", self.endpoint.addr()).parse()?;
        // The receiver does not verify signatures, so any key will do.
        let webhook = WebhookSpec::new(url, WebhookSecret::from_key([7; 32]));
        admin.create_webhook(channel, proxy, webhook).await?;
        Ok(name)
    }

    /// The requests since the previous call.
    pub fn take_count(&self) -> u64 {
        self.requests.swap(0, Relaxed)
    }
}

async fn answer(mut connection: Connection, requests: Arc<AtomicU64>) -> Result<()> {
    loop {
        connection.read().await?;
        requests.fetch_add(1, Relaxed);
        connection.write(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
    }
}
