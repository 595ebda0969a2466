//! [`Stream`], the one type of connection that every adapter returns.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::ByteStream;

/// A connection over TCP, TLS, QUIC or rpc, or within the process. Written bytes may stay in the
/// stream until it is flushed.
pub struct Stream {
    inner: Box<dyn ByteStream + Sync>,
    adapter: &'static str,
}

impl Stream {
    pub(super) fn new(inner: impl ByteStream + Sync, adapter: &'static str) -> Stream {
        Stream { inner: Box::new(inner), adapter }
    }

    /// Wraps a stream whose other end is in this process, such as one of `tokio::io::duplex`.
    pub fn local(inner: impl ByteStream + Sync) -> Stream {
        Stream::new(inner, "local")
    }

    /// Like [`Stream::local`], for a client that acts on behalf of another adapter, such as `http`.
    #[doc(hidden)]
    pub fn local_for(inner: impl ByteStream + Sync, adapter: &'static str) -> Stream {
        Stream::new(inner, adapter)
    }

    /// What carries the bytes: `tcp`, `tls`, `quic`, `rpc` or `local`.
    pub fn adapter(&self) -> &'static str {
        self.adapter
    }
}

impl From<TcpStream> for Stream {
    fn from(tcp: TcpStream) -> Stream {
        Stream::new(tcp, "tcp")
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stream").field(&self.adapter).finish()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, into)
    }
}

/// Implements `AsyncWrite` for a type by passing every call on to its field `inner`.
macro_rules! write_to_inner {
    ($wrapper:ty $(, $stream:ident)?) => {
        impl$(<$stream: ByteStream>)? AsyncWrite for $wrapper {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                AsyncWrite::poll_write(Pin::new(&mut self.inner), cx, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
            }

            fn is_write_vectored(&self) -> bool {
                self.inner.is_write_vectored()
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.inner).poll_flush(cx)
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.inner).poll_shutdown(cx)
            }
        }
    };
}

pub(super) use write_to_inner;

write_to_inner!(Stream);
