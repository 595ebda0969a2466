//! [`FrameReader`], which decodes frames from a byte stream.

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::frame::{FRAME_HEADER_BYTES, Frame, FrameError, FrameHeader};
use crate::room::{Room, Taken};

/// The read size adapts between these bounds, so an idle connection uses little memory.
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// A frame that is not larger, such as a full batch of small events, takes nothing of a [`Room`].
const OWN_BYTES_MAX: usize = READ_BYTES_MAX + READ_BYTES_MIN;

/// Splits a byte stream into frames, without copying bodies.
#[derive(Debug)]
pub struct FrameReader<R> {
    inner: R,
    buffer: BytesMut,
    frame_bytes_max: usize,
    read_bytes: usize,
    room: Option<Taken>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader that accepts bodies of up to `frame_bytes_max` bytes.
    pub fn new(inner: R, frame_bytes_max: usize) -> FrameReader<R> {
        let buffer = BytesMut::new();
        FrameReader { inner, buffer, frame_bytes_max, read_bytes: READ_BYTES_MIN, room: None }
    }

    /// Changes the limit for the frames that follow.
    pub fn set_frame_bytes_max(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
    }

    /// Counts large frames towards `room` as they arrive. Reading fails when it is full.
    #[doc(hidden)]
    pub fn keep_to(&mut self, room: &Room) {
        self.room = Some(room.enter());
    }

    /// That room, if there is one.
    #[doc(hidden)]
    pub fn room(&self) -> Option<&Room> {
        self.room.as_ref().map(Taken::room)
    }

    /// Whether a large frame takes a part of that room.
    #[doc(hidden)]
    pub fn has_room_taken(&self) -> bool {
        self.room.as_ref().is_some_and(|room| room.bytes() > 0)
    }

    /// The bytes that are buffered but not yet returned as frames.
    pub fn held_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Reads the next frame, or returns `None` if the stream ended between frames. Cancel-safe. The
    /// stream is unusable after an error.
    pub async fn read(&mut self) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(Some(frame));
            }
            if self.fill().await? == 0 {
                return self.ended();
            }
        }
    }

    /// Like [`FrameReader::read`], but returns `Some(None)` when only a part of a frame has arrived.
    #[doc(hidden)]
    pub async fn read_some(&mut self) -> Result<Option<Option<Frame>>, FrameError> {
        if let Some(frame) = self.buffered()? {
            return Ok(Some(Some(frame)));
        }
        if self.fill().await? == 0 {
            return self.ended().map(|_| None);
        }
        self.buffered().map(Some)
    }

    /// Returns the next frame if it is completely buffered, without reading from the stream.
    pub fn buffered(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(header) = self.header()? else {
            return Ok(None);
        };
        if self.buffer.len() < FRAME_HEADER_BYTES + header.body_len {
            return Ok(None);
        }
        self.buffer.advance(FRAME_HEADER_BYTES);
        header.seal(self.buffer.split_to(header.body_len).freeze()).map(Some)
    }

    /// The header at the front of the buffer, once it has arrived.
    fn header(&self) -> Result<Option<FrameHeader>, FrameError> {
        match self.buffer.first_chunk::<FRAME_HEADER_BYTES>() {
            Some(bytes) => FrameHeader::parse(bytes, self.frame_bytes_max).map(Some),
            None => Ok(None),
        }
    }

    /// Reads once. The buffer grows with recent traffic, never with an announced length.
    async fn fill(&mut self) -> Result<usize, FrameError> {
        if let Some(room) = &mut self.room {
            let beyond_own = self.buffer.len().saturating_sub(OWN_BYTES_MAX);
            if beyond_own == 0 && room.bytes() > 0 {
                // Otherwise the connection would keep the block of its largest frame.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            room.resize(beyond_own).map_err(std::io::Error::from)?;
        }
        if self.buffer.capacity() - self.buffer.len() < self.read_bytes / 2 {
            self.buffer.reserve(self.read_bytes);
        }
        let room = self.buffer.capacity() - self.buffer.len();
        let read = self.inner.read_buf(&mut self.buffer).await?;
        if read == room {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        } else if read < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES_MIN);
        }
        Ok(read)
    }

    fn ended(&self) -> Result<Option<Frame>, FrameError> {
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let body_len = self.header()?.map_or(0, |header| header.body_len);
        Err(FrameError::Truncated { have: self.buffer.len(), need: FRAME_HEADER_BYTES + body_len })
    }

    /// Returns the stream and the buffered bytes.
    pub(super) fn into_parts(self) -> (R, BytesMut) {
        (self.inner, self.buffer)
    }
}
