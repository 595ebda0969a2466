//! Checks the advertised addresses, and the settings by which a node finds its cluster.

use std::cell::LazyCell;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use super::check::{Findings, is_loopback, is_remote};
use super::{Finding, Level, Settings};
use crate::node::known_peers;
use crate::node::listeners::{self, Listener};
use crate::types::parse;

impl Settings {
    /// Whether the node must be the only member. With `bootstrap`, or as the only node of `initial_cluster`,
    /// it cannot tell a lost disk from a first start, and would then found a second cluster beside the other
    /// machines.
    pub(crate) fn stays_alone(&self) -> bool {
        let lists_only_itself =
            || matches!(&self.founders()[..], [only] if *only == self.own_peer());
        (self.bootstrap || lists_only_itself()) && is_remote(&self.peer)
    }

    /// The setting by which a node that stays alone has founded its cluster.
    pub(crate) fn founding_key(&self) -> &'static str {
        if self.bootstrap { "bootstrap" } else { "initial_cluster" }
    }

    /// Why the node does not start if its cluster has other members; `None` if it may have some.
    pub(crate) fn objection_to_peers(&self) -> Option<String> {
        let first = if self.bootstrap { "remove `bootstrap`, and " } else { "" };
        self.stays_alone().then(|| {
            format!(
                "this node's cluster has other members, so the node would found a second cluster if it \
                 lost its disk: {first}list the peer addresses of all nodes in `initial_cluster`"
            )
        })
    }

    /// The peer address that the node goes by: the advertised one, or else the IP address that it binds.
    fn own_peer(&self) -> String {
        let bound = || Some(self.peer.to_socket_addrs().ok()?.next()?.to_string());
        self.advertised().advertise_peer.or_else(bound).unwrap_or_default()
    }
}

/// `undialable` is the severity of an `advertise_…` address that nobody can dial.
pub(super) fn check_cluster(settings: &Settings, undialable: Level, findings: &mut Findings) {
    check_host(settings, findings);
    check_advertised(settings, undialable, findings);
    let config = settings.advertised();
    let ways = [
        ("bootstrap", config.bootstrap),
        ("join", !config.join.is_empty()),
        ("initial_cluster", !settings.initial_cluster.is_empty()),
    ];
    let mut set = ways.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| key);
    if let (Some(first), Some(second)) = (set.next(), set.next()) {
        findings
            .error(first, format!("{first} and {second} exclude each other: set only one of them"));
    }
    let called = config.advertise_peer.as_ref().unwrap_or(&config.peer);
    let mut peers = config.join.iter().chain(&settings.initial_cluster);
    if is_loopback(called) && peers.any(|address| is_remote(address)) {
        let text = format!("other machines cannot connect to {called}: set peer or advertise_peer");
        findings.warn("peer", text);
    }
    if settings.stays_alone() {
        let text = "this node admits no other: for several nodes, list all in initial_cluster";
        findings.ok(settings.founding_key(), text);
    }
    for address in config.join.iter().filter(|address| address.to_socket_addrs().is_err()) {
        findings.warn("join", format!("'{address}' does not resolve to HOST:PORT now"));
    }
    check_founders(&settings.founders(), &config, findings);
}

/// The error of a node that must stay alone, and has saved the addresses of other members. A node that
/// starts goes by its log instead, because that file stays when the last other member is removed.
pub(super) fn check_saved_peers(settings: &Settings) -> Option<Finding> {
    let why = settings.objection_to_peers()?;
    let peers = known_peers::read(&settings.data_dir);
    (!peers.is_empty()).then(|| {
        let message = format!(
            "{why}. The file `members` in {} lists {}; delete it only if the cluster has removed them all",
            settings.data_dir.display(),
            peers.join(", ")
        );
        Finding { level: Level::Error, key: settings.founding_key().into(), message }
    })
}

/// What a text is instead of a host or an address, if that is plain to see.
fn mistake(text: &str) -> Option<&'static str> {
    if text.contains(['$', '{', '%']) && parse::address(text, 0).is_err() {
        return Some("has a variable that was not expanded");
    }
    text.contains("://").then_some("is a URL: leave out the scheme")
}

/// Why nobody can dial an address. A name need not resolve yet.
fn fault(address: &str) -> Option<&'static str> {
    if let Some(mistake) = mistake(address) {
        return Some(mistake);
    }
    let Some((host, _)) = address.rsplit_once(':').filter(|_| parse::address(address, 0).is_ok())
    else {
        return Some("is not of the form HOST:PORT");
    };
    if host.starts_with(['.', '-']) || host.contains("..") {
        return Some("lacks a part of its name: is a variable empty?");
    }
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    if ip.is_err() && host != "0" && host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
    {
        return Some("is not a valid IP address");
    }
    let is_nobody = host == "0" || ip.is_ok_and(|ip| ip.is_unspecified() || ip.is_multicast());
    is_nobody.then_some("names no single machine: give this node's own name or IP address")
}

