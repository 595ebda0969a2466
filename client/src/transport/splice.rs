//! Turns framed streams back into plain bytes after a handshake, to relay them or to run another
//! protocol on them.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use futures::future::{Either, join, select};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf, ReadHalf, WriteHalf};

use super::stream::write_to_inner;
use super::{ByteStream, FrameError, FrameOut, FrameWriter, Reader, Writer};

/// The copy buffer size for each direction.
const SPLICE_BYTES: usize = 64 << 10;

/// One of the two spliced streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The first argument of [`splice()`].
    A,
    /// The second argument of [`splice()`].
    B,
}

/// How a splice ended.
#[derive(Debug)]
pub struct SpliceEnd {
    /// The stream that ended or failed first.
    pub side: Side,
    /// The bytes copied from A to B, and from B to A.
    pub bytes: [u64; 2],
    /// `Ok` if the stream ended normally.
    pub result: io::Result<()>,
}

/// Copies bytes in both directions until either stream ends, then closes both; there is no
/// half-open state. Everything that the ending stream sent is delivered first. Data already
/// buffered in the readers and writers is copied too.
pub async fn splice<A: ByteStream, B: ByteStream>(
    a: (Reader<A>, Writer<A>),
    b: (Reader<B>, Writer<B>),
) -> SpliceEnd {
    splice_with_last(a, b, None, async {}).await
}

/// Like [`splice()`]. If A ends first, B gets the frame `last` before it is closed.
///
/// B is then read until it ends too, or until `patience` completes. Otherwise its next write would
/// cause a reset, and it might never read that frame.
pub async fn splice_with_last<A: ByteStream, B: ByteStream>(
    a: (Reader<A>, Writer<A>),
    b: (Reader<B>, Writer<B>),
    last: Option<FrameOut>,
    patience: impl Future<Output = ()>,
) -> SpliceEnd {
    let (mut a, mut b) = (a, b);
    if let Err((side, error)) = flush_both(&mut a.1, &mut b.1).await {
        return SpliceEnd { side, bytes: [0, 0], result: Err(error) };
    }
    let (mut a_write, mut b_write) = (a.1.into_parts().0, b.1.into_parts().0);
    let (mut a_read, mut b_read) = (a.0.into_parts(), b.0.into_parts());
    let mut bytes = [0, 0];
    let [up_bytes, down_bytes] = &mut bytes;
    let ended = {
        let up = pin!(pump((&mut a_read, Side::A), (&mut b_write, Side::B), up_bytes));
        let down = pin!(pump((&mut b_read, Side::B), (&mut a_write, Side::A), down_bytes));
        match select(up, down).await {
            Either::Left((ended, _)) | Either::Right((ended, _)) => ended,
        }
    };
    let sends_last = matches!(ended, Ok(Side::A) | Err((Side::A, _))) && last.is_some();
    if sends_last {
        // A failed write means that B is gone too.
        let _ = FrameWriter::new(&mut b_write, SPLICE_BYTES).write(last).await;
    }
    // A failed shutdown means only that the peer is gone. With TLS a shutdown waits for room to
    // write, and that must not delay the other stream's.
    let _ = join(a_write.shutdown(), b_write.shutdown()).await;
    if sends_last {
        let mut nowhere = tokio::io::sink();
        select(pin!(tokio::io::copy(&mut b_read.0, &mut nowhere)), pin!(patience)).await;
    }
    match ended {
        Ok(side) => SpliceEnd { side, bytes, result: Ok(()) },
        Err((side, error)) => SpliceEnd { side, bytes, result: Err(error) },
    }
}

async fn flush_both<A: ByteStream, B: ByteStream>(
    a: &mut Writer<A>,
    b: &mut Writer<B>,
) -> Result<(), (Side, io::Error)> {
    a.flush().await.map_err(|e| (Side::A, into_io(e)))?;
    b.flush().await.map_err(|e| (Side::B, into_io(e)))
}

fn into_io(error: FrameError) -> io::Error {
    match error {
        FrameError::Io(error) => error,
        other => io::Error::other(other),
    }
}

/// Copies one stream to another, starting with the reader's buffer. Returns the side that ended.
async fn pump<A: ByteStream, B: ByteStream>(
    ((from, buffer), source): (&mut (ReadHalf<A>, BytesMut), Side),
    (to, target): (&mut WriteHalf<B>, Side),
    carried: &mut u64,
) -> Result<Side, (Side, io::Error)> {
    loop {
        *carried += buffer.len() as u64;
        to.write_all_buf(buffer).await.map_err(|e| (target, e))?;
        to.flush().await.map_err(|e| (target, e))?;
        buffer.reserve(SPLICE_BYTES);
        if from.read_buf(buffer).await.map_err(|e| (source, e))? == 0 {
            return Ok(source);
        }
    }
}

/// Rejoins a reader and a writer into one byte stream, which yields the reader's buffered bytes
/// first. Fails if the writer has unflushed frames.
pub fn reunite<S: ByteStream>(reader: Reader<S>, writer: Writer<S>) -> io::Result<Rejoined<S>> {
    let (write, unsent) = writer.into_parts();
    if !unsent.is_empty() {
        return Err(io::Error::other("the writer has unflushed frames: flush before reuniting"));
    }
    let (read, buffered) = reader.into_parts();
    Ok(Rejoined { first: BytesMut::freeze(buffered), read, inner: write })
}

/// The byte stream that [`reunite`] returns.
#[derive(Debug)]
pub struct Rejoined<S> {
    first: Bytes,
    read: ReadHalf<S>,
    inner: WriteHalf<S>,
}

impl<S: ByteStream> AsyncRead for Rejoined<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first.is_empty() {
            return Pin::new(&mut self.read).poll_read(cx, into);
        }
        let n = self.first.len().min(into.remaining());
        into.put_slice(&self.first[..n]);
        self.first.advance(n);
        Poll::Ready(Ok(()))
    }
}

write_to_inner!(Rejoined<S>, S);
