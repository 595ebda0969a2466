//! What the dispatcher tells the pager, which seals and loads pages, and what it is told.
//!
//! A proxy, a plain subscriber or a filter that needs the record of a sealed event keeps its position, and
//! reports the sequence. All owners of the channel are woken when one of its pages is loaded.

use super::{Dispatcher, StateView};
use crate::types::{ChannelId, Seq, SeqRange, SeqRanges};

/// A position at which somebody reads a channel that has pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageRead {
    pub channel: ChannelId,
    pub seq: Seq,
    /// Whether the reader has found the page sealed, and waits for it.
    pub waits: bool,
}

impl Dispatcher {
    /// Whether [`Dispatcher::take_page_reads`] has any.
    pub fn has_page_reads(&self) -> bool {
        !self.page_reads.is_empty()
    }

    /// Takes the reads since the last call.
    pub fn take_page_reads(&mut self) -> Vec<PageRead> {
        std::mem::take(&mut self.page_reads)
    }

    /// The events of a range that were delivered and are not settled. Their records may be needed at any
    /// moment. `None` while the dispatcher has not seen all events of the range, or may lack some deliveries.
    pub fn delivered_in(
        &self,
        view: &impl StateView,
        channel: ChannelId,
        range: SeqRange,
    ) -> Option<SeqRanges> {
        let index = self.indexes.get(&channel)?;
        if !index.knows_until(range.last + 1) || index.claims_until.is_some() {
            return None;
        }
        let mut seqs = Vec::new();
        for proxy in view.proxies(channel) {
            seqs.extend(view.attempted(proxy));
            seqs.extend(self.window_of(proxy).map(|entry| entry.seq));
        }
        seqs.retain(|seq| (range.first..=range.last).contains(seq));
        seqs.sort_unstable();
        Some(seqs.into_iter().collect())
    }

    /// Reports that the records of a sealed page cannot be read. Until it is loaded, later events pass it.
    pub fn page_unreadable(&mut self, channel: ChannelId, range: SeqRange) {
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.pages.set_unreadable(range);
            self.wake_all(channel);
        }
    }
}
