//! How a node dials its peers and the peers of its bridges.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{HttpProxy, NodeTls, TlsError, TlsMode};
use crate::support::log::warn;
use crate::transport::{Dialer, Dialing, Net, Stream, TcpNet};
use crate::types::parse::Scheme;
use aqueduct_client::unstable::destination;

/// Peers are redialled many times a second, so each is warned about at most this often.
const WARNING_PAUSE: Duration = Duration::from_secs(30);
/// The most addresses that are warned about within one pause.
const WARNED_MAX: usize = 64;

/// Logs failures of TLS with peers at a bounded rate. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(super) struct Warnings(Arc<Mutex<HashMap<String, Instant>>>);

impl Warnings {
    pub fn warn(&self, addr: &str, error: &TlsError) {
        let mut warned = self.0.lock();
        warned.retain(|_, at| at.elapsed() < WARNING_PAUSE);
        if warned.len() < WARNED_MAX && !warned.contains_key(addr) {
            warned.insert(addr.into(), Instant::now());
            warn!(peer = addr, %error, "cannot connect to a peer with TLS");
        }
    }
}

#[derive(Debug)]
pub(super) struct PeerDialer(pub NodeTls);

impl PeerDialer {
    async fn connect(&self, text: &str) -> io::Result<Stream> {
        let (scheme, addr) = destination(text)?;
        let loaded = self.0.current();
        let endpoints = match (&loaded.endpoints, loaded.mode, scheme) {
            (_, _, Some(Scheme::Quic | Scheme::Rpc | Scheme::RpcTls | Scheme::RpcTcp)) => {
                let message = format!("cannot connect to {text}: nodes use only TCP and TLS");
                let hint = "write the node's peer address, without a scheme";
                return Err(TlsError::new(message, hint).into());
            }
            (None, _, Some(Scheme::Tls)) | (_, TlsMode::Required, Some(Scheme::Tcp)) => {
                let message = format!("cannot connect to {text}: tls_mode is {}", loaded.mode);
                let hint = "leave out the scheme; between nodes, the TLS settings decide";
                return Err(TlsError::new(message, hint).into());
            }
            (None, ..) | (_, _, Some(Scheme::Tcp)) => return plain(&addr).await,
            (Some(endpoints), ..) => endpoints,
        };
        let may_be_plain = loaded.mode == TlsMode::Optional && scheme.is_none();
        let dialled = endpoints.to_peers.connect(&addr).await;
        let Some(mut error) = dialled.as_ref().err().and_then(TlsError::of).cloned() else {
            return dialled;
        };
        if error.is_plain_answer() {
            if may_be_plain {
                return plain(&addr).await;
            }
            error.hint = "give that node certificates, or set tls_mode = \"optional\" here".into();
        }
        self.0.warnings.warn(&addr, &error);
        Err(error.into())
    }
}

impl Dialer for PeerDialer {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        Box::pin(self.connect(addr))
    }
}

#[derive(Debug)]
pub(super) struct BridgeDialer(pub NodeTls, pub Option<HttpProxy>);

impl BridgeDialer {
    fn connect<'a>(&'a self, addr: &'a str, has_token: bool) -> Dialing<'a> {
        let tcp = move |addr: String| async move {
            match &self.1 {
                Some(proxy) => proxy.dial(&addr).await,
                None => TcpNet.dial(&addr).await,
            }
        };
        // A stored `rpc://` keeps its meaning. The leader takes no new one for a token beyond loopback.
        let has_token = has_token && !matches!(destination(addr), Ok((Some(Scheme::Rpc), _)));
        Box::pin(async move { self.0.current().bridges.connect(addr, has_token, tcp).await })
    }
}

impl Dialer for BridgeDialer {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        self.connect(addr, false)
    }

    fn dial_for_token<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        self.connect(addr, true)
    }
}

async fn plain(addr: &str) -> io::Result<Stream> {
    TcpNet.dial(addr).await.map(Stream::from)
}
