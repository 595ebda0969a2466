//! The layers below and above a TLS session: a socket that reads ahead, and a stream that ends as a
//! plain one does.

use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsStream, server};

use crate::transport::Stream;
use crate::transport::stream::write_to_inner;

/// rustls asks for as little as 4 KiB at a time, which would be a system call each.
const READ_AHEAD_BYTES: usize = 64 << 10;
/// Enough for a hello. Closing a socket with unread bytes resets it, and may lose the refusal.
const SNIFF_BYTES: usize = 8 << 10;

/// A TCP stream with the bytes that were read from it and not yet consumed.
#[derive(Debug)]
pub struct Socket {
    inner: TcpStream,
    ahead: BytesMut,
    reads_ahead: bool,
}

impl Socket {
    /// Wraps a connection.
    pub fn new(tcp: TcpStream) -> Socket {
        Socket { inner: tcp, ahead: BytesMut::new(), reads_ahead: true }
    }

    /// Whether the caller begins with a TLS handshake; `None` if it closes without a byte. The
    /// bytes are kept for later reads.
    ///
    /// It takes three bytes to tell: a frame begins with its length, which can begin with 0x16 0x03
    /// too, but the third byte of a hello's length is 0.
    pub async fn begins_with_tls(&mut self) -> io::Result<Option<bool>> {
        self.ahead.reserve(SNIFF_BYTES);
        loop {
            match self.ahead[..] {
                [0x16, 0x03, 0x01..=0x04, ..] => return Ok(Some(true)),
                [] | [0x16] | [0x16, 0x03] => {}
                _ => return Ok(Some(false)),
            }
            if self.inner.read_buf(&mut self.ahead).await? == 0 {
                return Ok((!self.ahead.is_empty()).then_some(false));
            }
        }
    }

    /// Continues without TLS.
    pub fn into_plain(self) -> Stream {
        Stream::new(Socket { reads_ahead: false, ..self }, "tcp")
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Socket { inner, ahead, reads_ahead } = self.get_mut();
        if ahead.is_empty() {
            if !*reads_ahead || inner.poll_read_ready(cx)?.is_pending() {
                // An idle connection holds no buffer.
                *ahead = BytesMut::new();
                return if *reads_ahead {
                    Poll::Pending
                } else {
                    Pin::new(inner).poll_read(cx, into)
                };
            }
            ahead.reserve(READ_AHEAD_BYTES);
            ready!(pin!(inner.read_buf(ahead)).poll(cx))?;
        }
        let bytes = ahead.len().min(into.remaining());
        into.put_slice(&ahead[..bytes]);
        ahead.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

write_to_inner!(Socket);

/// Rewrites the error of a read.
pub(super) type Explain = Box<dyn Fn(io::Error) -> io::Error + Send + Sync>;

/// An established TLS session.
struct Encrypted {
    inner: TlsStream<Socket>,
    explain: Explain,
}

/// The stream of a session that this side has accepted.
pub fn accepted(session: server::TlsStream<Socket>) -> Stream {
    encrypted(session.into(), Box::new(|error| error))
}

pub(super) fn encrypted(session: TlsStream<Socket>, explain: Explain) -> Stream {
    Stream::new(Encrypted { inner: session, explain }, "tls")
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(match ready!(Pin::new(&mut self.inner).poll_read(cx, into)) {
            // A process that dies sends no close_notify. Every message states its length, so one
            // that is cut short is noticed without it.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read.map_err(&self.explain),
        })
    }
}

write_to_inner!(Encrypted);
