//! Detects CPU and disk stalls of the test machine, which make the timing checks of a run
//! meaningless.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::evaluation::note;
use crate::history::{Recorder, What};

/// Between two measurements.
const EVERY: Duration = Duration::from_millis(200);
/// A wake-up this late indicates a CPU stall.
const LATE: Duration = Duration::from_millis(300);
/// A small sync this slow indicates a disk stall.
const SLOW: Duration = Duration::from_millis(400);

/// Records stalls of the test machine until it is dropped.
pub struct StallMonitor {
    over: Arc<AtomicBool>,
    measuring: Option<JoinHandle<()>>,
}

impl StallMonitor {
    /// Starts measuring the CPU, and the disk that holds `dir`.
    pub fn watch(dir: &Path, recorder: Arc<dyn Recorder>) -> Result<StallMonitor> {
        let path = dir.join("machine");
        let mut file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        let over = Arc::new(AtomicBool::new(false));
        let ends = over.clone();
        let measuring = std::thread::Builder::new().name("machine".into()).spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                let began = Instant::now();
                std::thread::sleep(EVERY);
                let late = began.elapsed().saturating_sub(EVERY);
                let sync = sync(&mut file).unwrap_or_default();
                if late > LATE || sync > SLOW {
                    let text = format!("woken {late:?} late, a sync took {sync:?}");
                    let (key, count) = (note::STALLS.into(), (late + sync).as_millis() as u64);
                    recorder.record("machine", What::Note { key, count, text });
                }
            }
        })?;
        Ok(StallMonitor { over, measuring: Some(measuring) })
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(measuring) = self.measuring.take() {
            let _ = measuring.join();
        }
    }
}

fn sync(file: &mut File) -> std::io::Result<Duration> {
    let began = Instant::now();
    file.seek(SeekFrom::Start(0))?;
    file.write_all(&began.elapsed().as_nanos().to_le_bytes())?;
    file.sync_data()?;
    Ok(began.elapsed())
}
