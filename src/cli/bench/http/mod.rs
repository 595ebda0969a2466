//! A lean HTTP/1.1 client and server for `--via http` and webhooks. They share their processors with
//! the nodes, so they do no more than keep connections open and read `Content-Length`.

mod connection;
mod consumer;
mod receiver;
mod supplier;

use anyhow::{Context, Result};

pub use self::connection::Connection;
pub use self::consumer::Consumer;
pub use self::receiver::Receiver;
pub use self::supplier::{Supplier, Templates};
use super::harness::{BenchCluster, wait_until_healthy};
use crate::args::BenchAccess;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::transport::{Net, Network};
use crate::types::parse::{self, Scheme};

/// The default of `--http-port`.
const HTTP_PORT: u16 = 7403;

/// An HTTP server, and what every request to it has.
#[derive(Clone)]
pub struct Endpoint {
    network: Network,
    scheme: Option<Scheme>,
    addr: String,
    /// Header lines, each with its line end.
    headers: String,
}

impl Endpoint {
    /// The HTTP port of a spawned cluster's leader, or else `port` on the first of `--servers`.
    pub async fn of(bench: &BenchCluster, port: Option<u16>) -> Result<Endpoint, Failure> {
        let mut scheme = None;
        let addr = match &bench.cluster {
            Some(cluster) => {
                let leader = wait_until_healthy(bench, cluster.nodes.len()).await?;
                let node = cluster.nodes.iter().find(|node| node.ready.node_id == leader);
                node.context("find the leader among the nodes")?.ready.http_addr.clone()
            }
            None => {
                let first = connect::servers(&bench.load).swap_remove(0);
                let (written, address) = parse::scheme(&first).unwrap_or((None, &first));
                scheme = written.filter(|scheme| matches!(scheme, Scheme::Tcp | Scheme::Tls));
                let port = port.unwrap_or(HTTP_PORT);
                format!("{}:{port}", address.rsplit_once(':').map_or(address, |(host, _)| host))
            }
        };
        let mut endpoint = Endpoint::new(connect::network(&bench.load)?, addr);
        let token = connect::token(&bench.load)?;
        let is_exposed = !token.is_empty() && !parse::is_loopback(&endpoint.addr);
        endpoint.scheme = scheme.or(is_exposed.then_some(Scheme::Tls));
        if !token.is_empty() {
            endpoint.headers += &format!("authorization: Bearer {token}\r\n");
        }
        Ok(endpoint)
    }

    /// The endpoint of a benchmark with `--via http`.
    pub async fn if_chosen(
        bench: &BenchCluster,
        access: BenchAccess,
    ) -> Result<Option<Endpoint>, Failure> {
        match access.is_http() {
            true => Endpoint::of(bench, access.http_port).await.map(Some),
            false => Ok(None),
        }
    }

    fn new(network: Network, addr: String) -> Endpoint {
        Endpoint { network, scheme: None, headers: format!("host: {addr}\r\n"), addr }
    }

    /// The server's `HOST:PORT`.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    pub async fn connect(&self) -> Result<Connection> {
        let scheme = self.scheme.map(|scheme| format!("{scheme}://")).unwrap_or_default();
        Ok(Connection::new(self.network.dial(&(scheme + &self.addr)).await?))
    }

    /// The first lines of a request. Further headers and an empty line must follow.
    pub fn head(&self, method: &str, path: &str) -> String {
        format!("{method} {path} HTTP/1.1\r\n{}", self.headers)
    }

    /// A whole request that posts JSON.
    pub fn post_json(&self, path: &str, body: &str) -> String {
        let (head, length) = (self.head("POST", path), body.len());
        format!("{head}content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}")
    }
}
