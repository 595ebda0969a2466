//! Purged databases that wait to be filled again.
//!
//! A sync of blocks that were written before takes half as long as one of new blocks, and a file system
//! that frees blocks holds up everybody's syncs. So a busy log goes round in the same files. The stock
//! holds nothing that is needed: whoever opens the log removes what is left of it.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::types::limits::{LOG_STOCK_FREE_BYTES_MIN, LOG_STOCK_MAX, LOG_STOCK_MS};

/// Their directories, and since when each waits; the oldest first.
#[derive(Default)]
pub struct Stock(VecDeque<(PathBuf, Instant)>);

impl Stock {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn put(&mut self, retired: PathBuf, now: Instant) {
        self.0.push_back((retired, now));
    }

    /// The newest, so that those which the log can do without grow old.
    pub fn take(&mut self) -> Option<PathBuf> {
        self.0.pop_back().map(|(path, _)| path)
    }

    /// Gives up those that are too many or too old; all of them if the disk has little room.
    pub fn surplus(&mut self, now: Instant, free_bytes: u64) -> Vec<PathBuf> {
        let most = if free_bytes < LOG_STOCK_FREE_BYTES_MIN { 0 } else { LOG_STOCK_MAX };
        let patience = Duration::from_millis(LOG_STOCK_MS);
        let old = self.0.partition_point(|(_, since)| *since + patience <= now);
        let count = old.max(self.0.len().saturating_sub(most));
        self.0.drain(..count).map(|(path, _)| path).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_bounded_in_number_age_and_by_the_room_on_the_disk() {
        let paths = |range: std::ops::Range<usize>| -> Vec<PathBuf> {
            range.map(|number| number.to_string().into()).collect()
        };
        let (mut stock, start) = (Stock::default(), Instant::now());
        let after = |ms| start + Duration::from_millis(ms);
        paths(0..4).into_iter().for_each(|path| stock.put(path, start));
        paths(4..LOG_STOCK_MAX + 2).into_iter().for_each(|path| stock.put(path, after(1)));
        assert_eq!(stock.surplus(after(1), u64::MAX), paths(0..2));
        assert_eq!(stock.take(), paths(0..LOG_STOCK_MAX + 2).pop());
        assert_eq!(stock.surplus(after(LOG_STOCK_MS), u64::MAX), paths(2..4));
        let short = LOG_STOCK_FREE_BYTES_MIN - 1;
        assert_eq!(stock.surplus(after(LOG_STOCK_MS), short), paths(4..LOG_STOCK_MAX + 1));
    }
}
