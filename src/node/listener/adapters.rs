//! The listeners `quic` and `rpc`. They are further ways to the client port: they share its token,
//! its limit on connections and its stop, and each has its own places for handshakes.

use std::io;
use std::net::UdpSocket;
use std::sync::Arc;

use tokio::net::TcpListener;

use super::{Acceptor, ConnectionHandler, ListenerConfig, accept_tcp};
use crate::env::Watch;
use crate::node::error::NodeError;
use crate::transport::{Listener, Net, Stream, TcpNet};

/// The sockets of the settings `quic` and `rpc`, bound but not accepting yet.
#[derive(Debug, Default)]
pub struct AdapterSockets {
    quic: Option<UdpSocket>,
    rpc: Option<TcpListener>,
}

/// The error for the setting `quic` or `rpc`, if this program was built without that feature.
pub fn missing_feature(setting: &str) -> Option<String> {
    let built = [("quic", cfg!(feature = "quic")), ("rpc", cfg!(feature = "rpc"))];
    built.contains(&(setting, false)).then(|| {
        format!(
            "this program was built without the cargo feature `{setting}`: build it with that \
             feature, or remove the setting"
        )
    })
}

impl AdapterSockets {
    /// Binds the addresses that are given.
    pub async fn bind(quic: Option<&str>, rpc: Option<&str>) -> Result<AdapterSockets, NodeError> {
        for (setting, addr) in [("quic", quic), ("rpc", rpc)] {
            if let Some(why) = addr.and_then(|_| missing_feature(setting)) {
                return Err(NodeError::Failed(why));
            }
        }
        let mut sockets = AdapterSockets::default();
        if let Some(addr) = quic {
            sockets.quic = Some(bind_udp(addr).await.map_err(|e| NodeError::Listen(e, "quic"))?);
        }
        if let Some(addr) = rpc {
            sockets.rpc = Some(TcpNet.listen(addr).await.map_err(|e| NodeError::Listen(e, "rpc"))?);
        }
        Ok(sockets)
    }

    /// The address of the QUIC listener, with the actual port.
    pub fn quic_addr(&self) -> Option<String> {
        Some(self.quic.as_ref()?.local_addr().ok()?.to_string())
    }

    /// The address of the rpc listener, with the actual port.
    pub fn rpc_addr(&self) -> Option<String> {
        self.rpc.as_ref().map(Listener::local_addr)
    }
}

async fn bind_udp(addr: &str) -> io::Result<UdpSocket> {
    let bound = tokio::net::UdpSocket::bind(addr).await.and_then(tokio::net::UdpSocket::into_std);
    bound.map_err(|e| io::Error::new(e.kind(), format!("cannot listen on {addr} (UDP): {e}")))
}

/// Like [`serve`](super::serve), and serves `sockets` too.
#[cfg_attr(not(any(feature = "quic", feature = "rpc")), allow(unused_variables))]
pub async fn serve_with_adapters(
    listener: TcpListener,
    sockets: AdapterSockets,
    config: ListenerConfig,
    handler: impl ConnectionHandler<Stream>,
    closing: Watch<bool>,
) {
    let acceptor = Arc::new(Acceptor::new(config, handler));
    let quic = async {
        #[cfg(feature = "quic")]
        if let Some(socket) = sockets.quic {
            super::quic::serve(socket, &acceptor, closing.clone()).await;
        }
    };
    let rpc = async {
        #[cfg(feature = "rpc")]
        if let Some(listener) = sockets.rpc {
            accept_tcp(listener, &acceptor, closing.clone(), super::rpc::serve).await;
        }
    };
    let tcp = accept_tcp(listener, &acceptor, closing.clone(), Acceptor::serve_socket);
    tokio::join!(tcp, quic, rpc);
}
