//! Writes events to a stdout that may block or fail, and counts those written completely.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::interrupt::Shutdown;

/// Pipe writes up to this size are atomic, so a reader never sees part of a small event.
const ATOMIC_BYTES: usize = libc::PIPE_BUF;
/// How long a write that is under way may still take after a signal.
const WRITE_GRACE: Duration = Duration::from_millis(100);

/// Standard output without the buffer and the lock of [`io::Stdout`].
pub struct Stdout(Arc<File>);

/// Shared with the thread that writes.
#[derive(Default)]
struct Progress {
    written: AtomicUsize,
    cancelled: AtomicBool,
}

impl Stdout {
    pub fn open() -> io::Result<Stdout> {
        Ok(Stdout(Arc::new(io::stdout().as_fd().try_clone_to_owned()?.into())))
    }

    /// Writes until an error or a signal. Returns how many records were written whole.
    pub async fn write(
        &self,
        records: Vec<Vec<u8>>,
        shutdown: &mut Shutdown,
    ) -> (usize, io::Result<()>) {
        let progress = Arc::new(Progress::default());
        let (file, shared) = (self.0.clone(), progress.clone());
        let mut writing = tokio::task::spawn_blocking(move || write_all(&*file, &records, &shared));
        let ended = match shutdown.allow(Duration::ZERO, &mut writing).await {
            Some(ended) => Some(ended),
            None => {
                progress.cancelled.store(true, Ordering::SeqCst);
                tokio::time::timeout(WRITE_GRACE, writing).await.ok()
            }
        };
        let result = ended.map_or(Ok(()), |ended| ended.map_err(io::Error::other)?);
        (progress.written.load(Ordering::SeqCst), result)
    }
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
    fn only_records_that_were_written_whole_are_counted() {
        let records = vec![vec![b'x'; ATOMIC_BYTES / 2]; 5];
        for (capacity, written) in [(0, 0), (ATOMIC_BYTES + 1, 2), (3 * ATOMIC_BYTES, 5)] {
            let progress = Progress::default();
            let result = write_all(&mut vec![0; capacity][..], &records, &progress);
            assert_eq!((progress.written.into_inner(), result.is_ok()), (written, written == 5));
        }
    }
}
