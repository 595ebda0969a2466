//! What a channel's index knows of its pages.

use crate::dispatch::StateView;
use crate::types::{ChannelId, Seq, SeqRange, SeqRanges};

#[derive(Debug, Default)]
pub(crate) struct KnownPages {
    /// The channel's count of page changes when it was last read.
    changes: Option<u64>,
    /// Whether the channel has had a sealed page in this tenure. The others skip every check.
    pub exist: bool,
    /// Rises whenever a page is sealed or loaded.
    pub revision: u64,
    /// The sealed pages whose records cannot be read.
    pub unreadable: SeqRanges,
    /// Those of them that every member lacks. Plain subscribers wait for the others.
    pub lost: SeqRanges,
    /// Rises whenever an unreadable page may have become readable.
    pub repairs: u64,
    /// The sequences that were sealed since the index was built.
    pub newly_sealed: u64,
}

impl KnownPages {
    pub fn is_current(&self, view: &impl StateView, channel: ChannelId) -> bool {
        self.changes == Some(view.page_changes(channel))
    }

    /// Reads the channel's changes. Returns the pages that were loaded since the last call, or `None` if
    /// those are not known.
    pub fn follow(&mut self, view: &impl StateView, channel: ChannelId) -> Option<Vec<SeqRange>> {
        let changes = view.page_changes(channel);
        let known = self.changes.replace(changes);
        if known == Some(changes) {
            return Some(Vec::new());
        }
        self.exist |= changes > 0 || view.sealed_from(channel, 0).is_some();
        self.revision += 1;
        let Some(mut changed) = known.and_then(|known| view.changed_pages(channel, known)) else {
            self.set_readable(SeqRange { first: 0, last: Seq::MAX });
            return None;
        };
        changed.iter().for_each(|range| self.set_readable(*range));
        let sealed = changed.extract_if(.., |range| view.sealed_at(channel, range.first).is_some());
        self.newly_sealed += sealed.map(|range| range.len()).sum::<u64>();
        Some(changed)
    }

    pub fn set_readable(&mut self, range: SeqRange) {
        self.repairs += u64::from(self.unreadable.overlap(range).next().is_some());
        self.unreadable.remove_range(range);
        self.lost.remove_range(range);
    }
}
