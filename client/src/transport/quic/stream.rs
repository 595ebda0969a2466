//! A QUIC stream that ends as a TCP connection does: what was written still arrives after a drop.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quinn::{Connection, ConnectionError, ReadError, RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::transport::Stream;
use crate::transport::stream::write_to_inner;

/// How long the other side has to acknowledge the last bytes of a dropped stream.
const LINGER_MAX: Duration = Duration::from_secs(1);

struct QuicStream {
    inner: SendStream,
    incoming: RecvStream,
    connection: Connection,
}

/// Wraps the one stream of `connection`. Dropping the result closes the connection.
pub fn stream(connection: Connection, (inner, incoming): (SendStream, RecvStream)) -> Stream {
    Stream::new(QuicStream { inner, incoming, connection }, "quic")
}

impl AsyncRead for QuicStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let reset = |why: String| Err(io::Error::new(io::ErrorKind::ConnectionReset, why));
        Poll::Ready(match ready!(self.incoming.poll_read_buf(cx, into)) {
            Ok(()) | Err(ReadError::ConnectionLost(ConnectionError::ApplicationClosed(_))) => {
                Ok(())
            }
            Err(ReadError::ConnectionLost(ConnectionError::LocallyClosed)) => {
                reset("the node's UDP port is closed".into())
            }
            Err(ReadError::ConnectionLost(why)) => reset(why.to_string()),
            Err(error) => Err(error.into()),
        })
    }
}

write_to_inner!(QuicStream);

impl Drop for QuicStream {
    fn drop(&mut self) {
        // Closing a connection discards whatever the other side has not acknowledged.
        let _ = self.inner.finish();
        let (acknowledged, connection) = (self.inner.stopped(), self.connection.clone());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = tokio::time::timeout(LINGER_MAX, acknowledged).await;
                super::close(&connection);
            });
        }
    }
}
