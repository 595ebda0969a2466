//! Finds the listen addresses that this machine does not have, and waits for them. The address of a VPN or of DHCP
//! can appear after the node has started, and so can its name.

use std::io::{self, ErrorKind};
use std::net::{ToSocketAddrs, UdpSocket};
use std::time::{Duration, Instant};

use super::Settings;
use crate::node::listeners;
use crate::support::log::warn;

/// The start then fails. This is so long that systemd's limit on starts is never reached, so it keeps trying.
const WAIT_MAX: Duration = Duration::from_secs(60);
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Waits for a minute at most until this machine has all listen addresses.
#[doc(hidden)]
pub async fn wait_for_addresses(settings: &Settings) {
    let deadline = Instant::now() + WAIT_MAX;
    for (listener, address) in listeners::enabled(settings) {
        let mut has_warned = false;
        loop {
            let asked = address.to_string();
            let found = tokio::task::spawn_blocking(move || why_absent(&asked)).await;
            let Ok(Some(cause)) = found else { break };
            if Instant::now() >= deadline {
                return;
            }
            if !std::mem::replace(&mut has_warned, true) {
                let (key, seconds) = (listener.key, WAIT_MAX.as_secs());
                warn!(%cause, "{key}: this machine does not have {address:?}; waiting up to {seconds} s for it");
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// `None` also for an address that is malformed or in use, for which waiting does not help.
pub(super) fn why_absent(address: &str) -> Option<io::Error> {
    let mut found: Vec<_> = match address.to_socket_addrs() {
        Ok(found) => found.collect(),
        Err(error) => return is_host_and_port(address).then_some(error),
    };
    found.iter_mut().for_each(|address| address.set_port(0));
    UdpSocket::bind(&found[..]).err().filter(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

fn is_host_and_port(address: &str) -> bool {
    let is_name = |host: &str| {
        host.contains(char::is_alphabetic)
            && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| is_name(host) && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_may_still_appear_is_absent() {
        for (address, is_absent) in [
            ("192.0.2.5:7401", true),
            ("127.0.0.1:7401", false),
            ("0.0.0.0:7401", false),
            ("localhost:7401", false),
            ("7401", false),
            ("node:port", false),
        ] {
            assert_eq!(why_absent(address).is_some(), is_absent, "{address}");
        }
    }
}
