//! Writes events to a stdout that may block or fail, and counts those that have arrived.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionread;

use crate::support::interrupt::Shutdown;

/// Pipe writes up to this size are atomic, so a reader never sees part of a small event.
const ATOMIC_BYTES: usize = libc::PIPE_BUF;
/// How long a write that is under way may still take after a signal.
const WRITE_GRACE: Duration = Duration::from_millis(100);
/// The first and the longest pause between two looks at a pipe. No system call waits until one is empty.
const PIPE_PAUSES: (Duration, Duration) = (Duration::from_micros(20), Duration::from_millis(20));

/// Standard output without the buffer and the lock of [`io::Stdout`].
pub struct Stdout {
    file: Arc<File>,
    /// It is a pipe, and records count only when they have left it.
    awaits_reader: bool,
}

/// Whether standard output is a pipe.
pub fn is_pipe() -> bool {
    let metadata = duplicate().and_then(|file| file.metadata());
    metadata.is_ok_and(|metadata| metadata.file_type().is_fifo())
}

fn duplicate() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}

/// Shared with the thread that writes.
#[derive(Default)]
struct Progress {
    written: AtomicUsize,
    cancelled: AtomicBool,
}

impl Stdout {
    /// With `awaits_reader`, what is written to a pipe counts only once it has been read.
    pub fn open(awaits_reader: bool) -> io::Result<Stdout> {
        Ok(Stdout { file: Arc::new(duplicate()?), awaits_reader: awaits_reader && is_pipe() })
    }

    /// Writes until an error or a signal. Returns how many records have arrived whole.
    pub async fn write(
        &self,
        records: Vec<Vec<u8>>,
        shutdown: &mut Shutdown,
    ) -> (usize, io::Result<()>) {
        let progress = Arc::new(Progress::default());
        let (file, shared, awaits_reader) =
            (self.file.clone(), progress.clone(), self.awaits_reader);
        let sizes: Vec<usize> = records.iter().map(Vec::len).collect();
        let mut writing = tokio::task::spawn_blocking(move || {
            write_all(&*file, &records, &shared)?;
            if awaits_reader { await_reader(&file, &shared) } else { Ok(()) }
        });
        let ended = match shutdown.allow(Duration::ZERO, &mut writing).await {
            Some(ended) => Some(ended),
            None => {
                progress.cancelled.store(true, Ordering::SeqCst);
                tokio::time::timeout(WRITE_GRACE, writing).await.ok()
            }
        };
        let result = ended.map_or(Ok(()), |ended| ended.map_err(io::Error::other)?);
        let written = &sizes[..progress.written.load(Ordering::SeqCst)];
        let unread =
            if awaits_reader { ioctl_fionread(&*self.file).unwrap_or(u64::MAX) } else { 0 };
        (records_read(written, unread), result)
    }
}

/// Waits until a pipe is empty. Fails if its reader has gone before.
fn await_reader(pipe: &File, progress: &Progress) -> io::Result<()> {
    let (mut pause, longest) = PIPE_PAUSES;
    while !progress.cancelled.load(Ordering::SeqCst) {
        // This comes first, because a reader may take the rest and then go.
        let mut polled = [PollFd::new(pipe, PollFlags::OUT)];
        let is_closed = poll(&mut polled, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok()
            && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
        if ioctl_fionread(pipe)? == 0 {
            break;
        }
        if is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        std::thread::sleep(pause);
        pause = longest.min(pause * 2);
    }
    Ok(())
}

/// How many records of these sizes have none of their bytes among the last `unread`.
fn records_read(sizes: &[usize], mut unread: u64) -> usize {
    let is_unread = |size: &&usize| {
        let has_some = unread > 0;
        unread = unread.saturating_sub(**size as u64);
        has_some
    };
    sizes.len() - sizes.iter().rev().take_while(is_unread).count()
}

fn write_all(mut out: impl Write, mut records: &[Vec<u8>], progress: &Progress) -> io::Result<()> {
    while !records.is_empty() && !progress.cancelled.load(Ordering::SeqCst) {
        let mut bytes = 0;
        let fitting = records.iter().take_while(|record| {
            bytes += record.len();
            bytes <= ATOMIC_BYTES
        });
        let (chunk, rest) = records.split_at(fitting.count().max(1));
        out.write_all(&chunk.concat())?;
        progress.written.fetch_add(chunk.len(), Ordering::SeqCst);
        records = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_when_its_last_byte_has_left_the_pipe() {
        for (unread, read) in [(0, 3), (1, 2), (5, 2), (6, 1), (11, 0), (u64::MAX, 0)] {
            assert_eq!(records_read(&[2, 4, 5], unread), read, "{unread} bytes unread");
        }
    }

    #[test]
    fn only_records_that_were_written_whole_are_counted() {
        let records = vec![vec![b'x'; ATOMIC_BYTES / 2]; 5];
        for (capacity, written) in [(0, 0), (ATOMIC_BYTES + 1, 2), (3 * ATOMIC_BYTES, 5)] {
            let progress = Progress::default();
            let result = write_all(&mut vec![0; capacity][..], &records, &progress);
            assert_eq!((progress.written.into_inner(), result.is_ok()), (written, written == 5));
        }
    }
}
