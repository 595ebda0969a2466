//! The senders whose datagrams are taken.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net};

/// The bits that precede the IPv4 address in an IPv4-mapped IPv6 address.
const MAPPED_PREFIX: u8 = 96;

/// A list of networks. An IPv4 address and its IPv4-mapped form are the same sender, which only
/// IPv4 networks contain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowedSenders(Vec<IpNet>);

impl AllowedSenders {
    /// Parses addresses, networks in CIDR notation, and `localhost`. The error names the entry.
    pub fn parse(entries: &[String]) -> Result<AllowedSenders, String> {
        let mut networks = Vec::new();
        for entry in entries.iter().map(|entry| entry.trim()) {
            if entry.eq_ignore_ascii_case("localhost") {
                let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
                networks.extend(loopback.map(IpNet::from));
                continue;
            }
            networks.push(network(entry).ok_or_else(|| {
                format!(
                    "'{}' is not an IP address or network: write it like 10.0.0.7, 10.0.0.0/8 or \
                     fd00::/8",
                    entry.escape_debug()
                )
            })?);
        }
        Ok(AllowedSenders(networks))
    }

    /// Whether a datagram from this address is taken.
    pub fn allows(&self, sender: IpAddr) -> bool {
        let sender = sender.to_canonical();
        self.0.iter().any(|network| network.contains(&sender))
    }

    /// Whether the list has every address of IPv4 or of IPv6.
    pub fn allows_everybody(&self) -> bool {
        self.0.iter().any(|network| network.prefix_len() == 0)
    }
}

fn network(text: &str) -> Option<IpNet> {
    let address = || text.trim_matches(['[', ']']).parse::<IpAddr>().map(IpNet::from);
    let network = text.parse().ok().or_else(|| address().ok())?;
    match (network.addr().to_canonical(), network) {
        (IpAddr::V4(address), IpNet::V6(mapped)) => {
            let prefix = mapped.prefix_len().checked_sub(MAPPED_PREFIX)?;
            Ipv4Net::new(address, prefix).ok().map(IpNet::V4)
        }
        _ => Some(network),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(list: &str) -> Result<AllowedSenders, String> {
        AllowedSenders::parse(&list.split_whitespace().map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn a_sender_is_allowed_if_a_listed_network_contains_it() {
        for (list, sender, allowed) in [
            ("", "127.0.0.1", false),
            ("192.0.2.7", "192.0.2.7", true),
            ("192.0.2.7", "192.0.2.8", false),
            ("192.0.2.0/25", "192.0.2.127", true),
            ("192.0.2.0/25", "192.0.2.128", false),
            ("192.0.2.9/24", "192.0.2.1", true),
            ("192.0.2.0/24", "::ffff:192.0.2.1", true),
            ("192.0.2.0/24", "::ffff:198.51.100.1", false),
            ("192.0.2.0/24", "::192.0.2.1", false),
            ("::ffff:192.0.2.0/120", "192.0.2.1", true),
            ("::ffff:192.0.2.0/120", "198.51.100.1", false),
            ("::ffff:192.0.2.1", "::ffff:192.0.2.1", true),
            ("::/0", "::ffff:192.0.2.1", false),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("192.0.2.1 2001:db8::/32", "2001:db8::1", true),
            ("[::1]", "::1", true),
            ("LocalHost", "127.0.0.1", true),
            ("localhost", "::1", true),
            ("localhost", "192.0.2.1", false),
        ] {
            let found = parse(list).unwrap().allows(sender.parse().unwrap());
            assert_eq!(found, allowed, "{sender} in {list}");
        }
    }

    #[test]
    fn a_bad_entry_is_named() {
        for bad in ["*", "logs.example", "192.0.2.0/33", "192.0.2.1:514", "::ffff:192.0.2.0/24"] {
            assert!(parse(&format!("::1 {bad}")).unwrap_err().contains(bad), "{bad}");
        }
    }
}
