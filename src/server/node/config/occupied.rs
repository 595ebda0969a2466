//! Finds the configured addresses and directory that a node could not take now.

use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};

use super::absent::why_absent;
use super::{Finding, Level, Settings};
use crate::core::storage;
use crate::node::listeners::{self, Listener, Protocol};

/// Reports listen addresses and a data directory that are in use. These are only warnings, because
/// the user may be checking the settings of a running node.
pub fn occupied_of_settings(settings: &Settings) -> Vec<Finding> {
    let warn = |key: &str, what: String| Finding {
        level: Level::Warn,
        key: key.into(),
        message: format!("{what} is in use: fine if this node runs already, else choose another"),
    };
    let is_taken = |(listener, address): &(&Listener, &str)| {
        let error = match listener.protocol {
            Protocol::Udp => UdpSocket::bind(address).err(),
            Protocol::Tcp => TcpListener::bind(address).err(),
        };
        error.is_some_and(|error| error.kind() == ErrorKind::AddrInUse)
    };
    let taken = listeners::enabled(settings).filter(is_taken);
    let mut found: Vec<_> =
        taken.map(|(listener, address)| warn(listener.key, address.to_string())).collect();
    for (listener, address) in listeners::enabled(settings) {
        // A name that is unknown is an error of `check_settings`.
        if why_absent(address).is_some_and(|error| error.kind() == ErrorKind::AddrNotAvailable) {
            let message =
                format!("this machine does not have {address}; a node waits a minute for it");
            found.push(Finding { level: Level::Warn, key: listener.key.into(), message });
        }
    }
    if storage::is_in_use(&settings.data_dir) {
        found.push(warn("data_dir", settings.data_dir.display().to_string()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::storage::Owner;
    use crate::types::{ClusterId, NodeId};

    #[test]
    fn what_is_taken_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let any = || "127.0.0.1:0".to_string();
        let mut config = Settings {
            data_dir: dir.path().join("data"),
            listen: any(),
            peer: any(),
            admin: any(),
            http: any(),
            ..Settings::default()
        };
        assert_eq!(occupied_of_settings(&config), []);
        assert!(!config.data_dir.exists(), "looking makes nothing");

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        config.peer = listener.local_addr().unwrap().to_string();
        let owner = Owner { cluster: ClusterId(7), node: NodeId(1) };
        let storage = storage::open(&config.data_dir, Some(owner), Default::default()).unwrap();
        let keys = |found: Vec<Finding>| found.into_iter().map(|f| f.key).collect::<Vec<_>>();
        assert_eq!(keys(occupied_of_settings(&config)), ["peer", "data_dir"]);
        drop((storage, listener));
        assert_eq!(occupied_of_settings(&config), []);

        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let udp = Some(socket.local_addr().unwrap().to_string());
        assert_eq!(keys(occupied_of_settings(&Settings { udp, ..config })), ["udp"]);
    }
}
