//! The latest changes of one kind, for a reader that keeps something derived up to date.

use std::collections::VecDeque;
use std::sync::Arc;

/// Counts changes, and remembers the last `MAX` of them. It is not replicated, and begins anew when a node loads
/// its state.
#[derive(Debug, Clone)]
pub(crate) struct Recent<T, const MAX: usize> {
    count: u64,
    /// Shared, because a transaction clones its channels. Most channels have none.
    latest: Option<Arc<VecDeque<T>>>,
}

impl<T, const MAX: usize> Default for Recent<T, MAX> {
    fn default() -> Self {
        Recent { count: 0, latest: None }
    }
}

impl<T: Copy, const MAX: usize> Recent<T, MAX> {
    pub fn push(&mut self, change: T) {
        let latest = Arc::make_mut(self.latest.get_or_insert_default());
        if latest.len() == MAX {
            latest.pop_front();
        }
        latest.push_back(change);
        self.count += 1;
    }

    /// A number that rises with each change.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The changes since that number was `known`, if they are all remembered.
    pub fn since(&self, known: u64) -> Option<Vec<T>> {
        let count = usize::try_from(self.count.checked_sub(known)?).ok()?;
        let Some(latest) = &self.latest else { return Some(Vec::new()) };
        Some(latest.range(latest.len().checked_sub(count)?..).copied().collect())
    }
}
