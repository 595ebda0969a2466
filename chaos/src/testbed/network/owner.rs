//! Identifies the process that opened a loopback connection from its socket, without reading the
//! traffic.

use std::net::SocketAddr;
use std::path::Path;

use super::links::Host;
use crate::testbed::registry::NodeRegistry;
use crate::testbed::system::socket_diagnostics;

/// The host whose process holds the socket that is bound to `caller` and connected to `here`:
/// clients if it is no node's.
pub fn of(registry: &NodeRegistry, caller: SocketAddr, here: SocketAddr) -> Host {
    let Some(inode) = inode(caller, here) else { return Host::CLIENTS };
    let socket = format!("socket:[{inode}]");
    let nodes = registry.nodes();
    let owner = nodes.iter().find(|node| node.pid.is_some_and(|pid| holds(pid, &socket)));
    owner.map_or(Host::CLIENTS, |node| node.host)
}

/// Whether the process has a descriptor of this socket.
pub fn holds(pid: u32, socket: &str) -> bool {
    let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    files
        .flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target == Path::new(socket)))
}

fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    inode_by_netlink(local, remote).or_else(|| inode_by_table(local, remote))
}

/// Looks one socket up, by `sock_diag(7)`. Not every kernel has that interface.
fn inode_by_netlink(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20u16.to_ne_bytes();
    /// The place of `idiag_inode` in the answer.
    const INODE_AT: usize = 84;
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else { return None };
    let request: [&[u8]; 14] = [
        // `nlmsghdr`: length, type, NLM_F_REQUEST, sequence and port.
        &72u32.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY,
        &1u16.to_ne_bytes(),
        &[0; 8],
        // `inet_diag_req_v2`: AF_INET, IPPROTO_TCP, no extensions, any state.
        &[2, 6, 0, 0],
        &[0xff; 4],
        // `inet_diag_sockid`: ports, addresses of 16 bytes, any interface, no cookie.
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &local.ip().octets(),
        &[0; 12],
        &remote.ip().octets(),
        &[0; 12],
        &[0; 4],
        &[0xff; 8],
    ];
    let kernel = socket_diagnostics().ok()?;
    rustix::io::write(&kernel, &request.concat()).ok()?;
    let mut answer = [0; 1024];
    let length = rustix::io::read(&kernel, &mut answer).ok()?;
    let inode = answer[..length].get(INODE_AT..)?.first_chunk()?;
    (answer[4..6] == SOCK_DIAG_BY_FAMILY).then(|| u32::from_ne_bytes(*inode).into())
}

/// Reads the table of all sockets, which is slow while there are thousands.
fn inode_by_table(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let (local, remote) = (in_table(local)?, in_table(remote)?);
    table.lines().skip(1).find_map(|line| {
        let mut fields = line.split_whitespace();
        let found = (fields.nth(1)? == local) & (fields.next()? == remote);
        found.then(|| fields.nth(6)?.parse().ok()).flatten()
    })
}

/// An address as the kernel's table of connections shows it.
pub fn in_table(addr: SocketAddr) -> Option<String> {
    let SocketAddr::V4(addr) = addr else { return None };
    let ip = u32::from_ne_bytes(addr.ip().octets());
    Some(format!("{ip:08X}:{:04X}", addr.port()))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_socket_of_a_caller_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = listener.local_addr().unwrap();
        let caller = TcpStream::connect(here).unwrap();
        let found = inode(caller.local_addr().unwrap(), here).unwrap();
        assert_eq!(inode_by_table(caller.local_addr().unwrap(), here), Some(found));
        assert!(holds(std::process::id(), &format!("socket:[{found}]")));
        assert!(!holds(std::process::id(), "socket:[1]"));
        assert_eq!(of(&NodeRegistry::default(), caller.local_addr().unwrap(), here), Host::CLIENTS);
    }
}
