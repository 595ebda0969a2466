//! Shows how much of an archive has been read.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::support::output;

/// Where stderr is no terminal, a line is printed this often.
const LINE_EVERY: Duration = Duration::from_secs(10);

pub struct Progress {
    bar: ProgressBar,
    printed: Instant,
}

impl Progress {
    pub fn new(total_bytes: u64) -> Progress {
        Progress { bar: output::progress(total_bytes), printed: Instant::now() }
    }

    pub fn add(&mut self, bytes: usize) {
        self.bar.inc(bytes as u64);
        if self.bar.is_hidden() && self.printed.elapsed() >= LINE_EVERY {
            self.printed = Instant::now();
            let total = self.bar.length().unwrap_or_default();
            eprintln!(
                "note: read {} of {}",
                output::bytes(self.bar.position()),
                output::bytes(total)
            );
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
