//! Reads and writes the messages of one HTTP connection.

use anyhow::{Context, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::output::escape;
use crate::transport::Stream;

const HEAD_BYTES_MAX: usize = 64 << 10;
const BODY_BYTES_MAX: usize = 256 << 20;
/// The least room for a read.
const READ_BYTES: usize = 2048;

/// Either end of a connection.
pub struct Connection {
    stream: Stream,
    buffer: BytesMut,
}

/// A request or an answer. A body without `Content-Length` is not read.
pub struct Message {
    head: Bytes,
    body: Bytes,
}

impl Message {
    /// Whether this answer refuses the request's token.
    pub fn is_unauthorized(&self) -> bool {
        self.head.starts_with(b"HTTP/1.1 401")
    }

    /// The body of an answer. Any status but 2xx is an error that quotes the answer.
    pub fn success(self) -> Result<Bytes> {
        if self.head.starts_with(b"HTTP/1.1 2") {
            return Ok(self.body);
        }
        let (head, body) =
            (String::from_utf8_lossy(&self.head), String::from_utf8_lossy(&self.body));
        let status = head.lines().next().unwrap_or_default();
        bail!("the answer was {}: {}", escape(status), escape(body.trim()))
    }
}

impl Connection {
    pub(super) fn new(stream: Stream) -> Connection {
        Connection { stream, buffer: BytesMut::new() }
    }

    /// Sends a request and reads its answer.
    pub async fn exchange(&mut self, request: &[u8]) -> Result<Message> {
        self.write(request).await?;
        self.read().await
    }

    pub async fn write(&mut self, message: &[u8]) -> Result<()> {
        self.stream.write_all(message).await?;
        Ok(self.stream.flush().await?)
    }

    pub async fn read(&mut self) -> Result<Message> {
        let head = loop {
            if let Some(at) = self.buffer.windows(4).position(|bytes| bytes == b"\r\n\r\n") {
                break self.buffer.split_to(at + 4).freeze();
            }
            ensure!(self.buffer.len() < HEAD_BYTES_MAX, "the other side does not speak HTTP");
            self.fill(READ_BYTES).await?;
        };
        let length = content_length(&head).context("an HTTP message has a bad Content-Length")?;
        while self.buffer.len() < length {
            self.fill(length - self.buffer.len()).await?;
        }
        Ok(Message { head, body: self.buffer.split_to(length).freeze() })
    }

    /// Whether the other side has sent anything that was not read, or has closed. Does not wait.
    pub fn has_input(&mut self) -> bool {
        tokio::task::unconstrained(self.fill(READ_BYTES)).now_or_never().is_some()
    }

    async fn fill(&mut self, room: usize) -> Result<()> {
        self.buffer.reserve(room);
        ensure!(
            self.stream.read_buf(&mut self.buffer).await? > 0,
            "the HTTP connection was closed"
        );
        Ok(())
    }
}

/// 0 without the header. `None` if it is malformed or too large.
fn content_length(head: &[u8]) -> Option<usize> {
    let value = head.split(|byte| *byte == b'\n').find_map(|line| {
        let (name, value) = line.split_at_checked(b"content-length:".len())?;
        name.eq_ignore_ascii_case(b"content-length:").then_some(value)
    });
    let Some(value) = value else { return Some(0) };
    let length = std::str::from_utf8(value).ok()?.trim().parse().ok()?;
    (length <= BODY_BYTES_MAX).then_some(length)
}
