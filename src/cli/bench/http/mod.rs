//! A lean HTTP/1.1 client and server for `--via http` and webhooks. They share their processors with
//! the nodes, so they do no more than keep connections open and read `Content-Length`.

mod connection;
mod consumer;
mod receiver;
mod supplier;

use std::io::Write;

use anyhow::{Context, Result};
use bytes::Bytes;

pub use self::connection::Connection;
pub use self::consumer::Consumer;
pub use self::receiver::Receiver;
pub use self::supplier::{Supplier, Templates};
use super::harness::{BenchCluster, wait_until_healthy};
use crate::args::BenchAccess;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::support::own_token::OwnToken;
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
    token: OwnToken,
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
        endpoint.token = OwnToken::of(&bench.load)?;
        endpoint.token.follow();
        let is_exposed = !endpoint.token.latest().is_empty() && !parse::is_loopback(&endpoint.addr);
        endpoint.scheme = scheme.or(is_exposed.then_some(Scheme::Tls));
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
        Endpoint { network, scheme: None, addr, token: OwnToken::default() }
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
        self.head_with(&self.token.latest(), method, path)
    }

    fn head_with(&self, token: &str, method: &str, path: &str) -> String {
        let (before, after) =
            if token.is_empty() { ("", "") } else { ("authorization: Bearer ", "\r\n") };
        [method, " ", path, " HTTP/1.1\r\nhost: ", &self.addr, "\r\n", before, token, after]
            .concat()
    }

    /// Posts to `path`, and returns the body of a successful answer. `write_rest` appends further
    /// headers and the body to the head in `request`. After a 401, a new token is tried once.
    async fn post(
        &self,
        (connection, request): (&mut Connection, &mut Vec<u8>),
        path: &str,
        write_rest: impl Fn(&mut Vec<u8>) -> std::io::Result<()>,
    ) -> Result<Bytes> {
        let mut may_repeat = true;
        loop {
            let token = self.token.latest();
            request.clear();
            request.extend_from_slice(self.head_with(&token, "POST", path).as_bytes());
            write_rest(request)?;
            let answer = connection.exchange(request).await?;
            if !(answer.is_unauthorized() && may_repeat && self.token.replace(&token).await) {
                return answer.success();
            }
            // A node may close the connection of a request whose body it has not read.
            (*connection, may_repeat) = (self.connect().await?, false);
        }
    }

    /// Like [`Self::post`], with a body of JSON.
    async fn send_json(
        &self,
        connection: &mut Connection,
        path: &str,
        body: &str,
    ) -> Result<Bytes> {
        let rest = json_rest(body);
        self.post((connection, &mut Vec::new()), path, |request| request.write_all(rest.as_bytes()))
            .await
    }

    /// A whole request that posts JSON.
    pub fn post_json(&self, path: &str, body: &str) -> String {
        self.head("POST", path) + &json_rest(body)
    }
}

/// What follows the first lines of a request with a body of JSON.
fn json_rest(body: &str) -> String {
    format!("content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}
