//! The system calls of the testbed that only Linux has. Elsewhere they fail, so that the simulation and the checks of
//! histories can still be built.

use std::os::fd::OwnedFd;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal};

pub use self::calls::{enter_network, enter_new_network, packet_pair, socket_diagnostics, unmount};

/// Refers to one process, even after another has got its id.
pub struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    pub fn open(pid: u32) -> Result<ProcessHandle> {
        let pid = Pid::from_raw(pid as i32).context("a process has the id 0")?;
        calls::open_process(pid).map(ProcessHandle).context("get hold of the process")
    }

    /// Fails if the process is gone.
    pub fn signal(&self, signal: Signal) -> rustix::io::Result<()> {
        calls::signal_process(&self.0, signal)
    }

    /// Blocks until the process has ended, and returns whether it has.
    pub fn wait(&self, within: Duration) -> bool {
        let timeout =
            Timespec { tv_sec: within.as_secs() as i64, tv_nsec: i64::from(within.subsec_nanos()) };
        poll(&mut [PollFd::new(&self.0, PollFlags::IN)], Some(&timeout))
            .is_ok_and(|ready| ready > 0)
    }
}

#[cfg(target_os = "linux")]
mod calls {
    use std::os::fd::{BorrowedFd, OwnedFd};
    use std::path::Path;

    use rustix::io::Result;
    use rustix::mount::{self, UnmountFlags};
    use rustix::net::{self, AddressFamily, SocketFlags, SocketType, netlink};
    use rustix::process::{self, Pid, PidfdFlags, Signal};
    use rustix::thread::{self, LinkNameSpaceType, UnshareFlags};

    pub fn open_process(pid: Pid) -> Result<OwnedFd> {
        process::pidfd_open(pid, PidfdFlags::empty())
    }

    pub fn signal_process(process: &OwnedFd, signal: Signal) -> Result<()> {
        process::pidfd_send_signal(process, signal)
    }

    pub fn unmount(root: &Path) -> Result<()> {
        mount::unmount(root, UnmountFlags::empty())
    }

    /// Moves the calling thread into a new network namespace.
    pub fn enter_new_network() -> Result<()> {
        // SAFETY: a network namespace concerns neither memory nor file descriptors.
        unsafe { thread::unshare_unsafe(UnshareFlags::NEWNET) }
    }

    /// Moves the calling thread into this network namespace.
    pub fn enter_network(namespace: BorrowedFd) -> Result<()> {
        thread::move_into_link_name_space(namespace, Some(LinkNameSpaceType::Network))
    }

    /// Two connected sockets that keep the limits of packets, and do not block.
    pub fn packet_pair() -> Result<(OwnedFd, OwnedFd)> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)
    }

    /// A socket for the requests of `sock_diag(7)`.
    pub fn socket_diagnostics() -> Result<OwnedFd> {
        let protocol = Some(netlink::SOCK_DIAG);
        net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    macro_rules! unsupported {
        ($($name:ident($($argument:ty),*) -> $value:ty;)*) => {$(
            pub fn $name($(_: $argument),*) -> rustix::io::Result<$value> {
                Err(rustix::io::Errno::NOSYS)
            }
        )*};
    }

    use super::{OwnedFd, Pid, Signal};

    unsupported! {
        open_process(Pid) -> OwnedFd;
        signal_process(&OwnedFd, Signal) -> ();
        unmount(&std::path::Path) -> ();
        enter_new_network() -> ();
        enter_network(std::os::fd::BorrowedFd) -> ();
        packet_pair() -> (OwnedFd, OwnedFd);
        socket_diagnostics() -> OwnedFd;
    }
}
