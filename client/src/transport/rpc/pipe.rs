//! The pipe between the user of a connection and the task that turns its bytes into calls.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, DuplexStream, ReadBuf, ReadHalf, WriteHalf};
use tokio::sync::oneshot;

use super::CALL_BYTES_MAX;
use crate::transport::Stream;
use crate::transport::stream::write_to_inner;

/// Bytes that each direction holds before its writer waits.
const PIPE_BYTES: usize = 4 * CALL_BYTES_MAX;
/// The size of a read when the previous one was small, so that an idle connection holds little.
const SMALL_READ_BYTES: usize = 4 << 10;
/// How long the last bytes have to reach the other side once one side has left.
pub(super) const LINGER_MAX: Duration = Duration::from_secs(1);

/// The user's end.
struct Piped {
    inner: DuplexStream,
    _in_use: oneshot::Sender<()>,
}

/// The bytes that the user writes.
pub(super) struct Outgoing {
    pipe: ReadHalf<DuplexStream>,
    is_busy: bool,
}

/// Returns the user's stream, the two directions of the other end, and a future that completes
/// [`LINGER_MAX`] after the stream is dropped.
pub(super) fn pipe() -> (Stream, Outgoing, WriteHalf<DuplexStream>, impl Future<Output = ()>) {
    let ((inner, other), (_in_use, dropped)) = (tokio::io::duplex(PIPE_BYTES), oneshot::channel());
    let (pipe, incoming) = tokio::io::split(other);
    let abandoned = async {
        let _ = dropped.await;
        tokio::time::sleep(LINGER_MAX).await;
    };
    let stream = Stream::new(Piped { inner, _in_use }, "rpc");
    (stream, Outgoing { pipe, is_busy: false }, incoming, abandoned)
}

impl Outgoing {
    /// Waits for bytes, and returns as many as fit into a call; none at the end. Cancel-safe.
    pub async fn next(&mut self) -> Bytes {
        let most = if self.is_busy { CALL_BYTES_MAX } else { SMALL_READ_BYTES };
        let mut bytes = BytesMut::with_capacity(most);
        // A pipe in memory does not fail.
        let _ = self.pipe.read_buf(&mut (&mut bytes).limit(most)).await;
        self.is_busy = bytes.len() >= SMALL_READ_BYTES;
        bytes.freeze()
    }
}

impl AsyncRead for Piped {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, into)
    }
}

write_to_inner!(Piped);
