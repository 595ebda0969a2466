//! The UDP socket of a client's connection.
//!
//! quinn's own socket ignores the report that the other side's port is closed. This one passes it on,
//! so a dead process or a wrong port is noticed as quickly as over TCP.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::Notify;

use super::WINDOW_BYTES;

/// Asks for kernel buffers that hold a whole window. The system may grant less, which costs only
/// speed.
pub fn enlarge_buffers(socket: &std::net::UdpSocket) {
    let _ = sockopt::set_socket_recv_buffer_size(socket, WINDOW_BYTES as usize);
    let _ = sockopt::set_socket_send_buffer_size(socket, WINDOW_BYTES as usize);
}

#[derive(Debug)]
pub(super) struct Socket {
    io: UdpSocket,
    state: UdpSocketState,
    refusal: Notify,
}

impl Socket {
    /// Opens a socket for datagrams to `server`.
    pub fn to(server: SocketAddr) -> io::Result<Socket> {
        let any: IpAddr = match server {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = std::net::UdpSocket::bind((any, 0))?;
        // Only a connected socket hears of a closed port. On other systems it could not send
        // datagrams that name their destination, as quinn's do.
        if cfg!(target_os = "linux") {
            socket.connect(server)?;
        }
        enlarge_buffers(&socket);
        socket.set_nonblocking(true)?;
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Socket { io: UdpSocket::from_std(socket)?, state, refusal: Notify::new() })
    }

    /// Completes when the server's host reports that nothing listens at the port.
    pub async fn refused(&self) {
        let take_error = || self.io.take_error()?.ok_or(io::ErrorKind::WouldBlock.into());
        loop {
            tokio::select! { biased;
                () = self.refusal.notified() => return,
                Ok(error) = self.io.async_io(Interest::ERROR, take_error) => self.note(&error),
            }
        }
    }

    /// Every other error counts as a lost datagram.
    fn note(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::ConnectionRefused {
            self.refusal.notify_one();
        }
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable(self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let send = || self.state.try_send((&self.io).into(), transmit);
        match self.io.try_io(Interest::WRITABLE, send) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => self.note(&error),
            sent => sent?,
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.io.poll_recv_ready(cx))?;
            let receive = || self.state.recv((&self.io).into(), buffers, meta);
            match self.io.try_io(Interest::READABLE, receive) {
                Ok(datagrams) => return Poll::Ready(Ok(datagrams)),
                Err(error) => self.note(&error),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// The socket remembers one waiting writer, which is enough for its one connection.
#[derive(Debug)]
struct Writable(Arc<Socket>);

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.io.poll_send_ready(cx)
    }
}
