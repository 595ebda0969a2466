//! Binds a node's listeners. This comes before joining, so that the addresses given to the cluster
//! have the actual port numbers.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV6};
use std::sync::Arc;

use rustix::io::Errno;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use super::config::Settings;
use super::error::{NodeError, bad_setting};
use super::listeners::{self, Listener, Protocol, Serves};
use crate::adapters::interface::{Adapter, Socket};
use crate::core::consensus::Member;
use crate::transport::{self, Net, TcpNet};
use crate::types::NodeId;

/// The connections that may wait to be accepted.
const BACKLOG: u32 = 4096;

/// The adapters that are on, by the keys of their listeners.
pub type Adapters = BTreeMap<&'static str, Arc<dyn Adapter>>;
/// The addresses of the listeners that are on, by their keys.
pub type Addresses = BTreeMap<&'static str, String>;

/// The sockets of a node but that of HTTP, bound but not accepting yet.
pub struct Sockets {
    pub client: TcpListener,
    pub peer: TcpListener,
    pub admin: TcpListener,
    /// Those of the optional listeners that are on.
    pub optional: Vec<(&'static Listener, Socket)>,
    /// The bound addresses of all listeners.
    pub addresses: Addresses,
}

/// Makes the adapters that `settings` turn on.
pub fn adapters(settings: &Settings) -> Result<Adapters, NodeError> {
    let mut adapters = Adapters::new();
    for (listener, _) in listeners::enabled(settings) {
        if let Serves::Adapter { make, .. } = listener.serves {
            let adapter = make(settings).map_err(|(key, why)| bad_setting(key, why))?;
            adapters.insert(listener.key, adapter.into());
        }
    }
    Ok(adapters)
}

impl Sockets {
    /// Binds the listeners that `settings` turn on. Also returns the socket of HTTP, which is served
    /// before and after the others.
    pub async fn bind(
        settings: &Settings,
        adapters: &Adapters,
    ) -> Result<(Sockets, TcpListener), NodeError> {
        let (mut client, mut peer, mut admin, mut http) = (None, None, None, None);
        let (mut optional, mut addresses) = (Vec::new(), Addresses::new());
        for (listener, address) in listeners::enabled(settings) {
            let failed = |error| NodeError::Listen(error, listener.key);
            let socket = bind(listener.protocol, address).await.map_err(failed)?;
            if let Some(adapter) = adapters.get(listener.key) {
                adapter.prepare(&socket).map_err(failed)?;
            }
            addresses.insert(listener.key, socket.address().map_err(failed)?.to_string());
            match (listener.serves, socket) {
                (Serves::Clients, Socket::Tcp(socket)) => client = Some(socket),
                (Serves::Peers, Socket::Tcp(socket)) => peer = Some(socket),
                (Serves::Administrators, Socket::Tcp(socket)) => admin = Some(socket),
                (Serves::Http, Socket::Tcp(socket)) => http = Some(socket),
                (_, socket) => optional.push((listener, socket)),
            }
        }
        let (Some(client), Some(peer), Some(admin), Some(http)) = (client, peer, admin, http)
        else {
            return Err(NodeError::Failed("one of its four listeners is missing".into()));
        };
        Ok((Sockets { client, peer, admin, optional, addresses }, http))
    }

    /// Replaces port 0 in `settings` by the bound port, so that a restart in this process keeps the
    /// ports.
    pub fn pin(&self, settings: &mut Settings) {
        for listener in listeners::LISTENERS {
            let given = (listener.address_mut)(settings).filter(|given| given.ends_with(":0"));
            if let Some((given, bound)) = given.zip(self.addresses.get(listener.key)) {
                given.clone_from(bound);
            }
        }
    }

    /// This node's membership record: its advertised addresses where set, otherwise the bound ones.
    pub fn member(&self, config: &Settings, id: NodeId) -> Member {
        Member {
            id,
            client_addr: advertised(&config.advertise_listen, &self.client),
            peer_addr: advertised(&config.advertise_peer, &self.peer),
            admin_addr: advertised(&config.advertise_admin, &self.admin),
        }
    }
}

async fn bind(protocol: Protocol, address: &str) -> io::Result<Socket> {
    let everywhere = address.parse().ok().filter(|all: &SocketAddrV6| all.ip().is_unspecified());
    if let (Protocol::Tcp, Some(all)) = (protocol, everywhere) {
        return listen_everywhere(all).map(Socket::Tcp).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        });
    }
    match protocol {
        Protocol::Tcp => TcpNet.listen(address).await.map(Socket::Tcp),
        Protocol::Udp => UdpSocket::bind(address).await.map(Socket::Udp).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address} (UDP): {error}"))
        }),
    }
}

/// Listens on both IP versions whatever the system's default is, and on IPv4 alone if the kernel lacks IPv6.
fn listen_everywhere(all: SocketAddrV6) -> io::Result<TcpListener> {
    let (socket, address) = match TcpSocket::new_v6() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            (TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, all.port()).into())
        }
        socket => {
            let socket = socket?;
            sockopt::set_ipv6_v6only(&socket, false)?;
            (socket, all.into())
        }
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// The address to advertise. Port 0 stands for the bound port, so a host name can be given alone.
fn advertised(wanted: &Option<String>, listener: &TcpListener) -> String {
    let bound = transport::Listener::local_addr(listener);
    match (wanted, bound.rsplit_once(':')) {
        (Some(addr), Some((_, port))) => match addr.strip_suffix(":0") {
            Some(host) => format!("{host}:{port}"),
            None => addr.clone(),
        },
        (Some(addr), None) => addr.clone(),
        (None, _) => bound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn actual_ports_are_advertised() {
        let mut settings = Settings {
            listen: "127.0.0.1:0".into(),
            peer: "127.0.0.1:0".into(),
            admin: "127.0.0.1:0".into(),
            http: "127.0.0.1:0".into(),
            advertise_listen: Some("events.example:443".into()),
            advertise_admin: Some("admin.example:0".into()),
            ..Settings::default()
        };
        let none = Adapters::new();
        let (listeners, _http) = Sockets::bind(&settings, &none).await.unwrap();
        let member = listeners.member(&settings, NodeId(4));
        let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
        assert_eq!(member.client_addr, "events.example:443");
        assert_eq!(member.peer_addr, format!("127.0.0.1:{}", port(&listeners.peer)));
        assert_eq!(member.admin_addr, format!("admin.example:{}", port(&listeners.admin)));

        listeners.pin(&mut settings);
        assert_eq!((&settings.peer, settings.listen.ends_with(":0")), (&member.peer_addr, false));

        let taken = Settings { listen: member.peer_addr, ..settings };
        let error = Sockets::bind(&taken, &none).await.err().unwrap().to_string();
        assert!(error.contains("in use") && error.contains("'listen'"), "{error}");
    }
}
