//! [`ByScheme`], which chooses the adapter for an address.

use std::io;

use tokio::net::TcpStream;

#[cfg(feature = "tls")]
use super::tls::Connector;
use super::tls_error::Cause;
use super::{Dialer, Dialing, Net, Stream, TcpNet, TlsError, destination};
use crate::types::parse::{Scheme, is_loopback};

/// The dialer of clients and bridges.
#[derive(Debug)]
pub struct ByScheme {
    /// Whether an address without a scheme is dialled with TLS even without a token.
    pub tls_by_default: bool,
    /// Whether `rpc://` is.
    pub tls_for_rpc: bool,
    #[cfg(feature = "tls")]
    pub connector: Connector,
}

impl ByScheme {
    /// Connects to `text`, for a connection that `has_token` or not. `dial` makes the TCP connection
    /// to a `HOST:PORT`.
    pub async fn connect<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        text: &str,
        has_token: bool,
        dial: impl FnOnce(String) -> F,
    ) -> io::Result<Stream> {
        let (written, addr) = destination(text)?;
        let (has_ca, encrypted, plain) = match written {
            None => (self.tls_by_default, Scheme::Tls, Scheme::Tcp),
            Some(Scheme::Rpc) => (self.tls_for_rpc, Scheme::RpcTls, Scheme::RpcTcp),
            Some(scheme) => return self.connect_by(scheme, addr, dial).await,
        };
        if !has_token || is_loopback(&addr) {
            return self.connect_by(if has_ca { encrypted } else { plain }, addr, dial).await;
        }
        let way_out = format!(
            "a token goes beyond loopback only over TLS: give the node a certificate, or write \
             {plain}://{addr} to send the token in clear"
        );
        self.connect_by(encrypted, addr, dial).await.map_err(|error| with_way_out(error, way_out))
    }

    async fn connect_by<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        scheme: Scheme,
        addr: String,
        dial: impl FnOnce(String) -> F,
    ) -> io::Result<Stream> {
        match scheme {
            Scheme::Tcp => dial(addr.clone()).await.map(Stream::from),
            #[cfg(feature = "tls")]
            Scheme::Tls => self.connector.connect_over(&addr, dial(addr.clone())).await,
            #[cfg(feature = "quic")]
            Scheme::Quic => super::quic::dial(&self.connector, &addr).await,
            #[cfg(feature = "rpc")]
            Scheme::RpcTcp => super::rpc::connect(dial(addr.clone()).await?.into(), &addr).await,
            #[cfg(all(feature = "rpc", feature = "tls"))]
            Scheme::RpcTls => {
                super::rpc::connect(
                    self.connector.connect_over(&addr, dial(addr.clone())).await?,
                    &addr,
                )
                .await
            }
            #[allow(unreachable_patterns, reason = "reached only without some feature")]
            _ => Err(not_built(scheme, &format!("{scheme}://{addr}")).into()),
        }
    }
}

impl Dialer for ByScheme {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(self.connect(addr, false, direct))
    }

    fn dial_for_token<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(self.connect(addr, true, direct))
    }
}

async fn direct(addr: String) -> io::Result<TcpStream> {
    TcpNet.dial(&addr).await
}

/// Adds `way_out` to the error of a handshake with a server that may have no TLS.
fn with_way_out(error: io::Error, way_out: String) -> io::Error {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset};
    match TlsError::of(&error) {
        Some(tls) if tls.is_plain_answer() => {
            TlsError::new(&tls.message, way_out).caused_by(Cause::PlainAnswer).into()
        }
        None if matches!(error.kind(), ConnectionAborted | ConnectionReset) => {
            io::Error::new(error.kind(), format!("{error}; {way_out}"))
        }
        _ => error,
    }
}

fn not_built(scheme: Scheme, addr: &str) -> TlsError {
    let feature = match scheme {
        Scheme::Quic => "quic",
        Scheme::RpcTcp | Scheme::RpcTls if !cfg!(feature = "rpc") => "rpc",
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

#[cfg(all(test, feature = "tls", feature = "rpc"))]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::transport::tls::Trust;

    /// The error of dialling `text`, which leads to a server on loopback that has no TLS.
    async fn failure(text: &str, has_token: bool) -> Option<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let local = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let _ = socket.read_u8().await;
            let _ = socket.write_all(b"this is not TLS").await;
            let _ = socket.read_to_end(&mut Vec::new()).await;
        });
        let connector = Connector::new(Trust::system(), "");
        let dialer = ByScheme { tls_by_default: false, tls_for_rpc: false, connector };
        let dialled = dialer.connect(text, has_token, |_| TcpStream::connect(local)).await;
        server.abort();
        dialled.err().map(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_token_leaves_loopback_in_clear_only_if_the_scheme_says_so() {
        for (text, has_token) in
            [("n1:1", false), ("tcp://n1:1", true), ("127.0.0.1:1", true), ("localhost:1", true)]
        {
            assert_eq!(failure(text, has_token).await, None, "{text}");
        }
        for (text, way_out) in
            [("n1:1", "write tcp://n1:1"), ("rpc://n1:1", "write rpc+tcp://n1:1")]
        {
            let error = failure(text, true).await.expect(text);
            assert!(error.contains("does not speak TLS") && error.contains(way_out), "{error}");
        }
    }

    #[tokio::test]
    async fn a_network_without_tls_does_not_dial_a_bare_address_for_a_token() {
        let error = TcpNet.dial_for_token("n1.invalid:1").await.unwrap_err();
        assert!(TlsError::of(&error).unwrap().hint.contains("tcp://n1.invalid:1"), "{error}");
    }
}
