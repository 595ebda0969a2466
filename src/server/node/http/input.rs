//! Notices that a client has closed its sending side while its request is in progress.
//!
//! hyper either drops such a request, which loses the answer to a publish, or does not look. So it is
//! told not to look, and this reads one byte ahead of it. A pull or a stream can then end.
//!
//! It also fails a write for which the client has made no space in time, which hyper would await for ever.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::types::limits::ANSWER_STALL_MS;

/// A stream that is read through a shared reference, within one task.
pub(super) struct WatchedInput<S>(Mutex<State<S>>);

struct State<S> {
    stream: S,
    /// A byte that was read ahead.
    ahead: Option<u8>,
    /// Runs while writing is blocked.
    stall: Option<Pin<Box<Sleep>>>,
    stall_max: Duration,
}

impl<S: Unpin> State<S> {
    fn write<T>(
        &mut self,
        cx: &mut Context,
        write: impl FnOnce(Pin<&mut S>, &mut Context) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let polled = write(Pin::new(&mut self.stream), cx);
        if polled.is_ready() {
            self.stall = None;
            return polled;
        }
        let begin = || Box::pin(sleep(self.stall_max));
        ready!(self.stall.get_or_insert_with(begin).as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> WatchedInput<S> {
    pub fn new(stream: S) -> WatchedInput<S> {
        let stall_max = Duration::from_millis(ANSWER_STALL_MS);
        WatchedInput(Mutex::new(State { stream, ahead: None, stall: None, stall_max }))
    }

    /// Completes when all input has been read, and no more will come. The task must poll this each
    /// time after it has polled the reader.
    pub async fn ended(&self) {
        poll_fn(|cx| {
            let mut state = self.0.lock();
            if state.ahead.is_some() {
                return Poll::Pending;
            }
            let mut byte = [0];
            let mut read = ReadBuf::new(&mut byte);
            let outcome = ready!(Pin::new(&mut state.stream).poll_read(cx, &mut read));
            state.ahead = read.filled().first().copied().filter(|_| outcome.is_ok());
            if state.ahead.is_none() {
                return Poll::Ready(());
            }
            // The reader may be waiting for this byte.
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &WatchedInput<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context,
        into: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        let ahead = state.ahead.take_if(|_| into.remaining() > 0);
        into.put_slice(ahead.as_slice());
        if ahead.is_some() && into.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        // More is read with that byte, or a long body would arrive one byte at a time.
        match Pin::new(&mut state.stream).poll_read(cx, into) {
            Poll::Pending if ahead.is_some() => Poll::Ready(Ok(())),
            polled => polled,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &WatchedInput<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.lock().write(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context,
        slices: &[IoSlice],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().write(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        self.0.lock().write(cx, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn reading_ahead_loses_no_byte_and_finds_the_end() {
        let (input, mut read) = (WatchedInput::new(&b"abc"[..]), Vec::new());
        while input.ended().now_or_never().is_none() {
            read.push((&input).read_u8().await.unwrap());
        }
        assert_eq!(read, b"abc");
    }

    #[tokio::test]
    async fn a_read_takes_all_that_has_arrived() {
        let (mut sender, receiver) = tokio::io::duplex(64);
        let (input, mut read) = (WatchedInput::new(receiver), [0; 64]);
        for sent in [&b"a long body"[..], b"x"] {
            sender.write_all(sent).await.unwrap();
            assert!(input.ended().now_or_never().is_none());
            let count = (&input).read(&mut read).await.unwrap();
            assert_eq!(&read[..count], sent);
        }
    }

    #[tokio::test]
    async fn a_write_fails_when_the_client_takes_nothing_for_long() {
        let (mut client, server) = tokio::io::duplex(1);
        let (output, stall_max) = (WatchedInput::new(server), Duration::from_millis(50));
        output.0.lock().stall_max = stall_max;
        let (mut writer, began) = (&output, tokio::time::Instant::now());
        let (written, read) = tokio::join!(writer.write_all(b"abc"), client.read_u8());
        assert_eq!((written.unwrap_err().kind(), read.unwrap()), (io::ErrorKind::TimedOut, b'a'));
        assert!(began.elapsed() >= stall_max);
    }
}
