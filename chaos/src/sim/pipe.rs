//! One direction of a simulated stream: the bytes in transit and their arrival times.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;

use super::net::Link;

/// The bytes in transit at which the writer blocks.
const WINDOW: usize = 256 << 10;

/// How a pipe is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Nothing more will come.
    Fin,
    /// The stream is broken.
    Reset,
}

#[derive(Debug)]
pub(super) struct Pipe {
    pub link: Link,
    /// The other direction.
    pub reverse: u64,
    pub segments: VecDeque<(Duration, Bytes)>,
    pub queued: usize,
    /// So many of the last segments wait for the end of a stall.
    pub stalled: usize,
    pub end: Option<(Duration, End)>,
    /// The earliest arrival time of further data.
    pub last_due: Duration,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
    pub reader_gone: bool,
    pub writer_gone: bool,
}

impl Pipe {
    pub fn new(link: Link, reverse: u64) -> Pipe {
        Pipe {
            link,
            reverse,
            segments: VecDeque::new(),
            queued: 0,
            stalled: 0,
            end: None,
            last_due: Duration::ZERO,
            reader: None,
            writer: None,
            reader_gone: false,
            writer_gone: false,
        }
    }

    pub fn has_room(&self) -> bool {
        self.queued < WINDOW
    }

    /// Sends bytes that arrive at `due`, or after what was sent before.
    pub fn send(&mut self, bytes: Bytes, due: Duration) {
        self.last_due = self.last_due.max(due);
        self.queued += bytes.len();
        self.segments.push_back((self.last_due, bytes));
        self.wake_reader();
    }

    /// Delays all data in transit, and any that follows, until `until`.
    pub fn hold_up(&mut self, until: Duration) {
        self.last_due = self.last_due.max(until);
        let due = self.segments.iter_mut().map(|(due, _)| due);
        due.chain(self.end.iter_mut().map(|(due, _)| due)).for_each(|due| *due = until.max(*due));
        self.wake_reader();
    }

    /// Closes the pipe. A reset overtakes data in transit; a FIN does not. Only the first close
    /// counts.
    pub fn finish(&mut self, end: End, due: Duration) {
        match self.end {
            Some((at, End::Reset)) if end == End::Reset => self.end = Some((at.min(due), end)),
            Some((_, End::Reset)) => {}
            Some((_, End::Fin)) if end == End::Fin => {}
            _ if end == End::Reset => self.end = Some((due, end)),
            _ => self.end = Some((self.last_due.max(due), end)),
        }
        self.wake_reader();
    }

    /// Whether it ends broken, now or later.
    pub fn is_reset(&self) -> bool {
        matches!(self.end, Some((_, End::Reset)))
    }

    pub fn wake_reader(&mut self) {
        if let Some(waker) = self.reader.take() {
            waker.wake();
        }
    }

    pub fn wake(&mut self) {
        self.wake_reader();
        if let Some(waker) = self.writer.take() {
            waker.wake();
        }
    }
}
