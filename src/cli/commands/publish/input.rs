//! Reads a file or stdin ahead of the lane, on a dedicated thread.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::form::{EventFormat, Item};
use super::records::Record;
use crate::client::Client;
use crate::support::exit::Failure;
use crate::types::limits;

/// The size of one read. A CloudEvent is parsed fastest if it lies within one.
const BUFFER_BYTES: usize = 1 << 20;
/// How long a burst of events may gather. Input that is read more slowly than the cluster commits would
/// otherwise take a log entry for every few events.
const GATHER: Duration = Duration::from_millis(2);

/// Opens a file, or else stdin.
pub fn open(file: Option<&Path>) -> Result<Box<dyn BufRead + Send>, Failure> {
    let Some(path) = file else {
        return Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, io::stdin())));
    };
    let opened = File::open(path).and_then(|file| match file.metadata()?.is_dir() {
        true => Err(io::ErrorKind::IsADirectory.into()),
        false => Ok(file),
    });
    let file = opened.map_err(|error| Failure::unreadable(path, &error))?;
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, file)))
}

/// The size of the largest event that the cluster accepts.
pub fn event_bytes_max(client: &Client) -> usize {
    client.server().map_or(limits::EVENT_BYTES_CEILING, |server| server.event_bytes_max as usize)
}

/// A bounded queue of events that were read ahead.
pub struct Input {
    queue: mpsc::Receiver<(Item, OwnedSemaphorePermit)>,
    outcome: oneshot::Receiver<Result<(), Failure>>,
    /// During a burst, the time before which only a full batch is taken.
    gathers_until: Option<Instant>,
}

impl Input {
    /// Starts turning records into events of at most `max` bytes, up to the first error.
    pub fn read(
        mut records: impl Iterator<Item = Result<Record, Failure>> + Send + 'static,
        form: EventFormat,
        max: usize,
    ) -> Input {
        let (items, queue) = mpsc::channel(limits::FRAME_EVENTS_MAX);
        let (report_outcome, outcome) = oneshot::channel();
        let budget = Arc::new(Semaphore::new(limits::READ_AHEAD_BYTES_MAX));
        let runtime = Handle::current();
        // A thread, not a task: it may block on stdin indefinitely, and is never joined.
        std::thread::spawn(move || {
            let read = records.try_for_each(|record| {
                let item = form.item(record?, max)?;
                let bytes = item.event.len().min(limits::READ_AHEAD_BYTES_MAX) as u32;
                let queued = runtime.block_on(async {
                    let permit = budget.clone().acquire_many_owned(bytes).await.ok()?;
                    items.send((item, permit)).await.ok()
                });
                queued.ok_or_else(|| Failure::from(anyhow::anyhow!("publishing has stopped")))
            });
            // Before the queue closes, so that `outcome` finds it.
            let _ = report_outcome.send(read);
        });
        Input { queue, outcome, gathers_until: None }
    }

    /// Up to `most` events, at least one; `None` at the end. Cancel-safe.
    pub async fn next(&mut self, most: usize) -> Option<Vec<Item>> {
        if let Some(until) = self.gathers_until
            && self.queue.len() < most
            && !self.queue.is_closed()
        {
            tokio::time::sleep_until(until).await;
        }
        let mut queued = Vec::new();
        self.queue.recv_many(&mut queued, most).await;
        // Events that come singly never wait.
        self.gathers_until = (queued.len() > 1).then(|| Instant::now() + GATHER);
        (!queued.is_empty()).then(|| queued.into_iter().map(|(item, _)| item).collect())
    }

    /// Up to `most` events without waiting; `None` at the end.
    pub fn ready(&mut self, most: usize) -> Option<Vec<Item>> {
        let mut items = Vec::new();
        while items.len() < most {
            match self.queue.try_recv() {
                Ok((item, _)) => items.push(item),
                Err(mpsc::error::TryRecvError::Disconnected) if items.is_empty() => return None,
                Err(_) => break,
            }
        }
        Some(items)
    }

    /// Whether all of the input was valid. Call it after the end of the events.
    pub fn outcome(&mut self) -> Result<(), Failure> {
        let stopped = |_| Err(anyhow::anyhow!("reading the input stopped before its end").into());
        self.outcome.try_recv().unwrap_or_else(stopped)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::super::records::{Framing, Records};
    use super::*;

    #[tokio::test]
    async fn a_burst_gathers_into_full_batches_and_a_lone_event_does_not_wait() {
        let (items, queue) = mpsc::channel(16);
        let mut input = Input { queue, outcome: oneshot::channel().1, gathers_until: None };
        let budget = Arc::new(Semaphore::new(16));
        let add = |count: usize| {
            let lines = Box::new(io::Cursor::new("x\n".repeat(count)));
            for record in Records::new(lines, Framing::Lines, 1000) {
                let item = EventFormat::plain().item(record.unwrap(), 1000).unwrap();
                let permit = budget.clone().try_acquire_owned().unwrap();
                assert!(items.try_send((item, permit)).is_ok());
            }
        };
        for (added, taken) in [(1, Some(1)), (2, Some(2)), (1, None), (3, Some(4))] {
            add(added);
            // The time for gathering never ends in this test.
            input.gathers_until = input.gathers_until.map(|end| end + Duration::from_secs(3600));
            let batch = input.next(4).now_or_never().flatten();
            assert_eq!(batch.map(|batch| batch.len()), taken);
        }
    }
}
