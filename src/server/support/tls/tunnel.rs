//! Connections through an HTTP proxy, with the method CONNECT (RFC 9110, section 9.3.6).

use std::error::Error;
use std::io;

use hyper::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::support::http_client::{Connector, cause};
use crate::transport::{Net, TcpNet};
use crate::types::WebhookUrl;

const REFUSED: &str = "the other cluster must be up, the proxy must allow CONNECT to this host and port, \
                       and if it needs a password, write USER:PASSWORD@ into bridge_http_proxy";

/// The setting `bridge_http_proxy`.
#[derive(Debug, Clone)]
pub(crate) struct HttpProxy(WebhookUrl);

impl HttpProxy {
    /// Parses `[http://][USER:PASSWORD@]HOST[:PORT]`. The error never quotes the text.
    pub fn parse(text: &str) -> Result<HttpProxy, String> {
        let text = text.trim();
        let url =
            if text.contains("://") { text.parse() } else { format!("http://{text}").parse() };
        match url {
            Ok(url) if !WebhookUrl::is_https(&url) => Ok(HttpProxy(url)),
            Ok(_) => Err("the proxy itself is reached without TLS: write http://HOST:PORT".into()),
            Err(error) => Err(format!("{error}; write http://HOST:PORT")),
        }
    }

    /// Opens a tunnel to `addr`, whose name the proxy resolves.
    pub async fn dial(&self, addr: &str) -> io::Result<TcpStream> {
        self.connect(addr).await.map_err(|error| {
            let proxy = self.0.origin();
            io::Error::new(
                error.kind(),
                format!("cannot connect to {addr} through {proxy}: {error}"),
            )
        })
    }

    async fn connect(&self, addr: &str) -> io::Result<TcpStream> {
        let target: Uri = addr.parse().map_err(|_| io::Error::other("this is no address"))?;
        let dial = |proxy: Uri| async move {
            let (host, port) = (proxy.host().unwrap_or_default(), proxy.port_u16().unwrap_or(80));
            TcpNet.dial(&format!("{host}:{port}")).await
        };
        let proxy = self.0.origin().parse().map_err(io::Error::other)?;
        let mut tunnel = Tunnel::new(proxy, Connector::new(dial));
        if let Some(credentials) = self.0.authorization() {
            tunnel = tunnel.with_auth(credentials.parse().map_err(io::Error::other)?);
        }
        match tunnel.call(target).await {
            Ok(stream) => Ok(stream.into_inner()),
            Err(error) if error.source().is_some() => Err(cause(&error)),
            Err(error) => Err(io::Error::other(format!("{error}; {REFUSED}"))),
        }
    }
}