fn check_host(settings: &Settings, findings: &mut Findings) {
    let (key, Some(given)) = ("advertise_host", &settings.advertise_host) else { return };
    let host = settings.advertised_host();
    let why = match &host {
        Some(host) => fault(&format!("{host}:1")),
        None if parse::address(given, 0).is_ok() => Some("has a port: give only the host"),
        None => mistake(given),
    };
    let (None, Some(host)) = (why, host) else {
        let why = why.unwrap_or("is not a host");
        return findings.error(key, format!("nobody can dial '{given}', which {why}"));
    };
    let is_local = |(listener, at): &(&Listener, &str)| !listener.is_optional() && is_loopback(at);
    let mut local: Vec<_> = listeners::enabled(settings).filter(is_local).collect();
    // Address translation can lead to another address, but not from one loopback address to another.
    let ips = |found: std::io::Result<std::vec::IntoIter<SocketAddr>>| -> Vec<IpAddr> {
        found.into_iter().flatten().map(|address| address.ip()).collect()
    };
    let advertised = LazyCell::new(|| ips(format!("{host}:0").to_socket_addrs()));
    let leads_to = |at: &str| ips(at.to_socket_addrs()).iter().any(|ip| advertised.contains(ip));
    local.retain(|(_, at)| !leads_to(at));
    if local.is_empty() {
        return findings.ok(key, format!("others reach this node at {host}"));
    }
    let local = local.iter().map(|(listener, _)| listener.key).collect::<Vec<_>>().join(", ");
    findings
        .warn(key, format!("nobody reaches {local} at {host}: listen on 0.0.0.0, not on loopback"));
}

fn check_advertised(settings: &Settings, undialable: Level, findings: &mut Findings) {
    for (key, address, own) in [
        ("advertise_listen", &settings.listen, &settings.advertise_listen),
        ("advertise_peer", &settings.peer, &settings.advertise_peer),
        ("advertise_admin", &settings.admin, &settings.advertise_admin),
    ] {
        let is_wildcard =
            address.to_socket_addrs().is_ok_and(|mut all| all.any(|a| a.ip().is_unspecified()));
        match own {
            None if is_wildcard && settings.advertise_host.is_none() => findings.error(
                key,
                format!(
                    "{address} is not an address that others can connect to: set advertise_host = \
                     \"HOST\", or set {key} = \"HOST:PORT\""
                ),
            ),
            None => {}
            Some(own) => {
                let Some(why) = fault(own) else { continue };
                let level = if own.contains(':') { undialable } else { Level::Error };
                findings.add(level, key, format!("nobody can dial '{own}', which {why}"));
            }
        }
    }
}

