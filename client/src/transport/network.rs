//! [`Network`], which dials an address as its scheme says.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::net::TcpListener;

#[cfg(feature = "tls")]
use super::tls::{Connector, Trust};
use super::tls_error::Cause;
use super::{ByScheme, Listener, Net, Stream, TcpNet, TlsError};
use crate::types::parse::{self, Scheme};

/// The port of an address that has a scheme and names no port.
const CLIENT_PORT: u16 = 7400;

/// The future of [`Dialer::dial`].
pub type Dialing<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + 'a>>;

/// Decides how a [`Network`] reaches an address.
pub trait Dialer: Debug + Send + Sync + 'static {
    /// Connects to `addr`, which may have a scheme. The error message includes the address.
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a>;

    /// Like [`Dialer::dial`], for a connection that will carry a token.
    fn dial_for_token<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        self.dial(addr)
    }
}

/// The [`Net`] that dials `[SCHEME://]HOST[:PORT]` with the adapter of its [`Scheme`].
///
/// By default `rpc://` and an address without a scheme are plain, unless a token goes beyond
/// loopback, and a server's certificate must come from one of the system's CAs. It must always name
/// the host that was dialled. A failure of TLS is an I/O error that contains a [`TlsError`].
#[derive(Debug, Clone)]
pub struct Network {
    dialer: Arc<dyn Dialer>,
}

impl Network {
    /// Trusts only the certificates in a PEM file: CAs, or the server's own certificate. An address
    /// with `rpc://` or without a scheme is then dialled with TLS.
    ///
    /// The file is read again for each new connection, so a new CA needs no restart. While it is
    /// missing or unusable, its former contents count.
    #[cfg(feature = "tls")]
    pub fn with_ca_file(path: impl AsRef<std::path::Path>) -> Result<Network, TlsError> {
        Connector::following(path.as_ref(), CA_ADVICE).map(Network::over_tls)
    }

    /// Like [`Network::with_ca_file`], with the contents of the file.
    #[cfg(feature = "tls")]
    pub fn with_ca_pem(pem: &[u8]) -> Result<Network, TlsError> {
        let pem = super::tls::Pem::parse("the given CA text".into(), pem)?;
        Ok(Network::over_tls(Connector::new(Trust::of(&pem)?, CA_ADVICE)))
    }

    #[cfg(feature = "tls")]
    fn over_tls(connector: Connector) -> Network {
        Network::with_dialer(Arc::new(ByScheme {
            tls_by_default: true,
            tls_for_rpc: true,
            connector,
        }))
    }

    /// Leaves every dial to `dialer`.
    pub fn with_dialer(dialer: Arc<dyn Dialer>) -> Network {
        Network { dialer }
    }
}

#[cfg(feature = "tls")]
const CA_ADVICE: &str = "name the certificate of the CA that issued it with --ca-file (in a \
                         program: Network::with_ca_file)";

impl Default for Network {
    fn default() -> Network {
        Network::with_dialer(Arc::new(ByScheme {
            tls_by_default: false,
            tls_for_rpc: false,
            #[cfg(feature = "tls")]
            connector: Connector::new(Trust::system(), CA_ADVICE),
        }))
    }
}

impl Net for Network {
    type Stream = Stream;
    type Listener = PlainListener;

    async fn dial(&self, addr: &str) -> io::Result<Stream> {
        self.dialer.dial(addr).await
    }

    async fn dial_for_token(&self, addr: &str) -> io::Result<Stream> {
        self.dialer.dial_for_token(addr).await
    }

    async fn listen(&self, addr: &str) -> io::Result<PlainListener> {
        TcpNet.listen(addr).await.map(PlainListener)
    }

    async fn resolve(&self, addr: &str) -> Vec<SocketAddr> {
        TcpNet.resolve(addr).await
    }
}

/// The listening end of a [`Network`]. It accepts plain TCP.
#[derive(Debug)]
pub struct PlainListener(TcpListener);

impl Listener for PlainListener {
    type Stream = Stream;

    async fn accept(&mut self) -> io::Result<(Stream, String)> {
        let (tcp, from) = Listener::accept(&mut self.0).await?;
        Ok((tcp.into(), from))
    }

    fn local_addr(&self) -> String {
        Listener::local_addr(&self.0)
    }
}

/// Splits an address that is about to be dialled into its scheme and `HOST:PORT`.
pub fn destination(addr: &str) -> Result<(Option<Scheme>, String), TlsError> {
    let split = parse::scheme(addr).and_then(|(scheme, rest)| match scheme {
        Some(known) => Ok((scheme, parse::address(rest, known.default_port(CLIENT_PORT))?)),
        None => Ok((None, rest.to_string())),
    });
    let hint = "correct the list of servers";
    split.map_err(|error| TlsError::new(error.to_string(), hint).caused_by(Cause::Address))
}
