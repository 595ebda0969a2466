//! [`FrameWriter`], which encodes frames to a byte stream.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::frame::{FRAME_HEADER_BYTES, FrameError, FrameOut};

/// Parts up to this size are copied together: cheaper than a slice of their own.
const COPY_BYTES_MAX: usize = 4 << 10;
/// Slices handed to the stream at once.
const SLICES_MAX: usize = 64;

/// Writes frames to a byte stream. Small parts are copied into one buffer; large ones are not
/// copied.
#[derive(Debug)]
pub struct FrameWriter<W> {
    inner: W,
    /// The buffers that are ready to write, in order.
    queue: VecDeque<Bytes>,
    /// The gathered small parts that follow the queue.
    gathered: BytesMut,
    /// Whether the stream has taken all bytes, and a flush of it was begun and not finished.
    flushing: bool,
    frame_bytes_max: usize,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    /// Creates a writer that accepts bodies of up to `frame_bytes_max` bytes.
    pub fn new(inner: W, frame_bytes_max: usize) -> FrameWriter<W> {
        let frame_bytes_max = frame_bytes_max.min(u32::MAX as usize);
        let (queue, gathered) = (VecDeque::new(), BytesMut::new());
        FrameWriter { inner, queue, gathered, flushing: false, frame_bytes_max }
    }

    /// Changes the limit for the frames that follow.
    pub fn set_frame_bytes_max(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max.min(u32::MAX as usize);
    }

    /// Queues all frames, then flushes once. If a frame is too large nothing is flushed, and the
    /// frames before it stay queued.
    pub async fn write(
        &mut self,
        frames: impl IntoIterator<Item = FrameOut>,
    ) -> Result<(), FrameError> {
        frames.into_iter().try_for_each(|frame| self.feed(frame))?;
        self.flush().await
    }

    /// Queues a frame. A frame that is too large is refused and leaves the writer unchanged.
    pub fn feed(&mut self, frame: FrameOut) -> Result<(), FrameError> {
        let bytes = frame.body_len();
        if bytes > self.frame_bytes_max {
            return Err(FrameError::Oversized { bytes, max: self.frame_bytes_max });
        }
        self.gathered.reserve(FRAME_HEADER_BYTES);
        self.gathered.extend_from_slice(&frame.header());
        for part in frame.parts {
            if part.len() <= COPY_BYTES_MAX {
                self.gathered.extend_from_slice(&part);
            } else {
                self.seal();
                self.queue.push_back(part);
            }
        }
        Ok(())
    }

    /// The bytes that are queued but not yet written. What the stream itself still holds after an
    /// interrupted flush, as TLS may, counts as one byte: 0 means that no flush is needed.
    pub fn pending_bytes(&self) -> usize {
        let queued = self.queue.iter().map(Bytes::len).sum::<usize>() + self.gathered.len();
        queued + usize::from(self.flushing)
    }

    /// Writes all queued frames. Cancel-safe: the next flush continues where this one stopped.
    pub async fn flush(&mut self) -> Result<(), FrameError> {
        self.seal();
        while !self.queue.is_empty() {
            let written = {
                let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                let used = self.queue.len().min(SLICES_MAX);
                for (slice, bytes) in slices.iter_mut().zip(&self.queue) {
                    *slice = IoSlice::new(bytes);
                }
                self.inner.write_vectored(&slices[..used]).await?
            };
            if written == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
            self.advance(written);
        }
        self.flushing = true;
        self.inner.flush().await?;
        self.flushing = false;
        Ok(())
    }

    /// Flushes, then shuts down the writing side of the stream.
    pub async fn close(&mut self) -> Result<(), FrameError> {
        self.flush().await?;
        Ok(self.inner.shutdown().await?)
    }

    /// Moves the gathered parts to the queue.
    fn seal(&mut self) {
        if !self.gathered.is_empty() {
            self.queue.push_back(self.gathered.split().freeze());
        }
    }

    /// Drops `written` bytes from the front of the queue.
    fn advance(&mut self, mut written: usize) {
        while let Some(front) = self.queue.front_mut() {
            if written < front.len() {
                front.advance(written);
                return;
            }
            written -= front.len();
            self.queue.pop_front();
        }
    }

    /// Returns the stream and the unwritten bytes.
    pub(super) fn into_parts(mut self) -> (W, VecDeque<Bytes>) {
        self.seal();
        (self.inner, self.queue)
    }
}
