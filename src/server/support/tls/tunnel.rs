//! Connections through an HTTP proxy, with the method CONNECT (RFC 9110, section 9.3.6).

use std::error::Error;
use std::io;

use hyper::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use tokio::net::TcpStream;
use tower_service::Service;

use super::NodeTls;
use crate::support::http_client::{Connector, cause};
use crate::transport::{Net, Network, TcpNet};
use crate::types::{WebhookUrl, parse};

const REFUSED: &str = "the server must be up, the proxy must allow CONNECT to this host and port, \
                       and if it needs a password, write USER:PASSWORD@ into the proxy's URL";

/// The network that reaches `url`: through the proxy of `HTTPS_PROXY`, unless the URL is not `https`, is on
/// loopback, or is among those of `NO_PROXY`.
///
/// # Errors
/// Fails if that proxy is needed, and its URL cannot be used.
pub fn network_of_environment(url: &Uri) -> io::Result<Network> {
    let variable = |name: &str| {
        let values = [name.to_string(), name.to_lowercase()].map(std::env::var);
        values.into_iter().flatten().find(|value| !value.trim().is_empty())
    };
    let exceptions = variable("NO_PROXY").unwrap_or_default();
    let Some(proxy) = variable("HTTPS_PROXY").filter(|_| is_proxied(url, &exceptions)) else {
        return Ok(Network::default());
    };
    let proxy = HttpProxy::parse(&proxy)
        .map_err(|why| io::Error::other(format!("HTTPS_PROXY cannot be used: {why}")))?;
    Ok(NodeTls::default().bridge_network(Some(proxy)))
}

fn is_proxied(url: &Uri, exceptions: &str) -> bool {
    // The matcher would ignore a proxy whose URL is wrong, so it only judges the exceptions.
    let matcher = Matcher::builder().https("http://proxy").no(exceptions).build();
    let address = format!("{}:443", url.host().unwrap_or_default());
    !parse::is_loopback(&address) && matcher.intercept(url).is_some()
}

/// The setting `bridge_http_proxy`, or the variable `HTTPS_PROXY`.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_beyond_loopback_and_the_exceptions_takes_the_proxy() {
        for (url, expected) in [
            ("https://s3.example.com", true),
            ("https://10.1.0.1:9000", true),
            ("http://s3.example.com", false),
            ("https://localhost:9000", false),
            ("https://[::1]:9000", false),
            ("https://s3.corp.example", false),
            ("https://10.0.3.4", false),
        ] {
            let exceptions = ".corp.example, 10.0.0.0/16";
            assert_eq!(is_proxied(&url.parse().unwrap(), exceptions), expected, "{url}");
        }
    }
}
