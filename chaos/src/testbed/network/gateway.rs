//! A NAT gateway between a private and a public network. Its firewall allows outbound connections
//! to one port and no inbound connections.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, poll};

use super::tun::MTU;
use crate::testbed::system::packet_pair;

const TCP: u8 = 6;
/// The first port used for translated connections.
const FIRST_PORT: u16 = 20_000;

/// The configuration of a gateway.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// The gateway's public address, which is the source of all outbound packets.
    pub outside: Ipv4Addr,
    /// The port that may be dialled.
    pub port: u16,
}

/// A running gateway. Ends when the switches on both sides have stopped.
#[derive(Debug, Clone, Default)]
pub struct Gateway {
    passed: Arc<AtomicU64>,
    refused: Arc<AtomicU64>,
}

impl Gateway {
    /// Starts one; returns it with its ends towards the private and the public network.
    pub(super) fn start(rules: Rules) -> Result<(Gateway, File, File)> {
        let (inner, private) = pipe()?;
        let (outer, public) = pipe()?;
        let gateway = Gateway::default();
        let counting = gateway.clone();
        let run = move || counting.run(Translation::new(rules), inner, outer);
        let thread = std::thread::Builder::new().name("bed-gateway".into()).spawn(run);
        thread.context("start a gateway")?;
        Ok((gateway, private, public))
    }

    /// Packets that were let through.
    pub fn passed(&self) -> u64 {
        self.passed.load(Ordering::Relaxed)
    }

    /// Packets that were not.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    fn run(&self, mut translation: Translation, mut inner: File, mut outer: File) {
        let mut buffer = vec![0; MTU + 64];
        loop {
            let mut ends = [PollFd::new(&inner, PollFlags::IN), PollFd::new(&outer, PollFlags::IN)];
            if poll(&mut ends, None).is_err() {
                continue;
            }
            let ready = ends.map(|end| !end.revents().is_empty());
            for (out, ready) in [(true, ready[0]), (false, ready[1])] {
                if !ready {
                    continue;
                }
                let (from, to) =
                    if out { (&mut inner, &mut outer) } else { (&mut outer, &mut inner) };
                let length = match from.read(&mut buffer) {
                    Ok(0) => return,
                    Ok(length) => length,
                    Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
                    Err(_) => return,
                };
                let packet = &mut buffer[..length];
                let passes = match out {
                    true => translation.outward(packet),
                    false => translation.inward(packet),
                };
                let count = if passes.is_some() { &self.passed } else { &self.refused };
                count.fetch_add(1, Ordering::Relaxed);
                if passes.is_some() {
                    // A switch whose queue is full loses the packet.
                    let _ = to.write(packet);
                }
            }
        }
    }
}

/// Two ends of a pipe for packets.
fn pipe() -> Result<(File, File)> {
    let (one, other) = packet_pair().context("make a pair of sockets")?;
    Ok((File::from(one), File::from(other)))
}

/// The NAT table: maps connections of the private network to gateway ports. Its methods rewrite
/// packets in place and return `None` for a packet that is dropped.
struct Translation {
    rules: Rules,
    /// By private end and public end.
    ports: BTreeMap<(SocketAddrV4, SocketAddrV4), u16>,
    owners: BTreeMap<u16, (SocketAddrV4, SocketAddrV4)>,
}

impl Translation {
    fn new(rules: Rules) -> Translation {
        Translation { rules, ports: BTreeMap::new(), owners: BTreeMap::new() }
    }

    fn outward(&mut self, packet: &mut [u8]) -> Option<()> {
        let Ends { source, destination, tcp } = ends(packet)?;
        if destination.port() != self.rules.port {
            return None;
        }
        let next = FIRST_PORT.checked_add(u16::try_from(self.owners.len()).ok()?)?;
        let port = *self.ports.entry((source, destination)).or_insert(next);
        self.owners.insert(port, (source, destination));
        rewrite(packet, 12, tcp, SocketAddrV4::new(self.rules.outside, port));
        Some(())
    }

    fn inward(&self, packet: &mut [u8]) -> Option<()> {
        let Ends { source, destination, tcp } = ends(packet)?;
        let (inside, dialled) = *self.owners.get(&destination.port())?;
        if source != dialled {
            return None;
        }
        rewrite(packet, 16, tcp + 2, inside);
        Some(())
    }
}

/// The source and destination of a packet.
struct Ends {
    source: SocketAddrV4,
    destination: SocketAddrV4,
    /// Where its TCP header begins.
    tcp: usize,
}

