//! Records a run: stamps records with one clock, writes them to the history file, and evaluates
//! them as they arrive.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::{Context, Result};
use parking_lot::Mutex;

use super::evaluation::Evaluation;
use crate::history::{Outcome, Record, Recorder, What, Writer};

/// The capacity of the record queue. Recording blocks when it is full.
const WAITING_MAX: usize = 1 << 16;

/// Writes and evaluates the history of a run. Must be ended with [`Recording::finish`].
pub struct Recording {
    recorder: Arc<QueueRecorder>,
    writer_thread: JoinHandle<Result<Evaluation>>,
}

/// Stamps records and queues them for the writer thread.
struct QueueRecorder {
    began: Instant,
    /// Locked while a record is stamped and queued, so that the file is in time order. `None` after
    /// the recording has finished; later records are dropped.
    queue: Mutex<Option<SyncSender<Record>>>,
    published: AtomicU64,
}

impl Recorder for QueueRecorder {
    fn record(&self, by: &str, what: What) {
        if matches!(what, What::Published { outcome: Outcome::Ok(_), .. }) {
            self.published.fetch_add(1, Ordering::Relaxed);
        }
        let queue = self.queue.lock();
        if let Some(queue) = &*queue {
            let at = self.began.elapsed().as_micros() as u64;
            // If the writer thread has failed, `finish` reports its error.
            let _ = queue.send(Record { at, by: by.to_string(), what });
        }
    }
}

impl Recording {
    /// Begins the history `path`, to be judged by `evaluation`.
    pub fn start(path: &Path, mut evaluation: Evaluation) -> Result<Recording> {
        let mut writer =
            Writer::create(path).with_context(|| format!("create {}", path.display()))?;
        let (sender, records) = sync_channel::<Record>(WAITING_MAX);
        let writer_thread = std::thread::Builder::new().name("scribe".into()).spawn(move || {
            for record in records {
                writer.write(&record).context("write the history")?;
                if let Some(violation) = evaluation.observe(&record) {
                    tracing::error!(
                        at_us = violation.at,
                        "{}: {}",
                        violation.invariant,
                        violation.detail
                    );
                }
            }
            writer.finish().context("write the history")?;
            Ok(evaluation)
        })?;
        let recorder = Arc::new(QueueRecorder {
            began: Instant::now(),
            queue: Mutex::new(Some(sender)),
            published: AtomicU64::new(0),
        });
        Ok(Recording { recorder, writer_thread })
    }

    /// The recorder for this run.
    pub fn recorder(&self) -> Arc<dyn Recorder> {
        self.recorder.clone()
    }

    /// Events acknowledged so far.
    pub fn published(&self) -> u64 {
        self.recorder.published.load(Ordering::Relaxed)
    }

    /// Closes the history and returns its evaluation. Later records are dropped.
    ///
    /// # Errors
    /// The history could not be written.
    pub fn finish(self) -> Result<Evaluation> {
        drop(self.recorder.queue.lock().take());
        self.writer_thread.join().map_err(|_| anyhow::anyhow!("the scribe panicked"))?
    }
}
