//! The `webhook_allow` setting: which addresses a webhook may dial.
//!
//! An address or a network allows exactly its addresses, by whatever name they are reached. A name
//! allows only the public addresses that it resolves to, because whoever controls its DNS records
//! could otherwise direct requests into the node's own network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::address::{is_public, is_unicast};
use crate::types::{Cause, Rejection};

/// The name that stands for the loopback addresses, and is never looked up.
const LOCALHOST: &str = "localhost";

/// The hosts that webhooks may call. The default allows none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowList(Vec<Entry>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    hosts: Hosts,
    /// `None` allows every port.
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Hosts {
    Network(IpNet),
    Loopback,
    Name(String),
    /// All hosts that end in this text: `.example.com` for `*.example.com`, and nothing for `*`.
    Suffix(String),
}

impl AllowList {
    /// Parses names, `*.` patterns, `*`, addresses and networks, each with an optional port.
    ///
    /// # Errors
    /// A message that names the first invalid entry.
    pub fn parse<S: AsRef<str>>(entries: &[S]) -> Result<AllowList, String> {
        let entries = entries.iter().map(|entry| entry.as_ref().trim());
        let parsed = entries.filter(|entry| !entry.is_empty()).map(|entry| {
            Entry::parse(entry).map_err(|why| format!("'{}' {why}", entry.escape_debug()))
        });
        parsed.collect::<Result<_, _>>().map(AllowList)
    }

    /// Whether `addr` may be dialled for a URL with this host.
    pub fn allows(&self, host: &str, addr: SocketAddr) -> bool {
        let ip = addr.ip().to_canonical();
        let allows = |hosts: &Hosts| match hosts {
            Hosts::Network(network) => network.contains(&ip),
            Hosts::Loopback => ip.is_loopback(),
            Hosts::Name(_) | Hosts::Suffix(_) => hosts.has_name(host) && is_public(ip),
        };
        is_unicast(ip) && self.for_port(addr.port()).any(allows)
    }

    /// Those of a host's addresses that may be dialled, in their order. An error if there is none.
    pub(super) fn select(
        &self,
        host: &str,
        port: u16,
        ips: &[IpAddr],
    ) -> Result<Vec<SocketAddr>, Rejection> {
        let addrs = ips.iter().map(|ip| SocketAddr::new(ip.to_canonical(), port));
        let (allowed, refused): (Vec<_>, Vec<_>) = addrs.partition(|addr| self.allows(host, *addr));
        match (allowed.is_empty(), refused.first()) {
            (false, _) => Ok(allowed),
            (true, Some(addr)) if fixed_addresses(host).is_none() && self.has_name(host, port) => {
                let ip = addr.ip();
                let message = format!(
                    "{host} resolves to {ip}, and a name in webhook_allow allows only public \
                     addresses"
                );
                Err(refusal(&message, &ip.to_string(), port))
            }
            (true, _) => Err(self.unlisted(host, port)),
        }
    }

    /// Refuses a host that is not allowed whatever DNS says, so that it need not be looked up.
    pub(super) fn check_host(&self, host: &str, port: u16) -> Result<(), Rejection> {
        let by_address = |hosts: &Hosts| matches!(hosts, Hosts::Network(_) | Hosts::Loopback);
        match fixed_addresses(host) {
            Some(ips) => self.select(host, port, &ips).map(drop),
            None if self.has_name(host, port) || self.for_port(port).any(by_address) => Ok(()),
            None => Err(self.unlisted(host, port)),
        }
    }

    /// Whether a name or a pattern of the list matches the host.
    pub(super) fn has_name(&self, host: &str, port: u16) -> bool {
        self.for_port(port).any(|hosts| hosts.has_name(host))
    }

    pub(super) fn unlisted(&self, host: &str, port: u16) -> Rejection {
        let message = match self.0.is_empty() {
            true => format!("webhook_allow is empty, so {host} is not called"),
            false => format!("port {port} of {host} is not in webhook_allow"),
        };
        refusal(&message, host, port)
    }

    fn for_port(&self, port: u16) -> impl Iterator<Item = &Hosts> {
        let entries = self.0.iter().filter(move |entry| entry.port.is_none_or(|own| own == port));
        entries.map(|entry| &entry.hosts)
    }
}

/// Its hint has the entry that allows only this host and port.
fn refusal(message: &str, host: &str, port: u16) -> Rejection {
    let entry =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    Cause::WebhookNotAllowed { host: entry }.rejection_with(message)
}

/// The addresses of a host that needs no lookup.
pub(super) fn fixed_addresses(host: &str) -> Option<Vec<IpAddr>> {
    match without_root(host) {
        LOCALHOST => Some(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]),
        _ => host.parse().ok().map(|ip| vec![ip]),
    }
}

fn without_root(host: &str) -> &str {
    host.strip_suffix('.').unwrap_or(host)
}

impl Hosts {
    fn has_name(&self, host: &str) -> bool {
        let host = without_root(host).to_ascii_lowercase();
        match self {
            Hosts::Name(name) => host == *name,
            Hosts::Suffix(suffix) => host.ends_with(suffix),
            Hosts::Network(_) | Hosts::Loopback => false,
        }
    }

    fn parse(text: &str) -> Option<Hosts> {
        if let Some(network) = network(text) {
            return Some(Hosts::Network(network));
        }
        let name = without_root(text).to_ascii_lowercase();
        match name.as_str() {
            "*" => Some(Hosts::Suffix(String::new())),
            LOCALHOST => Some(Hosts::Loopback),
            _ => match name.strip_prefix("*.") {
                Some(domain) => is_name(domain).then(|| Hosts::Suffix(format!(".{domain}"))),
                None => is_name(&name).then_some(Hosts::Name(name)),
            },
        }
    }
}

impl Entry {
    fn parse(text: &str) -> Result<Entry, &'static str> {
        if text.contains("://") {
            return Err("is a URL: write only its host, or HOST:PORT");
        }
        let (hosts, port) = match text.rsplit_once(':') {
            Some((hosts, port)) if hosts.ends_with(']') || !hosts.contains(':') => {
                let port = port.parse().ok().filter(|port| *port > 0);
                (hosts, Some(port.ok_or("has a port that is not a number from 1 to 65535")?))
            }
            _ => (text, None),
        };
        let hosts = Hosts::parse(hosts).ok_or(
            "is not a host name, an address or a network: write it like shop.example.com, \
             *.example.com, 10.1.2.3:8080, 10.0.0.0/8 or [fd00::/8]:443",
        )?;
        Ok(Entry { hosts, port })
    }
}

/// An address or a network, with or without brackets. IPv4-mapped ones become IPv4.
fn network(text: &str) -> Option<IpNet> {
    let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let network = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).ok()?;
    let unmapped = |network: Ipv6Net| {
        Ipv4Net::new(network.addr().to_ipv4_mapped()?, network.prefix_len().checked_sub(96)?).ok()
    };
    Some(match network {
        IpNet::V6(v6) => unmapped(v6).map_or(network, IpNet::V4),
        IpNet::V4(_) => network,
    })
}

/// Whether the text is a host name. One that ends in a number is a mistyped address.
fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        (1..64).contains(&label.len()) && label.chars().all(is_allowed)
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    text.split('.').all(is_label) && !text.rsplit('.').next().is_some_and(is_number)
}