/// Parses the addresses of a TCP packet; `None` for other packets.
fn ends(packet: &[u8]) -> Option<Ends> {
    let tcp = usize::from(packet.first()? & 15) * 4;
    if packet[0] >> 4 != 4 || *packet.get(9)? != TCP || packet.len() < tcp + 20 || tcp < 20 {
        return None;
    }
    let end = |ip: usize, port: usize| {
        let ip: [u8; 4] = packet.get(ip..ip + 4)?.try_into().ok()?;
        Some(SocketAddrV4::new(ip.into(), u16::from_be_bytes([packet[port], packet[port + 1]])))
    };
    Some(Ends { source: end(12, tcp)?, destination: end(16, tcp + 2)?, tcp })
}

/// Overwrites the address at offset `ip` and the port at offset `port`, and updates both checksums.
fn rewrite(packet: &mut [u8], ip: usize, port: usize, to: SocketAddrV4) {
    // The port is the first or second word of the TCP header, whose checksum is its ninth.
    let tcp = usize::from(packet[0] & 15) * 4;
    let octets = to.ip().octets();
    for (place, value) in [(ip, [octets[0], octets[1]]), (ip + 2, [octets[2], octets[3]])] {
        update_checksum(packet, 10, place, value);
        update_checksum(packet, tcp + 16, place, value);
        packet[place..place + 2].copy_from_slice(&value);
    }
    let value = to.port().to_be_bytes();
    update_checksum(packet, tcp + 16, port, value);
    packet[port..port + 2].copy_from_slice(&value);
}

/// Updates a checksum for one changed word (RFC 1624, equation 3).
fn update_checksum(packet: &mut [u8], checksum: usize, place: usize, value: [u8; 2]) {
    let word = |at: usize| u32::from(u16::from_be_bytes([packet[at], packet[at + 1]]));
    let mut sum =
        (word(checksum) ^ 0xffff) + (word(place) ^ 0xffff) + u32::from(u16::from_be_bytes(value));
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    packet[checksum..checksum + 2].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddrV4 {
        text.parse().unwrap()
    }

    /// The sum of 16-bit words that a right checksum makes 0xffff.
    fn sum(words: &[u8], start: u32) -> u32 {
        let mut sum = words
            .chunks(2)
            .map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)])))
            .sum::<u32>()
            + start;
        while sum > 0xffff {
            sum = (sum & 0xffff) + (sum >> 16);
        }
        sum
    }

    /// The sums over both headers of a packet, with the pseudo header of TCP.
    fn sums(packet: &[u8]) -> (u32, u32) {
        let pseudo = sum(&packet[12..20], u32::from(TCP) + packet.len() as u32 - 20);
        (sum(&packet[..20], 0), sum(&packet[20..], pseudo))
    }

    fn packet(from: &str, to: &str) -> Vec<u8> {
        let (from, to) = (addr(from), addr(to));
        let mut packet = vec![0x45, 0, 0, 45, 0, 1, 0, 0, 64, TCP, 0, 0];
        packet.extend(from.ip().octets().into_iter().chain(to.ip().octets()));
        packet.extend(from.port().to_be_bytes().into_iter().chain(to.port().to_be_bytes()));
        packet.extend([0, 0, 0, 7, 0, 0, 0, 9, 0x50, 2, 1, 0, 0, 0, 0, 0]);
        packet.extend(b"hello");
        let (ip, tcp) = sums(&packet);
        packet[10..12].copy_from_slice(&(!(ip as u16)).to_be_bytes());
        packet[36..38].copy_from_slice(&(!(tcp as u16)).to_be_bytes());
        assert_eq!(sums(&packet), (0xffff, 0xffff));
        packet
    }

    #[test]
    fn one_port_is_dialled_and_only_answers_come_in() {
        let rules = Rules { outside: Ipv4Addr::new(10, 9, 9, 200), port: 7400 };
        let mut translation = Translation::new(rules);
        let mut out = packet("10.1.1.1:5000", "10.9.9.1:7400");
        assert!(translation.outward(&mut out).is_some());
        assert_eq!(out, packet("10.9.9.200:20000", "10.9.9.1:7400"));
        let mut answer = packet("10.9.9.1:7400", "10.9.9.200:20000");
        assert!(translation.inward(&mut answer).is_some());
        assert_eq!(answer, packet("10.9.9.1:7400", "10.1.1.1:5000"));
        // Another port; a stranger; a port that nobody dialled from; no TCP.
        assert!(translation.outward(&mut packet("10.1.1.1:5000", "10.9.9.1:7401")).is_none());
        assert!(translation.inward(&mut packet("10.9.9.2:7400", "10.9.9.200:20000")).is_none());
        assert!(translation.inward(&mut packet("10.9.9.1:7400", "10.9.9.200:20001")).is_none());
        let mut ping = packet("10.1.1.1:5000", "10.9.9.1:7400");
        ping[9] = 1;
        assert!(translation.outward(&mut ping).is_none());
    }
}
