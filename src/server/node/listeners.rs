//! The list of a node's listeners. Default ports, the checks of the settings, binding, serving, the
//! ready line and the metrics all follow from it.

use std::path::Path;

use super::config::settings::Settings;
use crate::adapters::datagram::Datagrams;
use crate::adapters::interface::{Adapter, BadSetting};

/// One port that a node can listen on.
pub struct Listener {
    /// The name of its setting. The ready line has the address of an optional one as `KEY_addr`.
    pub key: &'static str,
    pub protocol: Protocol,
    /// The port of an address that names none.
    pub default_port: u16,
    pub serves: Serves,
    /// Its setting; `None` while it is off.
    pub address: fn(&Settings) -> Option<&String>,
    pub address_mut: fn(&mut Settings) -> Option<&mut String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Udp,
}

/// What is behind a listener.
#[derive(Clone, Copy)]
pub enum Serves {
    Clients,
    Peers,
    Administrators,
    Http,
    /// The frames of the client port, in QUIC streams.
    Quic,
    /// The frames of the client port, in tarpc calls.
    Rpc,
    /// A protocol of its own, with its own rule of who may use it.
    Adapter {
        make: fn(&Settings) -> Result<Box<dyn Adapter>, BadSetting>,
        /// The file with the token of the user whom it acts for.
        token_file: fn(&Settings) -> Option<&Path>,
    },
}

macro_rules! listeners {
    ($($key:literal = $field:ident, $protocol:ident $port:literal, $serves:expr;)*) => {
        pub const LISTENERS: &[Listener] = &[$(Listener {
            key: $key,
            protocol: Protocol::$protocol,
            default_port: $port,
            serves: $serves,
            address: |settings| (&settings.$field).into(),
            address_mut: |settings| (&mut settings.$field).into(),
        }),*];
    };
}

listeners! {
    "listen" = listen, Tcp 7400, Serves::Clients;
    "peer" = peer, Tcp 7401, Serves::Peers;
    "admin" = admin, Tcp 7402, Serves::Administrators;
    "http" = http, Tcp 7403, Serves::Http;
    "quic" = quic, Udp 7400, Serves::Quic;
    "rpc" = rpc, Tcp 7404, Serves::Rpc;
    "udp" = udp, Udp 7405, Serves::Adapter {
        make: |s| Ok(Box::new(Datagrams::new(s.udp_channel.as_deref(), &s.udp_allow)?)),
        token_file: |s| s.udp_token_file.as_deref(),
    };
}

/// The listeners that `settings` turn on, each with its address.
pub fn enabled(settings: &Settings) -> impl Iterator<Item = (&'static Listener, &str)> {
    LISTENERS.iter().filter_map(|listener| Some((listener, (listener.address)(settings)?.as_str())))
}

/// The token files that `settings` name for adapters, each with the key of its listener.
pub fn token_files(settings: &Settings) -> impl Iterator<Item = (&'static str, &Path)> {
    LISTENERS.iter().filter_map(|listener| match listener.serves {
        Serves::Adapter { token_file, .. } => Some((listener.key, token_file(settings)?)),
        _ => None,
    })
}

impl Listener {
    /// Whether it is off unless it is configured.
    pub fn is_optional(&self) -> bool {
        matches!(self.serves, Serves::Quic | Serves::Rpc | Serves::Adapter { .. })
    }

    /// The setting whose token its callers present, and whether that is set.
    pub fn token(&self, settings: &Settings) -> Option<(&'static str, bool)> {
        match self.serves {
            Serves::Peers => Some(("cluster_token_file", settings.cluster_token_file.is_some())),
            Serves::Adapter { .. } => None,
            _ => Some(("client_token_file", settings.client_token_file.is_some())),
        }
    }

    /// The error for its setting, if this program was built without it.
    pub fn missing_feature(&self) -> Option<String> {
        let is_built = match self.serves {
            Serves::Quic => cfg!(feature = "quic"),
            Serves::Rpc => cfg!(feature = "rpc"),
            _ => return None,
        };
        (!is_built).then(|| {
            format!(
                "this program was built without the cargo feature `{}`: build it with that feature, \
                 or remove the setting",
                self.key
            )
        })
    }
}
