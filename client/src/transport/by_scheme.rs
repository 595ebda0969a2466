//! [`ByScheme`], which chooses the adapter for an address.

use std::io;

use tokio::net::TcpStream;

#[cfg(feature = "tls")]
use super::tls::Connector;
use super::tls_error::Cause;
use super::{Dialer, Dialing, Net, Stream, TcpNet, TlsError, destination};
use crate::types::parse::Scheme;

/// The dialer of clients and bridges.
#[derive(Debug)]
pub struct ByScheme {
    /// Whether an address without a scheme is dialled with TLS.
    pub tls_by_default: bool,
    /// Whether `rpc://` is.
    pub tls_for_rpc: bool,
    #[cfg(feature = "tls")]
    pub connector: Connector,
}

impl ByScheme {
    /// Connects to `text`. `dial` makes the TCP connection to a `HOST:PORT`.
    pub async fn connect<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        text: &str,
        dial: impl FnOnce(String) -> F,
    ) -> io::Result<Stream> {
        let (scheme, addr) = destination(text)?;
        let scheme = match scheme {
            None if self.tls_by_default => Scheme::Tls,
            Some(Scheme::Rpc) if self.tls_for_rpc => Scheme::RpcTls,
            scheme => scheme.unwrap_or(Scheme::Tcp),
        };
        match scheme {
            Scheme::Tcp => dial(addr.clone()).await.map(Stream::from),
            #[cfg(feature = "tls")]
            Scheme::Tls => self.connector.connect_over(&addr, dial(addr.clone())).await,
            #[cfg(feature = "quic")]
            Scheme::Quic => super::quic::dial(&self.connector, &addr).await,
            #[cfg(feature = "rpc")]
            Scheme::Rpc => super::rpc::connect(dial(addr.clone()).await?.into(), &addr).await,
            #[cfg(all(feature = "rpc", feature = "tls"))]
            Scheme::RpcTls => {
                super::rpc::connect(
                    self.connector.connect_over(&addr, dial(addr.clone())).await?,
                    &addr,
                )
                .await
            }
            #[allow(unreachable_patterns, reason = "reached only without some feature")]
            _ => Err(not_built(scheme, text).into()),
        }
    }
}

impl Dialer for ByScheme {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(self.connect(addr, |addr| async move { TcpNet.dial(&addr).await }))
    }
}

fn not_built(scheme: Scheme, addr: &str) -> TlsError {
    let feature = match scheme {
        Scheme::Quic => "quic",
        Scheme::Rpc | Scheme::RpcTls if !cfg!(feature = "rpc") => "rpc",
        _ => "tls",
    };
    let message =
        format!("cannot connect to {addr}: this program was built without the feature `{feature}`");
    let hint = "build it with that cargo feature, or use another scheme";
    TlsError::new(message, hint).caused_by(Cause::Address)
}

/// Closes all `quic://` connections of this process. Call it before the process exits: the system
/// does not close them as it closes TCP connections, so their nodes would keep the sessions, with
/// their consumers, for [`SESSION_STALL_MS`](crate::types::limits::SESSION_STALL_MS).
pub async fn close_quic_connections() {
    #[cfg(feature = "quic")]
    super::quic::close_all().await;
}
