//! The allow rule as a function. Nothing here is dialled or looked up.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use proptest::prelude::*;

use crate::adapters::webhook::AllowList;

fn list(entries: &str) -> AllowList {
    AllowList::parse(&entries.split(',').collect::<Vec<_>>()).unwrap()
}

#[test]
fn an_address_is_allowed_by_its_network_and_by_a_name_only_if_it_is_public() {
    for (entries, host, addr, allowed) in [
        ("", "shop.example", "11.0.0.1:443", false),
        ("shop.example", "shop.example", "11.0.0.1:443", true),
        (" Shop.Example. ", "shop.example", "[2a00::1]:80", true),
        ("shop.example", "shop.example.", "11.0.0.1:443", true),
        ("shop.example", "myshop.example", "11.0.0.1:443", false),
        ("shop.example", "a.shop.example", "11.0.0.1:443", false),
        ("shop.example:443", "shop.example", "11.0.0.1:443", true),
        ("shop.example:443", "shop.example", "11.0.0.1:22", false),
        ("*.shop.example", "a.b.shop.example", "11.0.0.1:443", true),
        ("*.shop.example", "shop.example", "11.0.0.1:443", false),
        ("*.shop.example", "myshop.example", "11.0.0.1:443", false),
        ("*:443", "11.0.0.1", "11.0.0.1:443", true),
        ("*", "any.example", "[64:ff9b::b00:1]:443", true),
        ("shop.example,10.0.0.0/8", "shop.example", "10.1.2.3:80", true),
        ("10.0.0.0/8", "other.example", "10.1.2.3:80", true),
        ("10.1.2.3/8:8080", "10.9.9.9", "10.9.9.9:8080", true),
        ("10.0.0.0/8:8080", "10.1.2.3", "10.1.2.3:80", false),
        ("10.0.0.0/8", "10.1.2.3", "11.1.2.3:80", false),
        ("10.0.0.0/8", "x", "[::ffff:10.1.2.3]:80", true),
        ("::ffff:10.0.0.0/104", "x", "10.1.2.3:80", true),
        ("::/0", "x", "[::ffff:127.0.0.1]:80", false),
        ("::1", "::1", "[::1]:80", true),
        ("[::1]:81", "::1", "[::1]:80", false),
        ("[fd00::/8]:443", "x", "[fd00::7]:443", true),
        ("localhost:9000", "127.0.0.1", "127.0.0.1:9000", true),
        ("localhost", "localhost", "10.1.2.3:80", false),
        ("0.0.0.0/0", "0.0.0.0", "0.0.0.0:80", false),
        ("0.0.0.0/0", "x", "224.0.0.1:80", false),
        ("::/0", "::", "[::]:80", false),
    ] {
        let is_allowed = list(entries).allows(host, addr.parse().unwrap());
        assert_eq!(is_allowed, allowed, "'{entries}' for {host} at {addr}");
    }
}

#[test]
fn no_name_allows_an_address_that_is_not_public() {
    let names = list("shop.example,*.example,*");
    let ips = "127.0.0.1 127.9.9.9 10.0.0.1 172.31.0.1 192.168.1.1 169.254.1.1 100.64.0.1 0.0.0.1 \
               255.255.255.255 ::1 fe80::1 fd00::1 ::ffff:10.0.0.1 ::a00:1 64:ff9b::a00:1 \
               2002:a00:1:: 2001::1";
    for ip in ips.split(' ').map(|ip| ip.parse::<IpAddr>().unwrap()) {
        assert!(!names.allows("shop.example", SocketAddr::new(ip, 443)), "{ip}");
    }
}

#[test]
fn only_allowed_addresses_are_selected_and_a_refusal_names_the_missing_entry() {
    let ips: [IpAddr; 2] = ["10.0.0.1", "11.0.0.1"].map(|ip| ip.parse().unwrap());
    let names = list("shop.example");
    assert_eq!(names.select("shop.example", 80, &ips).unwrap(), [SocketAddr::new(ips[1], 80)]);
    let refusal = format!("{:?}", names.select("shop.example", 80, &ips[..1]).unwrap_err());
    assert!(refusal.contains("only public") && refusal.contains(r#"\"10.0.0.1:80\""#), "{refusal}");
    assert!(names.check_host("other.example", 80).is_err(), "it is not even looked up");
    assert!(list("10.0.0.0/8").check_host("other.example", 80).is_ok());
}

#[test]
fn the_entry_in_a_hint_allows_its_port_and_no_other() {
    for host in ["shop.example", "localhost", "10.0.0.1", "::1"] {
        let hint = list("").check_host(host, 9000).unwrap_err().hint;
        let followed = list(hint.split('"').nth(1).unwrap());
        assert!(followed.check_host(host, 9000).is_ok(), "{hint}");
        assert!(followed.check_host(host, 22).is_err(), "{hint}");
    }
}

#[test]
fn a_mistyped_entry_is_refused_by_name() {
    let entries = "https://a.example a.example/hook a.example:0 a.example:x 10.0.0.0/33 10.0.0 \
                   10.0.0.256 a.*.example *example a..example [::1 :80 bücher.example";
    for entry in entries.split(' ') {
        let error = AllowList::parse(&["a.example", entry]).expect_err(entry);
        assert!(error.starts_with(&format!("'{entry}' ")), "{error}");
    }
}

proptest! {
    #[test]
    fn a_mapped_address_is_judged_as_its_ipv4_address(bits: u32, network: u32, prefix in 0..=32u8) {
        let ip = Ipv4Addr::from_bits(bits);
        for entries in ["*".to_string(), format!("{}/{}", Ipv4Addr::from_bits(network), prefix)] {
            let allows = |ip: IpAddr| list(&entries).allows("a.example", SocketAddr::new(ip, 80));
            prop_assert_eq!(allows(ip.into()), allows(ip.to_ipv6_mapped().into()));
        }
    }
}
