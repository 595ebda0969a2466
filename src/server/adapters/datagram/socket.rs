//! The socket that datagrams arrive at, and the event that each becomes. Nothing is ever sent on it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::UdpSocket;

use super::queue::{QUEUE_EVENTS_MAX, Queue};
use super::{AllowedSenders, Counts, DropReason};
use crate::support::log::warn;
use crate::types::{Event, Header, Value};

/// Room for the largest datagram that UDP can carry.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;
/// The receive buffer that is asked for. Linux gives at most `net.core.rmem_max`.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Pause after a failed receive, which might fail again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Enlarges the buffer in which the kernel holds datagrams, and lets `counts` find its overflows.
pub fn prepare(socket: &UdpSocket, counts: &Counts) -> io::Result<()> {
    // Some systems refuse a size above their limit; the default buffer then stays.
    let _ = rustix::net::sockopt::set_socket_recv_buffer_size(socket, RECEIVE_BUFFER_BYTES);
    counts.inode.store(rustix::fs::fstat(socket)?.st_ino.max(1), Relaxed);
    Ok(())
}

/// Reads a bound socket.
pub struct Receiver {
    pub socket: UdpSocket,
    pub allowed: AllowedSenders,
    pub counts: Arc<Counts>,
}

impl Receiver {
    /// Moves datagrams into `queue`, or drops them if there is none. Never completes.
    pub(super) async fn receive(&self, queue: Option<&Queue>) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            match self.socket.recv_from(&mut buffer).await {
                Ok((length, sender)) => self.take(&buffer[..length], sender, queue),
                Err(error) => {
                    warn!(%error, "cannot receive a datagram");
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    /// Moves the datagrams that the kernel still holds into `queue`, and closes the socket.
    pub(super) fn close(self, queue: &Queue) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        // Bounded, because senders may go on.
        for _ in 0..QUEUE_EVENTS_MAX {
            // Not through tokio, which reads only after it has been told that there is data.
            let flags = rustix::net::RecvFlags::DONTWAIT;
            let received = rustix::net::recvfrom(&self.socket, &mut buffer[..], flags);
            let Ok((length, _, Some(sender))) = received else { return };
            let Ok(sender) = sender.try_into() else { return };
            self.take(&buffer[..length], sender, Some(queue));
        }
    }

    fn take(&self, datagram: &[u8], sender: SocketAddr, queue: Option<&Queue>) {
        self.counts.add_received();
        if !self.allowed.allows(sender.ip()) {
            let ip = sender.ip().to_canonical();
            let why = format_args!("its sender {ip} is not in udp_allow");
            return self.counts.drop_one(DropReason::Sender, &why);
        }
        let Some(queue) = queue else {
            return self.counts.drop_one(DropReason::OutOfService, &"the node is out of service");
        };
        match event(datagram, sender).encode().map(|event| queue.push(event)) {
            Ok(true) => {}
            Ok(false) => {
                let why = "the queue is full, because the cluster takes fewer events than arrive";
                self.counts.drop_one(DropReason::QueueFull, &why);
            }
            Err(error) => self.counts.drop_one(DropReason::TooLarge, &error),
        }
    }
}

/// The datagram's bytes, with the attributes `sender` and `senderport`.
fn event(datagram: &[u8], sender: SocketAddr) -> Event {
    let fields = vec![
        ("sender".into(), Value::Text(sender.ip().to_canonical().to_string())),
        ("senderport".into(), Value::Int(sender.port().into())),
    ];
    // With a media type, HTTP and webhooks show text as text and not in base64.
    let media = ("datacontenttype".into(), Value::Text("text/plain; charset=utf-8".into()));
    let variable = std::str::from_utf8(datagram).is_ok().then_some(media).into_iter().collect();
    let header = Header { fields, variable, ..Header::default() };
    Event { header, ..Event::of_body(Bytes::copy_from_slice(datagram)) }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_overflows_the_kernel_s_buffer_is_counted() {
        const SENT: u64 = 400;
        let allowed = AllowedSenders::parse(&["127.0.0.1".into()]).unwrap();
        let (counts, queue) = (Arc::new(Counts::default()), Queue::default());
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        prepare(&socket, &counts).unwrap();
        let socket = Receiver { socket, allowed, counts: counts.clone() };
        let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        for _ in 0..SENT {
            sender.send_to(&[7; 60_000], socket.socket.local_addr().unwrap()).unwrap();
        }
        let overflowed = counts.dropped_by_kernel().unwrap();
        socket.close(&queue);
        assert!(overflowed > 0);
        assert_eq!(
            (counts.received(), queue.count() as u64),
            (SENT - overflowed, counts.waiting())
        );
    }
}
