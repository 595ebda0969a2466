//! A node's TLS: its certificates, the handshakes on its ports, and how it dials peers and bridges.
//!
//! [`NodeTls`] holds what was last loaded. A reload replaces all of it or nothing, and affects only
//! later connections. Peers verify each other against `tls_ca_file`, and the dialling one also
//! verifies the host name. Without that file, a node trusts only nodes that have its own
//! certificate. Clients present no certificate.

mod accept;
mod chain;
mod dial;
mod identity;
mod init;
mod load;
#[cfg(feature = "quic")]
mod quic;
#[cfg(test)]
mod tests;
mod tunnel;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;

pub use accept::{AcceptError, Port};
pub use identity::CertificateInfo;
pub use init::{CERTIFICATE_DAYS_MAX, Issued, init_certificates};
pub(crate) use load::read_pem;
pub use tunnel::network_of_environment;

pub use crate::transport::TlsError;

use self::load::Loaded;
pub(crate) use self::tunnel::HttpProxy;
use crate::transport::Network;

/// Whether a node's ports take TLS, plain connections, or both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsMode {
    /// Only plain connections. The node's certificates are not read.
    #[default]
    Off,
    /// Both. A peer is dialled in plain only if it answers a TLS handshake with something else.
    Optional,
    /// Only TLS.
    Required,
}

impl fmt::Display for TlsMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TlsMode::Off => "off",
            TlsMode::Optional => "optional",
            TlsMode::Required => "required",
        })
    }
}

/// The TLS settings of a node. Each path is the setting `tls_NAME_file`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, with its intermediates.
    pub cert: Option<PathBuf>,
    /// Its key. Default: the one in the certificate's file.
    pub key: Option<PathBuf>,
    /// The CAs that peers are verified against.
    pub ca: Option<PathBuf>,
    /// The certificate for connections between peers. Default: `cert`.
    pub peer_cert: Option<PathBuf>,
    /// Its key. Default: the one in the certificate's file.
    pub peer_key: Option<PathBuf>,
    /// The CAs that bridges' peers are verified against. Default: `ca` and the system's.
    pub bridge_ca: Option<PathBuf>,
    pub mode: TlsMode,
}

/// A node's TLS. Clones and networks share it, and see a reload at once.
#[derive(Clone)]
pub struct NodeTls {
    loaded: Arc<RwLock<Arc<Loaded>>>,
    warnings: dial::Warnings,
}

impl NodeTls {
    /// Reads and checks the files. An error names the setting and the file.
    pub fn new(files: &TlsFiles) -> Result<NodeTls, TlsError> {
        let warnings = dial::Warnings::default();
        let loaded = Arc::new(Loaded::read(files, &warnings)?);
        Ok(NodeTls { loaded: Arc::new(RwLock::new(loaded)), warnings })
    }

    /// Reads the files again. After an error, everything stays as it was.
    pub fn reload(&self, files: &TlsFiles) -> Result<(), TlsError> {
        let loaded = Arc::new(Loaded::read(files, &self.warnings)?);
        *self.loaded.write() = loaded;
        Ok(())
    }

    /// The mode in force.
    pub fn mode(&self) -> TlsMode {
        self.current().mode
    }

    /// The certificates in force: of `tls_cert_file`, of `tls_peer_cert_file` if that is set, and
    /// the one in `tls_ca_file` that issued the node's. Empty if the mode is off.
    pub fn certificates(&self) -> Vec<CertificateInfo> {
        self.current().certificates.clone()
    }

    /// Dials peers as the mode says, with this node's certificate.
    pub(crate) fn peer_network(&self) -> Network {
        Network::with_dialer(Arc::new(dial::PeerDialer(self.clone())))
    }

    /// Dials other clusters: as the scheme of the address says. Without one, it uses TLS if a token
    /// goes beyond loopback. `rpc://` is over TLS if this node requires TLS or has a `tls_bridge_ca_file`.
    pub(crate) fn bridge_network(&self, proxy: Option<HttpProxy>) -> Network {
        Network::with_dialer(Arc::new(dial::BridgeDialer(self.clone(), proxy)))
    }

    fn current(&self) -> Arc<Loaded> {
        self.loaded.read().clone()
    }
}

/// A node without certificates.
impl Default for NodeTls {
    fn default() -> NodeTls {
        NodeTls { loaded: Arc::default(), warnings: dial::Warnings::default() }
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeTls").field("mode", &self.mode()).finish_non_exhaustive()
    }
}
