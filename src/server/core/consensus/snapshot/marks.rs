//! Remembers which log index was current a given number of applied bytes ago.

use std::collections::VecDeque;

/// Samples of log index and applied bytes. Holds at most `2 * window / spacing + 2` of them.
#[derive(Debug)]
pub(crate) struct Marks {
    /// Pairs of index and applied bytes. Only the first may be a whole window old.
    marks: VecDeque<(u64, u64)>,
    spacing: u64,
    window: u64,
}

impl Marks {
    /// Creates an empty list. Samples less than `spacing` bytes apart are skipped.
    pub fn new(spacing: u64, window: u64) -> Marks {
        Marks { marks: VecDeque::new(), spacing, window }
    }

    /// Records that `bytes` had been applied at `index`.
    pub fn note(&mut self, index: u64, bytes: u64) {
        let near = |(_, last): &(u64, u64)| bytes < last.saturating_add(self.spacing);
        if self.marks.back().is_some_and(near) {
            return;
        }
        self.marks.push_back((index, bytes));
        while self.marks.get(1).is_some_and(|(_, before)| self.is_long_ago(*before, bytes)) {
            self.marks.pop_front();
        }
    }

    /// An index that was applied at least one window before the current total of `bytes`.
    pub fn long_ago(&self, bytes: u64) -> Option<u64> {
        let (index, before) = self.marks.front()?;
        self.is_long_ago(*before, bytes).then_some(*index)
    }

    fn is_long_ago(&self, before: u64, now: u64) -> bool {
        before.saturating_add(self.window) <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_a_window_back_is_known_and_little_else() {
        let mut marks = Marks::new(10, 100);
        assert_eq!(marks.long_ago(1000), None);
        for index in 1..=1000 {
            // Three bytes an entry.
            marks.note(index, index * 3);
            let found = marks.long_ago(index * 3);
            let exact = index.checked_sub(34).filter(|exact| *exact > 0);
            assert!(found <= exact, "at {index}: {found:?} is less than a window ago");
            assert!(found.map(|found| found + 8) >= exact, "at {index}: {found:?} is too far back");
            assert!(marks.marks.len() <= 22);
        }
        // Long after the last of them.
        assert_eq!(marks.long_ago(10_000), marks.marks.front().map(|(index, _)| *index));
    }
}
