//! A server on loopback that answers every request with 204.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::Result;
use tokio::task::JoinSet;

use super::{Connection, Endpoint};
use crate::transport::{Listener, Net, Network};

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
