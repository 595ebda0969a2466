//! Tells systemd when the process is ready and when it stops, as `sd_notify(3)` specifies.
//!
//! Readiness never depends on other machines for long. Otherwise the first node of a cluster that
//! restarts, or a node that joins, would hold up the boot and whoever starts the other nodes.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aqueduct_client::unstable::shorten;

use super::ready::Announcement;
use crate::support::env::Watch;
use crate::support::log::warn;
use crate::types::unstable::NodeTrouble;

/// How long a new node that is listening waits for membership before it reports readiness anyway.
/// A refusal comes sooner, so that a wrong token fails the start.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(5);
/// How long a message waits for room in the socket's queue.
const SEND_MAX: Duration = Duration::from_secs(1);
/// Longest status text. systemd ignores a message of more than 4 KiB.
const STATUS_BYTES_MAX: usize = 500;

/// Sends to the socket that `NOTIFY_SOCKET` names. Does nothing without that variable.
#[derive(Default)]
pub struct Notifier {
    is_ready: AtomicBool,
}

impl Notifier {
    /// Ends the start, or only changes the text that `systemctl status` shows.
    pub fn ready(&self, status: &str) {
        self.is_ready.store(true, Ordering::Relaxed);
        send(&message("READY", status));
    }

    /// Reports a node's state. A node that is out of service has started too: it stays up to say why.
    pub(super) fn announce(&self, announcement: &Announcement) {
        match announcement {
            Announcement::Ready { node_id, cluster_id, client_addr, .. } => {
                self.ready(&format!("node {node_id} of cluster {cluster_id} at {client_addr}"))
            }
            Announcement::DiskFull { reason, .. } => self.ready(&format!("disk full: {reason}")),
            Announcement::Quarantined { reason, .. } => {
                self.ready(&NodeTrouble::Quarantined.because(reason))
            }
            Announcement::Cleared { .. } => self.ready("joining again after a quarantine"),
            Announcement::Removed { .. } => send(&message("STOPPING", "removed from its cluster")),
        }
    }

    /// Ends the start [`MEMBERSHIP_WAIT`] after the node began to listen, unless an announcement has
    /// ended it.
    pub(super) async fn ready_while_joining(&self, mut listening: Watch<bool>) -> Infallible {
        listening.wait_for(|listening| *listening).await;
        tokio::time::sleep(MEMBERSHIP_WAIT).await;
        if !self.is_ready.load(Ordering::Relaxed) {
            self.ready("joining: not a voter yet; the log says what it waits for");
        }
        std::future::pending().await
    }
}

/// Reports that the shutdown has begun.
pub fn stopping() {
    send(&message("STOPPING", "stopping"));
}

/// Each line of a message is an assignment, so the status must stay on one.
fn message(state: &str, status: &str) -> String {
    let printable = status.replace(char::is_control, " ");
    format!("{state}=1\nSTATUS={}\n", shorten(&printable, STATUS_BYTES_MAX))
}

fn send(message: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
        return;
    };
    let sent = UnixDatagram::unbound().and_then(|socket| {
        socket.set_write_timeout(Some(SEND_MAX))?;
        socket.send_to_addr(message.as_bytes(), &address(&name)?)
    });
    if let Err(error) = sent {
        warn!(%error, socket = ?name, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}

/// A path, or after `@` a name in Linux's abstract namespace.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            use std::os::linux::net::SocketAddrExt;
            SocketAddr::from_abstract_name(name)
        }
        _ => SocketAddr::from_pathname(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_one_line_of_limited_length() {
        assert_eq!(message("READY", "a\nMAINPID=1"), "READY=1\nSTATUS=a MAINPID=1\n");
        assert!(message("READY", &"🦀".repeat(5000)).len() < 4096);
    }
}