fn check_founders(founders: &[String], config: &Settings, findings: &mut Findings) {
    let key = "initial_cluster";
    for address in founders {
        let why = fault(address).or(address.ends_with(":0").then_some("has port 0"));
        if let Some(why) = why {
            return findings.error(key, format!("nobody can dial '{address}', which {why}"));
        }
    }
    let own = config.own_peer();
    let client_ports = [
        config.advertise_listen.as_ref().unwrap_or(&config.listen),
        config.advertise_admin.as_ref().unwrap_or(&config.admin),
    ];
    if let Some(wrong) = founders.iter().find(|at| client_ports.contains(at) && **at != own) {
        return findings.error(
            key,
            format!("{wrong} is a port for clients: list peer addresses, such as {own}"),
        );
    }
    match founders.len() {
        0 => {}
        _ if !founders.contains(&own) => findings.warn(
            key,
            format!(
                "it lacks {own}, this node's advertised peer address, so the node can only join a \
                 cluster that exists. For a founder, write the address the same way in both places"
            ),
        ),
        2 => findings.warn(key, "two nodes survive the loss of none: list three"),
        count => findings.ok(key, format!("lists this node among {count}")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::check::check_for_start;
    use super::super::{Level, Settings, check_settings, load_settings};

    fn settings(given: &'static str) -> Settings {
        let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
        let flags: Vec<_> = pairs.map(|(key, text)| (key, text.to_string())).collect();
        load_settings(None, [], &flags).unwrap().settings
    }

    /// Only checked: nothing listens or dials.
    #[test]
    fn faults_of_addresses_are_found() {
        use Level::{Error, Ok, Warn};
        for (given, level, key, wanted) in [
            ("advertise_peer=0.0.0.0:1", Error, "advertise_peer", "no single machine"),
            ("advertise_listen=[::]:1", Error, "advertise_listen", "no single machine"),
            ("advertise_peer=:1", Error, "advertise_peer", "HOST:PORT"),
            ("advertise_peer=$(POD).aq:1", Error, "advertise_peer", "not expanded"),
            ("advertise_admin=http://a:1", Error, "advertise_admin", "is a URL"),
            ("advertise_peer=.aq:1", Error, "advertise_peer", "variable empty"),
            ("advertise_host=0.0.0.0", Error, "advertise_host", "no single machine"),
            ("advertise_host=${HOSTNAME}", Error, "advertise_host", "not expanded"),
            ("advertise_host=a:7400", Error, "advertise_host", "has a port"),
            ("advertise_host=a/b", Error, "advertise_host", "is not a host"),
            ("advertise_host=10.0.0.1", Warn, "advertise_host", "listen, peer, admin, http"),
            ("advertise_host=127.0.0.1", Ok, "advertise_host", "at 127.0.0.1"),
            ("advertise_host=::1", Warn, "advertise_host", "at [::1]"),
            ("advertise_host=127.0.0.256", Error, "advertise_host", "not a valid IP address"),
            ("initial_cluster=127.0.0.1:7400", Error, "initial_cluster", "a port for clients"),
            ("initial_cluster=127.0.0.1,127.0.0.2,127.0.0.3", Ok, "initial_cluster", "among 3"),
            ("initial_cluster=127.0.0.1,127.0.0.2", Warn, "initial_cluster", "list three"),
            ("initial_cluster=127.0.0.2", Warn, "initial_cluster", "lacks 127.0.0.1:7401"),
            ("initial_cluster=n1=http://127.0.0.1:1", Error, "initial_cluster", "is a URL"),
            ("initial_cluster=127.0.0.1 bootstrap=true", Error, "bootstrap", "exclude each other"),
        ] {
            let found = check_settings(&settings(given));
            let mut about = found.iter().filter(|f| f.level == level && f.key == key);
            assert!(about.any(|f| f.message.contains(wanted)), "{given}: {found:?}");
        }
    }

    /// Only checked: nothing listens or dials.
    #[test]
    fn a_node_that_founds_by_itself_stays_alone_if_other_machines_could_join() {
        assert!(settings("bootstrap=true peer=0.0.0.0:7401").stays_alone());
        assert!(!settings("bootstrap=true listen=0.0.0.0:7400").stays_alone());
        for (given, stays_alone) in [
            ("peer=0.0.0.0:7401 advertise_host=n1 initial_cluster=n1", true),
            ("peer=0.0.0.0:7401 advertise_host=n1 initial_cluster=n1,n1", true),
            ("peer=0.0.0.0:7401 advertise_host=n1 initial_cluster=n1,n2", false),
            ("peer=0.0.0.0:7401 advertise_host=n1 initial_cluster=n2", false),
            ("initial_cluster=127.0.0.1", false),
        ] {
            assert_eq!(settings(given).stays_alone(), stays_alone, "{given}");
        }
    }

    /// Only checked: nothing listens or dials.
    #[test]
    fn a_node_that_must_stay_alone_fails_the_check_if_it_has_other_members() {
        let dir = tempfile::tempdir().unwrap();
        let levels = |given| {
            let found =
                check_settings(&Settings { data_dir: dir.path().into(), ..settings(given) });
            Vec::from_iter(found.iter().filter(|f| f.key == "bootstrap").map(|f| f.level))
        };
        assert_eq!(levels("bootstrap=true peer=0.0.0.0:7401"), [Level::Ok]);
        crate::node::known_peers::write(dir.path(), &["n2:7401".into()]).unwrap();
        assert_eq!(levels("bootstrap=true peer=0.0.0.0:7401"), [Level::Error]);
        assert!(levels("bootstrap=true").is_empty());
    }

    #[test]
    fn a_node_starts_with_the_addresses_that_earlier_releases_took() {
        let starts =
            |given| check_for_start(&settings(given)).iter().all(|f| f.level < Level::Error);
        assert!(starts("advertise_listen=0.0.0.0:7400"));
        assert!(!starts("advertise_listen=0.0.0.0:7400 initial_cluster=127.0.0.1"));
    }

    #[test]
    fn the_host_fills_the_advertised_addresses_that_are_unset() {
        let settings = settings(
            "advertise_host=n1 peer=0.0.0.0:9 advertise_admin=a:1 initial_cluster=n2,n1,n1",
        );
        let config = settings.advertised();
        let advertised = [config.advertise_listen, config.advertise_peer, config.advertise_admin];
        assert_eq!(advertised.map(Option::unwrap), ["n1:7400", "n1:9", "a:1"]);
        assert_eq!(settings.founders(), ["n1:9", "n2:9"]);
    }
}
